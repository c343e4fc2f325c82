//! Retrains a trial from its journaled units, and compares every checkpoint and metric bit for bit.
//! Uses the trainers' computation without their actors. Writes only to repair corrupt partitions.

use crate::error::Error;
use crate::format::text::class_name;
use crate::run::code::python_host::{Purpose, PythonHost};
use crate::run::launch::{Execution, local_execution};
use crate::run::recorded::{BlobGuard, RecordedStudy};
use std::collections::BTreeMap;
use std::sync::Arc;
use tempfile::TempDir;
use wallaby_actors::executor::StudyExecutor;
use wallaby_blobs::BlobStore;
use wallaby_core::engine::{Start, UnitAttempt, check_decisions};
use wallaby_core::ids::{Digest, SlotId, TrialId};
use wallaby_core::program::History;
use wallaby_core::record::{Commit, JournalEntry, Record};
use wallaby_core::study::Study;
use wallaby_core::trial::Trial;
use wallaby_core::unit::{Failure, Unit, UnitOutput, UnitStep};
use wallaby_train::{Devices, Registry, canary};

/// The result of verifying a trial.
pub(crate) enum Verdict {
    /// All units, of which there are this many, are bit-identical.
    Equal(usize),
    /// A description of the first difference.
    Different(String),
    /// This many units are identical. The next ran in another numerics class, and differs here.
    OtherClass(usize, Unit, Digest),
}

/// How far retraining a trial got.
enum ReplayOutcome {
    /// To the trial's end, after this many units.
    Completed(usize),
    /// To the requested checkpoint.
    ReachedTarget,
    /// To the first difference, after `equal` units, in a unit that was computed in `class`.
    Different { what: String, equal: usize, unit: Unit, class: Option<Digest> },
}

/// Verifies trials of one run.
pub(crate) struct Verifier {
    entries: Vec<JournalEntry>,
    study: Study,
    blobs: Arc<BlobStore>,
    /// The executor of each revision, from the first.
    executors: Vec<StudyExecutor>,
    devices: Devices,
    host: Option<PythonHost>,
    _blob_guard: Option<BlobGuard>,
}

impl Verifier {
    /// `study` is the result of replaying `entries`.
    pub(crate) fn new(
        entries: Vec<JournalEntry>,
        study: Study,
        execution: &Execution,
    ) -> Result<Self, Error> {
        let mut executors = Vec::new();
        for earlier in study.definitions().take(study.revision() as usize - 1) {
            executors.push(execution.of_earlier_revision(earlier)?.executor());
        }
        executors.push(execution.executor());
        let blobs = Arc::clone(&execution.blobs);
        let devices = execution.devices.clone();
        let host = PythonHost::for_study(&study.creation, blobs.folder());
        Ok(Self { entries, study, blobs, executors, devices, host, _blob_guard: None })
    }

    /// A verifier for a loaded study. Downloads a cluster study's data.
    pub(crate) fn for_run(mut recorded: RecordedStudy, registry: &Registry) -> Result<Self, Error> {
        recorded.fetch_data()?;
        let file = recorded.study_file(registry)?;
        let facts = recorded.facts()?;
        let blobs = Arc::new(BlobStore::open(&recorded.folder.blobs())?);
        let execution = local_execution(&recorded.study, &file, &facts, blobs, registry)?;
        let guard = recorded.take_blob_guard();
        let verifier = Self::new(recorded.entries, recorded.study, &execution)?;
        Ok(Self { _blob_guard: Some(guard), ..verifier })
    }

    pub(crate) fn trials(&self) -> Vec<TrialId> {
        self.study.trials.iter().map(|trial| trial.id).collect()
    }

    pub(crate) fn study(&self) -> &Study {
        &self.study
    }

    /// The numerics class of this machine.
    pub(crate) fn local_class(&self) -> Result<Digest, Error> {
        canary(self.devices.first()).map_err(|error| Error::Unexpected(error.to_string()))
    }

    /// Replays all of the study's decisions. Returns their number, or the first that differs.
    pub(crate) fn check_decisions(&self) -> Result<usize, String> {
        check_decisions(&self.entries).map_err(|deviation| deviation.to_string())
    }

    /// Retrains a trial on this machine, whose numerics class is `local_class`, and compares the results.
    pub(crate) fn verify(&self, id: TrialId, local_class: Digest) -> Result<Verdict, Error> {
        Ok(match self.replay_trial(id, None, &self.scratch()?.1)? {
            ReplayOutcome::Completed(units) => Verdict::Equal(units),
            ReplayOutcome::Different { equal, unit, class: Some(class), .. }
                if class != local_class =>
            {
                Verdict::OtherClass(equal, unit, class)
            }
            ReplayOutcome::Different { what, .. } => Verdict::Different(what),
            ReplayOutcome::ReachedTarget => unreachable!("there was no target checkpoint"),
        })
    }

    /// A store for intermediate checkpoints, on the run's disk if that is writable.
    fn scratch(&self) -> Result<(TempDir, Arc<BlobStore>), Error> {
        let folder = self.blobs.scratch().or_else(|_| TempDir::new());
        let folder = folder.map_err(|source| Error::file(&std::env::temp_dir(), source))?;
        let store = BlobStore::open(folder.path())?;
        Ok((folder, Arc::new(store)))
    }

    /// Retrains a trial until it reaches the checkpoint `target`, and stores that. The inner error
    /// explains why it was not reached.
    pub(crate) fn restore(&self, id: TrialId, target: Digest) -> Result<Result<(), String>, Error> {
        let (_folder, checkpoints) = self.scratch()?;
        Ok(match self.replay_trial(id, Some(target), &checkpoints) {
            Ok(ReplayOutcome::ReachedTarget) => {
                let (state, bytes) = checkpoints.reader(&target, 0)?;
                Ok(self.blobs.put_checkpoint(state, bytes, true).map(drop)?)
            }
            Ok(ReplayOutcome::Different { unit, class: Some(class), .. })
                if class != self.local_class()? =>
            {
                return Err(Error::OtherNumerics(format!(
                    "the checkpoint of {id} is not stored, and retraining here gives other bits: {unit} \
                     ran in another numerics class ({}). Use the machine and release that trained it; \
                     if it completed, `wallaby weights --last` gives its last epoch",
                    class_name(class)
                )));
            }
            Ok(ReplayOutcome::Different { unit, .. }) if !self.study.is_replayable(id) => {
                return Err(Error::OtherNumerics(format!(
                    "the checkpoint of {id} is not stored, and retraining here gives other bits: an \
                     earlier release trained {unit} under other rules. Use that release; if the trial \
                     completed, `wallaby weights --last` gives its last epoch"
                )));
            }
            Ok(ReplayOutcome::Different { what, .. }) => Err(what),
            Ok(ReplayOutcome::Completed(_)) => Err(format!("{id} never had state {target}")),
            // Without its data the checkpoint cannot be rebuilt.
            Err(Error::NotRedone { failure: failure @ Failure::DataUnusable(_), unit }) => {
                Err(format!("{unit}: {failure}"))
            }
            Err(error) => return Err(error),
        })
    }

    fn replay_trial(
        &self,
        id: TrialId,
        target: Option<Digest>,
        checkpoints: &Arc<BlobStore>,
    ) -> Result<ReplayOutcome, Error> {
        if let Some(host) = &self.host {
            host.require(&self.study.creation.spec.name, Purpose::Retrain)?;
        }
        let first = self.entries.first().map(|entry| &entry.record);
        let Some(Record::StudyCreated(creation)) = first else {
            return Err(Error::Unexpected("the journal has no creation record".to_owned()));
        };
        let mut study = Study::new((**creation).clone());
        let mut units = 0;
        // When a snapshot is taken depends on timing, so each stands for the start of its epoch.
        let mut starts: BTreeMap<Digest, Option<Digest>> = BTreeMap::new();
        let mut history = None;
        let mut told_epochs = None;
        for entry in self.entries.iter().skip(1) {
            let newest = study.trial(id).and_then(Trial::newest).map(|checkpoint| checkpoint.state);
            let input = newest.and_then(|state| starts.get(&state).copied().unwrap_or(newest));
            if input == newest {
                history = study.trial(id).and_then(|trial| study.history(trial));
            }
            if let Some(commit) = commit_of(entry, id).filter(|commit| commit.output.is_snapshot())
            {
                starts.insert(commit.output.state, input);
            } else if let Some(commit) = commit_of(entry, id) {
                let rerun =
                    || self.rerun_unit(&study, commit, (input, history.clone()), checkpoints);
                let epochs = study.trial(id).map(|trial| study.epochs_of(trial));
                told_epochs = told_epochs.or(epochs);
                let mut difference = rerun()?;
                // A program learns of a new budget when it restarts, and the journal does not say when
                // it did. Running a unit again restarts it.
                if difference.is_some() && told_epochs != epochs {
                    (difference, told_epochs) = (rerun()?, epochs);
                }
                if let Some(what) = difference {
                    let unit = commit.unit;
                    let class = commit.numerics.or(study.numerics.last().copied());
                    return Ok(ReplayOutcome::Different { what, equal: units, unit, class });
                }
                units += 1;
                if target == Some(commit.output.state) {
                    return Ok(ReplayOutcome::ReachedTarget);
                }
            }
            study.apply(entry).map_err(|why| Error::Unexpected(why.to_string()))?;
            if let Record::TrialProposed { trial, from: Some((donor, _)), .. } = &entry.record
                && *trial == id
                && let Some(initial) = study.trial(id).and_then(Trial::newest)
            {
                match self.replay_trial(*donor, Some(initial.state), checkpoints)? {
                    // If it was not found, its first unit reports that.
                    ReplayOutcome::ReachedTarget | ReplayOutcome::Completed(_) => {}
                    different => return Ok(different),
                }
            }
            let trial = study.trial(id).filter(|_| commit_of(entry, id).is_some());
            if let Some(trial) = trial {
                for state in checkpoints.list()? {
                    let is_needed =
                        |kept: Digest| kept == state || starts.get(&kept) == Some(&Some(state));
                    if !trial.checkpoints.iter().any(|checkpoint| is_needed(checkpoint.state)) {
                        checkpoints.remove(&state)?;
                    }
                }
            }
        }
        Ok(ReplayOutcome::Completed(units))
    }

    /// Reruns one unit, and describes the first difference, if any.
    fn rerun_unit(
        &self,
        study: &Study,
        commit: &Commit,
        (input, mut history): (Option<Digest>, Option<History>),
        checkpoints: &Arc<BlobStore>,
    ) -> Result<Option<String>, Error> {
        let unit = commit.unit;
        let trial = study.trial(unit.trial).ok_or_else(|| unknown(unit.trial))?;
        if let Some(state) = input.filter(|state| !checkpoints.contains(state)) {
            return Err(Error::StateUnknown { unit, state });
        }
        if let Some(route) = study.local_route(trial, unit.step, Some(commit)) {
            history.get_or_insert_default().route = Some(Box::new(route));
        }
        let start = Start {
            attempt: UnitAttempt {
                slot: SlotId { index: 0, ..commit.slot },
                unit,
                fence: commit.fence,
                input,
            },
            source: None,
            config: trial.config.clone(),
            closes_epoch: study.creation.spec.trains_by_end_of_epoch() && study.closes_epoch(trial),
            epochs: Some(study.epochs_of(trial)),
            history,
            revision: None,
        };
        let executor = &self.executors[trial.revision as usize - 1];
        let UnitOutput { state, metrics, program, .. } =
            match executor.execute_in(checkpoints, &start, &Arc::default()) {
                Ok(computed) => computed,
                Err(failure) if is_result_difference(&failure) => {
                    return Ok(Some(format!("{unit}: {failure}")));
                }
                Err(failure) => return Err(Error::NotRedone { unit, failure }),
            };
        if let Some(failure) = program.as_ref().and_then(|report| report.failure.as_ref()) {
            return Ok(Some(format!("{unit}: {failure}")));
        }
        let expected = commit.output.state;
        if state != expected {
            return Ok(Some(format!("{unit}: state {state}, journaled {expected}")));
        }
        if let (UnitStep::Train(_), Some(found)) =
            (unit.step, program.filter(|_| !study.creation.spec.workload().uses_workers()))
        {
            // A program's metrics are part of its state; its return value is not.
            let journaled =
                commit.output.program.as_ref().filter(|recorded| recorded.exit != found.exit);
            return Ok(journaled.map(|recorded| {
                format!("{unit}: {:?}, journaled {:?}", found.exit, recorded.exit)
            }));
        }
        let same = |(name, value): (&String, &f64)| {
            metrics.get(name).is_some_and(|found| found.to_bits() == value.to_bits())
        };
        let differs = commit.output.metrics.iter().find(|metric| !same(*metric));
        Ok(differs.map(|(name, value)| {
            format!("{unit}: {name} {:?}, journaled {value}", metrics.get(name))
        }))
    }
}

/// Whether a failure counts as a different result, as opposed to a fault of this machine.
fn is_result_difference(failure: &Failure) -> bool {
    matches!(
        failure,
        Failure::Diverged(_)
            | Failure::Refused(_)
            | Failure::Panicked(_)
            | Failure::Program(_)
            | Failure::StateUnusable { .. }
    )
}

fn commit_of(entry: &JournalEntry, id: TrialId) -> Option<&Commit> {
    match &entry.record {
        Record::UnitCommitted(commit) if commit.unit.trial == id => Some(commit),
        _ => None,
    }
}

fn unknown(id: TrialId) -> Error {
    Error::Unexpected(format!("{id} is not in the journal"))
}
