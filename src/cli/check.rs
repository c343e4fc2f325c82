//! `wallaby check FILE`.

use super::reading::reading;
use super::submit::with_data_of;
use super::{Outcome, Overrides, report, show};
use crate::advice::doubts;
use crate::cluster::ClusterArgs;
use crate::data_table::{checked, data_table};
use crate::error::{Code, Error};
use crate::json;
use crate::launch::{Understood, read_study, understand};
use crate::study_file::search_words;
use crate::too_large::too_large;
use clap::Args;
use std::path::PathBuf;
use wallaby_actors::memory::granted;
use wallaby_data::mistake::counted;
use wallaby_train::{Devices, Registry};

/// Check a study file and its data, and show what is understood of it
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  wallaby check examples/digits.toml")]
pub(super) struct CheckArgs {
    /// The study file (TOML, or JSON if it ends in .json), or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The study of a cluster whose data is to be used, as for `wallaby submit`
    #[arg(long, value_name = "STUDY")]
    data_of: Option<String>,
    #[command(flatten)]
    cluster: ClusterArgs,
    #[command(flatten)]
    overrides: Overrides,
    /// Print a JSON object: source, columns (name, holds, missing, becomes), first (rows, as texts),
    /// target, task, why, rows, search
    #[arg(long)]
    json: bool,
}

pub(super) fn check(args: &CheckArgs, registry: &Registry) -> Outcome {
    let file = read_study(&args.file, &args.overrides.to_list(), registry)?;
    let devices = Devices::open(file.run.device)?;
    let memory = file.run.memory.unwrap_or_else(granted);
    let understood = match &args.data_of {
        Some(other) => with_data_of(file, other, &args.cluster.client()?, registry)?,
        None => understand(file, reading())?,
    };
    let understood = understood.with_fitting(registry)?.with_known()?;
    if let Some(why) = too_large(&understood, memory, devices.kind(), registry) {
        return Err(Error::Unfit(why));
    }
    doubts(&understood).iter().for_each(|doubt| report(doubt));
    if args.json {
        show(&json::text(checked(&understood, search(&understood))));
        return Ok(Code::Done);
    }
    let (path, table, search) = (args.file.display(), data_table(&understood), search(&understood));
    show(&format!("{table}{search}\n{path}: no mistakes\n"));
    Ok(Code::Done)
}

/// What is searched, in a line.
fn search(understood: &Understood) -> String {
    let spec = &understood.spec;
    let cut = understood.cut.as_ref().map_or(1, |cut| cut.partitions.len());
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
