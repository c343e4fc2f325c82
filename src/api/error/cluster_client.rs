//! Why a cluster does not do what it is asked, in words that say what to do.

use crate::error::Code;
use std::path::PathBuf;
use std::time::Duration;
use thiserror::Error;
use wallaby_links::secret::SecretError;
use wallaby_links::tls::TlsError;

/// Why a cluster does not do what it is asked.
#[derive(Debug, Error)]
pub enum ClusterError {
    /// Nobody said which cluster.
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
    /// The cryptography refuses.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// Not one node could be reached.
    #[error("no node of the cluster responds:\n{}", list(tried))]
    NoAnswer {
        /// Each address, and what became of it.
        tried: Vec<(String, String)>,
    },
    /// Who answers is of another cluster.
    #[error(
        "{address} has another cluster secret than {secret_file}, expected the same on all nodes \
         and clients",
        secret_file = secret_file.display()
    )]
    OtherSecret {
        /// The node.
        address: String,
        /// The secret of this side.
        secret_file: PathBuf,
    },
    /// Who answers is of another cluster with the same secret.
    #[error(
        "{address} belongs to cluster {found}, expected {expected}, which this secret was used with \
         before; if the cluster was recreated, remove {file}",
        file = file.display()
    )]
    OtherCluster {
        /// The node.
        address: String,
        /// Its cluster.
        found: String,
        /// The one that is remembered.
        expected: String,
        /// Where that is written.
        file: PathBuf,
    },
    /// Who answers speaks another protocol.
    #[error("{address} {words}")]
    OtherProtocol {
        /// The node.
        address: String,
        /// What it says.
        words: String,
    },
    /// Nodes answer, but none leads.
    #[error(
        "the cluster has had no leader for {} s ({words}): a quorum of its voters must run",
        waited.as_secs()
    )]
    NoLeader {
        /// How long it was waited for one.
        waited: Duration,
        /// What the last node said.
        words: String,
    },
    /// A change was asked for, and whoever was asked has not said whether it is made.
    #[error(
        "the outcome is unknown: {words}. `{tells}` shows it once a quorum is back; it is safe to \
         repeat this request"
    )]
    OutcomeUnknown {
        /// What the last node said.
        words: String,
        /// The command that shows whether it was taken.
        tells: String,
    },
    /// A node understood, and refuses.
    #[error("{words}")]
    Refused {
        /// The status of HTTP.
        status: u16,
        /// The node's sentence.
        words: String,
    },
    /// A part of the data that was cut a moment ago is gone.
    #[error("{}: cannot be read: {source}", path.display())]
    Unreadable {
        /// Its file.
        path: PathBuf,
        /// What the operating system says.
        source: std::io::Error,
    },
    /// An answer that makes no sense.
    #[error("{address} sent an unexpected response: {what}")]
    Garbled {
        /// The node.
        address: String,
        /// What is wrong with it.
        what: String,
    },
    /// A blob that nobody gave who could be asked.
    #[error("blob {digest} is unavailable: {words}")]
    BlobAway {
        /// Its name.
        digest: String,
        /// Who may have it.
        words: String,
    },
    /// A blob of which every copy is damaged.
    #[error("every copy of blob {digest} is corrupt: those of {}", nodes.join(", "))]
    BlobDamaged {
        /// Its name.
        digest: String,
        /// The nodes that have the copies.
        nodes: Vec<String>,
    },
    /// A blob that no node has.
    #[error("blob {digest} is on no node of the cluster")]
    NoBlob {
        /// Its name.
        digest: String,
    },
}

impl ClusterError {
    /// The exit code.
    pub fn code(&self) -> Code {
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
            | ClusterError::BlobDamaged { .. }
            | ClusterError::Unreadable { .. } => Code::Damaged,
            ClusterError::Tls(_) | ClusterError::Refused { .. } | ClusterError::Garbled { .. } => {
                Code::Unexpected
            }
        }
    }

    /// Whether it may be another answer a moment later.
    pub(crate) fn is_outage(&self) -> bool {
        matches!(
            self,
            ClusterError::NoAnswer { .. }
                | ClusterError::NoLeader { .. }
                | ClusterError::BlobAway { .. }
        )
    }
}

fn list(tried: &[(String, String)]) -> String {
    let lines = tried.iter().map(|(address, why)| format!("  {address}: {why}"));
    lines.collect::<Vec<_>>().join("\n")
}
