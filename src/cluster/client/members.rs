//! Where members are when the seeds have gone: in `cluster.members` next to the secret, and in the mirror.

use crate::cluster::config::ClusterConfig;
use std::path::PathBuf;
use std::time::Duration;
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState, Role};
use wallaby_links::secret::Secret;
use wallaby_mirror::Location;
use wallaby_mirror::meeting::Meeting;

const ADDRESSES_MAX: usize = 8;
const MIRROR_TIMEOUT: Duration = Duration::from_secs(10);

fn file(config: &ClusterConfig) -> PathBuf {
    config.secret_file.with_extension("members")
}

/// The remembered members that are not seeds.
pub(crate) fn remembered_members(config: &ClusterConfig) -> Vec<String> {
    let text = std::fs::read_to_string(file(config)).unwrap_or_default();
    let all = text.lines().take(ADDRESSES_MAX).map(str::to_owned);
    all.filter(|address| !config.seeds.contains(address)).collect()
}

/// The nodes that the mirror names, or why it cannot be read.
pub(super) async fn in_mirror(
    mirror: &Location,
    config: &ClusterConfig,
) -> Result<Vec<String>, String> {
    let secret = Secret::read(&config.secret_file).map_err(|error| error.to_string())?;
    let meeting = Meeting::new(mirror.clone(), secret.cluster_id());
    let (sender, read) = tokio::sync::oneshot::channel();
    // The request may hang for minutes, and must not keep the process from ending.
    std::thread::spawn(move || {
        let members = meeting.members().map(Option::unwrap_or_default);
        sender.send(members.and_then(|members| Ok([members, meeting.waiting()?].concat()))).ok()
    });
    match tokio::time::timeout(MIRROR_TIMEOUT, read).await {
        Ok(Ok(members)) => members.map_err(|error| error.to_string()),
        _ => Err("it does not respond".to_owned()),
    }
}

pub(super) fn remember(config: &ClusterConfig, nodes: &[NodeInfo]) {
    let mut alive: Vec<_> = nodes.iter().filter(|node| node.state != NodeState::Left).collect();
    alive.sort_by_key(|node| !matches!(node.role, Role::Leader | Role::Voter));
    let text: String =
        alive.iter().take(ADDRESSES_MAX).map(|node| format!("{}\n", node.api)).collect();
    let has_leader = nodes.iter().any(|node| node.role == Role::Leader);
    if has_leader && std::fs::read_to_string(file(config)).ok().as_ref() != Some(&text) {
        // If the folder is not writable, the seeds still work.
        let _ = std::fs::write(file(config), text);
    }
}
