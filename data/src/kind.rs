//! What a column is and what is learnt: decided from the counts of the first pass, and said in words.

use crate::error::DataError;
use crate::format::Format;
use crate::look::Look;
use crate::marks::NEARLY_ALL;
use crate::mistake::{Mistake, Mistakes, counted, grouped};
use crate::rows::{Form, ImageSize};
use crate::seen::Seen;
use crate::spec::{DataSpec, KindName, TaskKind};

/// Whole numbers are classes if there are at most so many.
const CLASSES_MAX: usize = 100;

/// Texts are labels if there are at most so many, unless the study says that they are.
const LABELS_MAX: usize = 1_000;

/// What a column is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Kind {
    Number,
    Date,
    Category,
    Image(ImageSize),
    /// No model sees it, for this reason.
    Unused(String),
}

/// What is learnt, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TaskSeen {
    pub(crate) task: TaskKind,
    pub(crate) why: String,
}

/// What was decided of a data set.
pub(crate) struct Decided {
    pub(crate) kinds: Vec<Kind>,
    pub(crate) task: TaskSeen,
    /// What its owner may not expect, a sentence each.
    pub(crate) remarks: Vec<String>,
}

/// The kind of each column, and the task.
pub(crate) fn decide(spec: &DataSpec, look: &Look) -> Result<Decided, DataError> {
    let (mut mistakes, mut remarks) = (Vec::new(), Vec::new());
    let mut kinds = Vec::new();
    for (at, seen) in look.columns.iter().enumerate() {
        if at == look.roles.target {
            kinds.push(Kind::Unused("the target".to_owned()));
            continue;
        }
        let kind = kind(spec, look, at, &mut mistakes);
        remarks.extend(
            of_words_among_numbers(&kind, seen)
                .filter(|_| !spec.kinds.contains_key(&seen.head.name)),
        );
        kinds.push(kind);
    }
    let target = &look.columns[look.roles.target];
    let task = task(spec, look, target, &mut mistakes, &mut remarks);
    if !mistakes.is_empty() {
        return Err(DataError::Mistakes(Mistakes(mistakes)));
    }
    let task = task.expect("without a task there is a mistake");
    let has_images = kinds.iter().any(|kind| matches!(kind, Kind::Image(_)));
    if spec.task.is_none() && task.task == TaskKind::Classification && !has_images {
        remarks.extend(doubtful_classes(target));
    }
    let images = kinds.iter().zip(&look.columns).filter(|(kind, _)| matches!(kind, Kind::Image(_)));
    let images: Vec<&str> = images.map(|(_, seen)| &*seen.head.name).collect();
    if images.len() > 1 {
        let problem = format!(
            "the columns {} hold images, expected all but one of them here",
            images.join(", ")
        );
        return Err(DataError::Key { key: "leave_out", problem });
    }
    let is_used = |kind: &Kind| !matches!(kind, Kind::Unused(_));
    if !kinds.iter().any(is_used) && spec.horizon == 0 {
        // A single column of numbers is worth a try, even if it counts the rows.
        for (kind, seen) in kinds.iter_mut().zip(&look.columns) {
            if *kind == Kind::Unused(COUNTS.to_owned()) && seen.head.name != target.head.name {
                *kind = Kind::Number;
            }
        }
    }
    Ok(Decided { kinds, task, remarks })
}

/// Why a column of numbers is not used that only says which row it is.
const COUNTS: &str = "it counts the rows";

/// Numbers that are taken for words because there are others among them.
fn of_words_among_numbers(kind: &Kind, seen: &Seen) -> Option<String> {
    let is_odd = *kind == Kind::Category
        && 2 * seen.numbers > seen.filled()
        && seen.texts > 0
        && !seen.holds_codes();
    let word = &seen.first_texts.first().filter(|_| is_odd)?.cell;
    Some(format!(
        "column {} holds numbers, and {} no numbers, such as {word:?}: all of them are taken for \
         words; data.missing = [{word:?}] would take these for missing numbers",
        seen.head.name,
        counted(seen.filled() - seen.numbers, "cell that holds", "cells that hold"),
    ))
}

/// Whether a column is the index of a table: pandas writes it without a name.
fn is_index(columns: &[Seen], at: usize) -> bool {
    let seen = &columns[at];
    let numbers = seen.numbers > 2 && seen.numbers == seen.filled() && seen.missing == 0;
    let next_is_named = columns.get(1).is_some_and(|next| next.head.name != "column_1");
    let is_nameless = match &*seen.head.name {
        "column_0" => at == 0 && next_is_named,
        "Unnamed: 0" => true,
        "index" | "level_0" => seen.rises,
        _ => false,
    };
    numbers && seen.is_whole && is_nameless
}

fn kind(spec: &DataSpec, look: &Look, at: usize, mistakes: &mut Vec<Mistake>) -> Kind {
    let (seen, roles) = (&look.columns[at], &look.roles);
    let unused = |why: &str| Kind::Unused(why.to_owned());
    if roles.left_out.contains(&at) {
        return unused("left out by the study");
    }
    match spec.kinds.get(&seen.head.name) {
        Some(KindName::Category) => return Kind::Category,
        Some(KindName::Number) => {
            let (fitting, advice) = (seen.numbers + seen.flags, words_for(seen));
            mistakes.extend(odd_cells(seen, fitting, "numbers", &advice));
            return Kind::Number;
        }
        Some(KindName::Date) => {
            let (fitting, advice) = (seen.dates + seen.numbers, words_for(seen));
            mistakes.extend(odd_cells(seen, fitting, "dates", &advice));
            return Kind::Date;
        }
        None => {}
    }
    let share = |cells: u64| cells as f64 / seen.filled() as f64;
    match seen.head.form {
        Form::Image(size) => Kind::Image(size),
        _ if roles.group == Some(at) => unused("it only says which rows belong together"),
        _ if roles.split == Some(at) => unused("it only says what rows are for"),
        _ if seen.filled() == 0 => unused("it is empty"),
        _ if seen.is_constant() && seen.missing == 0 => unused("it is the same in every row"),
        _ if seen.counts_rows && seen.numbers > counted_from(seen.first) => unused(COUNTS),
        _ if is_index(&look.columns, at) => unused("it is the index of the table"),
        _ if seen.holds_codes() => Kind::Category,
        _ if share(seen.numbers) >= NEARLY_ALL => {
            mistakes.extend(odd_cells(seen, seen.numbers, "numbers", &words_for(seen)));
            Kind::Number
        }
        _ if seen.flags == seen.filled() => Kind::Number,
        _ if share(seen.dates) >= NEARLY_ALL => {
            mistakes.extend(odd_cells(seen, seen.dates, "dates", &words_for(seen)));
            Kind::Date
        }
        _ => match &seen.date_forms.left()[..] {
            [one, other, ..] if seen.may_be_dates(NEARLY_ALL) => Kind::Unused(format!(
                "its dates may be read in two ways; data.dates says which, {one:?} or {other:?}"
            )),
            [form] if seen.may_be_dates(NEARLY_ALL) => Kind::Unused(format!(
                "its dates are written as {form:?}, and those of another column the other way round"
            )),
            _ => Kind::Category,
        },
    }
}

/// From how many rows on numbers without a gap count the rows: few years in a row are years.
fn counted_from(first: f64) -> u64 {
    if first == 0.0 || first == 1.0 { 2 } else { 1_000 }
}

/// What a study says of a column of words.
fn words_for(seen: &Seen) -> String {
    format!("data.kinds = {{ {} = \"category\" }}", key(&seen.head.name))
}

/// What it says of a target of words.
const CLASSES: &str = "data.task = \"classification\"";

/// The cells that are not what the others are. `otherwise` is what takes all of them for words.
fn odd_cells(seen: &Seen, fitting: u64, what: &str, otherwise: &str) -> Option<Mistake> {
    let odd = seen.filled() - fitting;
    let name = &seen.head.name;
    let problem = match fitting {
        _ if odd == 0 => return None,
        0 => format!("column {name} holds no {what}"),
        _ => format!(
            "column {name} holds {what}, except in {} of {}",
            counted(odd, "cell", "cells"),
            grouped(seen.filled())
        ),
    };
    let words = seen.first_texts.iter().map(|example| format!("{:?}", example.cell));
    let words: std::collections::BTreeSet<String> = words.collect();
    let words = words.into_iter().collect::<Vec<_>>().join(", ");
    let advice = match what {
        "dates" if fitting == 0 => {
            "data.dates says how they are written, such as \"%d.%m.%Y\"".to_owned()
        }
        _ if words.is_empty() || fitting == 0 => format!("expected {otherwise}"),
        _ => format!(
            "mend them, or count them as missing (add {words} to data.missing), or take all cells \
             for words ({otherwise})"
        ),
    };
    Some(Mistake::new(problem, &seen.first_texts, advice))
}

/// A name as a key of the study file.
pub(crate) fn key(name: &str) -> String {
    let is_bare = |letter: char| letter.is_ascii_alphanumeric() || letter == '_' || letter == '-';
    match !name.is_empty() && name.chars().all(is_bare) {
        true => name.to_owned(),
        false => format!("{name:?}"),
    }
}

fn task(
    spec: &DataSpec,
    look: &Look,
    target: &Seen,
    mistakes: &mut Vec<Mistake>,
    remarks: &mut Vec<String>,
) -> Option<TaskSeen> {
    let name = &target.head.name;
    let rows = counted(target.missing, "row has", "rows have");
    // Among numbers it is no class.
    let kept = target.missing_word.as_ref().filter(|_| 2 * target.texts > target.filled());
    let kept = kept.map(|word| format!("data.present = [{word:?}] takes {word:?} for a word"));
    if target.missing > 0 && target.missing <= target.filled() {
        let kept = kept.as_ref().map_or_else(String::new, |kept| format!("; {kept}"));
        remarks.push(format!("{rows} no target (column {name}) and are left out{kept}"));
    }
    if target.missing > target.filled() {
        let problem = format!("{rows} no target (column {name}), more than all others");
        let kept = kept.map_or_else(String::new, |kept| format!("; {kept}"));
        let advice = format!("expected a target in most rows{kept}");
        mistakes.push(Mistake::new(problem, &target.first_missing, advice));
        return None;
    }
    if target.filled() > 0 && target.is_constant() {
        let problem = format!("column {name}, the target, is the same in every row");
        mistakes.push(Mistake::new(problem, &[], "expected two different values".to_owned()));
        return None;
    }
    let labels = look.notes.labels.len();
    let seen = |task, why: &str| Some(TaskSeen { task, why: why.to_owned() });
    match spec.task {
        Some(TaskKind::Regression) => {
            mistakes.extend(odd_cells(target, target.numbers + target.flags, "numbers", CLASSES));
            seen(TaskKind::Regression, "the study says so")
        }
        Some(TaskKind::Classification) if labels.is_some() => {
            seen(TaskKind::Classification, "the study says so")
        }
        Some(TaskKind::Classification) => {
            mistakes.push(too_many_labels(target, "more than 65,536"));
            None
        }
        None if look.rows.data().format() == Format::Images
            && target.is_whole
            && target.numbers > 0
            && labels.is_some() =>
        {
            seen(TaskKind::Classification, "each folder is a class")
        }
        None if target.numbers as f64 / target.filled() as f64 >= NEARLY_ALL => {
            mistakes.extend(odd_cells(target, target.numbers, "numbers", CLASSES));
            Some(task_of_numbers(target, labels))
        }
        None if target.flags == target.filled() => {
            seen(TaskKind::Classification, "its cells are true or false")
        }
        None => match labels {
            Some(labels) if labels <= LABELS_MAX && 2 * labels <= look.notes.rows.max(4) => {
                seen(TaskKind::Classification, &format!("its cells are {labels} different words"))
            }
            Some(labels) => {
                mistakes.push(too_many_labels(target, &grouped(labels as u64)));
                None
            }
            None => {
                mistakes.push(too_many_labels(target, "more than 65,536"));
                None
            }
        },
    }
}

/// A target that was inferred to be classes, and may be a quantity.
fn doubtful_classes(target: &Seen) -> Option<String> {
    let (name, low, high) = (&target.head.name, target.low, target.high);
    match target.first_texts.first() {
        _ if 2 * target.numbers <= target.filled() || target.holds_codes() => None,
        Some(first) => Some(format!(
            "the target {name} is numeric except for {} such as {:?} at {}, so this is classification; \
             for regression, replace them or add them to data.missing",
            counted(target.texts, "cell", "cells"), first.cell, first.place
        )),
        None => (high - low >= 20.0 && target.is_whole && (0.0..=1.0).contains(&low) && high <= CLASSES_MAX as f64).then(|| format!(
            "the integers from {low} to {high} in the target {name} are taken as classes; for a count or \
             a score, set data.task = \"regression\""
        )),
    }
}

fn too_many_labels(target: &Seen, labels: &str) -> Mistake {
    let problem =
        format!("column {}, the target, holds {labels} different texts", target.head.name);
    let advice = "expected numbers, or labels that come up again and again".to_owned();
    Mistake::new(problem, &target.first_texts, advice)
}

/// Whole numbers may be classes or values.
fn task_of_numbers(target: &Seen, labels: Option<usize>) -> TaskSeen {
    let (low, high) = (target.low, target.high);
    let classes = |why: String| TaskSeen { task: TaskKind::Classification, why };
    let values = |why: String| TaskSeen { task: TaskKind::Regression, why };
    match labels {
        _ if !target.is_whole => values("its cells are numbers with decimals".to_owned()),
        Some(2) => classes(format!("its cells are either {low} or {high}")),
        Some(labels) if labels <= CLASSES_MAX && (0.0..=1.0).contains(&low) => {
            match labels as f64 == high - low + 1.0 {
                true => classes(format!("its cells are all whole numbers from {low} to {high}")),
                false => values(format!("there are gaps in its whole numbers up to {high}")),
            }
        }
        _ => values(format!("its cells are whole numbers from {low} to {high}")),
    }
}
