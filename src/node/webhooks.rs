//! On the leader, calls a study's webhook (`run.webhook`) when the study stops running. The
//! delivery is recorded in the journal, so that the next leader does not repeat it.

use crate::cluster::{Client, RemoteStudy};
use crate::error::Error;
use crate::trackers::tell_webhook;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use wallaby_actors::cluster::api_types::{Role, StudyInfo, WebhookNotification};
use wallaby_actors::cluster::operations;

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Runs forever, and delivers pending webhooks whenever `node`, the local node, is the leader.
pub(super) async fn deliver_while_leader(client: Arc<Client>, node: String) {
    // Deliveries by study id. They may not be in the journal yet.
    let mut delivered = BTreeMap::new();
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let nodes = client.nodes().await.unwrap_or_default();
        if !nodes.iter().any(|info| info.name == node && info.role == Role::Leader) {
            continue;
        }
        let studies = client.studies().await.unwrap_or_default();
        for study in studies.iter().filter(|study| study.untold) {
            if let Err(error) = deliver(&client, study, &mut delivered).await {
                tracing::debug!(%error, study = study.name, "its webhook will be notified later");
            }
        }
    }
}

async fn deliver(
    client: &Arc<Client>,
    study: &StudyInfo,
    delivered: &mut BTreeMap<u64, WebhookNotification>,
) -> Result<(), Error> {
    if delivered.get(&study.id).is_none_or(|delivered| delivered.records != study.records) {
        let remote = RemoteStudy::read(Arc::clone(client), &study.name).await?;
        let document: Json =
            serde_json::from_str(&remote.study.creation.document).unwrap_or_default();
        let address = document["run"]["webhook"].as_str().unwrap_or_default().to_owned();
        let name = study.name.clone();
        let records = remote.entries.len() as u64;
        let delivery =
            tokio::task::spawn_blocking(move || tell_webhook(&address, &name, &Ok(remote.study)));
        let why = delivery.await.map_err(|error| Error::Unexpected(error.to_string()))?.err();
        delivered.insert(study.id, WebhookNotification { records, why });
    }
    if let Some(delivered) = delivered.get(&study.id) {
        client.call(operations::record_webhook(&study.name, delivered)).await?;
    }
    Ok(())
}
