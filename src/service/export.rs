//! Operations that copy a study elsewhere: tables, TensorBoard, MLflow, or a run folder.

use super::fetch::{FetchOptions, Fetched};
use super::handle::StudyHandle;
use super::{Service, StudyWatcher};
use crate::api::requests::{ExportFormat, ExportRequest, StudyRef};
use crate::api::responses::ExportedTable;
use crate::api::roles::Operation;
use crate::cluster::block_on;
use crate::error::Error;
use crate::format::data_frame::{DataFrame, Formulas};
use crate::report::progress::ProgressReporter;
use crate::report::ranking;
use crate::run::folder::TENSORBOARD;
use crate::run::recorded::{RecordedStudy, metadata_of};
use crate::system::atomic_file::write_out;
use crate::system::scratch::ScratchDir;
use crate::trackers::{Mlflow, TensorBoard, mlflow_server, replay_into};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use wallaby_core::study::Phase;

/// A temporary file or folder, for a client to download.
pub(crate) struct TemporaryDownload {
    pub(crate) path: PathBuf,
    _scratch: ScratchDir,
}

/// What an export has produced.
pub(crate) enum Exported {
    Tables(Vec<ExportedTable>),
    /// The tracker's location of the study.
    Tracker(String),
}

impl Service {
    /// Has `write` create a temporary file or folder called `name`, for a download.
    pub(crate) fn temporary_download<T>(
        &self,
        name: &str,
        write: impl FnOnce(&Path) -> Result<T, Error>,
    ) -> Result<TemporaryDownload, Error> {
        let scratch = ScratchDir::new(&self.workspace())?;
        let folder = scratch.join("out");
        std::fs::create_dir(&folder).map_err(|source| Error::file(&folder, source))?;
        let path = folder.join(name);
        write(&path).map(|_| TemporaryDownload { path, _scratch: scratch })
    }

    pub(crate) fn fetch(
        &self,
        study: &StudyRef,
        folder: &Path,
        options: FetchOptions,
    ) -> Result<Fetched, Error> {
        let handle = self.open_with_cluster(Operation::FetchStudy, study)?;
        handle.fetch(folder, options, &self.registry, &*self.warnings)
    }

    /// Reads a cluster study in order to follow it.
    pub(crate) async fn watch(&self, name: &str) -> Result<StudyWatcher, Error> {
        let client = self.client(Operation::FollowStudy)?;
        let warn = |error: &_| self.warn(&format!("{error}\ntrying again"));
        crate::cluster::records::retry_through_outage(async || client.study(name).await, warn)
            .await?;
        StudyWatcher::start(Arc::clone(client), name).await
    }

    /// `out` defaults to a subfolder of the run. With `follow`, a tracker is fed until the study ends.
    pub(crate) fn export(
        &self,
        study: &StudyRef,
        request: &ExportRequest,
        out: Option<&Path>,
        follow: bool,
    ) -> Result<Exported, Error> {
        let handle = self.open(Operation::ExportTables, study)?;
        let format = request.format;
        if format == ExportFormat::Mlflow && out.is_some() {
            return Err(Error::Usage(
                "--out does not apply to MLflow, which writes no files".to_owned(),
            ));
        }
        let followed =
            if follow { self.follow(&*handle, &study.name(), format, out)? } else { None };
        let recorded = handle.read()?;
        let metrics = &recorded.facts()?.metrics(&recorded.study);
        let folder = |default: &str| {
            if let Some(folder) = out {
                return Ok(folder.to_owned());
            }
            handle.require_default_output("DIR")?;
            if default == TENSORBOARD && recorded.in_use.is_some() {
                let why = "expected --out DIR, since the run may be writing these files itself";
                return Err(Error::Usage(why.to_owned()));
            }
            Ok(recorded.folder.join(default))
        };
        let formulas = Formulas { raw: request.raw };
        let (extension, encode): (_, &Encode) = match format {
            ExportFormat::Csv => ("csv", &move |_, frame| Ok(frame.to_csv_with(formulas))),
            ExportFormat::Json => ("json", &|_, frame| Ok(frame.to_json().into_bytes())),
            ExportFormat::Parquet => ("parquet", &|name, frame| frame.to_parquet(name)),
            ExportFormat::Mlflow => {
                return self
                    .log_to_mlflow(&*handle, study, &recorded, followed)
                    .map(Exported::Tracker);
            }
            ExportFormat::Tensorboard => {
                let folder = folder(TENSORBOARD)?;
                if !follow {
                    TensorBoard::open(&folder, &recorded.study, &recorded.entries, metrics)?;
                }
                crate::system::atomic_file::sync_tree(&folder)?;
                return Ok(Exported::Tracker(folder.display().to_string()));
            }
        };
        let folder = folder("export")?;
        wallaby_util::atomic_file::create_folder(&folder)
            .map_err(|source| Error::out(&folder, "a folder for the tables", source))?;
        let write = |(table, frame): (&'static str, DataFrame)| {
            let path = folder.join(format!("{table}.{extension}"));
            let bytes = encode(table, &frame).map_err(Error::Unexpected)?;
            write_out(&path, &bytes)?;
            let path = path.to_string_lossy().into_owned();
            Ok(ExportedTable { table, path, rows: frame.rows.len(), bytes: bytes.len() })
        };
        let study = &recorded.study;
        let mut epochs = ranking::epochs(study, metrics);
        // No reader opens a Parquet file with two columns of one name, such as a reported `epoch`.
        if extension == "parquet" {
            let metrics = epochs.columns.split_off(2);
            epochs.columns.extend(ranking::metric_columns(&metrics, &epochs.columns));
        }
        let tables = [("trials", ranking::trials(study, metrics)), ("epochs", epochs)];
        tables.into_iter().map(write).collect::<Result<_, _>>().map(Exported::Tables)
    }

    /// Feeds a tracker until the study ends. MLflow is returned, since it still needs the best model.
    fn follow(
        &self,
        handle: &dyn StudyHandle,
        name: &str,
        format: ExportFormat,
        out: Option<&Path>,
    ) -> Result<Option<Mlflow>, Error> {
        let expected = |what: &str| Error::Usage(format!("--follow: expected {what}"));
        let mut watcher = handle.follow()?;
        let study = watcher.study();
        let entries = watcher.entries();
        let mut mlflow = None;
        let mut listener: Box<dyn ProgressReporter> = match format {
            ExportFormat::Tensorboard => {
                let out = out.ok_or_else(|| expected("--out DIR for the files"))?;
                let metrics = metadata_of(&study.creation)?.metrics(study);
                Box::new(TensorBoard::open(out, study, entries, &metrics)?)
            }
            ExportFormat::Mlflow => {
                let mut listener = mlflow.insert(Mlflow::start(&server()?, name, study)).listener();
                replay_into(entries, &mut listener)?;
                Box::new(listener)
            }
            _ => return Err(expected("--format tensorboard or mlflow")),
        };
        let ended = |phase: &Phase| matches!(phase, Phase::Ended(_));
        block_on(watcher.follow(&mut *listener, ended, &*self.warnings))?;
        Ok(mlflow)
    }

    fn log_to_mlflow(
        &self,
        handle: &dyn StudyHandle,
        study: &StudyRef,
        recorded: &RecordedStudy,
        followed: Option<Mlflow>,
    ) -> Result<String, Error> {
        let server = server()?;
        let name = study.name();
        let mlflow = match followed {
            Some(mlflow) => mlflow,
            None => {
                let mlflow = Mlflow::start(&server, &name, &recorded.study);
                replay_into(&recorded.entries, &mut mlflow.listener())?;
                mlflow
            }
        };
        handle.provide_best(recorded)?;
        let last = recorded.entries.last().map_or(0, |entry| entry.at.0);
        let warnings = mlflow.finish(&recorded.study, &recorded.folder, last, Duration::MAX);
        for warning in warnings.map_err(Error::Untold)?.iter() {
            self.warn(warning);
        }
        Ok(format!("{server} has {name}"))
    }
}

/// Encodes a named table.
type Encode = dyn Fn(&str, &DataFrame) -> Result<Vec<u8>, String>;

fn server() -> Result<String, Error> {
    let why = "no MLflow server is configured, expected its URL in MLFLOW_TRACKING_URI";
    mlflow_server().ok_or_else(|| Error::Usage(why.to_owned()))
}
