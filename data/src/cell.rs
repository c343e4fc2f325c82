//! What a single text cell stands for: a number, a date, true or false, nothing, or a text.
//! Knows no column and no line.

use chrono::{DateTime, Datelike, NaiveDate, NaiveDateTime, NaiveTime};
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::fmt::Write;
use std::sync::LazyLock;

/// What stands for a missing cell, beside an empty one, unless a study says otherwise.
pub(crate) const MISSING: [&str; 13] =
    ["-", "?", "#N/A", "<NA>", "N/A", "NA", "NULL", "NaN", "None", "n/a", "na", "nan", "null"];

/// How a file writes its cells.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notation {
    /// What stands for a missing cell, beside an empty one.
    pub missing: Vec<String>,
    /// What separates the decimals of a number that does not show it itself, such as `1.234`: a
    /// point or a comma.
    pub decimal: char,
    /// How dates are written, in the letters of `strftime`, beside ISO 8601.
    pub dates: Vec<String>,
    /// Whether every cell is a plain decimal number: leading zeros are allowed, missing values are not.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub plain: bool,
}

impl Default for Notation {
    fn default() -> Self {
        Self {
            missing: MISSING.map(str::to_owned).into(),
            decimal: '.',
            dates: Vec::new(),
            plain: false,
        }
    }
}

/// What a cell stands for.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum Cell {
    /// Nothing.
    Missing,
    /// A finite number.
    Number(f64),
    /// True or false, yes or no.
    Flag(bool),
    /// Seconds since 1970, without regard to time zones that are not given.
    Date(f64),
    /// Anything else. A number with a leading zero (`00501`) is a code.
    Text,
}

impl Notation {
    /// Reads a trimmed cell.
    pub(crate) fn read(&self, cell: &str) -> Cell {
        if self.plain {
            let number = cell.parse().ok().filter(|number: &f64| number.is_finite());
            return number.map_or(Cell::Text, Cell::Number);
        }
        if cell.is_empty() || self.missing.iter().any(|missing| missing == cell) {
            return Cell::Missing;
        }
        if let Some(date) = self.dates.iter().find_map(|form| date_in_form(cell, form)) {
            return Cell::Date(date);
        }
        if let Some(number) = self.number(cell) {
            return Cell::Number(number);
        }
        if let Some(date) = iso_date(cell) {
            return Cell::Date(date);
        }
        match cell {
            _ if cell.eq_ignore_ascii_case("true") || cell.eq_ignore_ascii_case("yes") => {
                Cell::Flag(true)
            }
            _ if cell.eq_ignore_ascii_case("false") || cell.eq_ignore_ascii_case("no") => {
                Cell::Flag(false)
            }
            _ => Cell::Text,
        }
    }

    fn number(&self, cell: &str) -> Option<f64> {
        let digits = cell.trim_start_matches(['-', '+']);
        let first = digits.bytes().next()?;
        let is_code = digits.len() > 1 && first == b'0' && digits.as_bytes()[1].is_ascii_digit();
        if is_code {
            return None;
        }
        let decimal = self.decimal_of(cell);
        let plain: Option<f64> = match decimal {
            _ if !(first.is_ascii_digit() || first == b'.' || first == b',') => None,
            '.' => cell.parse().ok(),
            _ if cell.contains('.') => None,
            other => cell.replacen(other, ".", 1).parse().ok(),
        };
        plain.filter(|number| number.is_finite()).or_else(|| amount(cell, decimal))
    }

    /// What separates the decimals of this cell: most numbers can be read in one way only.
    fn decimal_of(&self, cell: &str) -> char {
        if self.decimal == '.' && !cell.contains(',') {
            return '.';
        }
        let surely = |mark: &char| parts_decimals(cell, *mark) == Some(true);
        // Only programs write exponents.
        let has_exponent = cell.contains(['e', 'E']) && !cell.contains(',');
        let only = ['.', ','].into_iter().find(surely).or(has_exponent.then_some('.'));
        only.unwrap_or(self.decimal)
    }
}

/// An amount or a share as people write it: `$1,449.71`, `-3 %`.
fn amount(cell: &str, decimal: char) -> Option<f64> {
    let (sign, digits) = match bare(cell).strip_prefix('-') {
        Some(rest) => (-1.0, bare(rest)),
        None => (1.0, bare(cell)),
    };
    let (whole, decimals) = digits.split_once(decimal).unwrap_or((digits, ""));
    let thousands = other_mark(decimal);
    if whole.contains(thousands) && !are_thousands(whole, thousands) {
        return None;
    }
    let whole = whole.replace(thousands, "");
    if whole.is_empty() || !are_digits(&whole) || !are_digits(decimals) {
        return None;
    }
    let number: f64 = format!("{whole}.{decimals}").parse().ok()?;
    Some(sign * number).filter(|number| number.is_finite())
}

/// The mark between thousands, where `mark` parts the decimals, and the other way round.
pub(crate) fn other_mark(mark: char) -> char {
    if mark == '.' { ',' } else { '.' }
}

/// Whether `mark` stands in `digits` as between thousands: `1,234,567`.
fn are_thousands(digits: &str, mark: char) -> bool {
    let Some((first, groups)) = digits.split_once(mark) else { return false };
    let starts = (1..=3).contains(&first.len()) && are_digits(first) && !first.starts_with('0');
    starts && groups.split(mark).all(|group| group.len() == 3 && are_digits(group))
}

/// Whether `mark` stands several times between thousands, so that it parts no decimals.
pub(crate) fn parts_millions(cell: &str, mark: char) -> bool {
    let digits = bare(cell).trim_start_matches(['-', '+']);
    digits.matches(mark).nth(1).is_some() && are_thousands(digits, mark)
}

/// From this size on a floating-point number does not hold every whole number.
pub(crate) const EXACT: f64 = (1u64 << 53) as f64;

/// Whether a floating-point number holds `number` as it is.
pub(crate) fn is_exact(number: i128) -> bool {
    number.unsigned_abs() <= 1 << 53
}

/// The word for a number: the same however it is written, and that of no other number. `text` is
/// its cell, where it has one.
pub(crate) fn word_of(number: f64, text: &str) -> Cow<'_, str> {
    let digits = text.strip_prefix('-').unwrap_or(text);
    match number.abs() >= EXACT && !digits.is_empty() && are_digits(digits) {
        true => Cow::Borrowed(text),
        false => Cow::Owned((number + 0.0).to_string()),
    }
}

/// An amount without its currency, a share without its percent sign.
fn bare(cell: &str) -> &str {
    cell.trim_matches([' ', '\u{a0}', '$', '€', '£', '¥', '%'])
}

fn are_digits(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_digit())
}

/// Whether `mark` parts the decimals of a number for sure (`1,5`), or may part thousands as well
/// (`1,250`); `None` for a cell that is no number with such a mark.
pub(crate) fn parts_decimals(cell: &str, mark: char) -> Option<bool> {
    let (whole, decimals) = bare(cell).rsplit_once(mark)?;
    let whole = whole.trim_start_matches(['-', '+']);
    let thousands = other_mark(mark);
    let is_number = !decimals.is_empty() && are_digits(decimals);
    if !is_number || !whole.chars().all(|letter| letter.is_ascii_digit() || letter == thousands) {
        return None;
    }
    let may_be_thousands = decimals.len() == 3 && (1..=3).contains(&whole.len());
    Some(!may_be_thousands || whole.starts_with('0') || whole.contains(thousands))
}

/// How people write days, and the time after them.
const DAYS: [&str; 13] = [
    "%Y/%m/%d",
    "%d.%m.%Y",
    "%d/%m/%Y",
    "%m/%d/%Y",
    "%d-%m-%Y",
    "%m-%d-%Y",
    // Short names of months are read as well.
    "%d %B %Y",
    "%d-%B-%Y",
    "%B %d, %Y",
    "%d.%m.%y",
    "%d/%m/%y",
    "%m/%d/%y",
    "%d-%B-%y",
];
const TIMES: [&str; 5] = ["", " %H:%M", " %H:%M:%S", " %I:%M %p", " %I:%M:%S %p"];

static FORMS: LazyLock<Vec<String>> = LazyLock::new(|| {
    DAYS.iter().flat_map(|day| TIMES.map(|time| format!("{day}{time}"))).collect()
});

/// A bit for each of [`FORMS`].
const ALL_FORMS: u128 = (1 << (DAYS.len() * TIMES.len())) - 1;

/// After so many cells that are no dates a column is taken for words.
const WORDS: u64 = 20;

/// The forms in which most of some cells are dates.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DateForms {
    left: u128,
    /// Cells that have these forms.
    pub(crate) fits: u64,
    /// Cells with digits that have none of them.
    odd: u64,
}

impl Default for DateForms {
    fn default() -> Self {
        Self { left: ALL_FORMS, fits: 0, odd: 0 }
    }
}

impl DateForms {
    /// Drops the forms that this cell does not have, unless it is an odd one.
    pub(crate) fn keep(&mut self, cell: &str) {
        if self.left == 0 || !cell.bytes().any(|byte| byte.is_ascii_digit()) {
            return;
        }
        let mut fitting = forms_of(cell, self.left);
        if fitting == 0 && (1..=self.odd).contains(&self.fits) {
            // Those before may have been the odd ones.
            fitting = forms_of(cell, ALL_FORMS);
            if fitting != 0 {
                std::mem::swap(&mut self.fits, &mut self.odd);
            }
        }
        match fitting {
            0 => self.odd += 1,
            _ => (self.left, self.fits) = (fitting, self.fits + 1),
        }
        if self.odd > WORDS && self.odd > self.fits {
            *self = Self { left: 0, fits: 0, odd: 0 };
        }
    }

    /// Those that are left.
    pub(crate) fn left(self) -> Vec<&'static str> {
        let is_left = |form: &usize| self.fits > 0 && self.left >> form & 1 == 1;
        (0..FORMS.len()).filter(is_left).map(|form| &*FORMS[form]).collect()
    }
}

/// Those of `forms` that a cell has.
fn forms_of(cell: &str, forms: u128) -> u128 {
    let (mut left, mut found) = (forms, 0);
    // `1.2.3` is the number of a version.
    let day = cell.split(' ').next().unwrap_or_default().as_bytes();
    let has_year = day.iter().rev().take(2).all(u8::is_ascii_digit);
    while left != 0 {
        let form = left.trailing_zeros();
        left &= left - 1;
        let text = &FORMS[form as usize];
        if (has_year || !text.contains("%y")) && date_in_form(cell, text).is_some() {
            found |= 1 << form;
        }
    }
    found
}

/// Years have four digits: `2024-05-31`, `2024-05-31T12:00:00+02:00`, `2024-05-31 12:00`.
fn iso_date(cell: &str) -> Option<f64> {
    let bytes = cell.as_bytes();
    if bytes.len() < 10 || bytes[4] != b'-' || bytes[7] != b'-' {
        return None;
    }
    let part = |from: usize, to: usize| cell.get(from..to)?.parse::<u32>().ok();
    let date = NaiveDate::from_ymd_opt(part(0, 4)? as i32, part(5, 7)?, part(8, 10)?)?;
    let clock = cell.get(10..)?;
    if clock.is_empty() {
        return Some(seconds(date.and_time(NaiveTime::MIN)));
    }
    if !clock.starts_with(['T', ' ']) {
        return None;
    }
    let rest = clock[1..].trim_end_matches('Z');
    if let Ok(moment) = DateTime::parse_from_rfc3339(&format!("{date}T{rest}")) {
        return Some(moment.timestamp() as f64);
    }
    let forms = ["%H:%M:%S%.f", "%H:%M"];
    let time = forms.iter().find_map(|form| NaiveTime::parse_from_str(rest, form).ok())?;
    Some(seconds(date.and_time(time)))
}

/// Whether `form` says in the letters of `strftime` how a day is written.
pub fn is_date_form(form: &str) -> bool {
    let day = NaiveDate::from_ymd_opt(2001, 2, 3).expect("a day");
    let mut written = String::new();
    let is_written = write!(written, "{}", day.and_time(NaiveTime::MIN).format(form)).is_ok();
    is_written && date_in_form(&written, form).is_some()
}

fn date_in_form(cell: &str, form: &str) -> Option<f64> {
    let day = || Some(NaiveDate::parse_from_str(cell, form).ok()?.and_time(NaiveTime::MIN));
    let moment = NaiveDateTime::parse_from_str(cell, form).ok().or_else(day);
    // A year of two digits would be one of the Romans.
    moment.filter(|moment| moment.year() >= 1000).map(seconds)
}

/// The moment that a number in a column of dates stands for: seconds since 1970, or milliseconds,
/// microseconds or nanoseconds if it is too large for that, or a day as in `20240531`.
pub(crate) fn moment_of(number: f64) -> f64 {
    if (19_000_101.0..=21_001_231.0).contains(&number) && number.fract() == 0.0 {
        let digits = number as u32;
        let day =
            NaiveDate::from_ymd_opt((digits / 10_000) as i32, digits / 100 % 100, digits % 100);
        if let Some(day) = day {
            return seconds(day.and_time(NaiveTime::MIN));
        }
    }
    match number.abs() {
        size if size < 1e11 => number,
        size if size < 1e14 => number / 1e3,
        size if size < 1e17 => number / 1e6,
        _ => number / 1e9,
    }
}

fn seconds(moment: NaiveDateTime) -> f64 {
    moment.and_utc().timestamp() as f64
}

/// A moment as text tables have it.
pub(crate) fn as_iso(moment: f64) -> String {
    in_form(moment, "%Y-%m-%dT%H:%M:%S%.f")
}

/// A day as text tables have it.
pub(crate) fn as_iso_day(moment: f64) -> String {
    in_form(moment, "%Y-%m-%d")
}

fn in_form(moment: f64, form: &str) -> String {
    // No number of seconds is more exact than this.
    let moment = DateTime::from_timestamp_micros((moment * 1e6).round() as i64);
    moment.map_or_else(String::new, |moment| moment.format(form).to_string())
}

/// A cell for a message: no longer than a line of a terminal takes.
pub(crate) fn shortened(cell: &str) -> String {
    const SHOWN: usize = 40;
    match cell.char_indices().nth(SHOWN) {
        Some((end, _)) => format!("{}…", &cell[..end]),
        None => cell.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(cell: &str) -> Cell {
        Notation::default().read(cell)
    }

    #[test]
    fn a_cell_stands_for_what_people_mean_by_it() {
        for (cell, meant) in [
            ("7", Cell::Number(7.0)),
            ("-3.5e2", Cell::Number(-350.0)),
            (".5", Cell::Number(0.5)),
            ("0", Cell::Number(0.0)),
            ("0.25", Cell::Number(0.25)),
            ("00501", Cell::Text),
            ("inf", Cell::Text),
            ("1e999", Cell::Text),
            ("nan", Cell::Missing),
            ("?", Cell::Missing),
            ("True", Cell::Flag(true)),
            ("no", Cell::Flag(false)),
            ("1,5", Cell::Number(1.5)),
            ("1,234,567", Cell::Number(1_234_567.0)),
            ("1.234,5", Cell::Number(1234.5)),
            ("1,2,3", Cell::Text),
            ("1,449", Cell::Number(1449.0)),
            ("-$1,234,567.5", Cell::Number(-1_234_567.5)),
            ("12 %", Cell::Number(12.0)),
            ("0,126", Cell::Number(0.126)),
            ("$", Cell::Text),
            ("1970-01-02", Cell::Date(86_400.0)),
            ("1970-01-01 00:01", Cell::Date(60.0)),
            ("1970-01-01T00:00:01.5Z", Cell::Date(1.0)),
            ("1970-01-01T01:00:00+01:00", Cell::Date(0.0)),
            ("1970-13-01", Cell::Text),
            ("1970-01-é1", Cell::Text),
            ("Braund, Mr. Owen", Cell::Text),
        ] {
            assert_eq!(read(cell), meant, "{cell}");
        }
    }

    #[test]
    fn dates_and_decimals_are_read_as_the_file_writes_them() {
        let notation = Notation {
            missing: vec!["9".to_owned()],
            decimal: ',',
            dates: vec!["%d.%m.%Y".to_owned()],
            plain: false,
        };
        assert_eq!(notation.read("02.01.1970"), Cell::Date(86_400.0));
        assert_eq!(notation.read("1,5"), Cell::Number(1.5));
        assert_eq!(notation.read("1.234"), Cell::Number(1234.0));
        assert_eq!(notation.read("1.5"), Cell::Number(1.5), "it can be nothing else");
        assert_eq!(notation.read("1.5e-05"), Cell::Number(1.5e-5));
        assert_eq!(notation.read("1.449,71 €"), Cell::Number(1449.71));
        assert_eq!(notation.read("9"), Cell::Missing);
        assert_eq!(notation.read(""), Cell::Missing);
    }

    #[test]
    fn a_comma_between_thousands_is_no_decimal_comma() {
        for (cell, meant) in [
            ("1,5", Some(true)),
            ("0,126", Some(true)),
            ("1.449,710", Some(true)),
            ("-1,234", Some(false)),
            ("Braund, Mr. Owen", None),
            ("1,234,567", None),
        ] {
            assert_eq!(parts_decimals(cell, ','), meant, "{cell}");
        }
    }

    #[test]
    fn the_form_of_dates_follows_from_all_of_them() {
        let forms = |cells: &[&str]| {
            let mut forms = DateForms::default();
            cells.iter().for_each(|cell| forms.keep(cell));
            forms.left()
        };
        assert_eq!(forms(&["01/02/2021", "13/01/2021"]), ["%d/%m/%Y"]);
        assert_eq!(forms(&["01/02/2021", "02/01/2021"]), ["%d/%m/%Y", "%m/%d/%Y"]);
        assert_eq!(forms(&["Jan 13, 2021"]), ["%B %d, %Y"]);
        assert_eq!(forms(&["01/13/2021 02:00 PM"]), ["%m/%d/%Y %I:%M %p"]);
        assert_eq!(forms(&["20 September 2020", "1 May 2021"]), ["%d %B %Y"]);
        assert_eq!(forms(&["20-Sep-20"]), ["%d-%B-%y"]);
        assert_eq!(forms(&["09/20/20"]), ["%m/%d/%y"]);
        assert_eq!(forms(&["9/20/2020 11:55:00 AM"]), ["%m/%d/%Y %I:%M:%S %p"]);
        assert!(forms(&["1.2.3"]).is_empty() && forms(&["soon"]).is_empty());
    }

    #[test]
    fn a_form_of_dates_names_a_day() {
        assert!(is_date_form("%d.%m.%Y") && is_date_form("%Y-%m-%dT%H:%M"));
        for form in ["%Q", "%H:%M", "dd/mm", ""] {
            assert!(!is_date_form(form), "{form}");
        }
    }

    #[test]
    fn odd_cells_do_not_hide_the_form_of_the_others() {
        for odd in ["unknown", "2021", "2021/01/02"] {
            for place in [0, 1, 5] {
                let mut forms = DateForms::default();
                for row in 0..10 {
                    forms.keep(if row == place { odd } else { "13.01.2021" });
                }
                assert_eq!(forms.left(), ["%d.%m.%Y"], "{odd} in row {place}");
            }
        }
        let mut words = DateForms::default();
        (0..100).for_each(|row| words.keep(&format!("flat {row}")));
        assert!(words.left().is_empty());
    }

    #[test]
    fn a_large_number_is_a_word_of_its_own() {
        let word = |text: &str| word_of(text.parse().unwrap(), text).into_owned();
        assert_eq!(word("1712345678901234567"), "1712345678901234567");
        assert_eq!((word("2.0"), word("-0")), ("2".to_owned(), "0".to_owned()));
        assert_eq!(word_of(1e20, ""), "100000000000000000000");
    }

    #[test]
    fn a_number_in_a_column_of_dates_is_a_moment_in_any_unit() {
        let day = 1_610_496_000.0;
        for number in [day, 1e3 * day, 1e6 * day, 1e9 * day, 20_210_113.0] {
            assert_eq!(moment_of(number), day, "{number}");
        }
    }
}
