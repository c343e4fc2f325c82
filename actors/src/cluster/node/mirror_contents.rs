//! Makes what the mirror has available to the cluster: the Scheduler learns of its blobs, and the leader takes
//! the logs of nodes that are gone.

use crate::cluster::api::ApiContext;
use crate::scheduler::LeaderRequest;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use wallaby_core::engine::MirroredBlobs;
use wallaby_core::ids::Term;
use wallaby_mirror::MirrorError;

const INTERVAL: Duration = Duration::from_secs(1);
const RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Runs while this node leads in `term`.
pub(super) async fn report(api: ApiContext, term: Term) {
    let (found, mut first) = watch::channel(None);
    tokio::spawn(read_once(api.clone(), found));
    let mut known_corrupt = 0;
    while api.leadership().is_some_and(|now| now.is_leader && now.term == term) {
        let Some(mirror) = api.mirror().borrow().clone() else { return };
        let status = mirror.status();
        let blobs = status.blobs.or_else(|| first.borrow_and_update().clone());
        let error = status.error.map(|it| it.to_string());
        let corrupt = api.query(|reply| LeaderRequest::Mirrored { blobs, error, reply }).await;
        if corrupt.is_ok_and(|count| std::mem::replace(&mut known_corrupt, count) < count) {
            mirror.audit();
        }
        tokio::select! {
            Ok(()) = first.changed() => {}
            () = tokio::time::sleep(INTERVAL) => {}
        }
    }
}

/// Reads the index without waiting for the writer, which first lists all objects. Then copies the logs.
async fn read_once(api: ApiContext, found: watch::Sender<Option<MirroredBlobs>>) {
    let found = Arc::new(found);
    while let Some(access) = api.mirror_access().filter(|_| !found.is_closed()).cloned() {
        let (api, found) = (api.clone(), Arc::clone(&found));
        let read = spawn_blocking(move || -> Result<_, MirrorError> {
            let snapshot = access.reader.snapshot(|_| false)?;
            found.send_replace(Some(snapshot.blobs().into()));
            access.restore_logs(&snapshot, api.directory(), None)
        });
        if let Ok(Ok(())) = read.await {
            return;
        }
        // The writer reports a mirror that fails.
        tokio::time::sleep(RETRY_INTERVAL).await;
    }
}
