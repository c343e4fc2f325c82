//! `wallaby weights RUN TRIAL`.

use super::{Outcome, RunPath, read_run, report, show_bytes};
use crate::best_state::recorded_state;
use crate::error::{Code, Error};
use crate::launch::workbench;
use crate::recorded::Recorded;
use crate::whole_file::write_out;
use clap::Args;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wallaby_actors::blobs::BlobStore;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_programs::checkpoint::Checkpoint;
use wallaby_train::{Registry, exported};

/// How often a trial that goes on may replace a checkpoint before that was read.
const LOOKS_MAX: usize = 10;

/// Export a trial's weights at its best epoch
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby weights runs/digits-1 3 --out trial-3.safetensors
  wallaby weights digits 3 --cluster my-cluster > trial-3.safetensors

Weights that are no longer stored are reproduced bit for bit by retraining. Trees are written as \
an XGBoost model file. The best trial's weights are also in the run's `best` folder.")]
pub(super) struct WeightsArgs {
    #[command(flatten)]
    path: RunPath,
    /// The trial number
    #[arg(value_name = "TRIAL")]
    trial: u32,
    /// The output file [default: standard output]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// For a command or function: copy the files of its $WALLABY_FOLDER to this folder
    #[arg(long, value_name = "DIR", conflicts_with = "out")]
    files: Option<PathBuf>,
    /// Use stored weights only; do not retrain
    #[arg(long)]
    stored: bool,
    /// Use the latest checkpoint instead of the best epoch; implies --stored
    #[arg(long)]
    last: bool,
}

pub(super) fn weights(args: &WeightsArgs, registry: &Registry) -> Outcome {
    let state = match args.stored || args.last {
        true => stored(args)?,
        false => state(&read_run(&args.path)?, registry, args.trial)?,
    };
    if let Some(folder) = &args.files {
        return write_files(folder, &state, args.last);
    }
    let model = exported(&state).map_err(|error| {
        Error::Unexpected(format!("the state of trial {}: {error}", args.trial))
    })?;
    match &args.out {
        Some(path) => write_out(path, &model.bytes)?,
        None => show_bytes(&model.bytes),
    }
    Ok(Code::Done)
}

fn write_files(folder: &Path, state: &[u8], is_last: bool) -> Outcome {
    let checkpoint = Checkpoint::decode(state)
        .map_err(|_| Error::Usage("--files is for commands and functions; use --out".to_owned()))?;
    let files = if is_last { checkpoint.files } else { checkpoint.into_epoch_files() };
    if files.is_empty() {
        let hint = if is_last { "" } else { "; --last gives the files that it ended with" };
        report(&format!("its $WALLABY_FOLDER was empty then{hint}"));
    }
    for (name, bytes) in files {
        let path = folder.join(name);
        path.parent()
            .map_or(Ok(()), std::fs::create_dir_all)
            .map_err(|it| Error::file(&path, it))?;
        write_out(&path, &bytes)?;
    }
    Ok(Code::Done)
}

fn state(recorded: &Recorded, registry: &Registry, trial: u32) -> Result<Vec<u8>, Error> {
    recorded.bring(checkpoint(recorded, trial, false).into_iter())?;
    let (file, facts) = (recorded.study_file(registry)?, recorded.facts()?);
    let blobs = Arc::new(BlobStore::open(&recorded.folder.blobs())?);
    let bench = Arc::new(workbench(&recorded.study.creation, &file, &facts, blobs, registry)?);
    recorded_state(recorded, &bench, TrialId(trial), report)
}

fn stored(args: &WeightsArgs) -> Result<Vec<u8>, Error> {
    let mut tried = Vec::new();
    loop {
        let recorded = super::look_at_run(&args.path)?;
        let wanted = checkpoint(&recorded, args.trial, args.last);
        match read(&recorded, args.trial, wanted) {
            Err(_) if !tried.contains(&wanted) && tried.len() < LOOKS_MAX => tried.push(wanted),
            state => return state,
        }
    }
}

fn read(recorded: &Recorded, trial: u32, checkpoint: Option<Digest>) -> Result<Vec<u8>, Error> {
    recorded.bring(checkpoint.into_iter())?;
    let blobs = BlobStore::open(&recorded.folder.blobs())?;
    checkpoint.and_then(|state| blobs.get(&state).ok()).ok_or_else(|| {
        let run = recorded.title();
        let help = format!("`wallaby weights {run} {trial}` trains it again if it has a result");
        Error::Usage(format!("these weights of trial {trial} are not stored: {help}"))
    })
}

/// The newest checkpoint of a trial, or that of its best epoch.
fn checkpoint(recorded: &Recorded, trial: u32, last: bool) -> Option<Digest> {
    let trial = recorded.study.trial(TrialId(trial))?;
    if last { trial.last_state } else { Some(trial.best?.state) }
}
