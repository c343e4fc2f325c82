//! Collects evidence about the date format of a column.

use crate::cell::date::{Date, DateOrder, FieldOrder, format_of};
use crate::cell::normalised;

#[derive(Debug, Clone, Default, PartialEq)]
pub(crate) struct DateEvidence {
    /// The first configured format that a cell matched.
    pub(crate) configured_format: Option<String>,
    /// Dates that were left as text for lack of a fitting order, and the first of them.
    pub(crate) unresolved: u64,
    first_unresolved: Option<String>,
    pub(crate) has_short_years: bool,
    /// The first date whose order matters, or else the first date.
    sample: Option<String>,
    separator: Option<char>,
    /// How many dates with that separator are valid in each order.
    valid_counts: [u64; 3],
}

impl DateEvidence {
    pub(crate) fn add(&mut self, date: &Date, text: &str, is_resolved: bool) {
        if self.sample.is_none() || self.separator.is_none() && date.separator.is_some() {
            (self.sample, self.separator) = (Some(normalised(text).into()), date.separator);
        }
        if date.separator.is_some() && date.separator == self.separator {
            for (count, time) in self.valid_counts.iter_mut().zip(date.times_by_order) {
                *count += u64::from(time.is_some());
            }
        }
        if !is_resolved {
            self.unresolved += 1;
            self.first_unresolved.get_or_insert_with(|| normalised(text).into());
        }
        self.has_short_years |= date.has_short_year;
    }

    /// The orders that fit the most dates.
    pub(crate) fn candidates(&self) -> Vec<FieldOrder> {
        let (Some(separator), Some(most)) = (self.separator, self.valid_counts.iter().max()) else {
            return Vec::new();
        };
        let best =
            DateOrder::ALL.into_iter().filter(|order| self.valid_counts[*order as usize] == *most);
        best.map(|order| FieldOrder { order, separator }).collect()
    }

    /// The inferred order, breaking ties as [`Date::resolve`] does.
    pub(crate) fn order(&self) -> Option<FieldOrder> {
        match self.candidates()[..] {
            [first, second, ..] if second.order == DateOrder::Mdy && first.separator != '.' => None,
            [first, ..] => Some(first),
            [] => None,
        }
    }

    pub(crate) fn format(&self, order: Option<FieldOrder>) -> Option<String> {
        self.configured_format.clone().or_else(|| {
            format_of(
                self.sample.as_ref()?,
                order.map_or(DateOrder::Dmy, |field_order| field_order.order),
            )
        })
    }

    /// The formats that would read the unresolved dates, quoted, for a message.
    pub(crate) fn suggestions(&self) -> Option<String> {
        let text = self.first_unresolved.as_ref()?;
        let date = Date::parse(text)?;
        let valid: Vec<DateOrder> = DateOrder::ALL
            .into_iter()
            .filter(|order| date.times_by_order[*order as usize].is_some())
            .collect();
        let fits = |order: &DateOrder| {
            if date.separator == self.separator { self.valid_counts[*order as usize] } else { 0 }
        };
        let most = valid.iter().map(fits).max()?;
        let formats = valid
            .iter()
            .filter(|order| fits(order) == most)
            .filter_map(|order| format_of(text, *order));
        Some(formats.map(|format| format!("{format:?}")).collect::<Vec<_>>().join(" or "))
    }

    /// Whether some dates contradict the order of others.
    pub(crate) fn is_inconsistent(&self) -> bool {
        let Some(date) = self.first_unresolved.as_deref().and_then(Date::parse) else {
            return false;
        };
        date.separator == self.separator
            && self
                .candidates()
                .iter()
                .any(|candidate| date.times_by_order[candidate.order as usize].is_none())
    }
}
