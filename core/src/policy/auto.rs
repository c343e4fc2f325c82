//! The settings of the `auto` policy, and their defaults. [`super::promotion`] takes its steps.

use super::quotas::REDUCTION;
use crate::spec::{EPOCHS, PolicyKind};
use std::ops::RangeInclusive;

/// By default, the first rung is at this fraction of a trial's epochs.
const FIRST_RUNG_DIVISOR: u32 = 50;

/// The range of the default cohort size.
const DEFAULT_COHORT: RangeInclusive<u32> = 16..=64;

/// The settings of [`PolicyKind::Auto`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Auto {
    /// The first rung, in epochs.
    pub min_epochs: u32,
    /// The most trials that are paused at once.
    pub cohort: u32,
}

impl Auto {
    /// The settings of `policy`, if it is `auto`.
    pub fn of(policy: PolicyKind) -> Option<Self> {
        match policy {
            PolicyKind::Auto { min_epochs, cohort } => Some(Self { min_epochs, cohort }),
            _ => None,
        }
    }

    /// The default first rung for trials of this many epochs.
    pub fn default_min_epochs(epochs: u32) -> u32 {
        let is_unknown = epochs == *EPOCHS.end();
        if is_unknown { 1 } else { (epochs / FIRST_RUNG_DIVISOR).max(1) }
    }

    /// The default cohort size: about one trial of so many would pass rungs at `min_epochs · 3^k`.
    pub fn default_cohort(min_epochs: u32, epochs: u32) -> u32 {
        let rungs = super::promotion::ladder(min_epochs.max(1), 3, epochs).len() as u32;
        let cohort = (REDUCTION as u32).saturating_pow(rungs);
        cohort.clamp(*DEFAULT_COHORT.start(), *DEFAULT_COHORT.end())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_defaults_follow_the_epochs() {
        let defaults = |epochs| {
            let min_epochs = Auto::default_min_epochs(epochs);
            (min_epochs, Auto::default_cohort(min_epochs, epochs))
        };
        assert_eq!(
            [1, 2, 10, 50, 1000].map(defaults),
            [(1, 16), (1, 16), (1, 16), (1, 64), (20, 64)]
        );
    }
}
