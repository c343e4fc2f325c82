//! A short summary of a run, for listings: its study, state and best result. Works for every run
//! folder, even one that is in use, corrupt, or from a newer version.

use crate::api::responses::{ListedBest, ListedStudy};
use crate::error::Error;
use crate::format::moment;
use crate::format::text::pause_words;
use crate::run::folder::{FolderError, RunFolder};
use crate::run::recorded::Recorded;
use std::io::ErrorKind;
use std::path::Path;
use wallaby_core::ids::Moment;
use wallaby_core::study::{Phase, Study};
use wallaby_journal::JournalError;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum State {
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

impl State {
    pub(crate) fn word(&self) -> &'static str {
        match self {
            State::Running(_) => "running",
            State::Ended => "ended",
            State::Paused(_) => "paused",
            State::Interrupted => "interrupted",
            State::Unreadable(_) => "unreadable",
        }
    }

    /// The pid of the process that runs the study.
    pub(crate) fn process(&self) -> Option<u32> {
        match self {
            State::Running(process) => process.parse().ok(),
            _ => None,
        }
    }

    pub(crate) fn of(recorded: &Recorded) -> Self {
        match (recorded.runner(), &recorded.study.phase) {
            (Some(process), _) => State::Running(process),
            (None, Phase::Ended(_)) => State::Ended,
            (None, Phase::Paused(cause)) => State::Paused(pause_words(cause)),
            (None, Phase::Running) => State::Interrupted,
        }
    }
}

/// The part of a run's summary that comes from its journal.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Progress {
    /// Trials that have ended.
    pub(crate) ended: usize,
    /// The maximum number of trials.
    pub(crate) trials: u64,
    /// The fraction done, from 0 to 1.
    pub(crate) done: f64,
    /// Running time.
    pub(crate) seconds: f64,
    /// The objective's metric.
    pub(crate) metric: String,
    /// The best trial's number and its objective.
    pub(crate) best: Option<(u32, f64)>,
    /// The best objective so far, by number of trials.
    pub(crate) curve: Vec<(u32, f64)>,
    pub(crate) began: Moment,
    /// The time of the last record.
    pub(crate) last: Moment,
}

/// A run's summary.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct Overview {
    pub(crate) folder: RunFolder,
    /// The study's name; empty if it cannot be read.
    pub(crate) study: String,
    pub(crate) state: State,
    /// `None` if the journal is unreadable or empty.
    pub(crate) progress: Option<Progress>,
}

impl Overview {
    /// Summarises a folder, using `read` for its journal. `None` if it holds no run.
    pub(crate) fn read_by(
        folder: RunFolder,
        read: impl FnOnce(&RunFolder) -> Result<(State, Progress), Error>,
    ) -> Option<Self> {
        let study = match folder.about() {
            Ok(Some(about)) => about.study,
            Ok(None) | Err(FolderError::Occupied { .. }) => return None,
            Err(error) => return Some(Self::unread(folder, String::new(), unreadable(error))),
        };
        match read(&folder) {
            Ok((state, progress)) => Some(Self { folder, study, state, progress: Some(progress) }),
            Err(Error::Folder(FolderError::InUse { process, .. })) => {
                Some(Self::unread(folder, study, State::Running(process)))
            }
            Err(Error::Folder(FolderError::NotARun { .. })) => None,
            Err(error) if is_not_begun(&error) => {
                Some(Self::unread(folder, study, State::Interrupted))
            }
            Err(error) => Some(Self::unread(folder, study, unreadable(error))),
        }
    }

    fn unread(folder: RunFolder, study: String, state: State) -> Self {
        Self { folder, study, state, progress: None }
    }

    /// The machine-readable form.
    pub(crate) fn printed(&self) -> ListedStudy {
        let why = match &self.state {
            State::Unreadable(why) | State::Paused(why) => Some(why.clone()),
            _ => None,
        };
        let progress = self.progress.as_ref();
        let best = progress.and_then(|progress| {
            let (trial, objective) = progress.best?;
            Some(ListedBest { trial, objective, metric: progress.metric.clone() })
        });
        ListedStudy {
            run: self.folder.path().display().to_string(),
            study: self.study.clone(),
            cluster: false,
            state: self.state.word(),
            process: self.state.process(),
            why,
            trials_ended: progress.map(|progress| progress.ended as u64),
            trials: progress.map(|progress| progress.trials),
            done: progress.map(|progress| progress.done),
            seconds: progress.map(|progress| progress.seconds),
            best,
            curve: progress.map(|progress| progress.curve.clone()),
            label: self.folder.label(),
            priority: None,
            slots: None,
            began: progress.map(|progress| moment::iso(progress.began)),
            last: progress.map(|progress| moment::iso(progress.last)),
        }
    }
}

impl Progress {
    pub(crate) fn of(recorded: &Recorded) -> Self {
        let study: &Study = &recorded.study;
        let at = |entry: Option<&wallaby_core::record::Entry>| entry.map_or(Moment(0), |e| e.at);
        let (done, all) = study.extent();
        Self {
            done: done / all.max(1.0),
            seconds: study.active_millis as f64 / 1000.0,
            ended: study.trials.iter().filter(|trial| trial.end.is_some()).count(),
            trials: study.trials_max().max(study.trials.len() as u64),
            metric: study.creation.spec.objective.metric.clone(),
            best: study.best().map(|(id, best)| (id.0, best.value)),
            curve: study.best_so_far(),
            began: at(recorded.entries.first()),
            last: at(recorded.entries.last()),
        }
    }
}

/// The parts of an overview that come from the journal.
pub(crate) fn state_and_progress(recorded: &Recorded) -> (State, Progress) {
    (State::of(recorded), Progress::of(recorded))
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
    runs.sort_by_cached_key(|run| order_of(&run.path().to_string_lossy()));
    Ok(runs)
}

/// Splits off a trailing number, so that `digits-9` sorts before `digits-10`.
fn order_of(name: &str) -> (String, u64) {
    let numbered = name.rsplit_once('-').and_then(|(name, n)| Some((name, n.parse().ok()?)));
    numbered.map_or((name.to_owned(), 0), |(name, number)| (name.to_owned(), number))
}

fn unreadable(error: impl Into<Error>) -> State {
    State::Unreadable(error.into().to_string())
}

/// Whether a process died between `run.json` and the first record.
fn is_not_begun(error: &Error) -> bool {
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
    fn numbers_in_names_go_by_size() {
        let mut names = ["runs/b-2", "runs/a-10", "runs/a-9", "runs/a"];
        names.sort_by_key(|name| order_of(name));
        assert_eq!(names, ["runs/a", "runs/a-9", "runs/a-10", "runs/b-2"]);
    }
}
