//! The journal's openraft type configuration and timing settings.

use super::runtime::Runtime;
use super::snapshot::SnapshotBody;
use openraft::{Config, SnapshotPolicy};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::ops::Range;
use wallaby_core::cluster::pace::LEASE_MILLIS_MIN;
use wallaby_core::ids::Term;

openraft::declare_raft_types!(
    /// Raft over groups of opaque entries.
    pub(super) Types:
        D = Group,
        R = Applied,
        NodeId = u64,
        Node = openraft::BasicNode,
        SnapshotData = SnapshotBody,
        AsyncRuntime = Runtime,
);

/// The handle of the running Raft member.
pub(super) type Raft = openraft::Raft<Types>;
/// The id of a log entry: its leader and index.
pub(super) type LogId = openraft::LogId<u64>;
/// One entry of the Raft log.
pub(super) type Entry = openraft::Entry<Types>;
/// The candidate that a member has voted for, and the term.
pub(super) type Vote = openraft::Vote<u64>;
/// A storage failure, which stops the member.
pub(super) type StorageError = openraft::StorageError<u64>;
/// The membership as of some log entry.
pub(super) type StoredMembership = openraft::StoredMembership<u64, openraft::BasicNode>;
/// A snapshot's metadata.
pub(super) type SnapshotMeta = openraft::SnapshotMeta<u64, openraft::BasicNode>;

/// Opaque entries that are committed together: one Raft entry, one fsync.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Group {
    /// The only term in which they may be committed.
    pub(super) term: Term,
    /// The entries in order.
    #[serde(deserialize_with = "byte_strings")]
    pub(super) entries: Vec<Vec<u8>>,
    /// Earlier records to remove from the journal.
    pub(super) useless: Obsolete,
}

/// Copies each entry as a whole; serde would read the same bytes one at a time.
fn byte_strings<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<Vec<u8>>, D::Error> {
    Ok(Vec::<ByteBuf>::deserialize(from)?.into_iter().map(ByteBuf::into_vec).collect())
}

/// Records that can be compacted away.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Obsolete {
    /// Their sequence numbers, as ascending ranges.
    pub ranges: Vec<Range<u64>>,
    /// A reader that has read this many records does not need them.
    pub known_at: u64,
}

impl Obsolete {
    /// Whether this record is among them.
    pub(super) fn contains(&self, number: u64) -> bool {
        let at = self.ranges.partition_point(|range| range.end <= number);
        self.ranges.get(at).is_some_and(|range| range.contains(&number))
    }
}

impl Group {
    /// Whether the group takes effect at this log position: only in the term in which it was
    /// decided. Every member reaches the same result.
    pub(super) fn is_valid_at(&self, log_id: &LogId) -> bool {
        self.term.0 == log_id.leader_id.term
    }
}

/// The result of applying one Raft entry.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Applied {
    /// Number of records in the journal afterwards.
    pub(super) records: u64,
    /// Whether the entry was skipped, because it was decided in another term than that of its log
    /// id.
    pub(super) deposed: bool,
}

/// Snapshots allow purging the log, so that no record is stored twice for long.
const ENTRIES_BETWEEN_SNAPSHOTS: u64 = 2_000;
/// A member that lags by less than this catches up from the log.
const ENTRIES_KEPT_AFTER_SNAPSHOT: u64 = 500;

/// The timeout of one snapshot piece. The last one is answered only after the installation.
const PIECE_MS_MAX: u64 = 20_000;

/// Timing and log compaction settings; elections are triggered in `elections.rs`. A single member
/// does not tick: it has no peers, and is elected on request.
pub(super) fn settings(ticks: bool) -> Config {
    Config {
        cluster_name: "wallaby".to_owned(),
        // Liveness uses separate heartbeats, and their task triggers more of these when needed.
        heartbeat_interval: 300,
        enable_elect: false,
        // These only set how long members reject vote requests after an append.
        election_timeout_max: LEASE_MILLIS_MIN,
        election_timeout_min: LEASE_MILLIS_MIN - 1,
        install_snapshot_timeout: PIECE_MS_MAX,
        enable_tick: ticks,
        snapshot_policy: SnapshotPolicy::LogsSinceLast(ENTRIES_BETWEEN_SNAPSHOTS),
        max_in_snapshot_log_to_keep: ENTRIES_KEPT_AFTER_SNAPSHOT,
        replication_lag_threshold: ENTRIES_BETWEEN_SNAPSHOTS + ENTRIES_KEPT_AFTER_SNAPSHOT,
        ..Config::default()
    }
}
