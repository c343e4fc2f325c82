//! The family `linear`, which trains by gradient descent or solves the normal equations.

use super::Linear;
use super::least_squares::Features;
use crate::family::{Family, Metrics, Trained, Unit};
use crate::settings::Settings;
use crate::units::{metrics, partition_check};
use crate::{DeviceKind, Neural, UnitError};
use wallaby_core::parameter::{Accepts, Parameter};
use wallaby_core::value::Config;
use wallaby_data::{PartitionRows, Problem};

const SOLVER: &str = "`least_squares` solves a regression exactly, and ignores the other settings; \
    `autoregression` does so on the target's history alone.";
const GRADIENT: Neural<Linear> = Neural(Linear);

pub(crate) struct LinearFamily;

fn solver() -> Parameter {
    let words = vec!["gradient", "least_squares", "autoregression"];
    Parameter::new("solver", Accepts::Words(words), "gradient", SOLVER)
}

/// The regressors, if the configuration asks for an exact solution.
fn exact<'a>(config: &Config, problem: &'a Problem) -> Result<Option<Features<'a>>, UnitError> {
    Settings(config).check(&[solver()])?;
    match Settings(config).string("solver")? {
        "gradient" => Ok(None),
        solver => Features::new(problem, solver == "autoregression").map(Some),
    }
}

impl Family for LinearFamily {
    fn name(&self) -> &'static str {
        GRADIENT.name()
    }

    fn about(&self) -> &'static str {
        GRADIENT.about()
    }

    fn parameters(&self) -> Vec<Parameter> {
        GRADIENT.parameters().into_iter().chain([solver()]).collect()
    }

    fn memory(
        &self,
        config: &Config,
        problem: &Problem,
        device: DeviceKind,
        rows: u64,
    ) -> Result<u64, UnitError> {
        match exact(config, problem)? {
            Some(features) => Ok(features.memory() + 12 * rows),
            None => GRADIENT.memory(config, problem, device, rows),
        }
    }

    fn train(&self, unit: &Unit<'_>, partition: &dyn PartitionRows) -> Result<Trained, UnitError> {
        let Some(features) = exact(unit.config, unit.problem)? else {
            return GRADIENT.train(unit, partition);
        };
        partition_check::check(unit.problem, partition)?;
        features.train(unit, partition)
    }

    fn validate(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Metrics, UnitError> {
        let Some(features) = exact(unit.config, unit.problem)? else {
            return GRADIENT.validate(unit, partition);
        };
        partition_check::check(unit.problem, partition)?;
        let metrics = metrics::compute_metrics(
            &features.predict(unit, partition)?,
            unit.problem,
            partition.target(),
        );
        match metrics.values().all(|value| value.is_finite()) {
            true => Ok(metrics),
            false => Err(UnitError::Diverged { quantity: "validation loss", steps: 0 }),
        }
    }

    fn predict(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        let Some(features) = exact(unit.config, unit.problem)? else {
            return GRADIENT.predict(unit, partition);
        };
        partition_check::check_inputs(&unit.problem.inputs, partition)?;
        features.predict(unit, partition)
    }
}
