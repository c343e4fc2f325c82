//! Files for TensorBoard: a folder for each trial, with its metrics by epoch and its configuration.

use super::event_file::ProtoMessage;
use super::{replay_into, validated_epoch};
use crate::error::Error;
use crate::report::progress::ProgressReporter;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use wallaby_actors::clock::Clock;
use wallaby_core::ids::Timestamp;
use wallaby_core::record::{JournalEntry, Record, TrialEnd};
use wallaby_core::space::Domain;
use wallaby_core::study::Study;
use wallaby_core::value::Value;

/// TensorBoard recognises event files by this prefix, and reads a folder's files in name order.
const FILE_PREFIX: &str = "events.out.tfevents";

/// The HParams plugin's session statuses.
const STATUS_SUCCESS: u64 = 1;
const STATUS_FAILURE: u64 = 2;

/// The HParams plugin's data types.
const DATA_TYPE_STRING: u64 = 1;
const DATA_TYPE_BOOL: u64 = 2;
const DATA_TYPE_FLOAT64: u64 = 3;

/// A column has one type, so a mixed one such as `[0.5, "sqrt"]` is text.
fn column_type(domain: &Domain) -> u64 {
    match domain {
        Domain::Choice(values) | Domain::Ordered(values) => {
            let kind = values.first().map_or(DATA_TYPE_STRING, data_type);
            if values.iter().all(|value| data_type(value) == kind) {
                kind
            } else {
                DATA_TYPE_STRING
            }
        }
        Domain::Int { .. } | Domain::Float { .. } => DATA_TYPE_FLOAT64,
    }
}

fn data_type(value: &Value) -> u64 {
    match value {
        Value::Bool(_) => DATA_TYPE_BOOL,
        Value::Int(_) | Value::Float(_) => DATA_TYPE_FLOAT64,
        Value::Text(_) | Value::List(_) | Value::Null => DATA_TYPE_STRING,
    }
}

/// Writes a study's progress as TensorBoard event files.
pub(crate) struct TensorBoard {
    folder: PathBuf,
    /// A new name on each start, because a running TensorBoard keeps reading a deleted file until a
    /// newer one appears.
    file: String,
}

impl TensorBoard {
    /// Rewrites the event files from `entries`, and then appends new records.
    ///
    /// # Errors
    /// The folder is not writable.
    pub(crate) fn open(
        folder: &Path,
        study: &Study,
        entries: &[JournalEntry],
        metrics: &[&str],
    ) -> Result<Self, Error> {
        let out_error =
            |source| Error::out(folder, "a folder for the files of TensorBoard", source);
        let file = format!("{FILE_PREFIX}.{}.wallaby", Clock::start().now().0);
        let mut board = Self { folder: folder.to_owned(), file };
        remove_old(folder).map_err(out_error)?;
        fs::create_dir_all(folder).map_err(out_error)?;
        let started_at = entries.first().map_or(Timestamp(0), |entry| entry.at);
        let experiment = hparams_summary(
            "experiment",
            ProtoMessage::default().message(2, experiment_info(study, metrics)),
        );
        fs::write(
            folder.join(&board.file),
            [file_version_event(started_at), summary_event(started_at, 0, experiment)].concat(),
        )
        .map_err(out_error)?;
        replay_into(entries, &mut board)?;
        Ok(board)
    }

    /// Errors are ignored: the files are rewritten from the journal when the study resumes.
    fn write(&self, trial: u32, bytes: &[u8]) {
        let folder = self.folder.join(format!("trial-{trial}"));
        let file = || {
            fs::create_dir_all(&folder)?;
            File::options()
                .create(true)
                .append(true)
                .open(folder.join(&self.file))?
                .write_all(bytes)
        };
        let _ = file();
    }
}

/// Deletes only the event files that Wallaby wrote here earlier.
fn remove_old(folder: &Path) -> std::io::Result<()> {
    let is_ours = |path: &Path| {
        let name = path.file_name().and_then(|name| name.to_str()).unwrap_or_default();
        name.starts_with(FILE_PREFIX) && name.ends_with(".wallaby")
    };
    let entries = |folder: &Path| fs::read_dir(folder).into_iter().flatten().flatten();
    let trials =
        entries(folder).filter(|entry| entry.file_name().to_string_lossy().starts_with("trial-"));
    let files = trials.flat_map(|trial| entries(&trial.path())).chain(entries(folder));
    let old: Vec<PathBuf> = files.map(|entry| entry.path()).filter(|path| is_ours(path)).collect();
    for path in &old {
        fs::remove_file(path)?;
    }
    Ok(())
}

impl ProgressReporter for TensorBoard {
    fn on_entry(&mut self, study: &Study, entry: &JournalEntry) {
        match &entry.record {
            Record::TrialProposed { trial, config, .. } => {
                let searched = &study.overall_space().domains;
                let searched = config.iter().filter_map(|(name, value)| {
                    Some((name, value, column_type(searched.get(name)?)))
                });
                let start = hparams_summary(
                    "session_start_info",
                    session_start_info(searched.collect(), entry.at),
                );
                self.write(
                    trial.0,
                    &[file_version_event(entry.at), summary_event(entry.at, 0, start)].concat(),
                );
            }
            Record::TrialEnded { trial, end } => {
                let status = if matches!(end, TrialEnd::Failed(_)) {
                    STATUS_FAILURE
                } else {
                    STATUS_SUCCESS
                };
                let end = ProtoMessage::default().uint64(1, status).double(2, seconds(entry.at));
                let end =
                    hparams_summary("session_end_info", ProtoMessage::default().message(4, end));
                self.write(trial.0, &summary_event(entry.at, 0, end));
            }
            _ => {
                let Some((trial, result)) = validated_epoch(study, entry) else { return };
                let values =
                    result.metrics.iter().fold(ProtoMessage::default(), |values, (name, value)| {
                        let value = ProtoMessage::default().string(1, name).float(2, *value as f32);
                        values.message(1, value)
                    });
                self.write(
                    trial.id.0,
                    &summary_event(entry.at, super::step_of(study, result), values),
                );
            }
        }
    }
}

fn seconds(at: Timestamp) -> f64 {
    at.0 as f64 / 1000.0
}

/// The first record of a file.
fn file_version_event(now: Timestamp) -> Vec<u8> {
    ProtoMessage::default().double(1, seconds(now)).string(3, "brain.Event:2").record()
}

/// A summary event at `step`.
fn summary_event(now: Timestamp, step: u64, values: ProtoMessage) -> Vec<u8> {
    ProtoMessage::default().double(1, seconds(now)).uint64(2, step).message(5, values).record()
}

/// A summary that carries `content` for the HParams plugin.
fn hparams_summary(name: &str, content: ProtoMessage) -> ProtoMessage {
    let plugin = ProtoMessage::default().string(1, "hparams").message(2, content);
    // The data is all in the plugin metadata, but a tensor is still required.
    let placeholder =
        ProtoMessage::default().uint64(1, 1).message(2, ProtoMessage::default()).float(5, 0.0);
    let value =
        ProtoMessage::default().string(1, &format!("_hparams_/{name}")).message(8, placeholder);
    ProtoMessage::default().message(1, value.message(9, ProtoMessage::default().message(1, plugin)))
}

/// The HParams experiment: the searched parameters and the metrics.
fn experiment_info(study: &Study, metrics: &[&str]) -> ProtoMessage {
    let parameters = study.overall_space().domains.iter();
    let parameters = parameters.fold(ProtoMessage::default(), |experiment, (name, domain)| {
        experiment
            .message(4, ProtoMessage::default().string(1, name).uint64(4, column_type(domain)))
    });
    metrics.iter().fold(parameters, |experiment, name| {
        experiment
            .message(5, ProtoMessage::default().message(1, ProtoMessage::default().string(2, name)))
    })
}

/// The HParams session start: a trial's configuration.
fn session_start_info(config: Vec<(&String, &Value, u64)>, now: Timestamp) -> ProtoMessage {
    let pairs = config.into_iter().fold(ProtoMessage::default(), |pairs, (name, value, kind)| {
        let value = match value {
            _ if kind == DATA_TYPE_STRING => ProtoMessage::default().string(3, &value.to_string()),
            Value::Int(number) => ProtoMessage::default().double(2, *number as f64),
            Value::Float(number) => ProtoMessage::default().double(2, *number),
            Value::Bool(flag) => ProtoMessage::default().uint64(4, (*flag).into()),
            other => ProtoMessage::default().string(3, &other.to_string()),
        };
        pairs.message(1, ProtoMessage::default().string(1, name).message(2, value))
    });
    ProtoMessage::default().message(3, pairs.double(5, seconds(now)))
}
