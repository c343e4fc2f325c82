//! Turns chunks of a file into inputs of a model, as a [`Transform`] says.

use crate::cell::moment_of;
use crate::mistake::{Mistake, counted};
use crate::partition::Width;
use crate::rows::{Cells, Chunk, ColumnHead, Form};
use crate::schema_check::SchemaCheck;
use crate::seen::Example;
use crate::transform::{Becomes, Transform, number_in, word_in};
use std::collections::HashMap;

/// Inputs of some rows, row after row.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Encoded {
    pub(crate) numbers: Vec<f32>,
    pub(crate) categories: Vec<i32>,
    pub(crate) pixels: Vec<u8>,
}

/// A transform, and where its columns are in a file.
pub(crate) struct Encoder<'a> {
    transform: &'a Transform,
    columns: Vec<Found<'a>>,
    width: Width,
    /// Cells that should be numbers and are not, by column.
    odd: HashMap<usize, (u64, Vec<Example>)>,
}

/// A column of the transform in a file.
struct Found<'a> {
    at: usize,
    form: Form,
    name: &'a str,
    becomes: &'a Becomes,
    words: HashMap<&'a str, i32>,
}

impl<'a> Encoder<'a> {
    /// For a file with these columns, of which `place` finds each; an error names those that it lacks.
    pub(crate) fn new(
        transform: &'a Transform,
        heads: &[ColumnHead],
        place: impl Fn(&str, usize) -> Option<usize>,
    ) -> Result<Self, Vec<&'a str>> {
        let (mut columns, mut missing) = (Vec::new(), Vec::new());
        for column in &transform.columns {
            if matches!(column.becomes, Becomes::Unused { .. }) {
                continue;
            }
            let Some(at) = place(&column.name, column.place) else {
                missing.push(column.name.as_str());
                continue;
            };
            let words = match &column.becomes {
                Becomes::Category { words } => words.iter().map(String::as_str).zip(1..).collect(),
                _ => HashMap::new(),
            };
            let (name, becomes) = (column.name.as_str(), &column.becomes);
            columns.push(Found { at, form: heads[at].form, name, becomes, words });
        }
        match missing.is_empty() {
            true => {
                let width = transform.inputs().width();
                Ok(Self { transform, columns, width, odd: HashMap::new() })
            }
            false => Err(missing),
        }
    }

    /// A check for each column that it reads.
    pub(crate) fn schema_checks(&self) -> Vec<SchemaCheck<'a>> {
        let used = self
            .transform
            .columns
            .iter()
            .filter(|it| !matches!(it.becomes, Becomes::Unused { .. }));
        used.zip(&self.columns)
            .map(|(column, found)| SchemaCheck::new(column, found.at, found.form))
            .collect()
    }

    /// The inputs of all rows of a chunk.
    pub(crate) fn encode(&mut self, chunk: &Chunk) -> Encoded {
        let rows = chunk.places.len();
        let mut encoded = Encoded {
            numbers: vec![0.0; rows * self.width.numbers],
            categories: vec![0; rows * self.width.categories],
            pixels: Vec::new(),
        };
        let (mut number, mut category) = (0, 0);
        for found in &self.columns {
            let cells = &chunk.columns[found.at];
            match found.becomes {
                Becomes::Number { .. } | Becomes::Date { .. } => {
                    let odd = &mut self.odd;
                    for row in 0..rows {
                        let read = number_in(cells, row, found.form, &self.transform.notation);
                        if read.is_err() {
                            note_odd(odd, found.at, chunk, row);
                        }
                        let row = &mut encoded.numbers[row * self.width.numbers + number..];
                        let read = read.unwrap_or(None);
                        let is_date = matches!(found.becomes, Becomes::Date { .. });
                        write_number(
                            found.becomes,
                            read.map(if is_date { moment_of } else { f64::from }),
                            row,
                        );
                    }
                    number += numbers_of(found.becomes);
                }
                Becomes::Category { .. } => {
                    for row in 0..rows {
                        let word = word_in(cells, row, found.form, &self.transform.notation);
                        let id = word.and_then(|word| found.words.get(&*word).copied());
                        encoded.categories[row * self.width.categories + category] =
                            id.unwrap_or(0);
                    }
                    category += 1;
                }
                Becomes::Image { .. } => {
                    if let Cells::Pixels(pixels) = cells {
                        encoded.pixels.extend_from_slice(pixels);
                    }
                }
                Becomes::Unused { .. } => {}
            }
        }
        encoded
    }

    /// What was no number and should have been one.
    pub(crate) fn mistakes(&self) -> Vec<Mistake> {
        let mistake = |found: &Found<'_>| {
            let (count, examples) = self.odd.get(&found.at)?;
            let cells = counted(*count, "cell holds", "cells hold");
            let (kind, kinds) = match found.becomes {
                Becomes::Date { .. } => ("date", "dates"),
                _ => ("number", "numbers"),
            };
            let problem = format!("column {}: {cells} no {kind}", found.name);
            let advice = format!("expected {kinds}, as in the data that the model learnt from");
            Some(Mistake::new(problem, examples, advice))
        };
        self.columns.iter().filter_map(mistake).collect()
    }
}

fn note_odd(
    odd: &mut HashMap<usize, (u64, Vec<Example>)>,
    column: usize,
    chunk: &Chunk,
    row: usize,
) {
    let (count, examples) = odd.entry(column).or_default();
    *count += 1;
    if examples.len() < 3 {
        let cell = match &chunk.columns[column] {
            Cells::Texts(texts) => crate::cell::shortened(texts.get(row)),
            _ => "infinity".to_owned(),
        };
        examples.push(Example { place: chunk.places.name(row), cell });
    }
}

/// How many numbers a column becomes.
fn numbers_of(becomes: &Becomes) -> usize {
    match becomes {
        Becomes::Number { gaps, .. } => 1 + usize::from(*gaps),
        Becomes::Date { gaps, cycles, .. } => 1 + 2 * cycles.len() + usize::from(*gaps),
        _ => 0,
    }
}

/// Writes what a number or a date becomes.
fn write_number(becomes: &Becomes, number: Option<f64>, row: &mut [f32]) {
    let (Becomes::Number { scale, gaps } | Becomes::Date { scale, gaps, .. }) = becomes else {
        return;
    };
    row[0] = number.map_or(0.0, |number| scale.scale(number));
    let mut at = 1;
    if let Becomes::Date { cycles, .. } = becomes {
        for cycle in cycles {
            let angle = number.map(|moment| cycle.share(moment) * std::f64::consts::TAU);
            // Nothing lies in the middle of the circle.
            row[at] = angle.map_or(0.0, |angle| libm::sin(angle) as f32);
            row[at + 1] = angle.map_or(0.0, |angle| libm::cos(angle) as f32);
            at += 2;
        }
    }
    if *gaps {
        row[at] = f32::from(u8::from(number.is_none()));
    }
}
