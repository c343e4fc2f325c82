//! `wallaby trials RUN`.

use super::{CommandResult, RunPath, show};
use crate::api::requests::TrialsRequest;
use crate::error::Code;
use crate::format::data_frame::{Formulas, FrameCell};
use crate::format::table::aligned;
use crate::report::ranking::{is_key_metric, short_value};
use crate::service::TrialsTable;
use clap::Args;
use wallaby_core::policy::Population;
use wallaby_data::METRICS;
use wallaby_programs::own_name;
use wallaby_train::Registry;

/// List, sort and filter a run's trials
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby trials runs/digits-1
  wallaby trials runs/digits-1 --sort learning_rate --descending
  wallaby trials runs/digits-1 --where 'accuracy > 0.95' --where optimizer=adam
  wallaby trials runs/digits-1 --pareto

The table shows the study's metrics and searched hyperparameters. --where, --sort and --json \
cover all columns of trials.csv. The operators are =, !=, <, <=, > and >=; if --where is \
repeated, all must hold. The run may still be in progress.")]
pub(super) struct TrialsArgs {
    #[command(flatten)]
    path: RunPath,
    #[command(flatten)]
    request: TrialsRequest,
    /// Print a JSON array of objects with one field per column
    #[arg(long)]
    json: bool,
    /// Print all columns as CSV
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    #[command(flatten)]
    formulas: Formulas,
}

pub(super) fn trials(args: &TrialsArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    let trials = service.trials(&study, &args.request)?;
    let sheet = &trials.sheet;
    show(&match (args.json, args.csv) {
        (true, _) => sheet.to_json(),
        (_, true) => String::from_utf8_lossy(&sheet.to_csv_with(args.formulas)).into_owned(),
        _ => table(&trials),
    });
    Ok(Code::Done)
}

/// Formats the trials with only the study's metrics and searched hyperparameters.
fn table(trials: &TrialsTable) -> String {
    let TrialsTable { sheet, spec, .. } = trials;
    let is_metric = |name: &str| METRICS.iter().any(|metric| metric.name == name);
    let train_loss = sheet.column_index("train_loss").ok();
    let has_train_loss =
        sheet.rows.iter().any(|row| train_loss.is_some_and(|at| row[at].is_some()));
    let is_shown = |name: &String| match name.strip_prefix("config.") {
        Some(parameter) => spec.search.space.domains.keys().any(|key| own_name(key) == parameter),
        None if name == "train_loss" => !spec.workload().keeps_slots() || has_train_loss,
        None if name == "from" => Population::of(spec).is_some(),
        None => {
            name != "state" && name != "failure" && (is_key_metric(spec, name) || !is_metric(name))
        }
    };
    let shown: Vec<bool> = sheet.columns.iter().map(is_shown).collect();
    let text = |cell: &FrameCell| cell.as_ref().map_or_else(|| "-".to_owned(), short_value);
    let name = |name: &String| {
        let short = name
            .strip_prefix("config.")
            .filter(|it| !sheet.columns.iter().any(|other| other == it));
        if name == "end" { "state" } else { short.unwrap_or(name) }.to_owned()
    };
    let names = sheet.columns.iter().map(name).collect();
    let rows = sheet.rows.iter().map(|row| {
        let cells = row.iter().zip(&sheet.columns);
        let state = || trials.state_of(row).to_owned();
        cells.map(|(cell, name)| if name == "end" { state() } else { text(cell) }).collect()
    });
    let keep = |row: Vec<String>| {
        row.into_iter().zip(&shown).filter_map(|(cell, shown)| shown.then_some(cell)).collect()
    };
    let objective = sheet.column_index("objective").ok().filter(|_| !spec.limits.is_empty());
    let note = match objective.is_some_and(|at| sheet.rows.iter().any(|row| row[at].is_none())) {
        true => "a trial that breaks a limit or constraint has no objective\n",
        false => "",
    };
    aligned(&std::iter::once(names).chain(rows).map(keep).collect::<Vec<_>>()) + note
}
