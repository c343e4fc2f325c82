//! Generates a run folder of any size without training, by appending synthetic records to a real
//! journal.

use crate::sandbox::{Sandbox, noise};
use std::fs;
use wallaby::wallaby_core::cluster::StudyId;
use wallaby::wallaby_core::ids::{
    Digest, Epoch, Fence, NodeId, PartitionId, SlotId, Term, Timestamp, TrialId,
};
use wallaby::wallaby_core::record::{
    Blob, Commit, Conclusion, Creation, Decision, JournalEntry, Record, TrialEnd,
};
use wallaby::wallaby_core::space::{Domain, Scale};
use wallaby::wallaby_core::unit::{Unit, UnitOutput, UnitStep};
use wallaby_actors::history::entries_of;
use wallaby_journal::journal_of;
use wallaby_journal::{Journal, read_journal};

/// The dimensions of a synthetic run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Size {
    /// The number of trials; must be a multiple of `slots`.
    pub(crate) trials: u32,
    /// Epochs per trial.
    pub(crate) epochs: u32,
    /// Training units per epoch; validation adds one more.
    pub(crate) partitions: u32,
    /// Slots, spread over two nodes.
    pub(crate) slots: u32,
}

/// The slot, start time and attempt number of a unit.
#[derive(Clone, Copy)]
struct Assignment {
    slot: u32,
    started: u64,
    attempt: u64,
}

/// Writes a run folder for the sandbox's study at this size. `alter` can modify the study.
pub(crate) fn write(sandbox: &Sandbox, large: &str, size: Size, alter: impl FnOnce(&mut Creation)) {
    let pattern = "pattern";
    sandbox.run(pattern, &["--set", "budget.trials=1", "--set", "budget.epochs=1"]);
    let (records, _) = read_journal(&sandbox.path(pattern).join("journal.redb")).unwrap();
    let Record::StudyCreated(mut creation) =
        entries_of(StudyId(0), &records).unwrap().swap_remove(0).record
    else {
        panic!("a journal begins with the study's creation")
    };
    enlarge(&mut creation, size);
    alter(&mut creation);
    fs::create_dir_all(sandbox.path(large)).unwrap();
    fs::copy(sandbox.path(pattern).join("run.json"), sandbox.path(large).join("run.json")).unwrap();
    let entries = entries(*creation, size);
    let bytes = journal_of(&entries, NodeId(1));
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let path = sandbox.path(large).join("journal.redb");
        let (journal, _) = Journal::open(&path, NodeId(1)).await.unwrap();
        for batch in bytes.chunks(5000) {
            journal.append(batch.to_vec()).await.unwrap();
        }
        journal.close().await.unwrap();
    });
}

/// Scales the study to `size`, and adds three hyperparameters.
fn enlarge(creation: &mut Creation, size: Size) {
    let blob = |at: u32| Blob { digest: Digest::of(&at.to_le_bytes()), rows: 60, bytes: 1000 };
    creation.manifest.partitions = (0..size.partitions).map(blob).collect();
    creation.spec.budget.trials = Some(size.trials);
    creation.spec.budget.epochs = size.epochs;
    let space = &mut creation.spec.search.space.domains;
    space.insert(
        "dropout".into(),
        Domain::Float { low: 0.0, high: 0.5, scale: Scale::Linear, points: None },
    );
    space.insert(
        "optimizer".into(),
        Domain::Choice(vec!["adam".into(), "adamw".into(), "sgd".into()]),
    );
    space.insert("hidden".into(), Domain::Choice(vec![8.into(), 32.into(), 128.into()]));
}

/// The journal entries: one concurrent trial per slot, each hopping to the next slot after every
/// unit.
fn entries(creation: Creation, size: Size) -> Vec<JournalEntry> {
    let space = creation.spec.search.space.clone();
    let term_began =
        Record::TermBegan { term: Term(1), numerics: Digest::of(b"numerics"), rules: None };
    let mut log = JournalBuilder { entries: Vec::new(), size };
    log.push(0, Record::StudyCreated(Box::new(creation)));
    log.push(0, term_began);
    for trial in 0..size.trials {
        let config = space.at(|at, _| noise(trial as usize, at));
        log.push(
            0,
            Record::TrialProposed {
                trial: TrialId(trial),
                config,
                from: None,
                origin: None,
                leg: None,
            },
        );
    }
    for wave in 0..size.trials / size.slots {
        log.wave(wave);
    }
    let end = log.entries.last().unwrap().at.0;
    log.push(end, Record::StudyEnded { cause: Conclusion::TrialsSpent });
    log.entries
}

struct JournalBuilder {
    entries: Vec<JournalEntry>,
    size: Size,
}

impl JournalBuilder {
    fn push(&mut self, at: u64, record: Record) {
        let after = self.entries.last().map_or(0, |entry| entry.at.0);
        self.entries.push(JournalEntry { at: Timestamp(at.max(after)), record });
    }

    /// Appends one trial per slot, from the first epoch to the last.
    fn wave(&mut self, wave: u32) {
        let Size { epochs, partitions, slots, .. } = self.size;
        for step in 0..epochs * (partitions + 1) {
            for lane in 0..slots {
                let tick = u64::from(wave * epochs * (partitions + 1) + step);
                let assignment = Assignment {
                    slot: (lane + step) % slots,
                    started: tick * 1000,
                    attempt: tick * u64::from(slots) + u64::from(lane) + 1,
                };
                self.unit(wave * slots + lane, step, assignment);
            }
        }
    }

    fn unit(&mut self, trial: u32, step: u32, assignment: Assignment) {
        let Size { epochs, partitions, .. } = self.size;
        let epoch = step / (partitions + 1) + 1;
        let visited = step % (partitions + 1);
        let validates = visited == partitions;
        let visit = UnitStep::Train(PartitionId((trial + visited) % partitions));
        let unit = Unit {
            trial: TrialId(trial),
            epoch: Epoch(epoch),
            step: if validates { UnitStep::Validate } else { visit },
        };
        let millis = if validates { 250 } else { 700 + (noise(trial as usize, 90) * 290.0) as u64 };
        self.push(
            assignment.started + millis,
            Record::UnitCommitted(commit(unit, assignment, millis, step)),
        );
        if validates {
            let trial = unit.trial;
            let epoch = unit.epoch;
            let decision = Decision::Continue;
            self.push(
                assignment.started + millis,
                Record::EpochDecided { trial, epoch, decision, leg: None },
            );
        }
        if validates && epoch == epochs {
            let ended = Record::TrialEnded { trial: unit.trial, end: TrialEnd::Completed };
            self.push(assignment.started + millis, ended);
        }
    }
}

fn commit(unit: Unit, assignment: Assignment, millis: u64, step: u32) -> Commit {
    // It follows the first hyperparameter.
    let quality = noise(unit.trial.0 as usize, 0);
    let loss = 0.1
        + quality
        + 2.0 / f64::from(step + 1)
        + 0.1 * noise(unit.trial.0 as usize, step as usize);
    let metrics = [("loss", loss), ("rows", 60.0), ("accuracy", 1.0 / (1.0 + loss / 4.0))];
    let state = format!("{unit}");
    Commit {
        unit,
        fence: Fence { term: Term(1), attempt: assignment.attempt },
        slot: SlotId {
            node: NodeId(1 + u64::from(assignment.slot % 2)),
            index: assignment.slot / 2,
        },
        started: Timestamp(assignment.started),
        output: UnitOutput {
            state: Digest::of(state.as_bytes()),
            bytes: 1000,
            metrics: metrics.map(|(name, value)| (name.to_owned(), value)).into(),
            millis,
            program: None,
        },
        numerics: None,
    }
}

/// Each trial has 50 units.
#[test]
#[ignore = "writes runs for benches/pages.py into the folder that WALLABY_RUNS names"]
fn runs_of_all_sizes() {
    let runs = std::path::PathBuf::from(std::env::var("WALLABY_RUNS").unwrap());
    for trials in [100, 1_000, 10_000] {
        let sandbox = Sandbox::new();
        let name = format!("trials-{trials}");
        write(&sandbox, &name, Size { trials, epochs: 10, partitions: 4, slots: 4 }, |_| {});
        fs::create_dir_all(runs.join(&name)).unwrap();
        for file in ["run.json", "journal.redb"] {
            fs::copy(sandbox.path(&name).join(file), runs.join(&name).join(file)).unwrap();
        }
    }
    assert_eq!(fs::read_dir(runs).unwrap().count(), 3);
}
