//! The types with which the journal fills in Raft, and the settings of its timing.
//! Holds no state and does no work.

use super::runtime::Runtime;
use super::snapshot::Body;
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
        SnapshotData = Body,
        AsyncRuntime = Runtime,
);

/// The handle of the running Raft member.
pub(super) type Raft = openraft::Raft<Types>;
/// The place of a log entry: leader and index.
pub(super) type LogId = openraft::LogId<u64>;
/// One entry of the Raft log.
pub(super) type Entry = openraft::Entry<Types>;
/// Whom a member has voted for, and in which term.
pub(super) type Vote = openraft::Vote<u64>;
/// A member's failure to store or read, which stops it.
pub(super) type StorageError = openraft::StorageError<u64>;
/// The cluster as of some log entry.
pub(super) type StoredMembership = openraft::StoredMembership<u64, openraft::BasicNode>;
/// What a snapshot contains, without its content.
pub(super) type SnapshotMeta = openraft::SnapshotMeta<u64, openraft::BasicNode>;

/// Opaque entries that are committed together: one Raft entry, one fsync.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(super) struct Group {
    /// The only term in which they may be committed.
    pub(super) term: Term,
    /// The entries in order.
    #[serde(deserialize_with = "byte_strings")]
    pub(super) entries: Vec<Vec<u8>>,
    /// Earlier records that leave the journal.
    pub(super) useless: Useless,
}

/// Copies each entry as a whole; serde would read the same bytes one at a time.
fn byte_strings<'de, D: serde::Deserializer<'de>>(from: D) -> Result<Vec<Vec<u8>>, D::Error> {
    Ok(Vec::<ByteBuf>::deserialize(from)?.into_iter().map(ByteBuf::into_vec).collect())
}

/// Records that nobody needs any more who has read enough of the journal.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Useless {
    /// Their numbers: ranges in ascending order.
    pub ranges: Vec<Range<u64>>,
    /// Whoever has read the first so many records does not need them.
    pub known_at: u64,
}

impl Useless {
    /// Whether this record is among them.
    pub(super) fn contains(&self, number: u64) -> bool {
        let at = self.ranges.partition_point(|range| range.end <= number);
        self.ranges.get(at).is_some_and(|range| range.contains(&number))
    }
}

impl Group {
    /// Whether the entries count at this place of the log. Every member comes to the same answer.
    pub(super) fn counts_at(&self, place: &LogId) -> bool {
        self.term.0 == place.leader_id.term
    }
}

/// What applying one Raft entry did.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(super) struct Applied {
    /// Number of records in the journal afterwards.
    pub(super) records: u64,
    /// Whether the entry was decided in another term than the one it stands in, and so left out.
    pub(super) deposed: bool,
}

/// A snapshot this often lets the log be cut, so that no record is stored twice for long.
const ENTRIES_BETWEEN_SNAPSHOTS: u64 = 2_000;
/// A member that lags by less than this is brought up to date from the log.
const ENTRIES_KEPT_AFTER_SNAPSHOT: u64 = 500;

/// A piece of a snapshot may take this long; the last one is answered once all are installed.
const PIECE_MS_MAX: u64 = 20_000;

/// Timing and housekeeping; when members stand for election is decided elsewhere. A member that
/// stands alone does not tick: it has nobody to hear from, and is elected on request.
pub(super) fn settings(ticks: bool) -> Config {
    Config {
        cluster_name: "wallaby".to_owned(),
        // Liveness is the business of `pulse.rs`, which asks for more of these where it needs them.
        heartbeat_interval: 300,
        enable_elect: false,
        // These only set how long members refuse to vote after an append.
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
