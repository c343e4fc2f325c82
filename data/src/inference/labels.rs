//! Collects the target's values as labels, before the task is known.

use crate::cell::{CellValue, Parser, as_iso, normalised};
use foldhash::HashMap;

/// The most labels that a classification may have. A target with more is taken as continuous.
pub(crate) const LABELS_MAX: usize = 65_536;

/// A row without a label.
pub(crate) const NO_LABEL: u32 = u32::MAX;

/// The label of every row, coded in order of first appearance.
#[derive(Debug, Clone, Default)]
pub(crate) struct Labels {
    codes: HashMap<Box<str>, u32>,
    rows: Vec<u32>,
    /// The labels of false and true.
    flags: [Option<u32>; 2],
    too_many: bool,
}

impl Labels {
    /// Adds the target of the next row.
    pub(crate) fn push(&mut self, cell: CellValue, text: &str, parser: &Parser) {
        if self.too_many {
            return;
        }
        let code = match cell {
            CellValue::Missing => NO_LABEL,
            CellValue::Flag(flag) => match self.flags[usize::from(flag)] {
                Some(code) => code,
                None => {
                    let code = self.code(&normalised(text));
                    self.flags[usize::from(flag)] = Some(code);
                    code
                }
            },
            CellValue::Date(timestamp) if text.is_empty() => self.code(&as_iso(timestamp)),
            _ => self.code(&parser.category((cell, text)).unwrap_or_default()),
        };
        self.rows.push(code);
        if self.codes.len() > LABELS_MAX {
            *self = Self { too_many: true, ..Self::default() };
        }
    }

    fn code(&mut self, label: &str) -> u32 {
        if let Some(code) = self.codes.get(label) {
            return *code;
        }
        let code = self.codes.len() as u32;
        self.codes.insert(label.into(), code);
        code
    }

    /// The number of distinct labels; `None` if it exceeds [`LABELS_MAX`].
    pub(crate) fn distinct_count(&self) -> Option<usize> {
        (!self.too_many).then_some(self.codes.len())
    }

    /// The sorted labels (numbers by value, then text) and the class of each row, [`NO_LABEL`] for
    /// a row without one. The rows are moved out, as there may be very many.
    pub(crate) fn take_classes(&mut self) -> (Vec<String>, Vec<u32>) {
        let mut labels: Vec<(&str, u32)> =
            self.codes.iter().map(|(label, code)| (&**label, *code)).collect();
        labels.sort_by(|(a, _), (b, _)| match (a.parse::<f64>(), b.parse::<f64>()) {
            (Ok(x), Ok(y)) => x.total_cmp(&y).then(a.cmp(b)),
            (Ok(_), Err(_)) => std::cmp::Ordering::Less,
            (Err(_), Ok(_)) => std::cmp::Ordering::Greater,
            (Err(_), Err(_)) => a.cmp(b),
        });
        let mut class_of_code = vec![0; labels.len()];
        for (class, (_, code)) in (0..).zip(&labels) {
            class_of_code[*code as usize] = class;
        }
        let labels = labels.into_iter().map(|(label, _)| label.to_owned()).collect();
        let mut rows = std::mem::take(&mut self.rows);
        for code in &mut rows {
            *code = class_of_code.get(*code as usize).copied().unwrap_or(NO_LABEL);
        }
        (labels, rows)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::Notation;

    fn labels(cells: &[&str]) -> Labels {
        let mut labels = Labels::default();
        let parser = Parser::new(&Notation::default());
        for cell in cells.iter() {
            labels.push(parser.parse(cell).0, cell, &parser);
        }
        labels
    }

    #[test]
    fn numeric_labels_sort_by_value_regardless_of_spelling() {
        let (names, rows) = labels(&["10", "2", "2.0", "", "x"]).take_classes();
        assert_eq!(names, ["2", "10", "x"]);
        assert_eq!(rows, [1, 0, 0, NO_LABEL, 2]);
    }

    #[test]
    fn labels_are_discarded_beyond_the_limit() {
        let mut labels = Labels::default();
        for number in 0..LABELS_MAX + 10 {
            labels.push(CellValue::Number(number as f64), "", &Parser::new(&Notation::default()));
        }
        assert_eq!(labels.distinct_count(), None);
        assert!(labels.rows.is_empty());
    }
}
