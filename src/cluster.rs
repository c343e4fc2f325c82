//! The user's side of a cluster: its configuration, and a client that speaks to its nodes.
//! What nodes do is `wallaby_actors::cluster`'s affair.

pub(crate) mod backup;
mod choice;
pub(crate) mod client;
pub(crate) mod config;
pub(crate) mod distant;
pub(crate) mod login;
pub(crate) mod records;

pub use crate::error::ClusterError;
pub(crate) use choice::ClusterArgs;
pub(crate) use client::Client;
pub(crate) use client::studies::Blob;
pub(crate) use distant::Distant;
pub(crate) use records::RemoteStudy;

use std::sync::LazyLock;
use tokio::runtime::{Builder, Runtime};

/// What stands below listings that a cluster without a leader gives.
pub(crate) const LEADERLESS: &str =
    "no leader: nothing is recorded until a quorum of the voters is up\n";

/// Waits for a request to a cluster. All share one runtime, which keeps their connections open.
pub(crate) fn block_on<T>(work: impl Future<Output = T>) -> T {
    static RUNTIME: LazyLock<Runtime> = LazyLock::new(|| {
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build();
        runtime.expect("the process can start a thread")
    });
    RUNTIME.block_on(work)
}
