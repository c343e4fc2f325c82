//! Infers the type of each column from the statistics of the first pass.

use crate::error::DataError;
use crate::inference::look::Look;
use crate::inference::odd_cells::{Expected, odd_cells, unresolved_dates};
use crate::inference::seen::{NEARLY_ALL, Seen};
use crate::inference::spelling::{doubts, marks_of};
use crate::inference::task::{TaskSeen, doubtful_classes, task};
use crate::mistake::{Mistake, Mistakes};
use crate::rows::{Form, ImageSize};
use crate::spec::{DataSpec, KindName, TaskKind};

/// A wide table can have the same warning for every column.
const REMARKS_MAX: usize = 20;

/// The inferred type of a column.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Kind {
    Number,
    Date,
    Category,
    Image(ImageSize),
    /// Excluded from the features, with the reason.
    Unused(UnusedReason),
}

/// Why no model sees a column.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub(crate) enum UnusedReason {
    /// Its numbers only say which row it is.
    #[error("a row counter")]
    RowCounter,
    /// It holds dates whose format is ambiguous; the user is warned.
    #[error("{0}")]
    UnresolvedDates(String),
    #[error("{0}")]
    Other(&'static str),
}

/// The inferred column types and task of a data set.
pub(crate) struct Decided {
    pub(crate) kinds: Vec<Kind>,
    pub(crate) task: TaskSeen,
    /// One sentence each.
    pub(crate) remarks: Vec<String>,
}

/// Infers the kind of each column, and the task.
pub(crate) fn decide(spec: &DataSpec, look: &Look) -> Result<Decided, DataError> {
    let mut mistakes = Vec::new();
    let mut remarks = Vec::new();
    let mut kinds = Vec::new();
    let marks = marks_of(spec, &look.roles, &look.columns);
    let doubts =
        |at: usize| doubts(spec, look.rows.data(), marks, &look.columns[at], &look.parsers[at]);
    for (at, seen) in look.columns.iter().enumerate() {
        if at == look.roles.target {
            remarks.extend(doubts(at));
            kinds.push(Kind::Unused(UnusedReason::Other("the target")));
            continue;
        }
        let kind = kind(spec, look, at, &mut mistakes);
        remarks.extend(
            of_words_among_numbers(&kind, seen)
                .filter(|_| !spec.kinds.contains_key(&seen.head.name)),
        );
        match &kind {
            Kind::Number | Kind::Date => remarks.extend(doubts(at)),
            Kind::Unused(UnusedReason::UnresolvedDates(why)) => {
                remarks.push(format!("column {} is not used: {why}", seen.head.name))
            }
            _ => {}
        }
        kinds.push(kind);
    }
    if remarks.len() > REMARKS_MAX {
        let more = remarks.split_off(REMARKS_MAX).len();
        remarks.push(format!("{more} more warnings about columns are not shown"));
    }
    let target = &look.columns[look.roles.target];
    let task = task(spec, look, target, &mut mistakes, &mut remarks);
    if !mistakes.is_empty() {
        return Err(DataError::Mistakes(Mistakes(mistakes)));
    }
    let task = task.expect("without a task there is a mistake");
    let has_images = kinds.iter().any(|kind| matches!(kind, Kind::Image(_)));
    if spec.task.is_none() && task.task == TaskKind::Classification && !has_images {
        remarks.extend(doubtful_classes(target, look));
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
        // With no other feature, even a row counter is worth a try.
        for (kind, seen) in kinds.iter_mut().zip(&look.columns) {
            if *kind == Kind::Unused(UnusedReason::RowCounter) && seen.head.name != target.head.name
            {
                *kind = Kind::Number;
            }
        }
    }
    Ok(Decided { kinds, task, remarks })
}

/// Warns of a column of mostly numbers or dates that is categorical because of other text in it.
fn of_words_among_numbers(kind: &Kind, seen: &Seen) -> Option<String> {
    let expected = [Expected::Numbers, Expected::Dates]
        .into_iter()
        .find(|it| 2 * it.fitting(seen) > seen.filled())?;
    let expected = Some(expected).filter(|_| *kind == Kind::Category && !seen.holds_codes())?;
    let Mistake { problem, examples, .. } = odd_cells(seen, expected, "")?;
    let example = examples.first()?;
    let fix = expected.fix(seen);
    Some(format!("{problem}, such as {example}, so it is treated as categorical; otherwise {fix}"))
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
    let seen = &look.columns[at];
    let roles = &look.roles;
    let unused = |why| Kind::Unused(UnusedReason::Other(why));
    if roles.left_out.contains(&at) {
        return unused("in data.leave_out");
    }
    match spec.kinds.get(&seen.head.name) {
        Some(KindName::Category) => return Kind::Category,
        Some(KindName::Number) => {
            mistakes.extend(odd_cells(seen, Expected::NumbersOrFlags, &words_for(seen)));
            return Kind::Number;
        }
        Some(KindName::Date) => {
            mistakes.extend(odd_cells(seen, Expected::DatesOrNumbers, &words_for(seen)));
            return Kind::Date;
        }
        None => {}
    }
    let share = |cells: u64| cells as f64 / seen.filled() as f64;
    match seen.head.form {
        Form::Image(size) => Kind::Image(size),
        _ if roles.group == Some(at) => unused("the group column"),
        _ if roles.split == Some(at) => unused("the split column"),
        _ if seen.filled() == 0 => unused("empty"),
        _ if seen.is_constant() && seen.missing == 0 => unused("constant"),
        _ if seen.counts_rows && seen.numbers > counted_from(seen.first) => {
            Kind::Unused(UnusedReason::RowCounter)
        }
        _ if is_index(&look.columns, at) => unused("the row index"),
        _ if seen.holds_codes() => Kind::Category,
        _ if seen.is_mostly_numbers() => {
            mistakes.extend(odd_cells(seen, Expected::Numbers, &words_for(seen)));
            Kind::Number
        }
        _ if seen.flags == seen.filled() => Kind::Number,
        _ if share(seen.dates) >= NEARLY_ALL => {
            mistakes.extend(odd_cells(seen, Expected::Dates, &words_for(seen)));
            Kind::Date
        }
        _ => unresolved_dates(seen)
            .map(UnusedReason::UnresolvedDates)
            .map_or(Kind::Category, Kind::Unused),
    }
}

/// Consecutive integers are a row counter above this many rows. The limit is high unless they start
/// at 0 or 1, because a short run may be years.
fn counted_from(first: f64) -> u64 {
    if first == 0.0 || first == 1.0 { 2 } else { 1_000 }
}

/// The setting that declares the column categorical.
fn words_for(seen: &Seen) -> String {
    format!("data.kinds = {{ {} = \"category\" }}", key(&seen.head.name))
}

/// Formats a name as a TOML key, quoted if necessary.
pub(crate) fn key(name: &str) -> String {
    let is_bare = |letter: char| letter.is_ascii_alphanumeric() || letter == '_' || letter == '-';
    match !name.is_empty() && name.chars().all(is_bare) {
        true => name.to_owned(),
        false => format!("{name:?}"),
    }
}
