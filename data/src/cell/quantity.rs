//! Text that stands for a number or a gap, but only in a column of such cells: `84,200 km`,
//! `07:13` and `#DIV/0!`.

use super::clock;
use super::number::{self, MarkEvidence};
use serde::{Deserialize, Serialize};

/// How spreadsheets and statistics offices mark a gap among numbers. Case is ignored.
const GAP_MARKS: [&str; 24] = [
    "..", "...", "…", ":", "--", "---", "–", "—", "*", "**", "#DIV/0!", "#VALUE!", "#REF!",
    "#NAME?", "#NUM!", "#NULL!", "#N/A N/A", "#NA", "n.a.", "n/a", "n.d.", "n/d", "nan", "null",
];

pub(crate) fn is_gap_mark(text: &str) -> bool {
    text.len() <= 8 && GAP_MARKS.iter().any(|mark| mark.eq_ignore_ascii_case(text))
}

/// The seconds since midnight in `07:13` or `7:13:20 PM`.
pub(super) fn time_of_day(text: &str) -> Option<f64> {
    let (_, minutes) = text.split_once(':')?;
    let has_two_digits = minutes.bytes().take_while(u8::is_ascii_digit).count() == 2;
    // An offset such as `-08:00` could as well be the end of a range.
    let is_plain = text.bytes().all(|byte| byte.is_ascii_digit() || b": .AaPpMm".contains(&byte));
    let time = (has_two_digits && is_plain).then(|| clock::parse(text, 0, &mut |_, _| ()))??;
    (time.end == text.len()).then_some(time.seconds + time.fraction)
}

/// A unit of measurement, such as `km/h`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub(crate) struct Unit([u8; 16]);

impl Unit {
    fn new(text: &str) -> Option<Self> {
        let mut bytes = [0; 16];
        bytes.get_mut(..text.len())?.copy_from_slice(text.as_bytes());
        Some(Self(bytes))
    }
}

impl From<Unit> for String {
    fn from(unit: Unit) -> Self {
        String::from_utf8_lossy(&unit.0).trim_end_matches('\0').to_owned()
    }
}

impl TryFrom<String> for Unit {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, Self::Error> {
        Self::new(&text).ok_or("a unit has at most 16 bytes")
    }
}

/// A number that is followed by a unit.
pub(super) fn with_unit(text: &str, decimal: char) -> Option<(f64, MarkEvidence, Unit)> {
    if !text.starts_with(|first: char| first.is_ascii_digit() || "+-−.".contains(first)) {
        return None;
    }
    let start = text.find(|character: char| character.is_alphabetic() || character == '°')?;
    let (digits, unit) = text.split_at(start);
    // An exponent may end a unit, as in `m2`. Other digits belong to a code or a second number.
    let name = unit.strip_suffix(['2', '3']).unwrap_or(unit);
    // `2. Married` is a numbered label.
    if name.contains(|character: char| character.is_ascii_digit())
        || digits.trim_end().ends_with('.')
    {
        return None;
    }
    let number = number::parse(digits.trim_end(), decimal).filter(|it| it.unit.is_empty())?;
    Some((number.value, number.mark, Unit::new(unit)?))
}
