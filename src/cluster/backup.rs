//! Cluster backups: one tar file with the records and blobs, and its restoration.
//!
//! The file holds the header `backup.json`, then the records in chunks, then the blobs by digest,
//! and finally the trailer `end.json`, whose counts and digest verify the rest.

mod records;
mod restoring;
mod writing;

pub(crate) use records::replay_cluster;
pub(crate) use restoring::restore;
pub(crate) use writing::back_up;

use serde::{Deserialize, Serialize};

/// The backup format that this build writes, and the newest that it reads.
const FORMAT: u32 = 2;

/// The names of the archive's entries.
const HEADER: &str = "backup.json";
const RECORDS: &str = "records/";
const BLOBS: &str = "blobs/";
const TRAILER: &str = "end.json";

/// The content of `backup.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct BackupHeader {
    format: u32,
    /// The Wallaby version that wrote it.
    wallaby: String,
    /// The start time, in milliseconds since the Unix epoch.
    at: u64,
    /// Whether it includes the checkpoints of unfinished trials.
    checkpoints: bool,
}

/// The content of `end.json`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct BackupTrailer {
    /// The number of records.
    records: u64,
    /// The BLAKE3 of all record chunks, concatenated.
    digest: String,
    /// The number of blobs.
    blobs: u64,
    /// The number of blobs that no node had when they were requested.
    missing: u64,
}
