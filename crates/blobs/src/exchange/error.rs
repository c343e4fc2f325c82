//! Errors of blob transfers. Their messages name the blob and every source that was tried.

use crate::BlobError;
use std::sync::Arc;
use thiserror::Error;
use wallaby_core::ids::Digest;

/// A failed blob transfer.
#[derive(Debug, Clone, Error)]
pub enum FetchError {
    /// No source delivered the blob. The bytes received so far are kept for the next attempt.
    #[error("blob {digest} cannot be fetched: {}", together(said))]
    Sources {
        digest: Digest,
        /// Each source's last failure, in the order in which they were tried.
        said: Vec<SourceFailure>,
    },
    /// The local store cannot read or write the blob.
    #[error("blob {digest} cannot be transferred: {source}")]
    Store {
        digest: Digest,
        #[source]
        source: Arc<BlobError>,
    },
    /// The transfer was aborted because this process is shutting down.
    #[error("the transfer of blob {digest} was aborted")]
    Aborted { digest: Digest },
}

/// Why one source did not deliver a blob.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SourceFailure {
    /// The source's address.
    pub source: String,
    pub reason: String,
}

impl FetchError {
    /// Whether this node's disk is full.
    pub fn is_full(&self) -> bool {
        matches!(self, Self::Store { source, .. } if matches!(**source, BlobError::Full { .. }))
    }

    /// Whether this error also applies to a fetch from `sources`: all of them were tried, or the
    /// cause is local.
    pub(super) fn covers(&self, sources: &[String]) -> bool {
        match self {
            Self::Sources { said, .. } => {
                sources.iter().all(|source| said.iter().any(|failure| failure.source == *source))
            }
            _ => true,
        }
    }

    pub(super) fn store(digest: Digest, source: BlobError) -> Self {
        Self::Store { digest, source: Arc::new(source) }
    }
}

fn together(failures: &[SourceFailure]) -> String {
    if failures.is_empty() {
        return "no node is known to have it".to_owned();
    }
    let each =
        failures.iter().map(|SourceFailure { source, reason }| format!("{source}: {reason}"));
    each.collect::<Vec<_>>().join("; ")
}
