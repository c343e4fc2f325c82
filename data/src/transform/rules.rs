//! How a stored model reads its data. A transform's version becomes named rules here, and no other
//! code compares it. An old transform cannot be rewritten as a new one without changing predictions.

use super::{Transform, VERSION};

/// A way of reading cells that some transform version has introduced.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Rule {
    /// Escapes are decoded in cells and folder names, and blanks before a quote are skipped.
    Escapes,
    /// Repeated headers, totals and notes are no rows.
    FooterRows,
    /// Durations are numbers of seconds, instead of text or their stored unit.
    Durations,
    /// Times keep fractions of a second, an hour without minutes, and a named zone.
    ExactTimes,
    /// Each column records its date order, time unit, decimal mark and percent sign.
    ColumnSpelling,
    /// Missing-value markers and categories match by value, instead of byte by byte.
    MatchByValue,
    /// Images honour alpha and EXIF orientation.
    ImageTone,
}

/// The rules of one transform version.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Rules(u32);

impl Rules {
    pub(crate) const CURRENT: Self = Self(VERSION);
    pub(crate) const FIRST: Self = Self(1);

    #[inline]
    pub(crate) fn has(self, rule: Rule) -> bool {
        use Rule::*;
        let since = match rule {
            Escapes | FooterRows | Durations | ExactTimes | ColumnSpelling | MatchByValue
            | ImageTone => 2,
        };
        self.0 >= since
    }
}

impl Transform {
    pub(crate) fn rules(&self) -> Rules {
        Rules(self.version)
    }
}
