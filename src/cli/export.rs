//! `wallaby export RUN`.

use super::{Outcome, RunPath, look_at_run, report, show};
use crate::cluster::{Watching, block_on};
use crate::error::{Code, Error};
use crate::progress::Progress;
use crate::ranking;
use crate::recorded::{Recorded, facts_of};
use crate::results::{final_state, write_best};
use crate::sheet::{Formulas, Sheet};
use crate::trackers::{Mlflow, TENSORBOARD, TensorBoard, mlflow_server, retell};
use crate::whole_file::write_out;
use clap::{Args, ValueEnum};
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;
use wallaby_actors::blobs::BlobStore;
use wallaby_core::study::Phase;

/// Export a run's trials and epochs as tables, or to TensorBoard or MLflow
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby export runs/digits-1 --format parquet
  wallaby export runs/digits-1 --format json --out /tmp/tables
  wallaby export runs/digits-1 --format tensorboard && tensorboard --logdir runs
  MLFLOW_TRACKING_URI=http://127.0.0.1:5000 wallaby export runs/digits-1 --format mlflow
  wallaby export digits --cluster my-cluster --format tensorboard --out tb --follow

Table formats produce two files: `trials` has one row per trial, best first, and `epochs` one \
row per trial and epoch. Existing files with these names are overwritten.")]
pub(super) struct ExportArgs {
    #[command(flatten)]
    path: RunPath,
    /// The table format or tracking tool
    #[arg(long, value_enum, default_value = "csv")]
    format: Format,
    /// The output folder [default: `export` in the run folder; for TensorBoard `tensorboard`]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Stream a cluster study to TensorBoard or MLflow until it ends
    #[arg(long)]
    follow: bool,
    /// Print what was written as a JSON array of objects: table, path, rows, bytes
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    formulas: Formulas,
}

/// The formats.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Format {
    /// CSV with a header
    Csv,
    /// Parquet
    Parquet,
    /// A JSON array of objects
    Json,
    /// TensorBoard event files
    Tensorboard,
    /// Runs on the MLflow server at MLFLOW_TRACKING_URI
    Mlflow,
}

impl Format {
    fn extension(self) -> &'static str {
        match self {
            Format::Csv => "csv",
            Format::Parquet => "parquet",
            Format::Json => "json",
            Format::Tensorboard | Format::Mlflow => unreachable!("these are no tables"),
        }
    }

    fn bytes(self, name: &str, sheet: &Sheet, formulas: Formulas) -> Result<Vec<u8>, Error> {
        match self {
            Format::Csv => Ok(sheet.to_csv_with(formulas)),
            Format::Json => Ok(sheet.to_json().into_bytes()),
            Format::Parquet => sheet.to_parquet(name).map_err(Error::Unexpected),
            Format::Tensorboard | Format::Mlflow => unreachable!("these are no tables"),
        }
    }
}

pub(super) fn export(args: &ExportArgs) -> Outcome {
    if args.format == Format::Mlflow && args.out.is_some() {
        let why = "--out: expected nothing, since MLflow keeps what it is told itself";
        return Err(Error::Usage(why.to_owned()));
    }
    let told = if args.follow { follow(args)? } else { None };
    let recorded = look_at_run(&args.path)?;
    let (facts, study) = (recorded.facts()?, &recorded.study);
    let metrics = &facts.metrics(study);
    if args.format == Format::Mlflow {
        return tell_mlflow(&recorded, told);
    }
    let folder = match &args.out {
        Some(folder) => folder.clone(),
        None if recorded.distant.is_some() => {
            let why = "expected --out DIR for a study of a cluster, which has no folder here";
            return Err(Error::Usage(why.to_owned()));
        }
        None if args.format == Format::Tensorboard && recorded.in_use.is_some() => {
            let why = "expected --out DIR, since the run may be writing these files itself";
            return Err(Error::Usage(why.to_owned()));
        }
        None if args.format == Format::Tensorboard => recorded.folder.join(TENSORBOARD),
        None => recorded.folder.join("export"),
    };
    if args.format == Format::Tensorboard {
        if !args.follow {
            TensorBoard::open(&folder, study, &recorded.entries, metrics)?;
        }
        show(&format!("{}\n", folder.display()));
        return Ok(Code::Done);
    }
    let made = std::fs::create_dir_all(&folder);
    made.map_err(|source| Error::out(&folder, "a folder for the tables", source))?;
    let tables =
        [("trials", ranking::trials(study, metrics)), ("epochs", ranking::epochs(study, metrics))];
    let mut written = Vec::new();
    for (name, sheet) in &tables {
        let path = folder.join(format!("{name}.{}", args.format.extension()));
        let bytes = args.format.bytes(name, sheet, args.formulas)?;
        write_out(&path, &bytes)?;
        let rows = sheet.rows.len();
        if !args.json {
            show(&format!("{}: {rows} rows\n", path.display()));
        }
        let path = path.to_string_lossy().into_owned();
        written.push(json!({"table": name, "path": path, "rows": rows, "bytes": bytes.len()}));
    }
    if args.json {
        show(&format!("{:#}\n", json!(written)));
    }
    Ok(Code::Done)
}

/// Tells a tool of a study of a cluster until it ends. MLflow still wants the best model then.
fn follow(args: &ExportArgs) -> Result<Option<Mlflow>, Error> {
    let expected = |what: &str| Error::Usage(format!("--follow: expected {what}"));
    let own = "a study of a cluster; `wallaby run` tells these tools itself as it goes on";
    let (client, name) = args.path.remote()?.ok_or_else(|| expected(own))?;
    let out = || args.out.clone().ok_or_else(|| expected("--out DIR for the files"));
    block_on(async {
        let mut watching = Watching::start(client, name).await?;
        let (study, entries) = (watching.study(), watching.entries());
        let mut mlflow = None;
        let mut listener: Box<dyn Progress> = match args.format {
            Format::Tensorboard => {
                let facts = facts_of(&study.creation)?;
                Box::new(TensorBoard::open(&out()?, study, entries, &facts.metrics(study))?)
            }
            Format::Mlflow => {
                let mut listener = mlflow.insert(Mlflow::start(&server()?, name, study)).listener();
                retell(entries, &mut listener)?;
                Box::new(listener)
            }
            _ => return Err(expected("--format tensorboard or mlflow")),
        };
        let ended = |phase: &Phase| matches!(phase, Phase::Ended(_));
        watching.follow(&mut *listener, ended, report).await?;
        Ok(mlflow)
    })
}

fn server() -> Result<String, Error> {
    let why = "no MLflow server is named, expected its address in MLFLOW_TRACKING_URI";
    mlflow_server().ok_or_else(|| Error::Usage(why.to_owned()))
}

/// Puts the best model of a study of a cluster where that of a run is, if it is still stored.
fn leave_best(recorded: &Recorded) -> Result<(), Error> {
    let best = recorded.study.best().filter(|_| recorded.distant.is_some());
    let Some((_, best)) = best else { return Ok(()) };
    recorded.bring_best()?;
    recorded.bring(final_state(&recorded.study).into_iter())?;
    let blobs = BlobStore::open(&recorded.folder.blobs())?;
    match blobs.get(&best.state) {
        Ok(state) => {
            write_best(&recorded.folder, &recorded.study, &recorded.facts()?, &state, &blobs)
        }
        Err(_) => Ok(()),
    }
}

/// `told` is what has heard of the study already.
fn tell_mlflow(recorded: &Recorded, told: Option<Mlflow>) -> Outcome {
    let server = server()?;
    let title = recorded.title();
    let name = title.rsplit('/').next().unwrap_or(&title);
    let mlflow = match told {
        Some(mlflow) => mlflow,
        None => {
            let mlflow = Mlflow::start(&server, name, &recorded.study);
            retell(&recorded.entries, &mut mlflow.listener())?;
            mlflow
        }
    };
    leave_best(recorded)?;
    let last = recorded.entries.last().map_or(0, |entry| entry.at.0);
    let told = mlflow.finish(&recorded.study, &recorded.folder, last, Duration::MAX);
    told.map_err(Error::Untold)?.iter().for_each(|warning| report(warning));
    show(&format!("{server} has {name}\n"));
    Ok(Code::Done)
}
