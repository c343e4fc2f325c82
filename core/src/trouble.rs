//! Counts the failures of a unit, and decides whether it is what crashes its nodes.
//!
//! Nodes also fail for reasons other than their units, so the other nodes serve as a control group.
//! If they fail too, it takes many consecutive losses to rule out chance; if they survive, few.

use crate::unit::Failure;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

pub use crate::deprecated::trouble::*;

/// A trial fails when its consecutive losses would happen by chance only once in 2¹⁶ cases: after
/// 16 losses if nothing else is known.
const SIGNIFICANT_MILLIBITS: u32 = 16_000;

/// Nodes do not fail independently: one may be flaky, or the first to go in an outage of all. So no
/// number of survivors makes an accidental loss less likely than this.
const LOSS_PROBABILITY_MIN: f64 = 0.25;

/// How the other nodes fared around the time at which a unit was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize, Encode, Decode)]
pub struct Others {
    /// Nodes that stayed up.
    #[n(0)]
    pub stayed: u32,
    /// Nodes that were lost for reasons unrelated to this trial.
    #[n(1)]
    pub lost: u32,
}

impl Others {
    /// The surprisal of losing a unit by accident in these circumstances.
    fn surprisal_millibits(self) -> u32 {
        let (stayed, lost) = (f64::from(self.stayed), f64::from(self.lost));
        // Laplace's rule of succession: the probability that a node is lost in such a period.
        let probability = (lost + 1.0) / (lost + stayed + 2.0);
        (-1_000.0 * libm::log2(probability.max(LOSS_PROBABILITY_MIN))).round() as u32
    }
}

/// The failures of a unit that is still to be done.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct FailureCounts {
    /// All failures.
    pub failures: u32,
    /// Those in the model's own code: panics, killed programs and hung attempts.
    pub panics: u32,
    /// How often its input checkpoint was unusable.
    pub unusable: u32,
    /// How often it was lost with its node or trainer.
    pub losses: u32,
    /// The summed surprisal of these losses, if they were accidents.
    surprisal_millibits: u32,
}

impl FailureCounts {
    /// Counts another failure.
    pub(crate) fn add(&mut self, failure: &Failure, others: Others) {
        self.failures += 1;
        match failure {
            Failure::Panicked(_) | Failure::Program(_) | Failure::Hung(_) => self.panics += 1,
            Failure::TrainerLost => {
                self.losses += 1;
                self.surprisal_millibits =
                    self.surprisal_millibits.saturating_add(others.surprisal_millibits());
            }
            _ => self.unusable += 1,
        }
    }

    /// Whether this many consecutive losses are too unlikely to be chance.
    pub(crate) fn losses_are_significant(&self) -> bool {
        self.surprisal_millibits >= SIGNIFICANT_MILLIBITS
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The number of losses that fails a trial, if `stayed` other nodes survive and `lost` fail
    /// each time.
    fn ends_after(stayed: u32, lost: u32) -> Option<u32> {
        let mut trouble = FailureCounts::default();
        (1..=1_000).find(|_| {
            trouble.add(&Failure::TrainerLost, Others { stayed, lost });
            trouble.losses_are_significant()
        })
    }

    #[test]
    fn survivors_reduce_the_losses_that_fail_a_trial_to_no_fewer_than_eight() {
        let ends = [0, 1, 2, 3, 1_000].map(|stayed| ends_after(stayed, 0));
        assert_eq!(ends, [16, 11, 8, 8, 8].map(Some));
    }

    #[test]
    fn if_other_nodes_fail_too_it_takes_many_losses_to_fail_a_trial() {
        let ends = [(3, 1), (2, 2), (1, 2), (0, 3)].map(|(stayed, lost)| ends_after(stayed, lost));
        assert_eq!(ends, [11, 16, 22, 50].map(Some));
    }

    #[test]
    fn survivors_of_one_loss_are_no_evidence_about_later_outages() {
        let mut counts = FailureCounts::default();
        counts.add(&Failure::TrainerLost, Others { stayed: 9, lost: 0 });
        let outages = (1..=16).find(|_| {
            counts.add(&Failure::TrainerLost, Others::default());
            counts.losses_are_significant()
        });
        assert_eq!(outages, Some(14));
    }

    #[test]
    fn only_losses_count_as_losses() {
        let mut trouble = FailureCounts::default();
        for _ in 0..100 {
            trouble.add(&Failure::Panicked("no".to_owned()), Others::default());
        }
        assert!(!trouble.losses_are_significant());
        assert_eq!((trouble.failures, trouble.panics, trouble.losses), (100, 100, 0));
    }
}
