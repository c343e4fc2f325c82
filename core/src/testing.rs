//! Builders for the tests of this crate: small studies, units, results and records.
//! Values are chosen so that two different things never look alike; nothing here asserts.

use crate::engine::{Event, UnitAttempt};
use crate::ids::{
    Digest, Epoch, Fence, NodeId, PartitionId, Seq, SlotId, Term, Timestamp, TrialId,
};
use crate::membership::Offer;
use crate::record::{Blob, Commit, Creation, Decision, JournalEntry, Manifest, Record, TrialEnd};
use crate::space::Space;
use crate::spec::Spec;
use crate::study::Study;
use crate::unit::{Metrics, Unit, UnitOutput, UnitStep};
use crate::value::Config;

/// A random search without parameters or pruning that minimises `loss`.
pub(crate) fn creation(trials: u32, epochs: u32, partitions: u32) -> Creation {
    let blob = |name: String| Blob { digest: Digest::of(name.as_bytes()), rows: 10, bytes: 100 };
    let spec = Spec { seed: 7, ..Spec::new("test", Space::default(), trials, epochs) };
    let manifest = Manifest {
        partitions: (0..partitions).map(|p| blob(format!("partition {p}"))).collect(),
        validation: blob("validation".to_owned()),
        test: None,
        problem: String::new(),
        code: None,
        shards: None,
    };
    Creation {
        spec,
        manifest,
        document: String::new(),
        fingerprint: Digest::of(b"test"),
        stated: None,
        revision: None,
    }
}

/// The checkpoint of a trial after `visited` partitions of an epoch.
pub(crate) fn state(trial: u32, epoch: u32, visited: u32) -> Digest {
    Digest::of(format!("trial {trial} epoch {epoch} visited {visited}").as_bytes())
}

pub(crate) fn train(trial: u32, epoch: u32, partition: u32) -> Unit {
    let step = UnitStep::Train(PartitionId(partition));
    Unit { trial: TrialId(trial), epoch: Epoch(epoch), step }
}

pub(crate) fn validation(trial: u32, epoch: u32) -> Unit {
    Unit { trial: TrialId(trial), epoch: Epoch(epoch), step: UnitStep::Validate }
}

pub(crate) fn slot(node: u64, index: u32) -> SlotId {
    SlotId { node: NodeId(node), index }
}

pub(crate) fn fence(term: u64, attempt: u64) -> Fence {
    Fence { term: Term(term), attempt }
}

/// The offer of a node that is the primary holder of these partitions and has the validation rows.
pub(crate) fn offer(slots: u32, partitions: impl IntoIterator<Item = u32>) -> Offer {
    let partitions = partitions.into_iter().map(|p| (PartitionId(p), 0)).collect();
    Offer { slots, partitions, validation: true }
}

pub(crate) fn joined(node: u64, incarnation: u64, offer: Offer) -> Event {
    Event::NodeJoined { node: NodeId(node), incarnation_number: incarnation, offer }
}

pub(crate) fn left(node: u64, incarnation: u64) -> Event {
    Event::NodeLeft { node: NodeId(node), incarnation_number: incarnation }
}

/// A result over ten rows, of a unit that took 100 ms.
pub(crate) fn output(state: Digest, loss: f64) -> UnitOutput {
    let metrics = Metrics::from([("loss".to_owned(), loss), ("rows".to_owned(), 10.0)]);
    UnitOutput { state, bytes: 5, metrics, millis: 100, program: None }
}

pub(crate) fn attempt(
    slot: SlotId,
    unit: Unit,
    fence: Fence,
    input: Option<Digest>,
) -> UnitAttempt {
    UnitAttempt { slot, unit, fence, input }
}

pub(crate) fn proposed(trial: u32) -> Record {
    Record::TrialProposed {
        trial: TrialId(trial),
        config: Config::new(),
        from: None,
        origin: None,
        leg: None,
    }
}

/// A commit from slot 1.0 in term 1.
pub(crate) fn committed(unit: Unit, state: Digest, loss: f64) -> Record {
    let fence = fence(1, 1);
    let slot = slot(1, 0);
    let started = Timestamp(0);
    Record::UnitCommitted(Commit {
        unit,
        fence,
        slot,
        started,
        output: output(state, loss),
        numerics: None,
    })
}

pub(crate) fn decided(trial: u32, epoch: u32, decision: Decision) -> Record {
    Record::EpochDecided { trial: TrialId(trial), epoch: Epoch(epoch), decision, leg: None }
}

pub(crate) fn rolled_back(trial: u32, epoch: u32, visited: u32) -> Record {
    Record::TrialRolledBack { trial: TrialId(trial), epoch: Epoch(epoch), visited, snapshot: None }
}

pub(crate) fn ended(trial: u32, end: TrialEnd) -> Record {
    Record::TrialEnded { trial: TrialId(trial), end }
}

pub(crate) fn term_began(term: u64) -> Record {
    Record::TermBegan {
        term: Term(term),
        numerics: Digest::of(b"numerics"),
        rules: Some(crate::record::RULES),
    }
}

/// The records of one whole epoch of a trial in rotation, including the decision to continue.
pub(crate) fn epoch_of(trial: u32, epoch: u32, partitions: u32, loss: f64) -> Vec<Record> {
    let visit = |at: u32| {
        let partition = (trial + at) % partitions;
        committed(train(trial, epoch, partition), state(trial, epoch, at + 1), loss)
    };
    let mut records: Vec<Record> = (0..partitions).map(visit).collect();
    records.push(committed(validation(trial, epoch), state(trial, epoch, partitions), loss));
    records.push(decided(trial, epoch, Decision::Continue));
    records
}

/// A journal of these records, one each millisecond.
pub(crate) fn journal(creation: Creation, records: Vec<Record>) -> Vec<JournalEntry> {
    let created = Record::StudyCreated(Box::new(creation));
    let records = std::iter::once(created).chain(records);
    records.zip(0..).map(|(record, at)| JournalEntry { at: Timestamp(at), record }).collect()
}

/// The study that results from a journal of these records.
pub(crate) fn study(creation: Creation, records: Vec<Record>) -> Study {
    Study::replay(&journal(creation, records)).expect("a test's journal is sound")
}

/// The length of a journal with the creation and `records` more records.
pub(crate) fn recorded(records: usize) -> Seq {
    Seq(records as u64 + 1)
}
