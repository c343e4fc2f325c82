//! Reads the margins that `hessboost` maintains while it trains, which it exposes only to its loss.
//! Evaluating the new trees again would take half as long as growing them.

use hessboost::data::MetaInfo;
use hessboost::metric::EvalMetric;
use hessboost::objective::{GradPair, Loss};
use std::sync::{Arc, OnceLock};

/// Wraps a built-in loss, and records the margins from before one round.
pub(super) struct RecordingLoss {
    pub(super) loss: Arc<dyn Loss>,
    /// Counted from 0.
    pub(super) round: usize,
    pub(super) margins: OnceLock<Vec<f32>>,
}

impl Loss for RecordingLoss {
    fn name(&self) -> &str {
        "wallaby:segment"
    }

    fn n_outputs(&self) -> usize {
        self.loss.n_outputs()
    }

    fn gradient(
        &self,
        margins: &[f32],
        labels: &[f32],
        weights: Option<&[f32]>,
        out: &mut [GradPair],
    ) {
        self.loss.gradient(margins, labels, weights, out);
    }

    fn gradient_info_at(
        &self,
        margins: &[f32],
        info: &MetaInfo,
        out: &mut [GradPair],
        round: usize,
    ) {
        if round == self.round {
            self.margins.get_or_init(|| margins.to_vec());
        }
        self.loss.gradient_info_at(margins, info, out, round);
    }

    fn const_hess(&self) -> bool {
        self.loss.const_hess()
    }

    /// The margins of the earlier segments replace the intercept.
    fn base_margins_info(&self, _: &MetaInfo) -> Vec<f32> {
        vec![0.0; self.n_outputs()]
    }

    fn default_metric(&self) -> EvalMetric {
        self.loss.default_metric()
    }
}
