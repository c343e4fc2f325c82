//! Unix times: from a `strftime` format, from numbers in some unit, and back to ISO 8601.

use super::clock::parse_offset;
use crate::transform::rules::{Rule, Rules};
use chrono::format::{Parsed, StrftimeItems, parse};
use chrono::{DateTime, Datelike, NaiveDate, NaiveTime};
use serde::{Deserialize, Serialize};
use std::fmt::Write;

pub(crate) const DAY: f64 = 86_400.0;

/// 1970-01-01 as a spreadsheet serial.
const SERIAL_1970: f64 = 25_569.0;

/// The unit of the numbers in a date column.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TimeUnit {
    Year,
    Serial,
    Yyyymm,
    Yyyymmdd,
    Seconds,
    Milliseconds,
    Microseconds,
    Nanoseconds,
}

impl TimeUnit {
    /// The unit in which a range of numbers is a likely range of dates.
    pub(crate) fn infer_from_range(low: f64, high: f64) -> Self {
        let calendars = [
            (Self::Year, 1_600.0..2_200.0),
            (Self::Serial, 1_000.0..100_000.0),
            (Self::Yyyymm, 190_001.0..210_013.0),
            (Self::Yyyymmdd, 19_000_101.0..21_001_232.0),
        ];
        let calendar = calendars.into_iter().find(|(unit, range)| {
            [low, high]
                .iter()
                .all(|bound| range.contains(bound) && unit.to_unix_seconds(*bound).is_some())
        });
        calendar.map_or(Self::unix(low.abs().max(high.abs())), |(unit, _)| unit)
    }

    /// Transform version 1 inferred the unit per value, and knew fewer units.
    pub(crate) fn infer_per_value(number: f64) -> Self {
        match Self::infer_from_range(number, number) {
            Self::Yyyymmdd => Self::Yyyymmdd,
            _ => Self::unix(number.abs()),
        }
    }

    fn unix(size: f64) -> Self {
        match size {
            ..1e11 => Self::Seconds,
            ..1e14 => Self::Milliseconds,
            ..1e17 => Self::Microseconds,
            _ => Self::Nanoseconds,
        }
    }

    pub(crate) fn to_unix_seconds(self, number: f64) -> Option<f64> {
        let digits = number as u32;
        let is_integer = number.fract() == 0.0;
        match self {
            Self::Year => midnight(digits, 1, 1).map(|start| start + number.fract() * 365.0 * DAY),
            // Spreadsheets keep milliseconds.
            Self::Serial => Some(((number - SERIAL_1970) * DAY * 1e3).round() / 1e3),
            Self::Yyyymm => midnight(digits / 100, digits % 100, 1).filter(|_| is_integer),
            Self::Yyyymmdd => {
                midnight(digits / 10_000, digits / 100 % 100, digits % 100).filter(|_| is_integer)
            }
            Self::Seconds => Some(number),
            Self::Milliseconds => Some(number / 1e3),
            Self::Microseconds => Some(number / 1e6),
            Self::Nanoseconds => Some(number / 1e9),
        }
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Year => "years",
            Self::Serial => "spreadsheet serials",
            Self::Yyyymm => "%Y%m",
            Self::Yyyymmdd => "%Y%m%d",
            Self::Seconds => "Unix seconds",
            Self::Milliseconds => "Unix milliseconds",
            Self::Microseconds => "Unix microseconds",
            Self::Nanoseconds => "Unix nanoseconds",
        }
    }
}

pub(crate) fn midnight(year: u32, month: u32, day: u32) -> Option<f64> {
    let day = NaiveDate::from_ymd_opt(year.try_into().ok()?, month, day)?;
    Some(day.and_time(NaiveTime::MIN).and_utc().timestamp() as f64)
}

/// Converts ticks to seconds. The same instant gives the same result at every tick resolution.
pub(crate) fn ticks_to_seconds(ticks: i64, per_second: i64) -> f64 {
    ticks.div_euclid(per_second) as f64 + ticks.rem_euclid(per_second) as f64 / per_second as f64
}

/// Whether `form` is a `strftime` format with at least a year.
pub fn is_date_form(form: &str) -> bool {
    let mut written = String::new();
    let time = DateTime::from_timestamp(981_173_106, 0).expect("a time in 2001");
    write!(written, "{}", time.format(form)).is_ok()
        && parse_with_format(&written, form, Rules::CURRENT).is_some()
}

/// A month or a year stands for its first day.
pub(crate) fn parse_with_format(text: &str, format: &str, rules: Rules) -> Option<f64> {
    let mut parsed = Parsed::new();
    parse(&mut parsed, text, StrftimeItems::new(format)).ok()?;
    if let Some(seconds) = parsed.timestamp() {
        return Some(seconds as f64);
    }
    let day = parsed.to_naive_date().ok().or_else(|| {
        // A setter leaves a parsed field alone.
        let _ = (
            parsed.set_day(1),
            parsed.set_month(parsed.quarter().map_or(1, |quarter| 3 * quarter - 2).into()),
        );
        parsed.to_naive_date().ok()
    });
    if rules.has(Rule::ExactTimes) {
        let _ = parsed.set_minute(0);
    }
    // `%Y` also accepts two digits, as a year in antiquity.
    let time = day
        .filter(|day| day.year() >= 1000)?
        .and_time(parsed.to_naive_time().unwrap_or(NaiveTime::MIN))
        .and_utc();
    // chrono skips the text that `%Z` matches.
    let zone = || {
        text.split(' ')
            .skip(1)
            .find_map(parse_offset)
            .filter(|_| rules.has(Rule::ExactTimes) && format.contains("%Z"))
    };
    let seconds = time.timestamp() - i64::from(parsed.offset().or_else(zone).unwrap_or(0));
    Some(seconds as f64 + f64::from(parsed.nanosecond().unwrap_or(0)) / 1e9)
}

pub(crate) fn as_iso(time: f64) -> String {
    format_time(time, "%Y-%m-%dT%H:%M:%S%.f")
}

pub(crate) fn as_iso_day(time: f64) -> String {
    format_time(time, "%Y-%m-%d")
}

fn format_time(time: f64, format: &str) -> String {
    // An f64 of seconds resolves about a microsecond.
    let time = DateTime::from_timestamp_micros((time * 1e6).round() as i64);
    time.map_or_else(String::new, |time| time.format(format).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_format_needs_a_year() {
        for format in ["%d.%m.%Y", "%Y-%m-%dT%H:%M%z", "%Y-%m", "%Y", "%YQ%q"] {
            assert!(is_date_form(format), "{format}");
        }
        for format in ["%Q", "%H:%M", "%d/%m", "dd/mm", ""] {
            assert!(!is_date_form(format), "{format}");
        }
        assert_eq!(
            parse_with_format("1970|02 03h +0100", "%Y|%m %Hh %z", Rules::CURRENT),
            Some(31.0 * DAY + 7200.0)
        );
        for zone in ["BST", "+0100"] {
            assert_eq!(
                parse_with_format(&format!("1970-01-01 01:00 {zone}"), "%F %R %Z", Rules::CURRENT),
                Some(0.0)
            );
        }
        assert_eq!(parse_with_format("30.02.2020", "%d.%m.%Y", Rules::CURRENT), None);
    }

    #[test]
    fn a_number_is_a_date_in_any_unit() {
        let day = 1_609_459_200.0;
        for number in
            [day, 1e3 * day, 1e6 * day, 1e9 * day, 20_210_101.0, 202_101.0, 2021.0, 44_197.0]
        {
            assert_eq!(
                TimeUnit::infer_from_range(number, number).to_unix_seconds(number),
                Some(day),
                "{number}"
            );
        }
        assert_eq!(TimeUnit::infer_from_range(1e3 * DAY, 1e3 * day), TimeUnit::Milliseconds);
    }
}
