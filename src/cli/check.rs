//! `wallaby check FILE`.

mod trial;

use super::reading::reading;
use super::submit::with_data_of;
use super::{Outcome, Overrides, report, show};
use crate::advice::doubts;
use crate::cluster::ClusterArgs;
use crate::data_table::{checked, data_table};
use crate::error::{Code, Error};
use crate::json;
use crate::launch::{Site, Understood, read_study, understand};
use crate::study_file::search_words;
use crate::too_large::too_large;
use clap::Args;
use std::path::PathBuf;
use wallaby_actors::memory::granted;
use wallaby_data::mistake::counted;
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
    /// Print a JSON object: source, columns (name, holds, missing, becomes), first (rows, as
    /// strings), target, task, why, rows, search, code, warnings
    #[arg(long)]
    json: bool,
}

pub(super) fn check(args: &CheckArgs, registry: &Registry) -> Outcome {
    let file = read_study(&args.file, &args.overrides.to_list(), registry)?;
    let site = Site::local(&file)?;
    site.require_resources(&file)?;
    let memory = file.run.memory.unwrap_or_else(granted);
    let understood = match &args.data_of {
        Some(other) => with_data_of(file, other, &args.cluster.client()?, registry)?,
        None => understand(file, reading())?,
    };
    let understood = understood.with_fitting(registry)?.with_known()?.for_local_run()?;
    if let Some(why) = too_large(&understood, memory, site.devices.kind(), registry) {
        return Err(Error::Unfit(why));
    }
    doubts(&understood).iter().for_each(|doubt| report(doubt));
    if args.json {
        show(&json::text(checked(&understood, search(&understood))));
        return Ok(Code::Done);
    }
    let (path, table, search) = (args.file.display(), data_table(&understood), search(&understood));
    show(&format!("{table}{search}\n"));
    if args.trial {
        trial::run(understood, registry)?;
    }
    show(&format!("{path}: no errors\n"));
    Ok(Code::Done)
}

/// What is searched, in a line.
fn search(understood: &Understood) -> String {
    let spec = &understood.spec;
    let cut = understood.cut.as_ref().map_or(1, |(cut, _)| cut.partitions.len());
    let partitions = understood.plan.as_ref().map_or(cut, |plan| plan.partitions());
    let names: Vec<&str> = spec.search.space.domains.keys().map(String::as_str).collect();
    format!(
        "{} trials of {} × {} epochs over {}; {}; searched: {}",
        spec.trials_max(),
        spec.models.families().collect::<Vec<_>>().join(" or "),
        spec.budget.epochs,
        counted(partitions as u64, "partition", "partitions"),
        search_words(spec),
        if names.is_empty() { "nothing".to_owned() } else { names.join(", ") },
    )
}
