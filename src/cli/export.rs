//! `wallaby export RUN`.

use super::{CommandResult, RunPath, show};
use crate::api::requests::ExportRequest;
use crate::error::Code;
use crate::format::json;
use crate::service::Exported;
use clap::Args;
use std::path::PathBuf;
use wallaby_train::Registry;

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
    #[command(flatten)]
    request: ExportRequest,
    /// The output folder [default: `export` in the run folder; for TensorBoard `tensorboard`]
    #[arg(long, value_name = "DIR")]
    out: Option<PathBuf>,
    /// Stream a cluster study to TensorBoard or MLflow until it ends
    #[arg(long)]
    follow: bool,
    /// Print what was written as a JSON array of objects: table, path, rows, bytes
    #[arg(long)]
    json: bool,
}

pub(super) fn export(args: &ExportArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    show(&match service.export(&study, &args.request, args.out.as_deref(), args.follow)? {
        Exported::Tracker(location) => location + "\n",
        Exported::Tables(tables) if args.json => json::text(tables),
        Exported::Tables(tables) => {
            tables.iter().map(|table| format!("{}: {} rows\n", table.path, table.rows)).collect()
        }
    });
    Ok(Code::Done)
}
