//! How a stored model reads its data. A transform's version becomes named rules here, and no other
//! code compares it. An old transform cannot be rewritten as a new one without changing predictions.

use super::{Transform, VERSION};

/// A way of reading or fitting that some transform version has introduced.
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
    /// Today's code can fit the transform again from the data.
    Refit,
    /// Numbers with units, times of day and gap marks are read, and a second header is an error.
    Quantities,
    /// A target of integers that rarely recur is a regression.
    RareIntegers,
    /// A split never separates rows of one time.
    WholeTimes,
    /// The transform records the columns' ranges and the target's spelling.
    Ranges,
    /// `data.scalings` applies to dates.
    DateScaling,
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
            | ImageTone | Refit => 2,
            Quantities | RareIntegers | WholeTimes | Ranges | DateScaling => 3,
        };
        self.0 >= since
    }

    pub(crate) fn version(self) -> u32 {
        self.0
    }
}

impl Transform {
    pub(crate) fn rules(&self) -> Rules {
        Rules(self.version)
    }
}
