//! Turns an architecture into a family: the training and validation that all networks share.

use crate::family::{Family, Metrics, Trained, Unit};
use crate::kernels::subnormals;
use crate::networks::weights;
use crate::optimization::loss;
use crate::optimization::recipe::Recipe;
use crate::settings::Settings;
use crate::units::memory::MemoryEstimate;
use crate::units::session::TrainingSession;
use crate::units::{inference, metrics, partition_check};
use crate::{Architecture, DeviceKind, UnitError};
use burn::tensor::Device;
use wallaby_core::parameter::Parameter;
use wallaby_core::value::Config;
use wallaby_data::{PartitionRows, Problem};

/// A family of neural networks: mini-batch training with cross-entropy or squared error, and
/// checkpoints of it.
#[derive(Debug, Clone, Copy, Default)]
pub struct Neural<A>(pub A);

impl<A: Architecture> Neural<A> {
    fn compute<T>(&self, unit: &Unit<'_>, work: impl FnOnce() -> T) -> T {
        if self.0.is_built_in() && unit.device.kind() == DeviceKind::Cpu {
            subnormals::flushed(work)
        } else {
            work()
        }
    }
}

impl<A: Architecture> Family for Neural<A> {
    fn name(&self) -> &'static str {
        self.0.name()
    }

    fn about(&self) -> &'static str {
        self.0.about()
    }

    fn parameters(&self) -> Vec<Parameter> {
        let mut parameters = self.0.parameters();
        // An architecture's own declaration overrides the shared one, e.g. its search range.
        let shared = Recipe::parameters();
        let is_new = |candidate: &Parameter| {
            parameters.iter().all(|declared| declared.name != candidate.name)
        };
        let others: Vec<Parameter> = shared.into_iter().filter(is_new).collect();
        parameters.extend(others);
        parameters
    }

    fn memory(
        &self,
        config: &Config,
        problem: &Problem,
        device: DeviceKind,
        rows: u64,
    ) -> Result<u64, UnitError> {
        Settings(config).check(&self.0.parameters())?;
        let recipe = Recipe::read(config)?;
        let network = self.0.build(config, problem, &Device::flex())?;
        let slots = &weights::param_infos(&network);
        let inner = self.0.inner_values(config, problem);
        let moments =
            1 + u64::from(recipe.rule.has_second_moment()) + u64::from(recipe.average.is_some());
        let batch_rows = recipe.batch_rows;
        Ok(MemoryEstimate { slots, inner, moments, batch_rows, rows, problem, device }.bytes())
    }

    fn train(&self, unit: &Unit<'_>, partition: &dyn PartitionRows) -> Result<Trained, UnitError> {
        partition_check::check(unit.problem, partition)?;
        let train = || -> Result<Trained, UnitError> {
            let session = TrainingSession::open(&self.0, unit)?;
            let (session, loss) = session.train_pass(partition, unit)?;
            let rows = partition.rows() as f64;
            let metrics = Metrics::from([("loss".to_owned(), loss), ("rows".to_owned(), rows)]);
            Ok(Trained { state: session.save()?, metrics })
        };
        // Otherwise this slot's pool would keep all memory of a model that was too large.
        self.compute(unit, train).inspect_err(|_| unit.device.release_memory())
    }

    fn validate(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Metrics, UnitError> {
        partition_check::check(unit.problem, partition)?;
        let (outputs, steps) =
            self.compute(unit, || inference::outputs(&self.0, unit, partition))?;
        let metrics = metrics::compute_metrics(&outputs, unit.problem, partition.target());
        if metrics.values().all(|value| value.is_finite()) {
            Ok(metrics)
        } else {
            Err(UnitError::Diverged { quantity: "validation loss", steps })
        }
    }

    fn predict(
        &self,
        unit: &Unit<'_>,
        partition: &dyn PartitionRows,
    ) -> Result<Vec<f32>, UnitError> {
        partition_check::check_inputs(&unit.problem.inputs, partition)?;
        if unit.problem.outputs() == 0 {
            let reason = "is of a problem without classes, expected some".to_owned();
            return Err(UnitError::BadPartition { reason });
        }
        let (mut outputs, _) =
            self.compute(unit, || inference::outputs(&self.0, unit, partition))?;
        loss::to_predictions(&mut outputs, &unit.problem.task);
        Ok(outputs)
    }
}
