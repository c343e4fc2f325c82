//! Files for TensorBoard: a folder for each trial, with its metrics by epoch and its configuration.

use super::event_file::Message;
use super::{retell, validated};
use crate::error::Error;
use crate::report::progress::Progress;
use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use wallaby_actors::clock::Clock;
use wallaby_core::ids::Moment;
use wallaby_core::record::{End, Entry, Record};
use wallaby_core::space::Domain;
use wallaby_core::study::Study;
use wallaby_core::value::Value;

/// TensorBoard recognises event files by this prefix, and reads a folder's files in name order.
const FILE: &str = "events.out.tfevents";

/// The HParams plugin's session statuses.
const SUCCESS: u64 = 1;
const FAILURE: u64 = 2;

/// The HParams plugin's data types.
const TEXT: u64 = 1;
const FLAG: u64 = 2;
const NUMBER: u64 = 3;

/// A column has one type, so a mixed one such as `[0.5, "sqrt"]` is text.
fn column_kind(domain: &Domain) -> u64 {
    match domain {
        Domain::Choice(values) | Domain::Ordered(values) => {
            let kind = values.first().map_or(TEXT, kind_of);
            if values.iter().all(|value| kind_of(value) == kind) { kind } else { TEXT }
        }
        Domain::Int { .. } | Domain::Float { .. } => NUMBER,
    }
}

fn kind_of(value: &Value) -> u64 {
    match value {
        Value::Bool(_) => FLAG,
        Value::Int(_) | Value::Float(_) => NUMBER,
        Value::Text(_) | Value::List(_) | Value::Null => TEXT,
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
        entries: &[Entry],
        metrics: &[&str],
    ) -> Result<Self, Error> {
        let refused = |source| Error::out(folder, "a folder for the files of TensorBoard", source);
        let file = format!("{FILE}.{}.wallaby", Clock::start().now().0);
        let mut board = Self { folder: folder.to_owned(), file };
        remove_old(folder).map_err(refused)?;
        fs::create_dir_all(folder).map_err(refused)?;
        let began = entries.first().map_or(Moment(0), |entry| entry.at);
        let experiment =
            hyperparameters("experiment", Message::default().message(2, columns(study, metrics)));
        fs::write(folder.join(&board.file), [version(began), at(began, 0, experiment)].concat())
            .map_err(refused)?;
        retell(entries, &mut board)?;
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
        name.starts_with(FILE) && name.ends_with(".wallaby")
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

impl Progress for TensorBoard {
    fn entry(&mut self, study: &Study, entry: &Entry) {
        match &entry.record {
            Record::TrialProposed { trial, config, .. } => {
                let searched = &study.creation.spec.search.space.domains;
                let searched = config.iter().filter_map(|(name, value)| {
                    Some((name, value, column_kind(searched.get(name)?)))
                });
                let start =
                    hyperparameters("session_start_info", begun(searched.collect(), entry.at));
                self.write(trial.0, &[version(entry.at), at(entry.at, 0, start)].concat());
            }
            Record::TrialEnded { trial, end } => {
                let status = if matches!(end, End::Failed(_)) { FAILURE } else { SUCCESS };
                let end = Message::default().whole(1, status).double(2, seconds(entry.at));
                let end = hyperparameters("session_end_info", Message::default().message(4, end));
                self.write(trial.0, &at(entry.at, 0, end));
            }
            _ => {
                let Some((trial, result)) = validated(study, entry) else { return };
                let values =
                    result.metrics.iter().fold(Message::default(), |values, (name, value)| {
                        let value = Message::default().text(1, name).float(2, *value as f32);
                        values.message(1, value)
                    });
                self.write(trial.id.0, &at(entry.at, result.epoch.0, values));
            }
        }
    }
}

fn seconds(at: Moment) -> f64 {
    at.0 as f64 / 1000.0
}

/// The first record of a file.
fn version(now: Moment) -> Vec<u8> {
    Message::default().double(1, seconds(now)).text(3, "brain.Event:2").record()
}

/// A summary event for step `epoch`.
fn at(now: Moment, epoch: u32, values: Message) -> Vec<u8> {
    Message::default().double(1, seconds(now)).whole(2, epoch.into()).message(5, values).record()
}

/// A summary that carries `content` for the HParams plugin.
fn hyperparameters(name: &str, content: Message) -> Message {
    let plugin = Message::default().text(1, "hparams").message(2, content);
    // The data is all in the plugin metadata, but a tensor is still required.
    let nothing = Message::default().whole(1, 1).message(2, Message::default()).float(5, 0.0);
    let value = Message::default().text(1, &format!("_hparams_/{name}")).message(8, nothing);
    Message::default().message(1, value.message(9, Message::default().message(1, plugin)))
}

/// The HParams experiment: the searched parameters and the metrics.
fn columns(study: &Study, metrics: &[&str]) -> Message {
    let parameters = study.creation.spec.search.space.domains.iter();
    let parameters = parameters.fold(Message::default(), |all, (name, domain)| {
        all.message(4, Message::default().text(1, name).whole(4, column_kind(domain)))
    });
    metrics.iter().fold(parameters, |all, name| {
        all.message(5, Message::default().message(1, Message::default().text(2, name)))
    })
}

/// The HParams session start: a trial's configuration.
fn begun(config: Vec<(&String, &Value, u64)>, now: Moment) -> Message {
    let pairs = config.into_iter().fold(Message::default(), |pairs, (name, value, kind)| {
        let value = match value {
            _ if kind == TEXT => Message::default().text(3, &value.to_string()),
            Value::Int(number) => Message::default().double(2, *number as f64),
            Value::Float(number) => Message::default().double(2, *number),
            Value::Bool(flag) => Message::default().whole(4, (*flag).into()),
            other => Message::default().text(3, &other.to_string()),
        };
        pairs.message(1, Message::default().text(1, name).message(2, value))
    });
    Message::default().message(3, pairs.double(5, seconds(now)))
}
