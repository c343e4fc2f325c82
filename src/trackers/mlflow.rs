//! Logs a study to an MLflow server, on a thread of its own: a parent run for the study, and a child
//! run for each trial. Events wait while the server is down, and a rejected one stops no other.

mod keys;
mod runs;
mod server;

use super::validated_epoch;
use crate::report::progress::ProgressReporter;
use crate::run::folder::RunFolder;
use crate::run::results::BEST;
use keys::KeyMap;
use runs::Runs;
use server::{MlflowError, Server};
use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::Duration;
use wallaby_core::record::{JournalEntry, Record, TrialEnd};
use wallaby_core::study::{Phase, Study};
use wallaby_core::value::Config;
use wallaby_programs::is_about_program;

/// The environment variable with the server's URL, as for MLflow's own clients.
pub(crate) const TRACKING_URI: &str = "MLFLOW_TRACKING_URI";

/// How long to wait for pending updates when the study ends.
pub(crate) const FLUSH_TIMEOUT: Duration = Duration::from_secs(60);

/// The backoff after the HTTP client's own retries have failed.
const OUTAGE_BACKOFF: Duration = Duration::from_secs(5);

/// Warnings, or the first failure.
type ExportResult = Result<Vec<String>, String>;

enum MlflowEvent {
    Started { trial: u32, config: Config, at: u64 },
    Validated { trial: u32, step: u64, metrics: Vec<(String, f64)>, at: u64 },
    Ended { trial: u32, status: &'static str, at: u64 },
    Result { best: Vec<(String, f64)>, at: u64 },
    Model { folder: PathBuf, at: u64 },
    Finished { at: u64 },
}

impl MlflowEvent {
    fn at(&self) -> u64 {
        match self {
            Self::Started { at, .. }
            | Self::Validated { at, .. }
            | Self::Ended { at, .. }
            | Self::Result { at, .. }
            | Self::Model { at, .. }
            | Self::Finished { at } => *at,
        }
    }
}

/// A handle to the thread that logs a study to MLflow.
pub(crate) struct Mlflow {
    events: Sender<MlflowEvent>,
    /// Dropped when the study stops, which ends the wait for a server that is down.
    running: Sender<()>,
    outcome: Receiver<ExportResult>,
}

/// Passes a study's records on to its [`Mlflow`].
pub(crate) struct MlflowListener(Sender<MlflowEvent>);

impl Mlflow {
    /// Starts the thread, with `name` as the parent run's name. Records arrive through
    /// [`Mlflow::listener`].
    pub(crate) fn start(url: &str, name: &str, study: &Study) -> Self {
        let (events, queue) = channel();
        let (running, stopped) = channel();
        let (done, outcome) = channel();
        let export = Export {
            url: url.to_owned(),
            experiment: study.creation.spec.name.clone(),
            name: name.to_owned(),
            fingerprint: study.creation.fingerprint.to_string(),
            stopped,
        };
        // `finish` may have timed out.
        std::thread::spawn(move || drop(done.send(export.run(&queue))));
        Self { events, running, outcome }
    }

    pub(crate) fn listener(&self) -> MlflowListener {
        MlflowListener(self.events.clone())
    }

    /// Logs the result and the best model, and waits for the queue to drain. All listeners must
    /// have been dropped.
    pub(crate) fn finish(
        self,
        study: &Study,
        folder: &RunFolder,
        at: u64,
        timeout: Duration,
    ) -> ExportResult {
        let metric = &study.creation.spec.objective.metric;
        let best = study.best().map(|(trial, best)| {
            vec![(format!("best_{metric}"), best.value), ("best_trial".to_owned(), trial.0.into())]
        });
        let last = [
            Some(MlflowEvent::Result { best: best.unwrap_or_default(), at }),
            Some(MlflowEvent::Model { folder: folder.join(BEST), at }),
            matches!(study.phase, Phase::Ended(_)).then_some(MlflowEvent::Finished { at }),
        ];
        // If the thread has exited, its error is received below.
        for event in last.into_iter().flatten() {
            drop(self.events.send(event));
        }
        drop((self.events, self.running));
        self.outcome.recv_timeout(timeout).unwrap_or_else(|_| {
            Err(format!("MLflow has not taken everything within {} s", timeout.as_secs()))
        })
    }
}

struct Export {
    url: String,
    experiment: String,
    name: String,
    fingerprint: String,
    stopped: Receiver<()>,
}

impl Export {
    fn run(&self, queue: &Receiver<MlflowEvent>) -> ExportResult {
        if !self.url.starts_with("http") {
            let url = wallaby_http::redacted(&self.url);
            return Err(format!(
                "{TRACKING_URI}={url}: expected a URL such as http://127.0.0.1:5000"
            ));
        }
        let server = Server::at(&self.url);
        let mut events = queue.iter().peekable();
        // The start time distinguishes this run from others of the same study.
        let Some(started) = events.peek().map(MlflowEvent::at) else { return Ok(Vec::new()) };
        let identity = format!("{:.16}-{started}", self.fingerprint);
        let open = || Runs::open(&server, &self.experiment, &self.name, identity.clone(), started);
        let mut runs = self.retry_through_outages(open).map_err(|failure| failure.message)?;
        let mut keys = KeyMap::default();
        let mut warnings = Vec::new();
        let mut rejected = Vec::new();
        for event in events {
            let mut is_retry = false;
            let result = self.retry_through_outages(|| {
                // A request without a response may have taken effect.
                if std::mem::replace(&mut is_retry, true) {
                    runs = open()?;
                }
                runs.log(&event, &mut keys)
            });
            match result {
                Ok(warning) => warnings.extend(warning),
                Err(failure) if failure.is_transient => return Err(failure.message),
                Err(failure) => rejected.push(failure.message),
            }
        }
        match &rejected[..] {
            [] => Ok(warnings),
            [first, ..] => {
                Err(format!("MLflow rejected {} of the updates, first: {first}", rejected.len()))
            }
        }
    }

    /// Repeats `attempt` after transient failures while the study runs, and once after it has stopped.
    fn retry_through_outages<T>(
        &self,
        mut attempt: impl FnMut() -> Result<T, MlflowError>,
    ) -> Result<T, MlflowError> {
        loop {
            match attempt() {
                Err(failure) if failure.is_transient => {}
                result => return result,
            }
            if self.stopped.recv_timeout(OUTAGE_BACKOFF) == Err(RecvTimeoutError::Disconnected) {
                return attempt();
            }
        }
    }
}

impl ProgressReporter for MlflowListener {
    fn on_entry(&mut self, study: &Study, entry: &JournalEntry) {
        let at = entry.at.0;
        let event = match &entry.record {
            Record::TrialProposed { trial, config, .. } => {
                let mut hyperparameters = config.clone();
                hyperparameters.retain(|name, _| !is_about_program(config, name));
                MlflowEvent::Started { trial: trial.0, config: hyperparameters, at }
            }
            Record::TrialEnded { trial, end } => {
                let status = match end {
                    TrialEnd::Failed(_) => "FAILED",
                    TrialEnd::Cancelled => "KILLED",
                    _ => "FINISHED",
                };
                MlflowEvent::Ended { trial: trial.0, status, at }
            }
            _ => {
                let Some((trial, result)) = validated_epoch(study, entry) else { return };
                let metrics = result.metrics.iter().map(|(name, value)| (name.clone(), *value));
                let trial = trial.id.0;
                let step = super::step_of(study, result);
                MlflowEvent::Validated { trial, step, metrics: metrics.collect(), at }
            }
        };
        // A failed exporter must not affect the study.
        let _ = self.0.send(event);
    }
}
