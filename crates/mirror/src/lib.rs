//! A mirror: a copy of a journal's records, blobs and files in a bucket or a shared folder. It has
//! one writer, changes atomically, and costs only what has changed. All calls block.
//!
//! ```text
//! heads/GENERATION-WRITER-COUNT    the writer, and the pages of the index; the last name counts
//! objects/DIGEST-GENERATION        a page of the index, or a piece of a blob, a file or the records
//! replaced/WRITER                  optional and empty: that writer's history goes on under another id
//! waiting/SECRET-ADDRESS           optional and empty: a node that looks for its cluster
//! ```
//!
//! Nothing is overwritten. The store must list what has been written, as S3 does; it needs neither
//! locks nor conditional writes. `fencing.rs` explains why a former writer can do no harm.

mod fencing;
#[doc(hidden)]
pub mod fuzzing;
mod index;
pub mod lease;
mod location;
pub mod meeting;
mod pinned;
mod reader;
mod silence;
pub mod simulation;
mod snapshot;
mod uploads;
mod volume;
mod writer;

pub use location::{Location, keeps_deleted_objects};
pub use pinned::{Layout, PinnedBlob, UploadOrder};
pub use reader::Reader;
pub use silence::silence;
pub use snapshot::{Restore, Snapshot};
pub use writer::Mirror;

use std::io;
use thiserror::Error;
use wallaby_blobs::BlobError;

/// Requests in flight.
const THREADS: usize = 32;

/// Why a mirror cannot be used. Each message follows its location.
#[derive(Debug, Error)]
pub enum MirrorError {
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("{0}")]
    Blob(#[from] BlobError),
    #[error("{} is writing to it; stop that one, or choose another mirror", .0.description)]
    InUse(Box<lease::Owner>),
    #[error("another writer has taken it over")]
    TakenOver,
    #[error("it has records that are not here, from another machine or an earlier study")]
    OtherHistory,
    #[error("it has format {0}: it was written by a newer wallaby, use that version")]
    Newer(u64),
    #[error("a newer checkpoint goes first")]
    Superseded,
    #[error("{0} is missing or corrupt")]
    Corrupt(String),
}

#[cfg(test)]
mod tests;
