//! Remembers some members in `cluster.members`, next to the secret, for when the seeds have gone.

use crate::cluster::config::ClusterConfig;
use std::path::PathBuf;
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState, Role};

const ADDRESSES_MAX: usize = 8;

fn file(config: &ClusterConfig) -> PathBuf {
    config.secret_file.with_extension("members")
}

/// The remembered members that are not seeds.
pub(crate) fn remembered_members(config: &ClusterConfig) -> Vec<String> {
    let text = std::fs::read_to_string(file(config)).unwrap_or_default();
    let all = text.lines().take(ADDRESSES_MAX).map(str::to_owned);
    all.filter(|address| !config.seeds.contains(address)).collect()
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
