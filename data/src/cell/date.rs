//! Dates without a given format. Text is split into day fields, a time and a UTC offset; the only
//! thing that a single cell can leave open is the order of three numeric fields.

use super::clock;
use super::timestamp::midnight;
use serde::{Deserialize, Serialize};
use std::ops::Range;

const MONTHS: [&str; 12] = [
    "january",
    "february",
    "march",
    "april",
    "may",
    "june",
    "july",
    "august",
    "september",
    "october",
    "november",
    "december",
];
const WEEKDAYS: [&str; 7] =
    ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

/// The order of day, month and year.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum DateOrder {
    Dmy,
    Mdy,
    Ymd,
}

impl DateOrder {
    pub(crate) const ALL: [Self; 3] = [Self::Dmy, Self::Mdy, Self::Ymd];
}

/// A field order applies to one separator only: `1.2.2024` says nothing about `1/2/2024`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FieldOrder {
    pub(crate) order: DateOrder,
    pub(crate) separator: char,
}

impl FieldOrder {
    /// The order that a `strftime` format starts with.
    pub(crate) fn from_format(format: &str) -> Option<Self> {
        let (order, separator) = match *format.as_bytes() {
            [b'%', b'd', separator, b'%', b'm', ..] => (DateOrder::Dmy, separator),
            [b'%', b'm', separator, b'%', b'd', ..] => (DateOrder::Mdy, separator),
            [b'%', b'y', separator, b'%', b'm', ..] => (DateOrder::Ymd, separator),
            _ => return None,
        };
        Some(Self { order, separator: separator.into() })
    }
}

/// A cell that is a date in at least one order.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) struct Date {
    /// The Unix time in each of [`DateOrder::ALL`].
    pub(crate) times_by_order: [Option<f64>; 3],
    /// The separator between the fields, if their order matters.
    pub(crate) separator: Option<char>,
    pub(crate) has_short_year: bool,
}

impl Date {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        if !(6..=80).contains(&text.len()) || !text.bytes().any(|byte| byte.is_ascii_digit()) {
            return None;
        }
        let parts = DateParts::parse(text, &mut |_, _| ())?;
        let roles = DateOrder::ALL.map(|order| parts.specifiers(order));
        let reading =
            |roles: Option<&[&str]>| Some(parts.day(roles?)? + parts.seconds + parts.fraction);
        let order_matters = roles[0] != roles[1];
        let readings = if order_matters { roles.map(reading) } else { [reading(roles[0]); 3] };
        readings.iter().any(Option::is_some).then(|| Self {
            times_by_order: readings,
            separator: text[parts.fields[0].end..].chars().next().filter(|_| order_matters),
            has_short_year: roles.iter().flatten().any(|roles| roles.contains(&"%y")),
        })
    }

    /// The Unix time under the first of `orders` that applies. If none does, the year is last where
    /// possible, dotted dates start with the day, and `01/02/2024` is ambiguous (`None`).
    pub(crate) fn resolve(&self, mut orders: impl Iterator<Item = FieldOrder>) -> Option<f64> {
        match (orders.find(|order| Some(order.separator) == self.separator), self.times_by_order) {
            (Some(order), readings) => readings[order.order as usize],
            (None, [Some(one), Some(other), _]) if one != other && self.separator != Some('.') => {
                None
            }
            (None, [dmy, mdy, ymd]) => dmy.or(mdy).or(ymd),
        }
    }
}

/// The `strftime` format of a date.
pub(crate) fn format_of(text: &str, order: DateOrder) -> Option<String> {
    let mut spans = Vec::new();
    let parts = DateParts::parse(text, &mut |span, role| spans.push((span, role)))?;
    spans.extend(
        parts
            .fields
            .iter()
            .zip(parts.specifiers(order)?)
            .map(|(field, role)| (field.start..field.end, *role)),
    );
    spans.sort_by_key(|(span, _)| std::cmp::Reverse(span.start));
    let mut format = text.to_owned();
    for (span, role) in spans {
        format.replace_range(span, role);
    }
    Some(format)
}

/// A callback that receives each byte range of a cell with its `strftime` specifier.
pub(super) type SpanCallback<'a> = &'a mut dyn FnMut(Range<usize>, &'static str);

#[derive(Debug, Clone, Copy, Default, PartialEq)]
enum FieldShape {
    Digits(usize),
    MonthName,
    Quarter,
    #[default]
    Absent,
}

#[derive(Clone, Copy, Default)]
struct Field {
    shape: FieldShape,
    value: u32,
    start: usize,
    end: usize,
}

#[derive(Default)]
struct DateParts<'a> {
    text: &'a str,
    fields: [Field; 3],
    has_time: bool,
    /// Seconds since midnight UTC.
    seconds: f64,
    fraction: f64,
}

impl<'a> DateParts<'a> {
    fn parse(text: &'a str, spans: SpanCallback<'_>) -> Option<Self> {
        let mut parts = Self { text, ..Self::default() };
        let mut at = 0;
        let mut count = 0;
        while let Some(first) = text[at..].chars().next() {
            let start = at;
            let rest = &text[at..];
            let digits = rest.bytes().take_while(u8::is_ascii_digit).count();
            let category = &rest[..rest.bytes().take_while(u8::is_ascii_alphabetic).count()];
            at += digits.max(category.len()).max(first.len_utf8());
            let is_complete = count == 3 || parts.fields[0].shape == FieldShape::Digits(8);
            let (shape, value) = match (digits, category) {
                (1.., _)
                    if is_complete || digits <= 2 && count == 2 && text[at..].starts_with(':') =>
                {
                    let time = clock::parse(text, start, spans).filter(|_| !parts.has_time)?;
                    (at, parts.seconds, parts.fraction, parts.has_time) =
                        (time.end, time.seconds, time.fraction, true);
                    continue;
                }
                (1, _) if text[..start].ends_with(['Q', 'q']) => {
                    (FieldShape::Quarter, rest[..1].parse().ok()?)
                }
                (1.., _) => (FieldShape::Digits(digits), rest[..digits].parse().ok()?),
                (_, "Q" | "q") if text[at..].starts_with(['1', '2', '3', '4']) => continue,
                (_, "M") if count == 1 && start == 4 => continue,
                (_, "T" | "t" | "at") if is_complete && at < text.len() => continue,
                (_, "st" | "nd" | "rd" | "th" | "of") if count > 0 => continue,
                (_, "")
                    if start > 0
                        && matches!(first, ' ' | '-' | '/' | '.' | ',' | '年' | '月' | '日') =>
                {
                    continue;
                }
                (_, "") if is_complete && matches!(first, ':' | '_') => continue,
                (_, "") if first == ':' && parts.fields[0].shape == FieldShape::Digits(4) => {
                    continue;
                }
                _ if name_number(category, &WEEKDAYS).is_some() => {
                    spans(start..at, if category.len() == 3 { "%a" } else { "%A" });
                    continue;
                }
                _ => (FieldShape::MonthName, name_number(category, &MONTHS)?),
            };
            *parts.fields.get_mut(count)? = Field { shape, value, start, end: at };
            count += 1;
        }
        Some(parts)
    }

    /// The `strftime` specifier of each field.
    fn specifiers(&self, order: DateOrder) -> Option<&'static [&'static str]> {
        use FieldShape::{Absent, Digits, MonthName, Quarter};
        let gap = |at: usize| &self.text[self.fields[at].end..self.fields[at + 1].start];
        let is_separated = || gap(0) == gap(1) && matches!(gap(0), "-" | "/" | "." | ". ");
        Some(match (self.fields.map(|field| field.shape), order) {
            ([Digits(4), Digits(1 | 2), Digits(1 | 2)], _)
                if is_separated() || gap(0) == "年" || gap(0) == ":" && self.has_time =>
            {
                &["%Y", "%m", "%d"]
            }
            ([Digits(8), Absent, _], _) if self.has_time => &["%Y%m%d"],
            ([Digits(4), MonthName, Digits(1 | 2)], _) => &["%Y", "%B", "%d"],
            ([Digits(1 | 2), MonthName, Digits(4)], _) => &["%d", "%B", "%Y"],
            ([Digits(1 | 2), MonthName, Digits(2)], _) => &["%d", "%B", "%y"],
            ([MonthName, Digits(1 | 2), Digits(4)], _) => &["%B", "%d", "%Y"],
            ([MonthName, Digits(1 | 2), Digits(2)], _) => &["%B", "%d", "%y"],
            ([_, _, Absent], _) if self.has_time => return None,
            ([Digits(4), Digits(1 | 2), Absent], _) if matches!(gap(0), "-" | "/" | "M" | "年") => {
                &["%Y", "%m"]
            }
            ([Digits(1 | 2), Digits(4), Absent], _) if matches!(gap(0), "-" | "/") => &["%m", "%Y"],
            ([Digits(4), MonthName, Absent], _) => &["%Y", "%B"],
            ([MonthName, Digits(4), Absent], _) => &["%B", "%Y"],
            ([MonthName, Digits(2), Absent], _) if gap(0) == "-" => &["%B", "%y"],
            ([Digits(4), Quarter, Absent], _) => &["%Y", "%q"],
            ([Quarter, Digits(4), Absent], _) => &["%q", "%Y"],
            ([Digits(first @ (1 | 2)), Digits(1 | 2), Digits(last)], _) if is_separated() => {
                match (order, first, last) {
                    (DateOrder::Dmy, _, 4) => &["%d", "%m", "%Y"],
                    (DateOrder::Mdy, _, 4) => &["%m", "%d", "%Y"],
                    (DateOrder::Dmy, _, 2) => &["%d", "%m", "%y"],
                    (DateOrder::Mdy, _, 2) => &["%m", "%d", "%y"],
                    (DateOrder::Ymd, 2, 2) => &["%y", "%m", "%d"],
                    _ => return None,
                }
            }
            _ => return None,
        })
    }

    fn day(&self, roles: &[&str]) -> Option<f64> {
        let mut year = 0;
        let mut month = 1;
        let mut day = 1;
        for (role, Field { value, .. }) in roles.iter().zip(self.fields) {
            match *role {
                "%Y" => year = value,
                "%y" => year = value + if value < 70 { 2000 } else { 1900 },
                "%m" | "%B" => month = value,
                "%q" => month = 3 * value.checked_sub(1)? + 1,
                "%d" => day = value,
                _ => (year, month, day) = (value / 10_000, value / 100 % 100, value % 100),
            }
        }
        // Without a day, `4711-03` is more likely a code.
        midnight(year, month, day).filter(|_| roles.len() == 3 || (1600..2200).contains(&year))
    }
}

/// The position, from 1, of the name that `category` abbreviates.
fn name_number(category: &str, names: &[&str]) -> Option<u32> {
    let abbreviates = |name: &&str| {
        category.len() >= 3
            && name
                .get(..category.len())
                .is_some_and(|prefix| prefix.eq_ignore_ascii_case(category))
    };
    names.iter().position(abbreviates).map(|at| at as u32 + 1)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cell::as_iso;

    fn read(text: &str) -> Option<String> {
        Date::parse(text)?.resolve(std::iter::empty()).map(as_iso)
    }

    #[test]
    fn one_time_has_many_spellings() {
        for (iso, spellings) in [
            (
                "2010-04-01T00:00:00",
                "2010-04|2010/4|04/2010|Apr 2010|2010 APRIL|Apr-10|2010M04|2010Q2|Q2 2010|2010-4-1|1.4.2010|01APR2010|April 1st, 2010|Thu, 1-Apr-10|2010年4月1日|1 Apr 2010 12:00 am",
            ),
            (
                "2023-01-14T13:00:00",
                "2023-01-14 13:00:00+00|2023-01-14 13:00:00 UTC|2023-01-14T18:30:00.000000+0530|2023-01-14-13:00:00|2023-01-14T08:00-05:00|1/14/2023 1:00\u{202f}PM|14/01/23 13:00|20230114T130000Z|Sat Jan 14 14:00:00 CET 2023|14/Jan/2023:06:00:00 -0700|2023-01-14T14:00+01:00[Europe/Paris]|Sat Jan 14 2023 14:00:00 GMT+0100 (Central European Time)|2023-01-14T13|2023:01:14 13:00:00|2023-01-14-13.00.00.000000|2023-01-14 14:00:00 +0100 CET",
            ),
            (
                "1969-12-31T23:59:59.250",
                "1969-12-31T23:59:59.25Z|1969-12-31 23:59:59,250|12/31/1969 11:59:59.250 PM",
            ),
        ] {
            for text in spellings.split('|') {
                assert_eq!(read(text).as_deref(), Some(iso), "{text}");
            }
        }
    }

    #[test]
    fn codes_and_ambiguous_dates_are_not_parsed() {
        for text in "01/02/2021|10.2.3|1970-13-01|1970-01-é1|4711-03|2012-13|May 12|10 11 12|12:30:00|2023-01-14 25:00|2023-01-14 13:00 IST|2023-01-14-07|2023-01-14 13:00+99|10.1.12.13|2023-01-14 to 15".split('|') {
            assert_eq!(read(text), None, "{text}");
        }
    }

    #[test]
    fn the_format_is_derived_from_a_cell() {
        assert_eq!(format_of("1/2/23 1:00 PM", DateOrder::Mdy).unwrap(), "%m/%d/%y %I:%M %p");
        assert_eq!(
            format_of("2023-01-14T18:30:00.5+0530", DateOrder::Dmy).unwrap(),
            "%Y-%m-%dT%H:%M:%S%.f%z"
        );
    }
}
