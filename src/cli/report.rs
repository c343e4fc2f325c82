//! `wallaby report RUN`.

use super::{CommandResult, RunPath, show};
use crate::api::requests::FiguresRequest;
use crate::error::Code;
use clap::Args;
use serde_json::json;
use std::path::PathBuf;
use wallaby_train::Registry;

/// Write a run's report as a single HTML page
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby report runs/digits-1
  wallaby report runs/digits-1 --out /tmp/digits.html

A run writes this report automatically when it ends or pauses. While it is running, use --out.")]
pub(super) struct ReportArgs {
    #[command(flatten)]
    path: RunPath,
    /// The output file [default: report.html in the run folder]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Print the data behind the plots as a JSON object
    #[arg(long, conflicts_with = "out")]
    json: bool,
    /// Downsample trials and units to what the plots can show
    #[arg(long, requires = "json")]
    brief: bool,
    #[command(flatten)]
    request: FiguresRequest,
}

pub(super) fn report(args: &ReportArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    show(&match args.json {
        true => format!("{}\n", json!(service.figures(&study, &args.request, args.brief)?)),
        false => format!("{}\n", service.report(&study, args.out.as_deref())?.display()),
    });
    Ok(Code::Done)
}
