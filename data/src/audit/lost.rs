//! Finds columns whose encoding discards or distorts what they hold.

use super::{Audit, LevelUsage, Observations, percent};
use crate::cell::{case_folded, truncated};
use crate::diagnostic::Diagnostic;
use crate::inference::column_stats::{ColumnStats, EXAMPLES};
use crate::inference::kind::toml_key;
use crate::inference::type_mismatch::{ExpectedType, type_mismatch};
use crate::readers::column_names::default_name;
use crate::spec::ScalingKind;
use crate::transform::{Column, ColumnEncoding};
use std::collections::HashMap;

/// Beside a value that is this many ranges away, scaling leaves the others all but equal.
const SQUEEZING_DISTANCE: f64 = 1_000.0;

impl Audit<'_> {
    /// Warns of a categorical column that has mostly rare values, or should not be categorical.
    pub(super) fn lost_categories(&self, column: &Column) -> Option<String> {
        let LevelUsage { filled, kept, commonest } = *self.observed.filled.get(&column.place)?;
        let stats = &self.scan.columns[column.place];
        let name = &column.name;
        let has_header = self.scan.rows.data().header() == Some(true);
        // An unnamed first column is an index.
        if has_header && column.place == 0 && *name == default_name(0) {
            return None;
        }
        let mismatch = mostly_other_type(stats).filter(|_| !self.spec.kinds.contains_key(name));
        // One value such as `unknown` can outnumber all that a column says.
        let lost = filled - kept;
        if lost <= kept - commonest || 10 * lost < filled {
            let Some((expected, Diagnostic { problem, examples, .. })) = mismatch else {
                return case_variants(column);
            };
            return Some(format!(
                "{problem}, such as {}, so it is treated as categorical; otherwise {}",
                examples.first()?,
                expected.advice(stats)
            ));
        }
        let leave_out = format!("data.leave_out = [{name:?}]");
        let texts = &stats.first_texts.cells;
        let words = texts.iter().map(|text| text.cell.split_whitespace().count()).sum::<usize>();
        let fix = match mismatch {
            Some((expected, Diagnostic { problem, examples, .. })) => {
                format!("{problem}, such as {}: {}", examples.first()?, expected.advice(stats))
            }
            None if stats.numbers > 0 && texts.len() == 1 => {
                format!("if {:?} marks a gap among numbers, add it to data.missing", texts[0].cell)
            }
            None if words > 3 * texts.len() => {
                format!("free text needs a class with data.raw = true; otherwise set {leave_out}")
            }
            None if 2 * (stats.numbers + stats.quantities.with_unit) > stats.non_missing() => {
                "write its numbers in one unit, and missing ones as empty cells".to_owned()
            }
            // Names and identifiers are rare by nature, and nothing is lost with them.
            None => return None,
        };
        let cells = texts.iter().chain(&stats.first_numbers.cells).chain(&stats.first_dates.cells);
        let is_lost = |cell: &&String| !cell.is_empty() && !column.categories().contains(cell);
        let lost = cells.map(|example| &example.cell).filter(is_lost).take(EXAMPLES);
        let lost: Vec<String> = lost.map(|cell| format!("{:?}", truncated(cell))).collect();
        let such_as =
            if lost.is_empty() { String::new() } else { format!(", such as {}", lost.join(", ")) };
        Some(format!(
            "column {name}: {} of its values are too rare to be used as categories (data.rare = {}){such_as}; {fix}",
            percent(filled - kept, filled),
            self.observed.rare,
        ))
    }

    /// Warns of `NA` among codes of two capitals, where it is Namibia or North America, and of `None` among words.
    pub(super) fn category_as_missing(&self, column: &Column) -> Option<String> {
        let ColumnEncoding::Category { words } = &column.becomes else { return None };
        let marker = self.scan.columns[column.place].missing_marker.as_deref()?;
        let is_like_it = |word: &&String| match marker {
            "NA" => (2..=4).contains(&word.len()) && word.bytes().all(|it| it.is_ascii_uppercase()),
            "None" => word.starts_with(char::is_uppercase) && word.contains(char::is_lowercase),
            _ => false,
        };
        let is_stated = self.spec.missing.iter().flatten().any(|it| it == marker);
        (!is_stated && 2 * words.iter().filter(is_like_it).count() > words.len()).then(|| {
            format!(
                "column {}: {marker:?} counts as missing, but looks like its categories; if it is one, set \
                 data.present = [{marker:?}], and otherwise data.missing = [{marker:?}]",
                column.name
            )
        })
    }

    /// Warns of a code such as -9999 among numbers, and of a value that dwarfs all others.
    pub(super) fn far_value(&self, at: usize) -> Option<String> {
        let stats = &self.scan.columns[at];
        let name = &stats.head.name;
        let column = &self.observed.columns[&at];
        let is_target = at == self.scan.roles.target;
        let has_times = self.scan.parsers[at].spelling.time_unit.is_some() || stats.dates > 0;
        if !column.is_ordered || has_times || is_target && self.has_classes {
            return None;
        }
        let scaling = self.spec.scalings.get(name).copied().unwrap_or(self.spec.scaling);
        let is_robust =
            !is_target && matches!(scaling, ScalingKind::Quantiles | ScalingKind::Logarithm);
        let extremes = [stats.min, stats.max];
        extremes.into_iter().find_map(|extreme| {
            let is_other = |value: &f64| *value != extreme && !(extremes.contains(value) && is_code(*value));
            let [low, high] = range(column.values.iter().copied().filter(is_other));
            let distance = (low - extreme).max(extreme - high) / (high - low);
            let is_far = is_code(extreme) && distance > 1.0 || !is_robust && distance > SQUEEZING_DISTANCE;
            let otherwise = match is_target || is_code(extreme) {
                true => String::new(),
                false => format!(", and otherwise data.scaling.{} = \"quantiles\"", toml_key(name)),
            };
            let [shown, low_text, high_text] = [extreme, low, high].map(crate::plan::format_number);
            (low < high && is_far).then(|| {
                let sharing = self.observed.columns.iter().filter(|(other, column)| {
                    **other != at && column.values.contains(&extreme)
                });
                let sharing: Vec<&str> = sharing.take(EXAMPLES).map(|(other, _)| &*self.scan.columns[*other].head.name).collect();
                let otherwise = match sharing.is_empty() {
                    true => otherwise,
                    false => format!(" (which also applies to {}; if it is a value there, empty these cells instead){otherwise}", sharing.join(", ")),
                };
                format!(
                    "column {name}: {shown} is far from the other values, {low_text} to {high_text}, and is used as a \
                     number; if it marks a gap, set data.missing = [\"{shown}\"]{otherwise}"
                )
            })
        })
    }

    /// Warns if the first row of a file without a header is unlike all others, as `400,410,420` is.
    pub(super) fn header_as_row(&self) -> Option<String> {
        if self.spec.source.header.is_some() || self.scan.rows.data().header() != Some(false) {
            return None;
        }
        let Observations { sampled_rows, columns, targets, .. } = self.observed;
        let skipped = usize::from(sampled_rows.first() == Some(&0));
        let mut numeric = 0;
        let mut outside = 0;
        for (at, column) in columns {
            let stats = &self.scan.columns[*at];
            if *at != self.scan.roles.target && stats.is_mostly_numbers() && !stats.is_increasing {
                let [low, high] = range(column.values.iter().skip(skipped).copied());
                numeric += 1;
                outside += usize::from(!(low..=high).contains(&stats.first));
            }
        }
        let has_own_class = self.has_classes && !targets[1..].contains(&targets[0]);
        (sampled_rows.len() >= 10 && (has_own_class || outside >= 2 && 5 * outside >= 4 * numeric)).then(|| {
            format!(
                "{} is read as a row, but is unlike all others; if it is the header, set data.header = true",
                self.scan.row_metadata.first_place
            )
        })
    }
}

/// The smallest and largest of the values that are not NaN.
fn range(values: impl Iterator<Item = f64>) -> [f64; 2] {
    values.fold([f64::INFINITY, f64::NEG_INFINITY], |[low, high], value| {
        [low.min(value), high.max(value)]
    })
}

/// Whether a number is all nines, such as 99, -999 or 999.9.
fn is_code(number: f64) -> bool {
    number.abs() >= 99.0 && number.abs().to_string().chars().all(|digit| matches!(digit, '9' | '.'))
}

/// The type of over half of a categorical column's cells, and the cells that do not have it.
fn mostly_other_type(stats: &ColumnStats) -> Option<(ExpectedType, Diagnostic)> {
    let expected = [ExpectedType::Numbers, ExpectedType::Dates]
        .into_iter()
        .find(|expected| 2 * expected.matching_count(stats) > stats.non_missing())
        .filter(|_| !stats.holds_codes())?;
    Some((expected, type_mismatch(stats, expected, "")?))
}

/// Warns of levels that differ only in case. Short codes such as `a` and `A` often mean to.
fn case_variants(column: &Column) -> Option<String> {
    let ColumnEncoding::Category { words } = &column.becomes else { return None };
    let mut first_spellings = HashMap::new();
    let mut pairs = words.iter().filter(|word| word.chars().count() > 1).filter_map(|word| {
        let first = *first_spellings.entry(case_folded(word)).or_insert(word);
        (first != word).then_some((first, word))
    });
    let (one, other) = pairs.next()?;
    Some(format!(
        "column {}: {:?} and {:?} differ only in case, and are separate categories ({} such of {} levels); spell each value one way",
        column.name,
        truncated(one),
        truncated(other),
        1 + pairs.count(),
        words.len(),
    ))
}
