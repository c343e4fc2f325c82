//! `wallaby weights RUN TRIAL`.

use super::{CommandResult, RunPath, report, show, show_stream};
use crate::error::Code;
use crate::run::program_files;
use crate::system::atomic_file::{stream_out, sync_tree};
use clap::Args;
use std::io::Read;
use std::path::{Path, PathBuf};
use wallaby_programs::checkpoint::Archive;
use wallaby_train::Registry;

/// Export a trial's weights at its best epoch
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby weights runs/digits-1 3 --out trial-3.safetensors
  wallaby weights digits 3 --cluster my-cluster > trial-3.safetensors

Weights that are no longer stored are reproduced bit for bit by retraining, in the numerics class \
that trained them. Trees are written as an XGBoost model file. The best trial's weights are \
also in the run's `best` folder.")]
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
    /// Use the latest checkpoint, or the files that a failed program left, instead of the best epoch; implies --stored
    #[arg(long)]
    last: bool,
    /// With --out, print a JSON object: trial, epoch, config, python
    #[arg(long, requires = "out", conflicts_with = "last")]
    json: bool,
}

pub(super) fn weights(args: &WeightsArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    let weights = match args.stored || args.last {
        true => service.stored_weights(&study, args.trial, args.last)?,
        false => service.weights(&study, args.trial)?,
    };
    if weights.is_partial() && !args.json {
        report(&format!(
            "this checkpoint lacks the frozen weights that build provides; in Python, \
             study.model({}).save(path) writes all",
            args.trial
        ));
    }
    if args.files.is_some() && !args.last && service.has_unscored_best(&study, args.trial)? {
        report(
            "note: these files were not saved together with the report that ranks the trial, so they may hold another model",
        );
    }
    match (&args.files, &args.out) {
        (Some(folder), _) => return write_files(folder, weights.files(args.last)?, args.last),
        (_, Some(path)) => stream_out(path, weights.export()?.content)?,
        _ => show_stream(weights.export()?.content),
    }
    if args.json {
        show(&format!("{}\n", service.describe_weights(&study, args.trial)?));
    }
    Ok(Code::Done)
}

fn write_files(folder: &Path, archive: Archive<impl Read>, is_last: bool) -> CommandResult {
    if archive.files.is_empty() {
        let hint = if is_last { "" } else { "; --last gives the files that it ended with" };
        report(&format!("its $WALLABY_FOLDER was empty then{hint}"));
    }
    let has_files = !archive.files.is_empty();
    program_files::write_files(archive, folder)?;
    if has_files {
        sync_tree(folder)?;
    }
    Ok(Code::Done)
}
