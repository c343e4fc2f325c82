//! The view's state after the records of a small study.

use super::*;
use wallaby_core::ids::{Digest, Epoch, Fence, NodeId, PartitionId, SlotId, Term};
use wallaby_core::record::{Blob, Creation, Decision, Manifest};
use wallaby_core::space::Space;
use wallaby_core::spec::Spec;
use wallaby_core::unit::{Failure, Metrics, Unit, UnitOutput};
use wallaby_core::value::Config;

fn creation() -> Creation {
    let blob = Blob { digest: Digest([0; 32]), rows: 10, bytes: 100 };
    let spec = Spec::new("test", Space::default(), 4, 2);
    let manifest = Manifest {
        partitions: vec![blob],
        validation: blob,
        test: None,
        problem: String::new(),
        code: None,
        shards: None,
    };
    Creation {
        spec,
        manifest,
        document: String::new(),
        fingerprint: Digest([0; 32]),
        stated: None,
        revision: None,
    }
}

fn unit(trial: u32, step: UnitStep) -> Unit {
    Unit { trial: TrialId(trial), epoch: Epoch(1), step }
}

fn fence() -> Fence {
    Fence { term: Term(1), attempt: 1 }
}

const SLOT: SlotId = SlotId { node: NodeId(1), index: 0 };

fn committed(unit: Unit, loss: f64) -> Record {
    let metrics = Metrics::from([("loss".to_owned(), loss), ("rows".to_owned(), 10.0)]);
    let output =
        UnitOutput { state: Digest([1; 32]), bytes: 5, metrics, millis: 100, program: None };
    Record::UnitCommitted(Commit {
        unit,
        fence: fence(),
        slot: SLOT,
        started: Timestamp(0),
        output,
        numerics: None,
    })
}

fn proposed(trial: u32) -> Record {
    Record::TrialProposed {
        trial: TrialId(trial),
        config: Config::new(),
        from: None,
        origin: None,
        leg: None,
    }
}

/// The study and view state after these records, one second apart.
fn after(records: Vec<Record>) -> (Study, ViewState) {
    let mut study = Study::new(creation());
    let mut state = ViewState::new(&study, 2);
    let term_began = Record::TermBegan { term: Term(1), numerics: Digest([0; 32]), rules: None };
    for (record, second) in [term_began].into_iter().chain(records).zip(0..) {
        let entry = JournalEntry { at: Timestamp(1000 * second), record };
        study.apply(&entry).unwrap();
        state.on_entry(&study, &entry);
    }
    (study, state)
}

#[test]
fn a_trial_shows_the_loss_and_the_rate_of_its_last_training_unit_until_it_ends() {
    let training = unit(0, UnitStep::Train(PartitionId(0)));
    let validated = committed(unit(0, UnitStep::Validate), 0.75);
    let records = vec![proposed(0), committed(training, 0.5), validated];
    let (_, state) = after(records.clone());
    let expected = LastUnit { loss: 0.5, rows_per_second: 100.0 };
    assert_eq!(state.last_units, [(TrialId(0), expected)].into());
    assert_eq!(state.best.map(|(trial, best)| (trial, best.value)), Some((TrialId(0), 0.75)));

    let decided = Record::EpochDecided {
        trial: TrialId(0),
        epoch: Epoch(1),
        decision: Decision::Stop,
        leg: None,
    };
    let ended = Record::TrialEnded { trial: TrialId(0), end: TrialEnd::Stopped };
    let (_, mut state) = after([records, vec![decided, ended]].concat());
    assert!(state.last_units.is_empty());
    assert_eq!((state.counts.stopped, state.counts.ended, state.counts.ready), (1, 1, 0));
    assert_eq!(state.take_notices(), ["trial 0 pruned after epoch 1"]);
}

#[test]
fn failures_are_reported_once() {
    let failure = Failure::Diverged("the loss is NaN".to_owned());
    let unit = unit(1, UnitStep::Train(PartitionId(0)));
    let end = TrialEnd::Failed(failure.clone());
    let failed = Record::UnitFailed {
        annotations: None,
        unit,
        fence: fence(),
        slot: SLOT,
        failure,
        others: Default::default(),
    };
    let ended = Record::TrialEnded { trial: TrialId(1), end };
    let (_, mut state) = after(vec![proposed(0), proposed(1), failed, ended]);
    let expected = [
        "trial 1 epoch 1 partition 0: diverged: the loss is NaN",
        "trial 1 failed; the study continues",
    ];
    assert_eq!(state.take_notices(), expected);
    assert_eq!(state.take_notices(), [""; 0]);
    let expected = TrialCounts { expected: 4, ready: 1, failed: 1, ended: 1, ..Default::default() };
    assert_eq!(state.counts, expected);
}

#[test]
fn resumed_study_keeps_its_progress_but_has_no_time_estimate() {
    let training = unit(0, UnitStep::Train(PartitionId(0)));
    let mut records = vec![proposed(0), committed(training, 0.5)];
    assert_eq!(after(records.clone()).1.estimate.seconds_left, None, "1 of 16 units is too early");
    records.push(committed(unit(0, UnitStep::Validate), 0.75));
    let (study, state) = after(records);
    assert_eq!(state.estimate.seconds_left, Some(21.0), "2 of 16 units took 3 s");
    let resumed = ViewState::new(&study, 2);
    assert_eq!((resumed.estimate.done, resumed.estimate.seconds_left), (2.0 / 16.0, None));
    assert_eq!(resumed.counts.paused, 1);
}
