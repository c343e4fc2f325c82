//! The journal records of a study, and their encoding. They state what was decided and done;
//! replaying them recomputes no decision.

mod caller;
mod leg;
mod manifest;
mod steering;

pub use caller::CallerSearch;
pub use leg::Leg;
pub(crate) use manifest::parts_of;
pub use manifest::{Blob, Manifest, Shard, Shards, StorePrefixes};
pub use steering::{Origin, Steering};

use crate::curve::CurvePart;
use crate::encoding::{self, FORMAT};
use crate::ids::{Digest, Epoch, Fence, NodeId, SlotId, Term, Timestamp, TrialId};
use crate::program::Annotations;
use crate::spec::{Budget, Spec};
use crate::trouble::Others;
use crate::unit::{Failure, Unit, UnitOutput};
use crate::value::Config;
use minicbor::{Decode, Encode};
use std::collections::BTreeSet;
use thiserror::Error;

/// Numbers the rules by which `auto` takes its steps, and by which ended trials keep their files. Raise it
/// when they change, so that `verify` does not judge earlier steps by them.
pub const RULES: u32 = 1;

/// A record and the time at which it was decided.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct JournalEntry {
    /// The time on the leader's clock.
    #[n(0)]
    pub at: Timestamp,
    #[n(1)]
    pub record: Record,
}

/// Everything that can happen to a study, in the past tense.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum Record {
    /// The first record of every journal.
    #[n(0)]
    StudyCreated(#[n(0)] Box<Creation>),
    /// A leader took over: after a start, a restart or an election.
    #[n(1)]
    TermBegan {
        /// Its term, higher than all before.
        #[n(0)]
        term: Term,
        /// Its numerics class: nodes of one class produce bit-identical results.
        #[n(1)]
        numerics: Digest,
        /// The leader's [`RULES`]; `None` before release 0.7.
        #[n(2)]
        rules: Option<u32>,
    },
    /// The sampler proposed a configuration.
    #[n(2)]
    TrialProposed {
        /// The new trial, numbered without gaps.
        #[n(0)]
        trial: TrialId,
        /// Complete: defaults, fixed settings and the sampled point.
        #[n(1)]
        config: Config,
        /// The donor trial and the epoch of the checkpoint that it starts from; `None` if it starts
        /// untrained.
        #[n(2)]
        from: Option<(TrialId, Epoch)>,
        /// Set if it repeats or clones an earlier trial.
        #[n(3)]
        origin: Option<Origin>,
        /// How far it trains at first, if `auto` plans that.
        #[n(4)]
        leg: Option<Leg>,
    },
    /// A user enqueued this configuration to be tried next.
    #[n(3)]
    ConfigEnqueued {
        /// The values that the user gave; may be partial.
        #[n(0)]
        config: Config,
        /// The idempotency key of the request, if it had one.
        #[n(1)]
        key: Option<Digest>,
    },
    /// The study's budget was raised or lowered.
    #[n(4)]
    BudgetChanged {
        /// The complete new budget.
        #[n(0)]
        budget: Budget,
        /// The idempotency key of the request, if it had one.
        #[n(1)]
        key: Option<Digest>,
    },
    /// A unit finished and its result counts.
    #[n(5)]
    UnitCommitted(#[n(0)] Commit),
    /// The policy saw the metrics of an epoch.
    #[n(6)]
    EpochDecided {
        /// The trial at its epoch boundary.
        #[n(0)]
        trial: TrialId,
        /// The epoch just validated.
        #[n(1)]
        epoch: Epoch,
        #[n(2)]
        decision: Decision,
        /// How far a trial that `auto` has promoted trains next.
        #[n(3)]
        leg: Option<Leg>,
    },
    /// An attempt at a unit failed.
    #[n(7)]
    UnitFailed {
        #[n(0)]
        unit: Unit,
        /// Identifies the attempt.
        #[n(1)]
        fence: Fence,
        #[n(2)]
        slot: SlotId,
        #[n(3)]
        failure: Failure,
        /// Unused, but a node of protocol 14 requires it.
        #[n(4)]
        others: Others,
        /// What its function had added to the trial by then.
        #[n(5)]
        annotations: Option<Annotations>,
    },
    /// A trial's newer checkpoints are lost; it resumes from an older one.
    #[n(8)]
    TrialRolledBack {
        #[n(0)]
        trial: TrialId,
        /// The epoch in which it resumes.
        #[n(1)]
        epoch: Epoch,
        /// How many partitions of that epoch stay visited.
        #[n(2)]
        visited: u32,
        /// The number of the snapshot in that epoch, if it resumes from one.
        #[n(4)]
        snapshot: Option<u32>,
    },
    /// A trial will not run again.
    #[n(9)]
    TrialEnded {
        #[n(0)]
        trial: TrialId,
        #[n(1)]
        end: TrialEnd,
    },
    /// No unit starts until the study is resumed.
    #[n(10)]
    StudyPaused {
        #[n(0)]
        cause: Pause,
    },
    /// The study resumed after a pause.
    #[n(11)]
    StudyResumed,
    /// The study ended.
    #[n(12)]
    StudyEnded {
        #[n(0)]
        cause: Conclusion,
    },
    /// A failed trial runs again: from its checkpoint if that was kept, else from its start.
    #[n(13)]
    TrialRetried {
        #[n(0)]
        trial: TrialId,
    },
    /// A user accepted changed code or another search space.
    #[n(14)]
    StudyRevised(#[n(0)] Box<Creation>),
    /// An unfinished trial moved to the current code.
    #[n(15)]
    TrialRevised {
        #[n(0)]
        trial: TrialId,
        /// Attempts up to this one ran the earlier code, and no longer count.
        #[n(1)]
        fence: Fence,
    },
    /// A user steered a trial. A stop is followed by the trial's end, and a clone by its proposal.
    #[n(16)]
    TrialSteered {
        #[n(0)]
        trial: TrialId,
        #[n(1)]
        steering: Steering,
        /// The idempotency key of the request, if it had one.
        #[n(2)]
        key: Option<Digest>,
    },
    /// The caller of an ask-and-tell study chose its sampler.
    #[n(17)]
    SearchChanged(#[n(0)] CallerSearch),
    /// The caller of an ask-and-tell study gave a trial hyperparameters or attributes.
    #[n(18)]
    TrialAnnotated {
        #[n(0)]
        trial: TrialId,
        #[n(1)]
        annotations: Annotations,
    },
    /// An event from which the caller of an ask-and-tell study rebuilds its own view of it. Opaque
    /// to core.
    #[n(19)]
    CallerNoted(#[n(0)] String),
    /// A running program made reports that end no epoch.
    #[n(20)]
    CurveExtended {
        #[n(0)]
        trial: TrialId,
        /// Identifies the attempt.
        #[n(1)]
        fence: Fence,
        #[n(2)]
        part: CurvePart,
    },
    /// A program failed, and its folder was stored as it was then.
    #[n(21)]
    FilesLeft {
        #[n(0)]
        trial: TrialId,
        /// The checkpoint that has the files.
        #[n(1)]
        state: Digest,
        #[n(2)]
        bytes: u64,
        /// The node that stored it.
        #[n(3)]
        node: NodeId,
    },
    /// `budget.trainings` pays for no further trial of the search.
    #[n(22)]
    SearchEnded,
    /// The first trials have shown that the code has no learning curve. The study goes on with
    /// [`Search::without_curves`](crate::spec::Search::without_curves).
    #[n(23)]
    PruningDropped,
    /// The ended study no longer stores the checkpoints of the trials that it does not keep.
    #[n(24)]
    StudyCleaned,
    /// A study that an earlier release ran by other rules follows today's from here on.
    #[n(25)]
    StudyUpgraded,
    /// A trial's process had to give way, so it trains again from its start. Its values no longer count,
    /// and the decisions on it stand.
    #[n(26)]
    TrialRestarted {
        #[n(0)]
        trial: TrialId,
        /// Attempts up to this one no longer count.
        #[n(1)]
        fence: Fence,
        /// Why, for the user.
        #[n(2)]
        reason: String,
    },
}

/// The definition of a study.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct Creation {
    /// What is searched and how.
    #[n(0)]
    #[cbor(with = "crate::stored::spec")]
    pub spec: Spec,
    /// The partitions and the validation rows.
    #[n(1)]
    pub manifest: Manifest,
    /// The whole study file in canonical form, opaque to core.
    #[n(2)]
    pub document: String,
    /// Digest of everything that determines the result. A revision keeps that of the first.
    #[n(3)]
    pub fingerprint: Digest,
    /// The dotted keys that the user set; the rest of `document` are defaults. `None` before format 3.
    #[n(4)]
    pub stated: Option<BTreeSet<String>>,
    /// `None` in the study's first definition.
    #[n(5)]
    pub revision: Option<Revision>,
}

/// How a study's definition differs from the one before.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Revision {
    /// From 2.
    #[n(0)]
    pub number: u32,
    /// Whether trials run other code, or get other fixed settings.
    #[n(1)]
    pub changes_code: bool,
    /// The changed files and keys, for users.
    #[n(2)]
    pub changes: Vec<String>,
}

impl Creation {
    /// The number of this revision, from 1.
    pub fn revision_number(&self) -> u32 {
        self.revision.as_ref().map_or(1, |revision| revision.number)
    }
}

/// The accepted result of a unit.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub struct Commit {
    #[n(0)]
    pub unit: Unit,
    /// Identifies the attempt.
    #[n(1)]
    pub fence: Fence,
    /// Where it ran.
    #[n(2)]
    pub slot: SlotId,
    /// When it was started, on the leader's clock.
    #[n(3)]
    pub started: Timestamp,
    /// What it produced.
    #[n(4)]
    pub output: UnitOutput,
    /// The numerics class of its node, if that is not the class of the term.
    #[n(5)]
    pub numerics: Option<Digest>,
}

/// A policy's decision at an epoch boundary.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Decision {
    /// Keep training.
    #[n(0)]
    Continue,
    /// Prune the trial.
    #[n(1)]
    Stop,
}

/// How a trial ended.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum TrialEnd {
    /// It ran all its epochs.
    #[n(0)]
    Completed,
    /// The policy pruned it.
    #[n(1)]
    Stopped,
    /// The study's budget ran out first.
    #[n(2)]
    OutOfBudget,
    /// It failed permanently.
    #[n(3)]
    Failed(#[n(0)] Failure),
    /// A user cancelled it, or the study.
    #[n(4)]
    Cancelled,
}

/// Why a study is paused.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Pause {
    /// A user requested it.
    #[n(0)]
    Requested,
    /// No live node has space for checkpoints.
    #[n(1)]
    StorageFull(#[n(0)] String),
    /// A partition has no holder left.
    #[n(2)]
    DataLost(#[n(0)] String),
    /// No live node can use its storage.
    #[n(3)]
    StorageBroken(#[n(0)] String),
    /// A source file has changed since the study started.
    #[n(4)]
    CodeChanged(#[n(0)] String),
}

/// Why a study ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Conclusion {
    /// All trials of the budget (or of the grid) have ended.
    #[n(0)]
    TrialsSpent,
    /// The wall-clock budget is spent.
    #[n(1)]
    WallClockSpent,
    /// The budget of computing time is spent.
    #[n(2)]
    ComputeSpent,
    /// A trial has reached `budget.target`.
    #[n(3)]
    TargetReached,
    /// A user cancelled it.
    #[n(4)]
    Cancelled,
    /// A trial failed with [`Failure::Misread`] before any completed. No value counts.
    #[n(5)]
    Misread,
}

/// Why bytes could not be decoded as a record.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// Written by a newer Wallaby.
    #[error(
        "record format {found} is newer than {FORMAT}, the newest this version reads: upgrade wallaby"
    )]
    Newer {
        /// The version found.
        found: u16,
    },
    /// Not a record at all.
    #[error("not a journal record: {0}")]
    Malformed(String),
}

impl JournalEntry {
    /// The bytes to store: see [`crate::encoding`].
    pub fn encode(&self) -> Vec<u8> {
        encoding::encode(self)
    }

    /// Reads what [`JournalEntry::encode`] wrote.
    ///
    /// # Errors
    /// A newer format, or bytes that are no record. Never panics.
    pub fn decode(bytes: &[u8]) -> Result<Self, DecodeError> {
        encoding::decode(bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ids::PartitionId;
    use crate::unit::UnitStep;
    use proptest::prelude::*;

    fn committed() -> JournalEntry {
        let unit =
            Unit { trial: TrialId(3), epoch: Epoch(2), step: UnitStep::Train(PartitionId(1)) };
        let output = UnitOutput {
            state: Digest::of(b"state"),
            bytes: 5,
            metrics: [("loss".to_owned(), 0.25)].into(),
            millis: 7,
            program: None,
        };
        let commit = Commit {
            unit,
            fence: Fence { term: Term(1), attempt: 9 },
            slot: SlotId { node: crate::ids::NodeId(1), index: 0 },
            started: Timestamp(3),
            output,
            numerics: None,
        };
        JournalEntry { at: Timestamp(10), record: Record::UnitCommitted(commit) }
    }

    #[test]
    fn a_record_round_trips() {
        let entry = committed();
        assert_eq!(JournalEntry::decode(&entry.encode()), Ok(entry));
    }

    #[test]
    fn a_newer_format_is_reported() {
        let mut bytes = committed().encode();
        bytes[..2].copy_from_slice(&(FORMAT + 1).to_le_bytes());
        assert_eq!(JournalEntry::decode(&bytes), Err(DecodeError::Newer { found: FORMAT + 1 }));
    }

    #[test]
    fn trailing_bytes_are_rejected() {
        let mut bytes = committed().encode();
        bytes.push(0);
        assert!(matches!(JournalEntry::decode(&bytes), Err(DecodeError::Malformed(_))));
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let mut versioned = FORMAT.to_le_bytes().to_vec();
            versioned.extend(&bytes);
            let _ = JournalEntry::decode(&bytes);
            let _ = JournalEntry::decode(&versioned);
        }

        #[test]
        fn a_truncated_record_is_rejected(keep in 0usize..60) {
            let bytes = committed().encode();
            prop_assume!(keep < bytes.len());
            prop_assert!(JournalEntry::decode(&bytes[..keep]).is_err());
        }
    }
}
