//! Counts the failures of a unit, and decides whether it is what crashes its nodes.
//!
//! Nodes also fail for reasons other than their units, so the other nodes serve as a control group.
//! If they fail too, it takes many consecutive losses to rule out chance; if they survive, few.

use crate::unit::Failure;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

pub use crate::deprecated::trouble::*;

/// A trial fails when its consecutive losses would happen by chance only once in this many cases:
/// 16 losses if nothing else is known.
const SIGNIFICANCE_ODDS: f64 = 65_536.0;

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
    /// How other nodes fared, summed over these losses.
    others: Others,
    /// The losses that no other node is known to have survived.
    outages: u32,
}

impl FailureCounts {
    /// Counts another failure.
    pub(crate) fn add(&mut self, failure: &Failure, others: Others) {
        self.failures += 1;
        match failure {
            Failure::Panicked(_) | Failure::Program(_) | Failure::Hung(_) => self.panics += 1,
            Failure::TrainerLost => {
                self.losses += 1;
                self.outages += u32::from(others.stayed == 0);
                self.others.stayed = self.others.stayed.saturating_add(others.stayed);
                self.others.lost = self.others.lost.saturating_add(others.lost);
            }
            _ => self.unusable += 1,
        }
    }

    /// Whether this many consecutive losses are too unlikely to be chance.
    pub(crate) fn losses_are_significant(&self) -> bool {
        let stayed = f64::from(self.others.stayed);
        let lost = f64::from(self.others.lost);
        // Laplace's rule of succession: the probability that a node is lost in such a period.
        let loss_probability = (lost + 1.0) / (lost + stayed + 2.0);
        // That nodes survived the other losses does not make an outage of all of them less likely.
        let outage_probability = loss_probability.max(0.5);
        let exponent = |count: u32| i32::try_from(count).unwrap_or(i32::MAX);
        let chance = loss_probability.powi(exponent(self.losses.saturating_sub(self.outages)))
            * outage_probability.powi(exponent(self.outages));
        chance * SIGNIFICANCE_ODDS <= 1.0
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
    fn the_more_nodes_survive_the_fewer_losses_fail_a_trial() {
        let ends = [0, 1, 2, 3, 9].map(|stayed| ends_after(stayed, 0));
        assert_eq!(ends, [16, 6, 5, 5, 4].map(Some));
    }

    #[test]
    fn if_other_nodes_fail_too_it_takes_many_losses_to_fail_a_trial() {
        assert_eq!([ends_after(3, 1), ends_after(2, 2), ends_after(1, 2)], [9, 16, 27].map(Some));
        assert_eq!(ends_after(0, 1), None, "nothing is different where the trial does not run");
    }

    #[test]
    fn survivors_of_one_loss_are_no_evidence_about_later_outages() {
        let mut counts = FailureCounts::default();
        counts.add(&Failure::TrainerLost, Others { stayed: 9, lost: 0 });
        let outages = (1..=16).find(|_| {
            counts.add(&Failure::TrainerLost, Others::default());
            counts.losses_are_significant()
        });
        assert_eq!(outages, Some(13));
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
