//! `wallaby trials RUN`.

use super::{Outcome, RunPath, look_at_run, report, show};
use crate::error::{Code, Error};
use crate::filter::Filter;
use crate::ranking::{self, is_about, short};
use crate::recorded::Recorded;
use crate::sheet::{Cell, Formulas, Sheet};
use crate::table::aligned;
use clap::Args;
use wallaby_core::policy::Population;
use wallaby_core::spec::Spec;
use wallaby_data::METRICS;

/// List, sort and filter a run's trials
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby trials runs/digits-1
  wallaby trials runs/digits-1 --sort learning_rate --descending
  wallaby trials runs/digits-1 --where 'accuracy > 0.95' --where optimizer=adam
  wallaby trials runs/digits-1 --pareto

The table shows the study's metrics and searched hyperparameters. --where, --sort and --json \
cover all columns of trials.csv. The operators are =, !=, <, <=, > and >=. The run may still be \
in progress.")]
pub(crate) struct TrialsArgs {
    #[command(flatten)]
    path: RunPath,
    /// Sort by this column, ascending [default: best trial first]
    #[arg(long, value_name = "COLUMN")]
    sort: Option<String>,
    /// Sort in descending order
    #[arg(long, requires = "sort")]
    descending: bool,
    /// Filter, such as accuracy>0.95 or end=completed; if repeated, all must hold
    #[arg(long = "where", value_name = "COMPARISON")]
    comparisons: Vec<String>,
    /// Only trials on the Pareto front
    #[arg(long)]
    pareto: bool,
    /// Print a JSON array of objects with one field per column
    #[arg(long)]
    json: bool,
    /// Print all columns as CSV
    #[arg(long, conflicts_with = "json")]
    csv: bool,
    #[command(flatten)]
    formulas: Formulas,
}

pub(super) fn trials(args: &TrialsArgs) -> Outcome {
    show(&text(args, &look_at_run(&args.path)?)?);
    Ok(Code::Done)
}

pub(super) fn text(args: &TrialsArgs, recorded: &Recorded) -> Result<String, Error> {
    let facts = recorded.facts()?;
    let rows = if args.pareto { ranking::front } else { ranking::trials };
    let mut sheet = rows(&recorded.study, &facts.metrics(&recorded.study));
    let filter = |text: &String| {
        Filter::parse(text, &sheet).map_err(|why| Error::Usage(format!("--where '{text}': {why}")))
    };
    let filters: Vec<Filter> = args.comparisons.iter().map(filter).collect::<Result<_, _>>()?;
    let all = sheet.rows.len();
    sheet.rows.retain(|row| filters.iter().all(|filter| filter.accepts(row)));
    if sheet.rows.is_empty() && !filters.is_empty() {
        report(&format!("--where: 0 of {all} trials are like that"));
    }
    if let Some(name) = &args.sort {
        let column = sheet.require(name).map_err(|e| Error::Usage(format!("--sort: {e}")))?;
        sheet.sort(column, args.descending);
    }
    Ok(match (args.json, args.csv) {
        (true, _) => sheet.to_json(),
        (_, true) => String::from_utf8_lossy(&sheet.to_csv_with(args.formulas)).into_owned(),
        _ => table(sheet, &recorded.study.creation.spec),
    })
}

/// What the study is about: its metrics and what it searches.
fn table(sheet: Sheet, spec: &Spec) -> String {
    let is_metric = |name: &str| METRICS.iter().any(|metric| metric.name == name);
    let is_shown = |name: &String| match name.strip_prefix("config.") {
        Some(parameter) => spec.search.space.domains.contains_key(parameter),
        None if name == "from" => Population::of(spec).is_some(),
        None => name != "state" && name != "failure" && (is_about(spec, name) || !is_metric(name)),
    };
    let shown: Vec<bool> = sheet.columns.iter().map(is_shown).collect();
    let text = |cell: &Cell| cell.as_ref().map_or_else(|| "-".to_owned(), short);
    let name = |name: &String| name.strip_prefix("config.").unwrap_or(name).to_owned();
    let names = sheet.columns.iter().map(name).collect();
    let rows = sheet.rows.iter().map(|row| row.iter().map(text).collect());
    let keep = |row: Vec<String>| {
        row.into_iter().zip(&shown).filter_map(|(cell, shown)| shown.then_some(cell)).collect()
    };
    aligned(&std::iter::once(names).chain(rows).map(keep).collect::<Vec<_>>())
}
