//! Statistics of one column's cells over all rows. Only counts; the types are inferred elsewhere.

use crate::cell::number::{MarkEvidence, Number, are_digits, zero_padded};
use crate::cell::{CellValue, DOTTED_MONTH, Detail, EXACT_INTEGER_LIMIT, Parser, truncated};
use crate::error::DataError;
use crate::inference::date_evidence::DateEvidence;
use crate::inference::decimal_marks::DecimalMarks;
use crate::inference::quantities::QuantityEvidence;
use crate::rows::{Cells, ColumnHeader, RowLocations};
use crate::source::files::Files;
use std::fmt;

/// From this share of its cells on, a column holds numbers (or dates), and the others are errors.
pub(crate) const NEARLY_ALL: f64 = 0.95;

/// How many cells are shown as examples.
pub(crate) const EXAMPLES: usize = 3;

/// How many distinct values a message may advise adding to `data.missing`.
pub(crate) const MARKERS_MAX: usize = 20;

/// Statistics of a column.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ColumnStats {
    pub(crate) head: ColumnHeader,
    pub(crate) missing: u64,
    /// The number of cells of each type.
    pub(crate) numbers: u64,
    pub(crate) flags: u64,
    pub(crate) dates: u64,
    pub(crate) texts: u64,
    /// The first distinct texts, flags, dates and numbers.
    pub(crate) first_texts: Samples,
    pub(crate) first_flags: Samples,
    pub(crate) first_dates: Samples,
    pub(crate) first_numbers: Samples,
    /// The first missing cells, and the first non-empty missing-value marker.
    pub(crate) first_missing: Vec<Example>,
    pub(crate) missing_marker: Option<String>,
    /// Texts that are numbers but for a leading zero, and how many digits the longest has.
    pub(crate) codes: u64,
    code_digits: usize,
    /// Those of them that are months such as `01.2024`.
    dotted_months: u64,
    /// The first number or flag, and the smallest and largest of them.
    pub(crate) first: f64,
    pub(crate) min: f64,
    pub(crate) max: f64,
    /// Whether all numbers are integers.
    pub(crate) all_integers: bool,
    /// Whether each number is one more than the one before.
    pub(crate) is_consecutive: bool,
    /// Whether each number is larger than the one before.
    pub(crate) is_increasing: bool,
    last: f64,
    /// The earliest and the latest date.
    pub(crate) time_range: [f64; 2],
    pub(crate) date_evidence: DateEvidence,
    pub(crate) quantities: QuantityEvidence,
    pub(crate) marks: DecimalMarks,
    /// The first number such as `1.234`.
    pub(crate) first_ambiguous: Option<Example>,
    pub(crate) styles: Styles,
    /// The first few currency and percent signs.
    pub(crate) units: Vec<String>,
    /// Whether a number between 0 and 1 has no such sign.
    pub(crate) has_bare_fraction: bool,
    sum: f64,
    first_text: Option<String>,
    /// Whether there are two different texts.
    texts_vary: bool,
}

/// A cell and its location, for a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Example {
    pub(crate) place: String,
    pub(crate) cell: String,
}

impl fmt::Display for Example {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {}", truncated(&self.cell), self.place)
    }
}

/// Distinct cells, up to one more than a limit.
#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct Samples {
    pub(crate) cells: Vec<Example>,
    pub(crate) has_more: bool,
}

impl Samples {
    #[inline]
    fn add(&mut self, text: &str, limit: usize, place: &impl Fn() -> String) {
        if !self.has_more && self.cells.iter().all(|example| example.cell != text) {
            self.cells.push(Example { place: place(), cell: text.to_owned() });
            self.has_more = self.cells.len() > limit || truncated(text) != text;
        }
    }
}

/// Which spellings occur among the numbers of a column.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub(crate) struct Styles {
    integers: bool,
    /// `2.0`, as pandas writes an integer beside missing values.
    point_zero: bool,
    /// `3.10`, `1e3`, `(5)`.
    others: bool,
}

impl Styles {
    fn add(&mut self, text: &str, mark: MarkEvidence) {
        self.add_plain(text, mark);
        // Digits, signs and marks are neighbours in ASCII.
        self.others |= matches!(text.as_bytes(), [b'0', b'0'..=b'9', ..])
            || !text.bytes().all(|byte| (b'+'..=b'9').contains(&byte));
    }

    /// For text of only digits, with at most a sign and a decimal mark.
    #[inline(always)]
    fn add_plain(&mut self, text: &str, mark: MarkEvidence) {
        match text.as_bytes() {
            _ if self.others => {}
            _ if mark == MarkEvidence::None => self.integers = true,
            [.., b'.' | b',', b'0'] => self.point_zero = true,
            [.., last] => self.others = *last == b'0',
            [] => {}
        }
    }

    /// Whether comparing by value could merge distinct codes.
    pub(crate) fn would_merge(self, is_declared: bool) -> bool {
        self.others || is_declared && self.integers && self.point_zero
    }
}

impl ColumnStats {
    /// The columns of the first `chunks` chunks of `files`.
    pub(crate) fn scan(
        files: &Files,
        parsers: &[Parser],
        chunks: usize,
    ) -> Result<Vec<Self>, DataError> {
        let mut rows = files.open(false)?;
        let mut columns: Vec<Self> = rows.headers().iter().cloned().map(Self::new).collect();
        for _ in 0..chunks {
            let Some(chunk) = rows.next()? else { break };
            for ((stats, cells), parser) in columns.iter_mut().zip(&chunk.columns).zip(parsers) {
                stats.add(cells, &chunk.locations, parser);
            }
        }
        Ok(columns)
    }

    pub(crate) fn new(head: ColumnHeader) -> Self {
        Self {
            head,
            missing: 0,
            numbers: 0,
            flags: 0,
            dates: 0,
            texts: 0,
            first_texts: Samples::default(),
            first_flags: Samples::default(),
            first_dates: Samples::default(),
            first_numbers: Samples::default(),
            first_missing: Vec::new(),
            missing_marker: None,
            codes: 0,
            code_digits: 0,
            dotted_months: 0,
            first: 0.0,
            min: f64::INFINITY,
            max: f64::NEG_INFINITY,
            all_integers: true,
            is_consecutive: true,
            is_increasing: true,
            last: 0.0,
            time_range: [f64::INFINITY, f64::NEG_INFINITY],
            date_evidence: DateEvidence::default(),
            quantities: QuantityEvidence::default(),
            marks: DecimalMarks::default(),
            first_ambiguous: None,
            styles: Styles::default(),
            units: Vec::new(),
            has_bare_fraction: false,
            sum: 0.0,
            first_text: None,
            texts_vary: false,
        }
    }

    /// Cells that are not missing.
    pub(crate) fn non_missing(&self) -> u64 {
        self.numbers + self.flags + self.dates + self.texts
    }

    /// Adds this column's cells of one chunk.
    pub(crate) fn add(&mut self, cells: &Cells, places: &RowLocations, parser: &Parser) {
        match cells {
            Cells::Texts(texts) => {
                let mut reader = parser.cached();
                for (row, text) in texts.iter().enumerate() {
                    let place = || places.name(row);
                    if let Some(Number { value, mark, .. }) = reader.parse_plain(text) {
                        self.add_mark(mark, text, &place);
                        self.styles.add_plain(text, mark);
                        self.has_bare_fraction |= value > 0.0 && value < 1.0;
                        self.add_number_cell(value, text, &place);
                    } else {
                        let (cell, detail) = reader.parse(text);
                        self.add_detail(cell, detail, text, place);
                        self.add_cell(cell, text, place);
                    }
                }
            }
            Cells::Numbers(numbers) => {
                for (row, number) in numbers.iter().enumerate() {
                    let (cell, text) = parser.parse_typed(*number);
                    self.add_cell(cell, text, || places.name(row));
                }
            }
            // Only the image reader can find errors in pixels.
            Cells::Pixels(_) => {}
        }
    }

    #[inline]
    fn add_detail(
        &mut self,
        cell: CellValue,
        detail: Detail<'_>,
        text: &str,
        place: impl Fn() -> String,
    ) {
        self.quantities.add(cell, detail, text);
        match detail {
            Detail::Quantity { mark, .. } if cell != CellValue::Text => {
                self.add_mark(mark, text, &place)
            }
            Detail::Number { mark, unit } => {
                self.add_mark(mark, text, &place);
                self.styles.add(text, mark);
                self.has_bare_fraction |= unit.is_empty()
                    && matches!(cell, CellValue::Number(number) if number > 0.0 && number < 1.0);
                if !unit.is_empty()
                    && self.units.len() < EXAMPLES
                    && self.units.iter().all(|other| other != unit)
                {
                    self.units.push(unit.to_owned());
                }
            }
            Detail::Date(date) => self.date_evidence.add(&date, text, cell != CellValue::Text),
            Detail::Format(format) if self.date_evidence.configured_format.is_none() => {
                self.date_evidence.configured_format = Some(format.to_owned())
            }
            _ => {}
        }
    }

    #[inline]
    fn add_cell(&mut self, cell: CellValue, text: &str, place: impl Fn() -> String) {
        let example = || Example { place: place(), cell: truncated(text) };
        match cell {
            CellValue::Missing => {
                if self.first_missing.len() < EXAMPLES {
                    self.first_missing.push(example());
                }
                if self.missing_marker.is_none() && !text.is_empty() {
                    self.missing_marker = Some(text.to_owned());
                }
                self.missing += 1;
                self.is_consecutive = false;
            }
            CellValue::Number(number) => self.add_number_cell(number, text, &place),
            CellValue::Date(timestamp) => {
                self.first_dates.add(text, EXAMPLES, &place);
                self.time_range =
                    [self.time_range[0].min(timestamp), self.time_range[1].max(timestamp)];
                self.is_consecutive = false;
                self.dates += 1;
            }
            CellValue::Flag(flag) => {
                self.add_number(f64::from(u8::from(flag)));
                self.first_flags.add(text, MARKERS_MAX, &place);
                self.flags += 1;
            }
            CellValue::Text => {
                self.first_texts.add(text, MARKERS_MAX, &place);
                if zero_padded(text).is_some() {
                    self.codes += 1;
                    self.dotted_months += u64::from(text.contains('.'));
                    self.code_digits =
                        self.code_digits.max(if are_digits(text) { text.len() } else { 0 });
                }
                self.track_text_variation(text);
                self.texts += 1;
                self.is_consecutive = false;
            }
        }
    }

    #[inline(always)]
    fn add_mark(&mut self, mark: MarkEvidence, text: &str, place: &impl Fn() -> String) {
        if self.first_ambiguous.is_none() && matches!(mark, MarkEvidence::Ambiguous(_)) {
            self.first_ambiguous = Some(Example { place: place(), cell: text.to_owned() });
        }
        self.marks.add(mark);
    }

    #[inline(always)]
    fn add_number_cell(&mut self, number: f64, text: &str, place: &impl Fn() -> String) {
        self.add_number(number);
        if !self.first_numbers.has_more {
            self.first_numbers.add(text, 1, place);
        }
        self.numbers += 1;
        if number.abs() >= EXACT_INTEGER_LIMIT {
            self.track_text_variation(text);
        }
    }

    fn track_text_variation(&mut self, text: &str) {
        let first = self.first_text.get_or_insert_with(|| text.to_owned());
        self.texts_vary = self.texts_vary || first != text;
    }

    #[inline(always)]
    fn add_number(&mut self, number: f64) {
        if self.non_missing() == 0 {
            self.first = number;
        } else {
            self.is_consecutive &= number == self.last + 1.0;
            self.is_increasing &= number > self.last;
        }
        self.last = number;
        self.sum += number;
        self.all_integers = self.all_integers
            && (number.abs() >= EXACT_INTEGER_LIMIT || number as i64 as f64 == number);
        self.min = self.min.min(number);
        self.max = self.max.max(number);
    }

    /// Whether all non-missing cells have the same value.
    pub(crate) fn is_constant(&self) -> bool {
        match (self.numbers + self.flags, self.dates, self.texts) {
            (0, 0, _) => !self.texts_vary,
            (_, 0, 0) => self.min == self.max && !self.texts_vary,
            (0, _, 0) => self.time_range[0] == self.time_range[1],
            _ => false,
        }
    }

    /// Whether it holds codes such as 00501: some begin with a zero, and have as many digits as the
    /// largest number.
    pub(crate) fn holds_codes(&self) -> bool {
        self.code_digits > 0
            && self.all_integers
            && (self.numbers == 0 || self.max.to_string().len() <= self.code_digits)
    }

    /// Whether the cells are `01.2024` to `12.2024`, of which the last three parse as numbers.
    pub(crate) fn holds_dotted_months(&self) -> bool {
        let are_months = self.dotted_months > 0
            && self.is_mostly_numbers_or_codes()
            && self.min > 10.0
            && self.max < 13.0;
        are_months || self.date_evidence.configured_format.as_deref() == Some(DOTTED_MONTH)
    }

    fn is_mostly_numbers_or_codes(&self) -> bool {
        (self.numbers + self.codes) as f64 >= NEARLY_ALL * self.non_missing() as f64
    }

    pub(crate) fn is_mostly_numbers(&self) -> bool {
        self.numbers > 0 && self.is_mostly_numbers_or_codes()
    }

    /// Includes dates whose field order is unknown.
    pub(crate) fn is_mostly_dates(&self) -> bool {
        let dates = self.dates + self.date_evidence.unresolved;
        dates > 0 && dates as f64 >= NEARLY_ALL * self.non_missing() as f64
    }

    /// Whether the last number is the sum of the others.
    pub(crate) fn ends_with_total(&self) -> bool {
        self.numbers > 10
            && self.last > 1.0
            && self.last == self.max
            && (self.sum - 2.0 * self.last).abs() < 1e-4 * self.last
    }
}
