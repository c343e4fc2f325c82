//! Formats timestamps as UTC dates. Never reads a clock.

use chrono::{DateTime, SecondsFormat, Utc};
use wallaby_core::ids::Timestamp;

/// `2026-11-23 17:22`.
pub(crate) fn minute(timestamp: Timestamp) -> String {
    date(timestamp).format("%Y-%m-%d %H:%M").to_string()
}

/// Converts the output of [`iso`] to the format of [`minute`].
pub(crate) fn minute_of_iso(iso: &str) -> String {
    iso.rsplit_once(':').map_or(iso, |(minute, _)| minute).replace('T', " ")
}

/// `2026-11-23T17:22:03Z`, as in RFC 3339.
pub(crate) fn iso(timestamp: Timestamp) -> String {
    date(timestamp).to_rfc3339_opts(SecondsFormat::Secs, true)
}

/// Saturates at the latest representable date.
fn date(timestamp: Timestamp) -> DateTime<Utc> {
    let date = i64::try_from(timestamp.0).ok().and_then(DateTime::from_timestamp_millis);
    date.unwrap_or(DateTime::<Utc>::MAX_UTC)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timestamps_are_formatted_in_utc() {
        assert_eq!(iso(Timestamp(951_782_399_999)), "2000-02-28T23:59:59Z");
        assert_eq!(minute(Timestamp(951_782_399_999)), "2000-02-28 23:59");
        assert!(iso(Timestamp(u64::MAX)).ends_with("Z"));
    }
}
