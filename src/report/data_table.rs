//! Summarises what was inferred from a study's data: one line per column, and the reason for the
//! inferred task.

use crate::api::responses::{Checked, Column};
use crate::format::table::aligned;
use crate::format::text::{folds_text, times_epochs, truncated_list};
use crate::run::advice::study_warnings;
use crate::run::code::sources_of;
use crate::run::launch::{InspectedData, InspectedStudy};
use crate::run::shards;
use crate::study_file::{is_imbalanced, search_summary};
use wallaby_core::value::Value;
use wallaby_data::diagnostic::counted;
use wallaby_data::{ColumnSummary, Problem, Task};
use wallaby_programs::FOLDER;

/// Above this many columns, adjacent columns with the same encoding share a line.
const LINES_MAX: usize = 40;

/// How many raw rows are previewed.
const PREVIEW_ROWS: usize = 5;

/// The data summary as text: the source, the columns, the task and the split.
pub(crate) fn data_table(inspection: &InspectedStudy) -> String {
    let Some(TableSummary {
        source,
        mut columns,
        task_reason: why,
        rows: [training, validation, test],
    }) = TableSummary::of(inspection)
    else {
        return program_summary(inspection);
    };
    if columns.len() > LINES_MAX {
        columns = merge_adjacent(columns);
    }
    let header = ["column", "values", "missing", "encoding"].map(str::to_owned).to_vec();
    let row = |column: ColumnSummary| {
        let missing = if column.missing > 0 { column.missing.to_string() } else { "-".to_owned() };
        vec![column.name, column.holds, missing, column.becomes]
    };
    let rows: Vec<Vec<String>> =
        std::iter::once(header).chain(columns.into_iter().map(row)).collect();
    let target = inspection.problem.target.as_deref().unwrap_or("no target");
    let task = task_text(&inspection.problem);
    let test = if test > 0 { format!(", {test} test rows") } else { String::new() };
    let shares = class_shares(inspection).unwrap_or_default();
    let held_out = || format!("{training} training rows, {validation} validation rows");
    let split = inspection.problem.folds.as_ref().map_or_else(held_out, folds_text);
    format!("{source}\n\n{}\n{task} of {target}: {why}\n{shares}{split}{test}\n", aligned(&rows),)
}

/// A line with the shares of the commonest and the rarest classes, if they are imbalanced.
fn class_shares(inspection: &InspectedStudy) -> Option<String> {
    let (InspectedData::Preprocessed(plan), Task::Classification { labels }) =
        (&inspection.data, &inspection.problem.task)
    else {
        return None;
    };
    let shares = &plan.baseline.class_shares;
    if !is_imbalanced(shares) {
        return None;
    }
    let mut classes: Vec<(&String, &f64)> = labels.iter().zip(shares).collect();
    classes.sort_by(|a, b| b.1.total_cmp(a.1));
    let mut texts: Vec<String> =
        classes.iter().map(|(label, share)| format!("{label} {:.1} %", 100.0 * *share)).collect();
    if texts.len() > 6 {
        texts.splice(3..texts.len() - 3, ["…".to_owned()]);
    }
    Some(format!("imbalanced classes: {}\n", texts.join(", ")))
}

/// The data summary in machine-readable form, with the search.
pub(crate) fn check_response(inspection: &InspectedStudy) -> Checked {
    let search = search_line(inspection);
    let code = sources_of(&inspection.file).paths().map(str::to_owned).collect();
    let warnings = study_warnings(inspection);
    let Some(TableSummary { source, columns, task_reason: why, rows }) =
        TableSummary::of(inspection)
    else {
        let forecast = super::hopping::Forecast::of(inspection, None);
        return Checked {
            source: program_summary(inspection),
            hops_per_epoch: forecast.as_ref().map(|it| it.hops),
            break_even_bytes: forecast.as_ref().map(|it| it.break_even),
            search,
            code,
            warnings,
            ..Checked::default()
        };
    };
    let column =
        |ColumnSummary { name, holds, missing, becomes }| Column { name, holds, missing, becomes };
    Checked {
        source,
        columns: columns.into_iter().map(column).collect(),
        first: match &inspection.data {
            // The preview is optional, so a read error is ignored.
            InspectedData::Preprocessed(plan) => plan.first_rows(PREVIEW_ROWS).unwrap_or_default(),
            _ => Vec::new(),
        },
        target: inspection.problem.target.clone(),
        task: Some(task_text(&inspection.problem)),
        why: Some(why),
        rows: Some(rows),
        search,
        code,
        warnings,
        ..Checked::default()
    }
}

/// What was inferred from tabular data.
struct TableSummary {
    source: String,
    columns: Vec<ColumnSummary>,
    task_reason: String,
    rows: [usize; 3],
}

impl TableSummary {
    fn of(inspection: &InspectedStudy) -> Option<Self> {
        let (source, columns, why, rows) = match &inspection.data {
            InspectedData::Preprocessed(plan) => {
                (plan.source.clone(), plan.columns(), &*plan.why, plan.rows())
            }
            InspectedData::Raw(plan) if plan.problem.task == Task::Own => {
                (plan.source(), plan.columns(), "the class computes the metrics", plan.rows())
            }
            InspectedData::Raw(plan) => {
                (plan.source(), plan.columns(), "data.task overrides it", plan.rows())
            }
            _ => return None,
        };
        Some(Self { source, columns, task_reason: why.to_owned(), rows })
    }
}

fn task_text(problem: &Problem) -> String {
    match &problem.task {
        Task::Classification { labels } => format!("classification into {} classes", labels.len()),
        Task::Regression => "regression".to_owned(),
        Task::Own => "a custom task".to_owned(),
    }
}

/// The summary for a study without a table: which program runs, and in which folder.
fn program_summary(inspection: &InspectedStudy) -> String {
    match &inspection.data {
        InspectedData::Reused(_) => return "data of another study\n".to_owned(),
        InspectedData::Files(files) => {
            return shards::summary(&files.manifest().1, inspection.spec.companions())
                .unwrap_or_default()
                + "\n";
        }
        _ => {}
    }
    let setting = |name: &str| inspection.spec.models.0.iter().find_map(|model| model.get(name));
    let program =
        inspection.spec.workload().program_kind().and_then(|kind| setting(kind.setting()));
    let [program, folder] = [program, setting(FOLDER)].map(|value| value.and_then(Value::as_text));
    let sources = sources_of(&inspection.file);
    let folder = folder.unwrap_or_default();
    let location = match inspection.archive {
        Some(_) => format!("a snapshot of {folder}"),
        None if sources.is_empty() => folder.to_owned(),
        None => {
            format!(
                "{folder}, and pauses if one of these changes: {}",
                truncated_list(sources.paths())
            )
        }
    };
    format!("{}\nruns in {location}\n", program.unwrap_or_default())
}

/// Merges adjacent columns with the same encoding into one line: `pixel_0 … pixel_783`.
fn merge_adjacent(columns: Vec<ColumnSummary>) -> Vec<ColumnSummary> {
    let mut lines: Vec<(ColumnSummary, usize, String)> = Vec::new();
    for column in columns {
        match lines.last_mut() {
            Some((first, count, last)) if first.becomes == column.becomes => {
                *count += 1;
                last.clone_from(&column.name);
                first.missing += column.missing;
            }
            _ => {
                let name = column.name.clone();
                lines.push((column, 1, name));
            }
        }
    }
    let line = |(first, count, last): (ColumnSummary, usize, String)| match count {
        1 => first,
        count => ColumnSummary {
            name: format!("{} … {last}", first.name),
            holds: format!("{count} columns"),
            ..first
        },
    };
    lines.into_iter().map(line).collect()
}

/// The budget of a new study, in a few words.
pub(crate) fn size_of(spec: &wallaby_core::spec::Spec) -> String {
    match spec.budget.trials.is_none()
        && spec.budget.limits_time()
        && spec.trainings_max() >= 10_000
    {
        true => "as many trials as fit its time".to_owned(),
        false if spec.reinvests() => format!("{} full trainings", spec.trainings_max()),
        false => counted(spec.trials_max(), "trial", "trials"),
    }
}

/// A one-line summary of the search.
pub(crate) fn search_line(inspection: &InspectedStudy) -> String {
    let spec = &inspection.spec;
    let partitions = inspection.data.partitions();
    let names: Vec<&str> =
        spec.search.space.domains.keys().map(|name| wallaby_programs::own_name(name)).collect();
    let size = size_of(spec);
    format!(
        "{} of {}{}{}; {}; searched: {}",
        size,
        spec.models.families().collect::<Vec<_>>().join(" or "),
        times_epochs(spec.budget.epochs),
        match spec.workload().keeps_slots() {
            true => String::new(),
            false => format!(" over {}", counted(partitions as u64, "partition", "partitions")),
        },
        search_summary(spec),
        match names.is_empty() {
            true if spec.dynamic().is_some() => "what the function suggests".to_owned(),
            true => "nothing".to_owned(),
            false => names.join(", "),
        },
    )
}
