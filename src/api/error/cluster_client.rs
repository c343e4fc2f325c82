//! Errors of requests to a cluster, with messages that say what to do.

use crate::error::Code;
use std::path::PathBuf;
use std::time::Duration;
use thiserror::Error;
use wallaby_links::secret::SecretError;
use wallaby_links::tls::TlsError;

/// Why a request to a cluster failed.
#[derive(Debug, Error)]
pub(crate) enum ClusterError {
    /// No cluster is configured.
    #[error(
        "no cluster is configured: expected --cluster PATH (also for `wallaby ui`) or the variable WALLABY_CLUSTER, the \
         folder of `wallaby dev --dir` or a configuration file, or the variables \
         WALLABY_CLUSTER_SEEDS and WALLABY_CLUSTER_SECRET_FILE; `wallaby login ADDRESS` uses one with a \
         token, `wallaby dev` starts one on this machine"
    )]
    NotConfigured,
    /// The secret cannot be read.
    #[error(transparent)]
    Secret(#[from] SecretError),
    /// TLS could not be set up.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// No node responded.
    #[error("no node of the cluster responds:\n{}", list_attempts(tried))]
    NoAnswer {
        /// Each address, with its error.
        tried: Vec<(String, String)>,
    },
    /// The node has a different cluster secret.
    #[error(
        "{address} has another cluster secret than {secret_file}, expected the same on all nodes \
         and clients",
        secret_file = secret_file.display()
    )]
    OtherSecret {
        /// The node.
        address: String,
        /// The client's secret file.
        secret_file: PathBuf,
    },
    /// The node belongs to a different cluster with the same secret.
    #[error(
        "{address} belongs to cluster {found}, expected {expected}, which this secret was used with \
         before; if the cluster was recreated, remove {file}",
        file = file.display()
    )]
    OtherCluster {
        /// The node.
        address: String,
        /// The node's cluster id.
        found: String,
        /// The pinned cluster id.
        expected: String,
        /// The file that pins it.
        file: PathBuf,
    },
    /// The node speaks an incompatible protocol version.
    #[error("{address} {words}")]
    OtherProtocol {
        /// The node.
        address: String,
        /// The description of the mismatch.
        words: String,
    },
    /// Nodes respond, but there is no leader.
    #[error(
        "the cluster has had no leader for {} s ({words}): a quorum of its voters must run",
        waited.as_secs()
    )]
    NoLeader {
        /// How long the client waited for one.
        waited: Duration,
        /// The last node's message.
        words: String,
    },
    /// A change was requested, but the node did not confirm whether it was applied.
    #[error(
        "the outcome is unknown: {words}. `{tells}` shows it once a quorum is back; it is safe to \
         repeat this request"
    )]
    OutcomeUnknown {
        /// The last node's message.
        words: String,
        /// The command that shows whether it was applied.
        tells: String,
    },
    /// A node rejected the request.
    #[error("{words}")]
    Refused {
        /// The HTTP status code.
        status: u16,
        /// The node's message.
        words: String,
    },
    /// A freshly written partition file cannot be read.
    #[error("{}: cannot be read: {source}", path.display())]
    Unreadable { path: PathBuf, source: std::io::Error },
    /// A malformed response.
    #[error("{address} sent an unexpected response: {what}")]
    Garbled {
        /// The node.
        address: String,
        /// What is wrong with it.
        what: String,
    },
    /// No reachable node has the blob, but an unreachable one may.
    #[error("blob {digest} is unavailable: {words}")]
    BlobAway {
        digest: String,
        /// Which nodes may have it.
        words: String,
    },
    /// Every replica of the blob is corrupt.
    #[error("every copy of blob {digest} is corrupt: those of {}", nodes.join(", "))]
    CorruptBlob {
        digest: String,
        /// The nodes that have the copies.
        nodes: Vec<String>,
    },
    /// A blob that no node has.
    #[error("blob {digest} is on no node of the cluster")]
    NoBlob { digest: String },
}

impl ClusterError {
    /// Adds a place that was tried, and its error.
    pub(crate) fn with_attempt(mut self, attempt: (String, String)) -> Self {
        if let Self::NoAnswer { tried } = &mut self {
            tried.push(attempt);
        }
        self
    }

    /// The exit code.
    pub(crate) fn code(&self) -> Code {
        match self {
            ClusterError::NotConfigured | ClusterError::Secret(_) => Code::Usage,
            ClusterError::NoAnswer { .. }
            | ClusterError::NoLeader { .. }
            | ClusterError::BlobAway { .. } => Code::Unreachable,
            ClusterError::OutcomeUnknown { .. } => Code::OutcomeUnknown,
            ClusterError::OtherSecret { .. }
            | ClusterError::OtherCluster { .. }
            | ClusterError::OtherProtocol { .. } => Code::NotAdmitted,
            ClusterError::Refused { status: 400..=499, .. } => Code::Usage,
            ClusterError::NoBlob { .. }
            | ClusterError::CorruptBlob { .. }
            | ClusterError::Unreadable { .. } => Code::Corrupt,
            ClusterError::Tls(_) | ClusterError::Refused { .. } | ClusterError::Garbled { .. } => {
                Code::Unexpected
            }
        }
    }

    /// Whether the error is transient, so that a retry may succeed.
    pub(crate) fn is_outage(&self) -> bool {
        matches!(
            self,
            ClusterError::NoAnswer { .. }
                | ClusterError::NoLeader { .. }
                | ClusterError::BlobAway { .. }
        )
    }
}

fn list_attempts(tried: &[(String, String)]) -> String {
    let lines = tried.iter().map(|(address, why)| format!("  {address}: {why}"));
    lines.collect::<Vec<_>>().join("\n")
}
