//! Infers from the target column whether the task is classification or regression.

use crate::inference::look::Look;
use crate::inference::odd_cells::{Expected, odd_cells};
use crate::inference::seen::Seen;
use crate::mistake::{Mistake, counted, grouped};
use crate::source::format::Format;
use crate::spec::{DataSpec, TaskKind};

/// An integer target is taken as classes up to this many distinct values.
const CLASSES_MAX: usize = 100;

/// A text target is taken as labels up to this many distinct values, unless the study sets the
/// task.
const LABELS_MAX: usize = 1_000;

/// More integer values than this may well be a count.
const DOUBTFUL_CLASSES: usize = 10;

const CLASSES: &str = "data.task = \"classification\"";

/// The task, and the reason that it was chosen.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TaskSeen {
    pub(crate) task: TaskKind,
    pub(crate) why: String,
}

pub(crate) fn task(
    spec: &DataSpec,
    look: &Look,
    target: &Seen,
    mistakes: &mut Vec<Mistake>,
    remarks: &mut Vec<String>,
) -> Option<TaskSeen> {
    let name = &target.head.name;
    let rows = counted(target.missing, "row has", "rows have");
    // Among numbers, a missing-value marker is unlikely to be a class.
    let kept = target.missing_word.as_ref().filter(|_| 2 * target.texts > target.filled());
    let kept = kept.map(|word| format!("data.present = [{word:?}] makes {word:?} a label"));
    if target.missing > 0 && target.missing <= target.filled() {
        let kept = kept.as_ref().map_or_else(String::new, |kept| format!("; {kept}"));
        remarks.push(format!("{rows} no target (column {name}) and are dropped{kept}"));
    }
    if target.missing > target.filled() {
        let problem = format!("{rows} no target (column {name}), more than all others");
        let kept = kept.map_or_else(String::new, |kept| format!("; {kept}"));
        let advice = format!("expected a target in most rows{kept}");
        mistakes.push(Mistake::new(problem, &target.first_missing, advice));
        return None;
    }
    if target.filled() > 0 && target.is_constant() && look.notes.labels.len() == Some(1) {
        let problem = format!("column {name}, the target, is constant");
        let kept = kept.map_or_else(String::new, |kept| format!("; {kept}"));
        mistakes.push(Mistake::new(problem, &[], format!("expected two different values{kept}")));
        return None;
    }
    let labels = look.notes.labels.len();
    let seen = |task, why: &str| Some(TaskSeen { task, why: why.to_owned() });
    match spec.task {
        Some(TaskKind::Regression) => {
            mistakes.extend(odd_cells(target, Expected::NumbersOrFlags, CLASSES));
            seen(TaskKind::Regression, "set by data.task")
        }
        Some(TaskKind::Classification) if labels.is_some() => {
            seen(TaskKind::Classification, "set by data.task")
        }
        Some(TaskKind::Classification) => {
            mistakes.push(too_many_labels(target, None));
            None
        }
        None if look.rows.data().format() == Format::Images && labels.is_some() => {
            seen(TaskKind::Classification, "each folder is a class")
        }
        None if is_numeric(target, labels) => {
            mistakes.extend(odd_cells(target, Expected::Numbers, CLASSES));
            Some(task_of_numbers(target, labels))
        }
        None if target.flags == target.filled() => {
            seen(TaskKind::Classification, "its values are booleans")
        }
        None => match labels {
            Some(labels) if labels <= LABELS_MAX && 2 * labels <= look.notes.rows.max(4) => {
                seen(TaskKind::Classification, &format!("it has {labels} distinct labels"))
            }
            Some(labels) => {
                mistakes.push(too_many_labels(target, Some(labels)));
                None
            }
            None => {
                mistakes.push(too_many_labels(target, None));
                None
            }
        },
    }
}

/// Mostly numbers, and too varied for the other cells to be classes like `5+`.
fn is_numeric(target: &Seen, labels: Option<usize>) -> bool {
    let is_varied = !target.is_whole || labels.is_none_or(|it| it > 2 * DOUBTFUL_CLASSES);
    !target.holds_codes()
        && (target.is_mostly_numbers() || 2 * target.numbers > target.filled() && is_varied)
}

/// Warns of a target that was inferred to be classes but may be a quantity.
pub(crate) fn doubtful_classes(target: &Seen, look: &Look) -> Option<String> {
    let name = &target.head.name;
    let classes = look.notes.labels.len()?;
    if 2 * Expected::Numbers.fitting(target) <= target.filled() {
        return None;
    }
    let regression = "data.task = \"regression\"";
    let Some(Mistake { problem, examples, .. }) = odd_cells(target, Expected::Numbers, CLASSES)
    else {
        let taken =
            format!("the {classes} distinct integers in the target {name} are taken as classes");
        return (classes > DOUBTFUL_CLASSES)
            .then(|| format!("{taken}; for a count or a score, set {regression}"));
    };
    let example = examples.first()?;
    let fix = Expected::Numbers.fix(target);
    Some(format!(
        "{problem}, such as {example}, so the task is classification; for {regression}, {fix}"
    ))
}

fn too_many_labels(target: &Seen, labels: Option<usize>) -> Mistake {
    let (count, advice) = match labels {
        Some(labels) => {
            (grouped(labels as u64), format!("if these are the classes, set {CLASSES}"))
        }
        None => ("more than 65,536".to_owned(), "that is the limit".to_owned()),
    };
    let problem =
        format!("column {}, the target, holds {count} distinct strings", target.head.name);
    Mistake::new(
        problem,
        &target.first_texts.cells,
        format!("expected numbers, or labels that recur; {advice}"),
    )
}

/// Infers the task of a numeric target: integers may be classes or a quantity.
fn task_of_numbers(target: &Seen, labels: Option<usize>) -> TaskSeen {
    let low = target.low;
    let high = target.high;
    let classes = |why: String| TaskSeen { task: TaskKind::Classification, why };
    let values = |why: String| TaskSeen { task: TaskKind::Regression, why };
    match labels {
        _ if !target.is_whole => values("its values are real numbers".to_owned()),
        Some(2) => classes(format!("its values are either {low} or {high}")),
        Some(labels) if labels <= CLASSES_MAX && (0.0..=1.0).contains(&low) => {
            match labels as f64 == high - low + 1.0 {
                true => classes(format!("its values are all integers from {low} to {high}")),
                false => values(format!("there are gaps in its integers up to {high}")),
            }
        }
        _ => values(format!("its values are integers from {low} to {high}")),
    }
}
