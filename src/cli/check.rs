//! `wallaby check FILE`.

mod resuming;
mod trial;

use super::read_progress::progress_callback;
use super::{CommandResult, Overrides, show};
use crate::cluster::ClusterArgs;
use crate::error::Code;
use crate::format::json;
use crate::report::data_table::{check_response, data_table, search_line};
use crate::report::hopping::Forecast;
use crate::report::idle_slots::forecast;
use crate::report::request;
use crate::run::advice::pruning_hint;
use crate::run::launch::{ExecutionHost, read_study};
use crate::service::Service;
use crate::system::stderr::report;
use clap::Args;
use std::path::PathBuf;
use wallaby_train::Registry;

/// Validate a study file and its data, and show how they are interpreted
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  wallaby check examples/digits.toml")]
pub(super) struct CheckArgs {
    /// The study file (TOML, or JSON if it ends in .json), or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// Use the data of this cluster study, as `wallaby submit` does
    #[arg(long, value_name = "STUDY")]
    data_of: Option<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    overrides: Overrides,
    /// Run the first trial, and show which output lines become which values. Nothing is recorded
    #[arg(long, conflicts_with_all = ["json", "data_of"])]
    trial: bool,
    /// With --trial, run a command or function again, interrupt it halfway with SIGTERM, resume it, and
    /// compare the two runs
    #[arg(long, requires = "trial")]
    interrupt: bool,
    /// Print a JSON object: source, columns (name, holds, missing, becomes), first (rows, as
    /// strings), target, task, why, rows, search, code, warnings
    #[arg(long)]
    json: bool,
}

pub(super) fn check(args: &CheckArgs, registry: &Registry) -> CommandResult {
    let file = read_study(&args.file, &args.overrides.to_list(), registry)?;
    let client = args.data_of.as_ref().map(|_| args.cluster.client()).transpose()?;
    let analysis = Service::new(None, client, registry).check(
        file,
        args.data_of.as_deref(),
        progress_callback(),
    )?;
    let slots =
        analysis.file.run.slots.or_else(|| Some(ExecutionHost::local(&analysis.file).ok()?.slots));
    if let Some(forecast) = slots.and_then(|it| forecast(&analysis.spec, &analysis.file.stated, it))
    {
        report(&forecast);
    }
    if args.json {
        show(&json::text(check_response(&analysis)));
        return Ok(Code::Done);
    }
    let path = args.file.display();
    let table = data_table(&analysis);
    let search = search_line(&analysis);
    let request = request::text(&analysis.spec, &analysis.file, &analysis.file.stated);
    show(&format!("{table}{search}\n{request}"));
    if let Some(forecast) = Forecast::of(&analysis, None) {
        show(&format!("{}\n", forecast.text()));
    }
    if let Some(hint) = pruning_hint(&analysis) {
        show(&format!("hint: {hint}\n"));
    }
    if args.trial {
        trial::run(analysis, args.interrupt, registry)?;
    }
    show(&format!("{path}: no errors\n"));
    Ok(Code::Done)
}
