//! Infers from the target column whether the task is classification or regression.

use crate::diagnostic::{Diagnostic, counted, with_thousands_separators};
use crate::inference::column_stats::ColumnStats;
use crate::inference::scan::Scan;
use crate::inference::type_mismatch::{ExpectedType, type_mismatch};
use crate::source::format::Format;
use crate::spec::{DataSpec, TaskKind};

/// An integer target is taken as classes up to this many distinct values.
const CLASSES_MAX: usize = 100;

/// A text target is taken as labels up to this many distinct values, unless the study sets the
/// task.
const LABELS_MAX: usize = 1_000;

/// More integer values than this may well be a count.
const DOUBTFUL_CLASSES: usize = 10;

const CLASSIFICATION_SETTING: &str = "data.task = \"classification\"";

/// The task, and the reason that it was chosen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InferredTask {
    pub(crate) task: TaskKind,
    pub(crate) reason: String,
}

pub(crate) fn infer_task(
    spec: &DataSpec,
    scan: &Scan,
    target: &ColumnStats,
    diagnostics: &mut Vec<Diagnostic>,
    warnings: &mut Vec<String>,
) -> Option<InferredTask> {
    let name = &target.head.name;
    let rows = counted(target.missing, "row has", "rows have");
    // Among numbers, a missing-value marker is unlikely to be a class.
    let kept = target.missing_marker.as_ref().filter(|_| 2 * target.texts > target.non_missing());
    let kept = kept.map(|marker| format!("data.present = [{marker:?}] makes {marker:?} a label"));
    // A marker that is the commonest value among labels, such as `None`, is probably one of them.
    let is_refused =
        target.non_missing() == 0 || kept.is_some() && target.missing > target.non_missing();
    if target.missing > 0 && !is_refused {
        let kept = kept.as_ref().map_or_else(String::new, |kept| format!("; {kept}"));
        warnings.push(format!("{rows} no target (column {name}) and are dropped{kept}"));
    }
    if target.missing > 0 && is_refused {
        let problem = format!("{rows} no target (column {name}), more than all others");
        let kept = kept.map_or_else(String::new, |kept| format!("; {kept}"));
        let hints: String = scan.rows.data().warnings().map(|it| format!("; {it}")).collect();
        let advice = format!("expected a target in most rows{kept}{hints}");
        diagnostics.push(Diagnostic::new(problem, &target.first_missing, advice));
        return None;
    }
    if target.non_missing() > 0
        && target.is_constant()
        && scan.row_metadata.labels.distinct_count() == Some(1)
    {
        let problem = format!("column {name}, the target, is constant");
        let kept = kept.map_or_else(String::new, |kept| format!("; {kept}"));
        diagnostics.push(Diagnostic::new(
            problem,
            &[],
            format!("expected two different values{kept}"),
        ));
        return None;
    }
    let labels = scan.row_metadata.labels.distinct_count();
    let inferred = |task, reason: &str| Some(InferredTask { task, reason: reason.to_owned() });
    match spec.task {
        Some(TaskKind::Regression) => {
            diagnostics.extend(type_mismatch(
                target,
                ExpectedType::NumbersOrFlags,
                CLASSIFICATION_SETTING,
            ));
            inferred(TaskKind::Regression, "set by data.task")
        }
        Some(TaskKind::Classification) if labels.is_some() => {
            inferred(TaskKind::Classification, "set by data.task")
        }
        Some(TaskKind::Classification) => {
            diagnostics.push(too_many_labels(target, None));
            None
        }
        None if scan.rows.data().format() == Format::Images && labels.is_some() => {
            inferred(TaskKind::Classification, "each folder is a class")
        }
        None if spec.is_declared_categorical(&target.head) && labels.is_some() => {
            inferred(TaskKind::Classification, "its type is categorical")
        }
        None if is_numeric(target, labels) => {
            diagnostics.extend(type_mismatch(
                target,
                ExpectedType::Numbers,
                CLASSIFICATION_SETTING,
            ));
            let rarely_recur = |labels: usize| {
                labels > DOUBTFUL_CLASSES && 2 * labels as u64 > target.non_missing()
            };
            match labels.is_some_and(rarely_recur) && target.all_integers {
                true => inferred(TaskKind::Regression, "its integers rarely recur"),
                false => Some(infer_numeric_task(target, labels)),
            }
        }
        None if target.flags == target.non_missing() => {
            inferred(TaskKind::Classification, "its values are booleans")
        }
        None => match labels {
            Some(labels) if labels <= LABELS_MAX && 2 * labels <= scan.row_metadata.rows.max(4) => {
                inferred(TaskKind::Classification, &format!("it has {labels} distinct labels"))
            }
            Some(labels) => {
                diagnostics.push(too_many_labels(target, Some(labels)));
                None
            }
            None => {
                diagnostics.push(too_many_labels(target, None));
                None
            }
        },
    }
}

/// Mostly numbers, and too varied for the other cells to be classes like `5+`.
fn is_numeric(target: &ColumnStats, labels: Option<usize>) -> bool {
    let is_varied = !target.all_integers || labels.is_none_or(|count| count > 2 * DOUBTFUL_CLASSES);
    !target.holds_codes()
        && (target.is_mostly_numbers() || 2 * target.numbers > target.non_missing() && is_varied)
}

/// Warns of a target that was inferred to be classes but may be a quantity.
pub(crate) fn ambiguous_task_warning(target: &ColumnStats, scan: &Scan) -> Option<String> {
    let name = &target.head.name;
    let classes = scan.row_metadata.labels.distinct_count()?;
    if 2 * ExpectedType::Numbers.matching_count(target) <= target.non_missing() {
        return None;
    }
    let regression = "data.task = \"regression\"";
    let Some(Diagnostic { problem, examples, .. }) =
        type_mismatch(target, ExpectedType::Numbers, CLASSIFICATION_SETTING)
    else {
        let taken =
            format!("the {classes} distinct integers in the target {name} are taken as classes");
        return (classes > DOUBTFUL_CLASSES)
            .then(|| format!("{taken}; for a count or a score, set {regression}"));
    };
    let example = examples.first()?;
    let fix = ExpectedType::Numbers.advice(target);
    Some(format!(
        "{problem}, such as {example}, so the task is classification; for {regression}, {fix}"
    ))
}

fn too_many_labels(target: &ColumnStats, labels: Option<usize>) -> Diagnostic {
    let (count, advice) = match labels {
        Some(labels) => (
            with_thousands_separators(labels as u64),
            format!("if these are the classes, set {CLASSIFICATION_SETTING}"),
        ),
        None => ("more than 65,536".to_owned(), "that is the limit".to_owned()),
    };
    let problem =
        format!("column {}, the target, holds {count} distinct strings", target.head.name);
    Diagnostic::new(
        problem,
        &target.first_texts.cells,
        format!("expected numbers, or labels that recur; {advice}"),
    )
}

/// Infers the task of a numeric target: integers may be classes or a quantity.
fn infer_numeric_task(target: &ColumnStats, labels: Option<usize>) -> InferredTask {
    let low = target.min;
    let high = target.max;
    let classification = |reason: String| InferredTask { task: TaskKind::Classification, reason };
    let regression = |reason: String| InferredTask { task: TaskKind::Regression, reason };
    match labels {
        _ if !target.all_integers => regression("its values are real numbers".to_owned()),
        Some(2) => classification(format!("its values are either {low} or {high}")),
        Some(labels) if labels <= CLASSES_MAX && (0.0..=1.0).contains(&low) => {
            match labels as f64 == high - low + 1.0 {
                true => classification(format!("its values are all integers from {low} to {high}")),
                false => regression(format!("there are gaps in its integers up to {high}")),
            }
        }
        _ => regression(format!("its values are integers from {low} to {high}")),
    }
}
