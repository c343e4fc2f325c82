//! The client side of a cluster: its configuration, and a client for its nodes' API. The nodes
//! themselves are in `wallaby_actors::cluster`.

pub(crate) mod backup;
mod choice;
pub(crate) mod client;
pub(crate) mod config;
pub(crate) mod login;
pub(crate) mod records;
pub(crate) mod remote_blobs;
pub(crate) mod trust;

pub(crate) use crate::error::ClusterError;
pub(crate) use choice::ClusterArgs;
pub(crate) use client::studies::BlobUpload;
pub(crate) use client::{Client, StaleReads};
pub(crate) use records::RemoteStudy;
pub(crate) use remote_blobs::RemoteSource;

use std::sync::LazyLock;
use tokio::runtime::{Builder, Runtime};
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState, Role};

/// The footer of listings from a cluster without a leader.
pub(crate) const LEADERLESS: &str =
    "no leader: nothing is recorded until a quorum of the voters is up\n";

/// Whether these nodes have a live leader, and most of their voters are up.
pub(crate) fn has_quorum(nodes: &[NodeInfo]) -> bool {
    let voters = || nodes.iter().filter(|node| matches!(node.role, Role::Leader | Role::Voter));
    let up = || voters().filter(|node| node.state != NodeState::Left);
    up().any(|node| node.role == Role::Leader) && 2 * up().count() > voters().count()
}

/// Blocks on a cluster request. All requests share one runtime, which keeps their connections open.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> T {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        runtime.expect("the process can start a thread")
    });
    RUNTIME.block_on(work)
}
