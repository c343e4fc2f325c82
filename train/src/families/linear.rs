//! The linear model, the family `linear`: logistic regression for classification, linear regression
//! otherwise. It is the baseline for larger models.

pub(crate) mod family;
pub(crate) mod least_squares;

use crate::families::mlp::Perceptron;
use crate::optimization::recipe::Recipe;
use crate::{Architecture, InputLayer, UnitError};
use burn::tensor::Device;
use wallaby_core::parameter::Parameter;
use wallaby_core::space::{Domain, Scale};
use wallaby_core::value::Config;
use wallaby_data::Problem;

/// The architecture of the family `linear`.
#[derive(Debug, Clone, Copy, Default)]
pub struct Linear;

impl Architecture for Linear {
    type Network = Perceptron;

    fn name(&self) -> &'static str {
        "linear"
    }

    fn is_built_in(&self) -> bool {
        true
    }

    fn about(&self) -> &'static str {
        "logistic or linear regression, for any data"
    }

    fn parameters(&self) -> Vec<Parameter> {
        // The problem is convex, so large learning rates are safe.
        let rates = Domain::Float { low: 1e-3, high: 0.1, scale: Scale::Log, points: Some(5) };
        let rate =
            Recipe::parameters().into_iter().find(|parameter| parameter.name == "learning_rate");
        rate.map(|rate| rate.searched(rates)).into_iter().collect()
    }

    fn build(
        &self,
        _: &Config,
        problem: &Problem,
        device: &Device,
    ) -> Result<Perceptron, UnitError> {
        // An embedding as wide as the output lets a category contribute to each output
        // independently.
        let inputs = InputLayer::new(&problem.inputs, problem.outputs(), device);
        let widths = [inputs.width(), problem.outputs()];
        Ok(Perceptron::new(inputs, &widths, device))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::trained;
    use crate::{Neural, synthetic};

    #[test]
    fn learns_a_target_determined_by_one_category() {
        let (problem, all_rows) = synthetic::categories(1, 300, 1);
        let metrics = trained(&Neural(Linear), &[], &problem, &all_rows, 60);
        assert_eq!(metrics["accuracy"], 1.0, "{metrics:?}");
    }
}
