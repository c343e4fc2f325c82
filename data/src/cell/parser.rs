//! Parses the cells of one column, for both training and prediction. A result depends only on the
//! cell and the parser.

use super::clock;
use super::date::{Date, FieldOrder};
use super::number::{self, Mark, Number, are_digits, zero_padded};
use super::text::normalised;
use super::timestamp::{TimeUnit, in_format};
use super::{Cell, DOTTED_MONTH, EXACT, Notation, Spelling};
use crate::rows::{Cells, ColumnHead, Form};
use crate::transform::moment_as_text;
use foldhash::HashMap;
use std::borrow::Cow;
use std::sync::Arc;

#[derive(Debug, Clone)]
pub(crate) struct Parser {
    shared: Arc<Shared>,
    pub(crate) form: Form,
    pub(crate) spelling: Spelling,
}

/// The settings that all columns share.
#[derive(Debug)]
struct Shared {
    missing: Vec<String>,
    /// Missing-value markers that are numbers, such as -999 and infinity. They match by value.
    sentinels: Vec<f64>,
    decimal: char,
    formats: Vec<String>,
    orders: Vec<FieldOrder>,
    plain: bool,
    /// Transform version 1: whole seconds, and markers and categories compared byte by byte.
    legacy: bool,
}

/// How a cell was written.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Detail<'a> {
    None,
    Number {
        mark: Mark,
        unit: &'a str,
    },
    /// Also set for a date that stays text because the parser's field order does not fit.
    Date(Date),
    /// A date in this configured format.
    Format(&'a str),
}

impl Parser {
    pub(crate) fn new(notation: &Notation, legacy: bool) -> Self {
        let inferred = notation.dates.iter().filter(|_| legacy);
        let formats: Vec<String> = notation.stated_dates.iter().chain(inferred).cloned().collect();
        let value = |marker: &String| {
            let infinite = marker.parse().ok().filter(|it: &f64| it.is_infinite()).map(f64::abs);
            infinite
                .or(number::parse(marker, notation.decimal).map(|it| it.value))
                .filter(|_| !legacy)
        };
        let sentinels = notation.missing.iter().filter_map(value);
        let shared = Shared {
            missing: notation.missing.clone(),
            sentinels: sentinels
                .flat_map(|it| {
                    [it, if it.abs() < 1e7 || it.abs() > 1e19 { f64::from(it as f32) } else { it }]
                })
                .collect(),
            decimal: notation.decimal,
            orders: formats.iter().filter_map(|it| FieldOrder::of_format(it)).collect(),
            formats,
            plain: notation.plain,
            legacy,
        };
        Self { shared: Arc::new(shared), form: Form::Text, spelling: Spelling::default() }
    }

    pub(crate) fn for_column(&self, form: Form, spelling: Spelling) -> Self {
        Self { shared: self.shared.clone(), form, spelling }
    }

    /// One parser per column, each with the default spelling.
    pub(crate) fn for_columns(&self, heads: &[ColumnHead]) -> Vec<Self> {
        heads.iter().map(|head| self.for_column(head.form, Spelling::default())).collect()
    }

    pub(crate) fn decimal(&self) -> char {
        self.spelling.decimal.unwrap_or(self.shared.decimal)
    }

    pub(crate) fn is_legacy(&self) -> bool {
        self.shared.legacy
    }

    /// Parses trimmed text.
    pub(crate) fn parse<'a>(&'a self, text: &'a str) -> (Cell, Detail<'a>) {
        match number::parse(text, self.decimal()) {
            Some(Number { value, mark, unit }) if self.numbers_are_final() => {
                (Cell::Number(value), Detail::Number { mark, unit })
            }
            number => self.parse_slowly(text, number),
        }
    }

    /// Whether text that parses as a number cannot also be a date or a missing-value marker.
    fn numbers_are_final(&self) -> bool {
        let Shared { legacy, formats, sentinels, .. } = &*self.shared;
        !legacy
            && !self.spelling.dotted_months
            && sentinels.is_empty()
            && (formats.is_empty() || self.spelling.numeric)
    }

    /// A caching parser for one column of a chunk.
    pub(crate) fn reader(&self) -> Reader<'_> {
        let plain = self.numbers_are_final().then(|| self.decimal());
        Reader { parser: self, plain, known: HashMap::default() }
    }

    fn parse_slowly<'a>(&'a self, text: &'a str, number: Option<Number<'a>>) -> (Cell, Detail<'a>) {
        let shared = &*self.shared;
        if shared.plain {
            let value = text.parse().ok().filter(|it: &f64| it.is_finite());
            return (value.map_or(Cell::Text, Cell::Number), Detail::None);
        }
        let value = || {
            number
                .map(|it| it.value)
                .or_else(|| text.parse().ok().filter(|it: &f64| it.is_infinite()))
        };
        let is_sentinel =
            !shared.sentinels.is_empty() && value().is_some_and(|it| self.is_sentinel(it));
        if text.is_empty() || is_sentinel || shared.missing.iter().any(|marker| marker == text) {
            return (Cell::Missing, Detail::None);
        }
        let date = |time: f64| Cell::Date(if shared.legacy { time.floor() } else { time });
        let own = self.spelling.dotted_months.then_some(DOTTED_MONTH);
        let formats = shared
            .formats
            .iter()
            .filter(|_| number.is_none() || shared.legacy || !self.spelling.numeric);
        for format in formats.map(String::as_str).chain(own) {
            if let Some(time) = in_format(text, format, shared.legacy) {
                return (date(time), Detail::Format(format));
            }
        }
        if let Some(Number { value, mark, unit }) = number {
            return (Cell::Number(value), Detail::Number { mark, unit });
        }
        if let Some(found) = Date::parse(text) {
            let time = found.resolve(shared.orders.iter().copied().chain(self.spelling.date_order));
            return (time.map_or(Cell::Text, date), Detail::Date(found));
        }
        if let Some(seconds) = clock::duration(text).filter(|_| !shared.legacy) {
            return (Cell::Number(seconds), Detail::Number { mark: Mark::None, unit: "" });
        }
        let flags = [("true", true), ("yes", true), ("false", false), ("no", false)];
        if let Some((_, flag)) = flags.iter().find(|(word, _)| text.eq_ignore_ascii_case(word)) {
            return (Cell::Flag(*flag), Detail::None);
        }
        match (!text.is_ascii() && !shared.legacy).then(|| normalised(text)) {
            Some(visible) if visible.len() < text.len() => match self.parse(&visible) {
                (cell, Detail::Number { mark, .. }) => (cell, Detail::Number { mark, unit: "" }),
                (cell, Detail::Date(date)) => (cell, Detail::Date(date)),
                (cell, _) => (cell, Detail::None),
            },
            _ => (Cell::Text, Detail::None),
        }
    }

    fn is_sentinel(&self, value: f64) -> bool {
        self.shared.sentinels.contains(&if value.is_infinite() { f64::INFINITY } else { value })
    }

    /// Interprets a value of a typed column. The returned text is for messages and labels.
    #[inline]
    pub(crate) fn typed(&self, value: f64) -> (Cell, &'static str) {
        match self.form {
            _ if value.is_nan() => (Cell::Missing, ""),
            Form::Flag if value == 0.0 => (Cell::Flag(false), "false"),
            Form::Flag => (Cell::Flag(true), "true"),
            Form::Date | Form::Day => (Cell::Date(value), ""),
            _ if self.is_sentinel(value) => (Cell::Missing, ""),
            _ if value.is_infinite() => (Cell::Text, "infinity"),
            _ => (Cell::Number(value), ""),
        }
    }

    /// A cell, and its text if it has one.
    #[inline]
    pub(crate) fn cell<'a>(&self, cells: &'a Cells, row: usize) -> (Cell, &'a str) {
        match cells {
            Cells::Texts(texts) => (self.parse(texts.get(row)).0, texts.get(row)),
            Cells::Numbers(numbers) => self.typed(numbers[row]),
            Cells::Pixels(_) => (Cell::Missing, ""),
        }
    }

    /// The value of a cell in a numeric or date column; `None` if it is missing or has none.
    #[inline]
    pub(crate) fn value(&self, (cell, text): (Cell, &str)) -> Option<f64> {
        match cell {
            Cell::Missing => None,
            Cell::Number(number) => {
                self.spelling.time_unit.map_or(Some(number), |unit| unit.time(number))
            }
            Cell::Date(time) => Some(time),
            Cell::Flag(flag) => Some(f64::from(u8::from(flag))),
            Cell::Text => zero_padded(text),
        }
    }

    /// As [`Parser::value`], for a date column.
    pub(crate) fn time(&self, cell: (Cell, &str)) -> Option<f64> {
        let value =
            self.value(cell).filter(|_| matches!(cell.0, Cell::Date(_) | Cell::Number(_)))?;
        if self.shared.legacy { TimeUnit::of_version_1(value).time(value) } else { Some(value) }
    }

    /// The category of a cell; `None` if it is missing.
    pub(crate) fn category<'a>(&self, (cell, text): (Cell, &'a str)) -> Option<Cow<'a, str>> {
        let is_verbatim = || {
            if self.shared.legacy {
                !self.shared.plain && !was_number(text)
            } else {
                self.spelling.verbatim
            }
        };
        Some(match cell {
            Cell::Missing => return None,
            // A float32 0.1 is the category 0.1.
            Cell::Number(number)
                if text.is_empty()
                    && !self.shared.legacy
                    && number.fract() != 0.0
                    && f64::from(number as f32) == number =>
            {
                (number as f32).to_string().into()
            }
            Cell::Number(number) if text.is_empty() || !is_verbatim() => canonical(number, text),
            Cell::Date(time) if text.is_empty() => moment_as_text(self.form, time).into(),
            Cell::Flag(flag) => if flag { "true" } else { "false" }.into(),
            _ if self.shared.legacy => text.into(),
            _ => normalised(text),
        })
    }
}

/// A [`Parser`] for many cells: plain numbers take a fast path, and repeated text is parsed once.
pub(crate) struct Reader<'a> {
    parser: &'a Parser,
    /// The decimal mark, if the fast path applies.
    plain: Option<char>,
    known: HashMap<&'a str, (Cell, Detail<'a>)>,
}

impl<'a> Reader<'a> {
    const KNOWN_MAX: usize = 256;

    #[inline(always)]
    pub(crate) fn plain(&self, text: &'a str) -> Option<Number<'a>> {
        number::plain(text, self.plain?)
    }

    pub(crate) fn parse(&mut self, text: &'a str) -> (Cell, Detail<'a>) {
        if let Some(known) = self.known.get(text) {
            return *known;
        }
        let parsed = self.parser.parse(text);
        if self.known.len() < Self::KNOWN_MAX {
            self.known.insert(text, parsed);
        }
        parsed
    }

    /// As [`Parser::cell`].
    #[inline(always)]
    pub(crate) fn cell(&mut self, cells: &'a Cells, row: usize) -> (Cell, &'a str) {
        let Cells::Texts(texts) = cells else { return self.parser.cell(cells, row) };
        let text = texts.get(row);
        match self.plain(text) {
            Some(number) => (Cell::Number(number.value), text),
            None => (self.parse(text).0, text),
        }
    }
}

/// The canonical spelling of a number. Integers too large for an `f64` keep their digits.
pub(crate) fn canonical(number: f64, text: &str) -> Cow<'_, str> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    let is_integer = !digits.is_empty() && are_digits(digits);
    match is_integer && (number.abs() >= EXACT || !digits.starts_with('0')) {
        true => Cow::Borrowed(text),
        false => Cow::Owned((number + 0.0).to_string()),
    }
}

/// Whether transform version 1 parsed this text as a number.
fn was_number(text: &str) -> bool {
    let digits = text.trim_start_matches([' ', '\u{a0}', '$', '€', '£', '¥', '%', '-', '+']);
    let digits = digits.trim_end_matches([' ', '\u{a0}', '$', '€', '£', '¥', '%']);
    let is_padded =
        matches!(text.trim_start_matches(['-', '+']).as_bytes(), [b'0', b'0'..=b'9', ..]);
    !is_padded
        && !text.ends_with('-')
        && digits.bytes().all(|it| it.is_ascii_digit() || b".,eE+-".contains(&it))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numeric_markers_match_by_value() {
        let notation = Notation {
            missing: ["-99.9", "inf", "0"].map(str::to_owned).into(),
            ..Notation::default()
        };
        let parser = Parser::new(&notation, false);
        for text in ["-99.90", "-99,9", "-Infinity", "0.0", "", "\u{200b}"] {
            assert_eq!(parser.parse(text).0, Cell::Missing, "{text}");
        }
        for value in [f64::from(-99.9f32), f64::NEG_INFINITY] {
            assert_eq!(parser.typed(value).0, Cell::Missing);
        }
        assert_eq!(
            parser.for_column(Form::Flag, Spelling::default()).typed(0.0).0,
            Cell::Flag(false)
        );
        assert_eq!(Parser::new(&notation, true).parse("0.0").0, Cell::Number(0.0));
    }

    #[test]
    fn version_1_keeps_its_categories_and_whole_seconds() {
        let [old, new] = [true, false].map(|legacy| Parser::new(&Notation::default(), legacy));
        for (text, then, now) in [
            ("(5)", "(5)", "-5"),
            ("$2.0", "2", "2"),
            ("-0", "0", "0"),
            ("e\u{301}\u{a0}x", "e\u{301}\u{a0}x", "é x"),
            ("1712345678901234567", "1712345678901234567", "1712345678901234567"),
            ("Yes", "true", "true"),
        ] {
            assert_eq!(
                [&old, &new].map(|it| it.category((it.parse(text).0, text)).unwrap()),
                [then, now]
            );
        }
        assert_eq!(
            [&old, &new].map(|it| it.parse("1970-01-01T00:00:01.5Z").0),
            [Cell::Date(1.0), Cell::Date(1.5)]
        );
        assert_eq!(new.category(new.typed(0.1f32.into())).unwrap(), "0.1");
    }
}
