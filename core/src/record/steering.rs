//! Users' changes to single trials, and trials that derive from earlier ones.

use crate::ids::TrialId;
use crate::value::Config;
use minicbor::{Decode, Encode};

/// What a user does with one trial.
#[derive(Debug, Clone, PartialEq, Encode, Decode)]
pub enum Steering {
    /// Ends it now. It keeps its results and its newest checkpoint.
    #[n(0)]
    Stop,
    /// Trains it up to this epoch, without pruning.
    #[n(1)]
    Extend {
        #[n(0)]
        epochs: u32,
    },
    /// Leaves it and its repeats out of the ranking and the sampler's history.
    #[n(2)]
    Exclude,
    /// Undoes an exclusion.
    #[n(3)]
    Include,
    /// Starts a new trial on top of the budget, without pruning.
    #[n(4)]
    Clone {
        /// The hyperparameters that differ.
        #[n(0)]
        changes: Config,
        /// Whether it starts from the original's checkpoint.
        #[n(1)]
        with_weights: bool,
        /// Its last epoch.
        #[n(2)]
        epochs: u32,
    },
}

impl Steering {
    /// Whether it leads to more training.
    pub fn trains(&self) -> bool {
        matches!(self, Self::Extend { .. } | Self::Clone { .. })
    }
}

/// Where a trial's configuration comes from, if not from the sampler or the queue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Origin {
    /// The same configuration on a new seed.
    #[n(0)]
    Repeat {
        #[n(0)]
        of: TrialId,
        /// Whether it measures the winner, instead of helping to choose it.
        #[n(1)]
        is_held_out: bool,
    },
    /// See [`Steering::Clone`].
    #[n(1)]
    Clone {
        #[n(0)]
        of: TrialId,
        /// Its last epoch.
        #[n(1)]
        epochs: u32,
    },
}
