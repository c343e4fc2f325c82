//! The settings of an ask-and-tell study, whose caller runs the trials.

use crate::spec::SamplerKind;
use minicbor::{Decode, Encode};
use serde::{Deserialize, Serialize};

/// How the next trials of an ask-and-tell study are sampled. The caller may change it at any time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub struct CallerSearch {
    /// `None` chooses the sampler that suits the space so far.
    #[n(0)]
    pub sampler: Option<SamplerKind>,
    /// The seed of the sampler.
    #[n(1)]
    pub seed: u64,
    /// How many of the study's first trials are random.
    #[n(2)]
    pub startup_trials: u32,
    /// The caller's name for its sampler, which may be one of its own. Only for display.
    #[n(3)]
    pub sampler_name: String,
    /// The same for its pruner.
    #[n(4)]
    pub pruner_name: String,
}
