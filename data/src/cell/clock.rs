//! The time of day within a date, with its UTC offset. A time without an offset is taken as UTC.

use super::date::SpanCallback;
use super::number::are_digits;

/// Hours east of UTC: the zones of RFC 2822, and others whose abbreviation has one usual meaning.
const ZONES: [(&str, i32); 31] = [
    ("Z", 0),
    ("UTC", 0),
    ("GMT", 0),
    ("EST", -5),
    ("EDT", -4),
    ("CST", -6),
    ("CDT", -5),
    ("MST", -7),
    ("MDT", -6),
    ("PST", -8),
    ("PDT", -7),
    ("CET", 1),
    ("CEST", 2),
    ("EET", 2),
    ("EEST", 3),
    ("JST", 9),
    ("KST", 9),
    ("WET", 0),
    ("WEST", 1),
    ("BST", 1),
    ("SAST", 2),
    ("MSK", 3),
    ("HKT", 8),
    ("SGT", 8),
    ("AEST", 10),
    ("AEDT", 11),
    ("NZST", 12),
    ("NZDT", 13),
    ("HST", -10),
    ("AKST", -9),
    ("AKDT", -8),
];

pub(super) struct Time {
    /// Seconds since midnight UTC of the accompanying date.
    pub(super) seconds: f64,
    pub(super) fraction: f64,
    /// The byte offset just after the time.
    pub(super) end: usize,
}

/// Reads the time that starts at byte `start`.
pub(super) fn parse(text: &str, start: usize, spans: SpanCallback<'_>) -> Option<Time> {
    let mut cursor = Cursor { text, position: start, spans };
    let follows_t = text[..start].ends_with(['T', 't']);
    let hour = cursor.field("", None)?;
    let hour_span = start..cursor.position;
    let separator = [":", "."]
        .into_iter()
        .find(|separator| cursor.rest().starts_with(separator))
        .or(follows_t.then_some(""));
    let minute = separator.and_then(|separator| cursor.field(separator, Some("%M")));
    let second = minute.and(separator).and_then(|separator| cursor.field(separator, Some("%S")));
    let fraction = second.and_then(|_| cursor.fraction()).unwrap_or(0.0);
    let meridiem = cursor.keyword(&[("AM", 0), ("PM", 12), ("a.m.", 0), ("p.m.", 12)], Some("%p"));
    (cursor.spans)(hour_span, if meridiem.is_some() { "%I" } else { "%H" });
    let hour = match meridiem {
        Some(meridiem) if hour <= 12 => hour % 12 + meridiem,
        None if minute.is_some() || follows_t => hour,
        _ => return None,
    };
    let minute = minute.unwrap_or(0);
    let second = second.unwrap_or(0);
    // Unix time has no leap seconds.
    let local = 3600 * hour + 60 * minute + second.min(59);
    let seconds = f64::from(local - cursor.offset()?);
    (local <= 86_400 && minute < 60 && second <= 60).then_some(Time {
        seconds,
        fraction,
        end: cursor.position,
    })
}

/// The seconds in `07:13:00`, `100:00:00.5` or pandas' `2 days 07:13:00`.
pub(super) fn duration(text: &str) -> Option<f64> {
    let (rest, seconds) = text.rsplit_once(':')?;
    let (rest, minutes) = rest.split_once(':')?;
    let (days, hours) = rest.split_once(" days ").unwrap_or(("0", rest));
    let integer =
        |digits: &str| digits.parse::<u32>().ok().filter(|_| are_digits(digits)).map(f64::from);
    let base_60_field =
        |digits: &str| integer(digits).filter(|value| digits.len() == 2 && *value < 60.0);
    let (whole, fraction) = seconds.split_once('.').unwrap_or((seconds, "0"));
    let fraction = format!("0.{fraction}").parse::<f64>().ok().filter(|_| are_digits(fraction))?;
    let hours = 24.0 * integer(days)? + integer(hours)?;
    Some(3600.0 * hours + 60.0 * base_60_field(minutes)? + base_60_field(whole)? + fraction)
}

/// Parses a zone abbreviation or a numeric offset into seconds east of UTC.
pub(super) fn parse_offset(zone: &str) -> Option<i32> {
    let mut cursor = Cursor { text: zone, position: 0, spans: &mut |_, _| () };
    cursor.offset().filter(|_| cursor.position == zone.len())
}

struct Cursor<'a, 's> {
    text: &'a str,
    position: usize,
    spans: SpanCallback<'s>,
}

impl<'a> Cursor<'a, '_> {
    fn rest(&self) -> &'a str {
        &self.text[self.position..]
    }

    /// Consumes `length` bytes of `from`, which is a suffix of the text.
    fn take(&mut self, from: &str, length: usize, role: Option<&'static str>) {
        self.position = self.text.len() - from.len() + length;
        if let Some(role) = role {
            (self.spans)(self.position - length..self.position, role);
        }
    }

    /// One or two digits after `separator`.
    fn field(&mut self, separator: &str, role: Option<&'static str>) -> Option<i32> {
        let rest = self.rest().strip_prefix(separator)?;
        let length = rest.bytes().take(2).take_while(u8::is_ascii_digit).count();
        rest[..length].parse().ok().inspect(|_| self.take(rest, length, role))
    }

    fn fraction(&mut self) -> Option<f64> {
        let digits = self.rest().strip_prefix(['.', ','])?;
        let length = digits.bytes().take_while(u8::is_ascii_digit).count();
        let used = length.min(9);
        let value: u32 = digits[..used].parse().ok()?;
        self.take(self.rest(), 1 + length, Some("%.f"));
        Some(f64::from(value) / f64::from(10u32.pow(used as u32)))
    }

    fn keyword(&mut self, words: &[(&str, i32)], role: Option<&'static str>) -> Option<i32> {
        let rest = Some(self.rest().trim_start()).filter(|rest| !rest.is_empty())?;
        let (category, value) = words.iter().find(|(category, _)| {
            rest.get(..category.len()).is_some_and(|prefix| prefix.eq_ignore_ascii_case(category))
        })?;
        self.take(rest, category.len(), role);
        Some(*value)
    }

    /// Seconds east of UTC; `None` if the offset is malformed.
    fn offset(&mut self) -> Option<i32> {
        let zone = self.keyword(&ZONES, None);
        let rest = self.rest().trim_start();
        let Some(digits) = rest.strip_prefix(['+', '-', '−']) else {
            zone.inspect(|_| self.skip_zone_name());
            return Some(3600 * zone.unwrap_or(0));
        };
        self.take(digits, 0, None);
        let hours = self.field("", None)?;
        let minutes = self.field(":", None).or_else(|| self.field("", None)).unwrap_or(0);
        self.take(rest, rest.len() - self.rest().len(), Some("%z"));
        self.skip_zone_name();
        let sign = if rest.starts_with('+') { 1 } else { -1 };
        (hours < 24 && minutes < 60).then_some(sign * (3600 * hours + 60 * minutes))
    }

    /// After an offset, `[Europe/Paris]`, `(Central European Time)` and `IST` add nothing.
    fn skip_zone_name(&mut self) {
        let rest = self.rest().trim_start();
        if rest.starts_with(['[', '(']) && rest.ends_with([']', ')'])
            || rest.bytes().all(|byte| byte.is_ascii_uppercase())
        {
            self.position = self.text.len();
        }
    }
}
