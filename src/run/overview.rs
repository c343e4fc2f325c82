//! A short summary of a run, for listings: its study, state and best result. Works for every run
//! folder, even one that is in use, corrupt, or from a newer version.

use crate::api::responses::{ListedBest, ListedStudy};
use crate::error::Error;
use crate::format::text::pause_reason;
use crate::format::timestamp;
use crate::run::folder::{FolderError, RunFolder};
use crate::run::recorded::RecordedStudy;
use std::io::ErrorKind;
use std::path::Path;
use wallaby_core::ids::Timestamp;
use wallaby_core::record::TrialEnd;
use wallaby_core::study::{Baseline, Phase, Study, TimeLeft};
use wallaby_journal::JournalError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum RunState {
    /// Running in the process with this pid. Empty for a cluster study.
    Running(String),
    Ended,
    /// Stopped cleanly for this reason, and resumable.
    Paused(String),
    /// Stopped uncleanly, and resumable.
    Interrupted,
    /// Unreadable for this reason.
    Unreadable(String),
}

impl RunState {
    pub(crate) fn name(&self) -> &'static str {
        match self {
            RunState::Running(_) => "running",
            RunState::Ended => "ended",
            RunState::Paused(_) => "paused",
            RunState::Interrupted => "interrupted",
            RunState::Unreadable(_) => "unreadable",
        }
    }

    /// The pid of the process that runs the study.
    pub(crate) fn process(&self) -> Option<u32> {
        match self {
            RunState::Running(process) => process.parse().ok(),
            _ => None,
        }
    }

    pub(crate) fn of(recorded: &RecordedStudy) -> Self {
        match (recorded.runner(), &recorded.study.phase) {
            (Some(process), _) => RunState::Running(process),
            (None, Phase::Ended(_)) => RunState::Ended,
            (None, Phase::Paused(cause)) => RunState::Paused(pause_reason(cause)),
            (None, Phase::Running) => RunState::Interrupted,
        }
    }
}

/// The part of a run's summary that comes from its journal.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct RunProgress {
    /// Trials that have ended.
    pub(crate) ended: usize,
    /// How many of those have failed.
    pub(crate) failed: usize,
    /// The maximum number of trials.
    pub(crate) trials: u64,
    /// The fraction done, from 0 to 1.
    pub(crate) done: f64,
    /// Running time.
    pub(crate) seconds: f64,
    /// `None` unless it runs.
    pub(crate) time_left: Option<TimeLeft>,
    /// The objective's metric.
    pub(crate) metric: String,
    /// The best trial's number and its objective.
    pub(crate) best: Option<(u32, f64)>,
    /// The best objective so far, by number of trials.
    pub(crate) curve: Vec<(u32, f64)>,
    pub(crate) started_at: Timestamp,
    /// The time of the last record.
    pub(crate) updated_at: Timestamp,
}

/// A run's summary.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Overview {
    pub(crate) folder: RunFolder,
    /// The study's name; empty if it cannot be read.
    pub(crate) study: String,
    pub(crate) state: RunState,
    /// `None` if the journal is unreadable or empty.
    pub(crate) progress: Option<RunProgress>,
}

impl Overview {
    /// Summarises a folder, using `read` for its journal. `None` if it holds no run.
    pub(crate) fn read_with(
        folder: RunFolder,
        read: impl FnOnce(&RunFolder) -> Result<(RunState, RunProgress), Error>,
    ) -> Option<Self> {
        let study = match folder.metadata() {
            Ok(Some(metadata)) => metadata.study,
            Ok(None) | Err(FolderError::Occupied { .. }) => return None,
            Err(error) => {
                return Some(Self::without_progress(folder, String::new(), unreadable(error)));
            }
        };
        match read(&folder) {
            Ok((state, progress)) => Some(Self { folder, study, state, progress: Some(progress) }),
            Err(Error::Folder(FolderError::InUse { process, .. })) => {
                Some(Self::without_progress(folder, study, RunState::Running(process)))
            }
            Err(Error::Folder(FolderError::NotARun { .. })) => None,
            Err(error) if died_before_first_record(&error) => {
                Some(Self::without_progress(folder, study, RunState::Interrupted))
            }
            Err(error) => Some(Self::without_progress(folder, study, unreadable(error))),
        }
    }

    fn without_progress(folder: RunFolder, study: String, state: RunState) -> Self {
        Self { folder, study, state, progress: None }
    }

    /// The machine-readable form.
    pub(crate) fn to_response(&self) -> ListedStudy {
        let why = match &self.state {
            RunState::Unreadable(why) | RunState::Paused(why) => Some(why.clone()),
            _ => None,
        };
        let progress = self.progress.as_ref();
        let best = progress.and_then(|progress| {
            let (trial, objective) = progress.best?;
            Some(ListedBest { trial, objective, metric: progress.metric.clone() })
        });
        let left = progress.and_then(|progress| progress.time_left);
        ListedStudy {
            run: self.folder.path().display().to_string(),
            study: self.study.clone(),
            cluster: false,
            owner: None,
            bytes: None,
            state: self.state.name(),
            process: self.state.process(),
            why,
            trials_ended: progress.map(|progress| progress.ended as u64),
            trials_failed: progress.map(|progress| progress.failed as u64),
            trials: progress.map(|progress| progress.trials),
            done: progress.map(|progress| progress.done),
            seconds: progress.map(|progress| progress.seconds),
            seconds_left: left.map(|it| it.seconds),
            seconds_left_range: left.and_then(|it| it.range),
            best,
            curve: progress.map(|progress| progress.curve.clone()),
            label: self.folder.label(),
            priority: None,
            slots: None,
            began: progress.map(|progress| timestamp::iso(progress.started_at)),
            last: progress.map(|progress| timestamp::iso(progress.updated_at)),
        }
    }
}

impl RunProgress {
    pub(crate) fn of(recorded: &RecordedStudy) -> Self {
        let study: &Study = &recorded.study;
        let timestamp_of = |entry: Option<&wallaby_core::record::JournalEntry>| {
            entry.map_or(Timestamp(0), |entry| entry.at)
        };
        let (done, total) = study.progress_units();
        Self {
            done: done / total.max(1.0),
            seconds: study.active_millis as f64 / 1000.0,
            time_left: recorded
                .runner()
                .and_then(|_| study.estimate_time_left(Baseline::default())),
            failed: study
                .trials
                .iter()
                .filter(|trial| matches!(trial.end, Some(TrialEnd::Failed(_))))
                .count(),
            ended: study.trials.iter().filter(|trial| trial.end.is_some()).count(),
            trials: study.trials_max().max(study.trials.len() as u64),
            metric: study.creation.spec.objective.metric.clone(),
            best: study.best().map(|(id, best)| (id.0, best.value)),
            curve: study.best_so_far(),
            started_at: timestamp_of(recorded.entries.first()),
            updated_at: timestamp_of(recorded.entries.last()),
        }
    }
}

/// The parts of an overview that come from the journal.
pub(crate) fn state_and_progress(recorded: &RecordedStudy) -> (RunState, RunProgress) {
    (RunState::of(recorded), RunProgress::of(recorded))
}

/// The subfolders of `root` in natural order.
///
/// # Errors
/// If the folder exists and cannot be read.
pub(crate) fn runs_in(root: &Path) -> Result<Vec<RunFolder>, Error> {
    let entries = match std::fs::read_dir(root) {
        Ok(entries) => entries,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(source) => return Err(Error::file(root, source)),
    };
    let paths = entries.flatten().map(|entry| entry.path()).filter(|path| path.is_dir());
    let mut runs: Vec<RunFolder> = paths.map(|path| RunFolder::at(&path)).collect();
    runs.sort_by_cached_key(|run| natural_sort_key(&run.path().to_string_lossy()));
    Ok(runs)
}

/// Splits off a trailing number, so that `digits-9` sorts before `digits-10`.
fn natural_sort_key(name: &str) -> (String, u64) {
    let numbered = name.rsplit_once('-').and_then(|(name, n)| Some((name, n.parse().ok()?)));
    numbered.map_or((name.to_owned(), 0), |(name, number)| (name.to_owned(), number))
}

fn unreadable(error: impl Into<Error>) -> RunState {
    RunState::Unreadable(error.into().to_string())
}

/// Whether a process died between `run.json` and the first record.
fn died_before_first_record(error: &Error) -> bool {
    matches!(
        error,
        Error::Contradiction { at: 0, .. }
            | Error::NoResult { .. }
            | Error::Journal(JournalError::Missing { .. })
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn run_numbers_sort_numerically() {
        let mut names = ["runs/b-2", "runs/a-10", "runs/a-9", "runs/a"];
        names.sort_by_key(|name| natural_sort_key(name));
        assert_eq!(names, ["runs/a", "runs/a-9", "runs/a-10", "runs/b-2"]);
    }
}
