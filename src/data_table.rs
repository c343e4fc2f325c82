//! What was understood of a study's data, for people: a line for each column, and why the task is
//! what it is.

use crate::advice::doubts;
use crate::code::{listed, sources_of};
use crate::launch::Understood;
use crate::printed::{Checked, Column};
use crate::table::aligned;
use wallaby_core::value::Value;
use wallaby_data::{ColumnSummary, DataPlan, Task};
use wallaby_train::program::FOLDER;

/// More columns than this are shown together with neighbours that are treated alike.
const LINES_MAX: usize = 40;

/// So many rows are shown as they are.
const FIRST_ROWS: usize = 5;

/// The table, and what is learnt, a line each.
pub(crate) fn data_table(understood: &Understood) -> String {
    let Some(plan) = &understood.plan else { return of_program(understood) };
    let mut columns = plan.columns();
    if columns.len() > LINES_MAX {
        columns = merged(columns);
    }
    let head = ["column", "values", "missing", "encoding"].map(str::to_owned).to_vec();
    let row = |column: ColumnSummary| {
        let missing = if column.missing > 0 { column.missing.to_string() } else { "-".to_owned() };
        vec![column.name, column.holds, missing, column.becomes]
    };
    let rows: Vec<Vec<String>> =
        std::iter::once(head).chain(columns.into_iter().map(row)).collect();
    let (target, task) = (target(plan), task(plan));
    let [training, validation, test] = plan.rows();
    let test = if test > 0 { format!(", {test} to test the best model") } else { String::new() };
    format!(
        "{}\n\n{}\n{task} of {target}: {}\n{training} rows to train on, {validation} to validate{test}\n",
        plan.source,
        aligned(&rows),
        plan.why,
    )
}

/// The same for programs, with what is searched.
pub(crate) fn checked(understood: &Understood, search: String) -> Checked {
    let code = sources_of(&understood.file).paths().map(str::to_owned).collect();
    let warnings = doubts(understood);
    let Some(plan) = &understood.plan else {
        return Checked {
            source: of_program(understood),
            search,
            code,
            warnings,
            ..Checked::default()
        };
    };
    let column =
        |ColumnSummary { name, holds, missing, becomes }| Column { name, holds, missing, becomes };
    Checked {
        source: plan.source.to_string(),
        columns: plan.columns().into_iter().map(column).collect(),
        // Without them the rest is as true.
        first: plan.first_rows(FIRST_ROWS).unwrap_or_default(),
        target: plan.problem.target.clone(),
        task: Some(task(plan)),
        why: Some(plan.why.clone()),
        rows: Some(plan.rows()),
        search,
        code,
        warnings,
    }
}

fn target(plan: &DataPlan) -> &str {
    plan.problem.target.as_deref().unwrap_or("the target")
}

fn task(plan: &DataPlan) -> String {
    match &plan.problem.task {
        Task::Classification { labels } => format!("classification into {} classes", labels.len()),
        Task::Regression => "regression".to_owned(),
        Task::Own => "its own task".to_owned(),
    }
}

/// What runs, and where.
fn of_program(understood: &Understood) -> String {
    if understood.cut.is_some() {
        return "data of another study\n".to_owned();
    }
    let setting = |name: &str| understood.spec.models.0.iter().find_map(|model| model.get(name));
    let program = ["command", "function"].into_iter().find_map(setting);
    let [program, folder] = [program, setting(FOLDER)].map(|it| it.and_then(Value::as_text));
    let (sources, folder) = (sources_of(&understood.file), folder.unwrap_or_default());
    let place = match understood.archive {
        Some(_) => format!("a snapshot of {folder}"),
        None if sources.is_empty() => folder.to_owned(),
        None => {
            format!("{folder}, and pauses if one of these changes: {}", listed(sources.paths()))
        }
    };
    format!("{}\nruns in {place}\n", program.unwrap_or_default())
}

/// Neighbours that become the same are one line: `pixel_0 … pixel_783`.
fn merged(columns: Vec<ColumnSummary>) -> Vec<ColumnSummary> {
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
