//! Reads the target of the rows to predict, where the file has it.

use crate::cell::{CellValue, Parser, truncated};
use crate::diagnostic::counted;
use crate::examples::Examples;
use crate::partition::Target;
use crate::problem::{Problem, Task};
use crate::rows::Chunk;
use crate::transform::vocabulary::Vocabulary;

/// The examples whose target is known.
#[derive(Debug, Clone, PartialEq)]
pub struct KnownTargets {
    pub examples: Vec<usize>,
    /// Their targets, in the units of the partitions.
    pub targets: Target,
}

pub(super) struct TargetReader<'a> {
    problem: &'a Problem,
    index: usize,
    parser: Parser,
    /// The labels as the parser spells them: `true` for `yes`.
    labels: Vec<String>,
    /// The class or scaled value of each row.
    rows: Vec<Option<f32>>,
    unreadable: Examples,
}

impl<'a> TargetReader<'a> {
    pub(super) fn new(problem: &'a Problem, index: usize, parser: Parser) -> Self {
        let spelled = |label: &String| {
            parser
                .category((parser.parse(label).0, label))
                .map_or_else(|| label.clone(), Into::into)
        };
        let labels = match &problem.task {
            Task::Classification { labels } => labels.iter().map(spelled).collect(),
            Task::Regression | Task::Own => Vec::new(),
        };
        Self { problem, index, parser, labels, rows: Vec::new(), unreadable: Examples::default() }
    }

    pub(super) fn add(&mut self, chunk: &Chunk) {
        let parser = &self.parser;
        let classes = Vocabulary::new(&self.labels, parser);
        for row in 0..chunk.locations.len() {
            let cell = parser.cell(&chunk.columns[self.index], row);
            let target = match self.labels.is_empty() {
                true => parser.value(cell).map(|value| self.problem.scale(value)),
                false => {
                    Some(classes.id(cell, parser)).filter(|id| *id > 0).map(|id| (id - 1) as f32)
                }
            };
            if target.is_none() && cell.0 != CellValue::Missing {
                let text = || truncated(&super::text_of(chunk, self.index, row, parser.form));
                self.unreadable.add(|| format!("{} ({:?})", chunk.locations.name(row), text()));
            }
            self.rows.push(target);
        }
    }

    pub(super) fn warning(&self) -> Option<String> {
        let what = if self.labels.is_empty() { "is no number" } else { "training lacked" };
        let rows = counted(self.unreadable.count, "row has", "rows have");
        (self.unreadable.count > 0)
            .then(|| format!("not scored: {rows} a target that {what}: {}", self.unreadable))
    }

    /// `rows` gives the row that holds each example's target, if the file has it.
    pub(super) fn finish(self, rows: impl Iterator<Item = Option<usize>>) -> Option<KnownTargets> {
        let known = rows.enumerate().filter_map(|(example, row)| Some((example, self.rows[row?]?)));
        let (examples, values): (Vec<usize>, Vec<f32>) = known.unzip();
        let targets = match self.labels.is_empty() {
            true => Target::Values(values),
            false => Target::Classes(values.into_iter().map(|class| class as i32).collect()),
        };
        (!examples.is_empty()).then_some(KnownTargets { examples, targets })
    }
}
