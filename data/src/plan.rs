//! The plan for a data set: its inferred schema, split and fitted transform. Two passes over the
//! rows make it, and a third writes the partitions.

use crate::cell::{Parser, as_iso_day, shortened};
use crate::error::DataError;
use crate::inference::kind::{Decided, decide, key};
use crate::inference::labels::{Labels, NO_LABEL};
use crate::inference::look::{Look, look};
use crate::inference::pass::Tell;
use crate::inference::remarks::{alike, blank_images, copies, of_reading, unlearnt, unused_parts};
use crate::inference::task::TaskSeen;
use crate::inference::time_steps::TimeSteps;
use crate::mistake::grouped;
use crate::partition::cut::{Cut, Parts};
use crate::partition::folds::{self, Folds};
use crate::partition::split::Split;
use crate::problem::{Problem, Task};
use crate::rows::Form;
use crate::spec::{DataSpec, HeldBack, TaskKind};
use crate::transform::fit::{Fitted, fit};
use crate::transform::{Becomes, Column, Transform};
use crate::unlabelled::text_of;
use std::path::Path;

/// An analysed data set, ready to be partitioned.
pub struct DataPlan {
    look: Look,
    split: Split,
    classes: Option<Vec<u32>>,
    /// The inputs and the task.
    pub problem: Problem,
    /// The fitted preprocessing.
    pub transform: Transform,
    /// The reason that this task was chosen.
    pub why: String,
    /// A description of the files and their format.
    pub source: String,
    /// Warnings, one sentence each.
    pub remarks: Vec<String>,
}

/// A description of a column, for display.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ColumnSummary {
    pub name: String,
    /// A description of its values.
    pub holds: String,
    /// The number of missing cells.
    pub missing: u64,
    /// A description of how it is encoded.
    pub becomes: String,
}

impl DataSpec {
    /// Reads the data twice: to infer the schema, and to fit the transform on the training rows.
    /// `tell` receives the progress of each pass, including later ones.
    ///
    /// # Errors
    /// All diagnostics about cells together, or the first error that makes the data unreadable.
    pub fn plan(&self, tell: Tell) -> Result<DataPlan, DataError> {
        self.check_shares()?;
        let mut look = look(self, tell)?;
        let Decided { kinds, task: TaskSeen { task, why }, mut remarks } = match &self.stored {
            Some(stored) => decided_before(stored, &look)?,
            None => decide(self, &look)?,
        };
        let (task, classes) = match task {
            TaskKind::Classification => {
                let (mut labels, mut classes) = look.notes.labels.take_classes();
                if let Some(positive) = &self.positive {
                    put_last(positive, &mut labels, &mut classes)?;
                }
                (Task::Classification { labels }, Some(classes))
            }
            TaskKind::Regression => {
                look.notes.labels = Labels::default();
                (Task::Regression, None)
            }
        };
        let split = Split::new(self, &look.notes, classes.as_deref())?;
        let fitted = match self.stored.as_deref() {
            Some((problem, transform)) => Fitted {
                transform: transform.clone(),
                target_scaling: problem.target_scaling,
                giveaways: Vec::new(),
            },
            None => fit(self, &look, &kinds, &split, classes.as_deref())?,
        };
        let Fitted { mut transform, target_scaling, giveaways } = fitted;
        remarks.extend(giveaways.iter().map(|name| {
            format!(
                "column {name} leaks the target and is excluded; if it is known at prediction time, \
                 data.kinds.{} uses it",
                key(name)
            )
        }));
        if let (Task::Classification { labels }, Some(classes)) = (&task, &classes) {
            remarks.extend(unlearnt(labels, classes, &split));
            remarks.extend(alike(labels));
        }
        remarks.extend(of_reading(&look));
        remarks.extend(unused_parts(self, &look));
        remarks.extend(copies(&look));
        if let (Some(at), true) = (look.roles.time, self.is_series())
            && let Some(steps) = TimeSteps::of(&look.notes)
        {
            let seen = &look.columns[at];
            let has_dates = seen.dates > 0 || look.parsers[at].spelling.time_unit.is_some();
            remarks.extend(steps.warnings(&seen.head.name, has_dates, None));
            transform.step = steps.median().filter(|_| !transform.is_legacy());
        }
        remarks.extend(blank_images(&transform));
        let inputs = transform.inputs();
        if inputs.width().is_empty() {
            let unused = transform.columns.iter().filter_map(|column| match &column.becomes {
                Becomes::Unused { why } => Some(format!("{}: {why}", column.name)),
                _ => None,
            });
            let unused = unused.chain(look.rows.data().left_out().iter().cloned());
            return Err(DataError::NothingToLearnFrom(unused.collect::<Vec<_>>().join("; ")));
        }
        let target = Some(look.columns[look.roles.target].head.name.clone());
        let folds =
            self.folds.map(|_| Folds { blocks: split.sizes.clone(), by_time: self.time.is_some() });
        let problem = Problem { inputs, task, target, target_scaling, folds };
        let files = look.rows.data();
        let source = format!("{}: {files}", files.name());
        Ok(DataPlan { look, split, classes, problem, transform, why, source, remarks })
    }
}

/// The task of a stored study, if the data still has its columns.
fn decided_before(
    (problem, transform): &(Problem, Transform),
    look: &Look,
) -> Result<Decided, DataError> {
    let target = &look.columns[look.roles.target];
    let (task, has_targets) = match problem.task {
        Task::Classification { .. } => {
            (TaskKind::Classification, look.notes.labels.len().is_some())
        }
        Task::Regression | Task::Own => (TaskKind::Regression, target.texts == 0),
    };
    let is_there = |column: &Column| {
        look.columns.get(column.place).is_some_and(|seen| {
            let is_image = matches!(seen.head.form, Form::Image(_));
            seen.head.name == column.name
                && (is_image || !matches!(column.becomes, Becomes::Image { .. }))
        })
    };
    let width = transform.columns.len() + usize::from(transform.horizon == 0);
    if !has_targets || look.columns.len() != width || !transform.columns.iter().all(is_there) {
        let problem = "the data has changed since the study started".to_owned();
        return Err(DataError::Key { key: "path", problem });
    }
    let task = TaskSeen { task, why: "as in the stored study".to_owned() };
    Ok(Decided { kinds: Vec::new(), task, remarks: Vec::new() })
}

/// Makes `positive` the last of two classes.
pub(crate) fn put_last(
    positive: &str,
    labels: &mut [String],
    classes: &mut [u32],
) -> Result<(), DataError> {
    match labels {
        [_, last] if last == positive => Ok(()),
        [first, _] if first == positive => {
            labels.reverse();
            for class in classes.iter_mut().filter(|class| **class != NO_LABEL) {
                *class ^= 1;
            }
            Ok(())
        }
        _ => {
            let some: Vec<&str> = labels.iter().take(5).map(String::as_str).collect();
            let problem = format!(
                "is {positive:?}, expected one of two classes; the target has {}: {}{}",
                labels.len(),
                some.join(", "),
                if labels.len() > some.len() { ", …" } else { "" },
            );
            Err(DataError::Key { key: "positive", problem })
        }
    }
}

impl DataSpec {
    /// Checks that the holdout fractions leave some training rows.
    pub(crate) fn check_shares(&self) -> Result<(), DataError> {
        match (&self.validation, &self.test) {
            (HeldBack::Share(validation), HeldBack::Share(test))
                if validation + test >= 1.0 && self.split.is_none() && self.folds.is_none() =>
            {
                let problem = format!(
                    "{test} for test and {validation} for validation leave no training rows, \
                     expected a sum below 1"
                );
                Err(DataError::Key { key: "test", problem })
            }
            _ => Ok(()),
        }
    }
}

impl DataPlan {
    /// The number of training, validation and test rows. Cross-validated rows count as training
    /// rows.
    pub fn rows(&self) -> [usize; 3] {
        [self.split.sizes.iter().sum(), self.split.validation, self.split.test]
    }

    /// Number of training partitions.
    pub fn partitions(&self) -> usize {
        if self.problem.folds.is_some() { 1 } else { self.split.sizes.len() }
    }

    /// Up to `most` of the first rows, as they are in the file.
    ///
    /// # Errors
    /// The data cannot be read again.
    pub fn first_rows(&self, most: usize) -> Result<Vec<Vec<String>>, DataError> {
        let mut rows = self.look.rows.data().open(false)?;
        let forms: Vec<Form> = rows.heads().iter().map(|head| head.form).collect();
        let Some(chunk) = rows.next()? else { return Ok(Vec::new()) };
        let row = |row| {
            let cells = forms.iter().enumerate();
            cells.map(|(column, form)| text_of(&chunk, column, row, *form)).collect()
        };
        Ok((0..chunk.places.len().min(most)).map(row).collect())
    }

    /// All columns in the order of the file.
    pub fn columns(&self) -> Vec<ColumnSummary> {
        let summary = |(at, seen): (usize, &crate::inference::seen::Seen)| {
            let columns = &self.transform.columns;
            let column =
                columns.binary_search_by_key(&at, |it| it.place).ok().map(|it| &columns[it]);
            let becomes = match column {
                _ if at == self.look.roles.target => self.target_becomes(column),
                Some(column) => becomes(&column.becomes),
                None => "unused".to_owned(),
            };
            ColumnSummary {
                name: seen.head.name.clone(),
                holds: holds(seen, &self.look.parsers[at]),
                missing: seen.missing,
                becomes,
            }
        };
        self.look.columns.iter().enumerate().map(summary).collect()
    }

    fn target_becomes(&self, past: Option<&Column>) -> String {
        let task = match &self.problem.task {
            Task::Classification { labels } => format!("the target: {} classes", labels.len()),
            Task::Regression | Task::Own => "the target: numeric".to_owned(),
        };
        match past {
            Some(_) => format!("{task}; its history is an input"),
            None => task,
        }
    }

    /// Writes the partitions, the validation rows and the test rows into a folder.
    ///
    /// # Errors
    /// The data cannot be read again, or the folder cannot be written.
    pub fn cut(&self, folder: &Path) -> Result<Parts, DataError> {
        let blocks = self.problem.folds.as_ref().map(|_| self.split.with_last_held_out());
        let cut = Cut {
            look: &self.look,
            split: blocks.as_ref().unwrap_or(&self.split),
            transform: &self.transform,
            problem: &self.problem,
            classes: self.classes.as_deref(),
        };
        let parts = match self.transform.steps > 1 || self.transform.horizon > 0 {
            true => cut.write_series(folder),
            false => cut.write(folder),
        }?;
        if blocks.is_some() { folds::join(parts, &self.problem) } else { Ok(parts) }
    }
}

/// Formats a number, in scientific notation if it is very large or small.
fn shown(number: f64) -> String {
    let is_short = number == 0.0 || (1e-7..1e21).contains(&number.abs());
    if is_short { number.to_string() } else { format!("{number:e}") }
}

/// Describes the values of a column.
fn holds(seen: &crate::inference::seen::Seen, parser: &Parser) -> String {
    use crate::rows::Form;
    let range = || match seen.is_whole {
        true => format!("integers from {} to {}", shown(seen.low), shown(seen.high)),
        false => format!("numbers from {} to {}", shown(seen.low), shown(seen.high)),
    };
    match seen.head.form {
        Form::Image(size) => format!("images of {size}"),
        _ if seen.filled() == 0 => "no values".to_owned(),
        _ if seen.holds_codes() => {
            format!("codes, such as {:?}", shortened(&seen.first_texts.cells[0].cell))
        }
        _ if 2 * seen.dates > seen.filled() || parser.spelling.time_unit.is_some() => {
            dates(seen, parser)
        }
        _ if 2 * seen.numbers > seen.filled() => range(),
        _ if 2 * seen.flags > seen.filled() => "booleans".to_owned(),
        _ => match seen.first_texts.cells.first() {
            Some(first) => format!("strings, such as {:?}", shortened(&first.cell)),
            None => "numbers, dates and others".to_owned(),
        },
    }
}

/// Describes the range of a date column, and its format.
fn dates(seen: &crate::inference::seen::Seen, parser: &Parser) -> String {
    let unit = parser.spelling.time_unit;
    let [low, high] =
        [seen.low, seen.high].map(|it| unit.and_then(|unit| unit.time(it)).unwrap_or(f64::NAN));
    let [from, to] = [seen.times[0].min(low), seen.times[1].max(high)].map(as_iso_day);
    let format = seen
        .date_evidence
        .format(parser.spelling.date_order)
        .or(unit.map(|it| it.name().to_owned()));
    format!("dates from {from} to {to}{}", format.map(|it| format!(" ({it})")).unwrap_or_default())
}

/// Describes how a column is encoded.
fn becomes(becomes: &Becomes) -> String {
    let with_gaps = |text: String, gaps: bool| match gaps {
        true => format!("{text}, with a missing indicator"),
        false => text,
    };
    match becomes {
        Becomes::Number { gaps, .. } => with_gaps("numeric".to_owned(), *gaps),
        Becomes::Date { gaps, cycles, .. } => {
            let cycles = cycles.iter().map(|cycle| format!(" + {cycle:?}").to_lowercase());
            let cycles = Some(cycles.collect::<String>()).filter(|it| !it.is_empty());
            with_gaps(
                format!("timestamp{}", cycles.map(|it| it + " cycle").unwrap_or_default()),
                *gaps,
            )
        }
        Becomes::Category { words } => {
            format!("categorical, {} levels", grouped(words.len() as u64))
        }
        Becomes::Image { .. } => "pixels".to_owned(),
        Becomes::Unused { why } => format!("unused: {why}"),
    }
}

#[cfg(test)]
#[path = "plan_tests.rs"]
mod tests;

#[cfg(test)]
#[path = "plan_trap_tests.rs"]
mod trap_tests;
