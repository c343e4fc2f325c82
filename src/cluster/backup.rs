//! Backups of a cluster: one tar file with its records and blobs, and what can be made of it.
//!
//! First in the file is `backup.json`, which says what it is; then the records in pieces, then the
//! blobs by their digests, and last `end.json`, which says what must have been there.

mod restoring;
mod told;
mod writing;

pub(crate) use restoring::restore;
pub(crate) use told::Told;
pub(crate) use writing::back_up;

use serde::{Deserialize, Serialize};

/// The version of the file that this build writes, and the newest that it reads.
const FORMAT: u32 = 2;

/// The names of what is in it.
const ABOUT: &str = "backup.json";
const RECORDS: &str = "records/";
const BLOBS: &str = "blobs/";
const END: &str = "end.json";

/// What a backup says of itself at its beginning.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct About {
    /// The version of the file.
    format: u32,
    /// The version of the program that made it.
    wallaby: String,
    /// When it was begun, in milliseconds since the epoch.
    at: u64,
    /// Whether it has the checkpoints of trials that had not ended.
    checkpoints: bool,
}

/// What a backup says of itself at its end.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct End {
    /// How many records it has.
    records: u64,
    /// The digest of all pieces of records together.
    digest: String,
    /// How many blobs it has.
    blobs: u64,
    /// How many blobs were on no node when their turn came.
    missing: u64,
}
