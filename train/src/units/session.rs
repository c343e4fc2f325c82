//! The training loop of a network. Consecutive passes change the network and its optimizer exactly
//! as if they were checkpointed and restored in between.

use crate::checkpoint::CheckpointContents;
use crate::checkpoint::restore;
#[cfg(feature = "gpu-common")]
use crate::device::gpu;
use crate::kernels::mlp_backprop::CpuMlp;
use crate::networks::weights::{self, Tensors};
use crate::optimization::loss::{HostLosses, Losses};
use crate::optimization::optimizer::Optimizer;
use crate::optimization::recipe::Recipe;
use crate::units::batch_source::BatchSource;
use crate::units::calibration::calibrated;
use crate::units::{inference, shuffle};
use crate::{Architecture, Mode, Network, Unit, UnitError};
use burn::tensor::{Device, Tensor};
use wallaby_data::PartitionRows;

/// A network and its optimizer, in memory between two checkpoints.
pub(crate) struct TrainingSession<N> {
    network: N,
    optimizer: Optimizer,
    recipe: Recipe,
    family: &'static str,
    outputs: usize,
    device: Device,
}

impl<N: Network> TrainingSession<N> {
    /// Resumes the trial from the unit's checkpoint, or starts it.
    pub(crate) fn open<A>(architecture: &A, unit: &Unit<'_>) -> Result<Self, UnitError>
    where
        A: Architecture<Network = N>,
    {
        let recipe = Recipe::read(unit.config)?;
        let device = unit.device.training();
        let checkpoint = restore::checkpoint(architecture, unit)?;
        let network = restore::network(architecture, unit, checkpoint.as_ref(), &device)?;
        let trainable = weights::trainable(&network);
        let optimizer = match checkpoint {
            Some(checkpoint) => Optimizer::restored(&recipe, &trainable, &checkpoint)?,
            None => Optimizer::new(&recipe, &trainable),
        };
        if unit.state.is_none() {
            // Memory that earlier trials left on the device is of no use to this one.
            unit.device.release_memory();
        }
        #[cfg(feature = "gpu-common")]
        let optimizer = match unit.device.kind() {
            crate::DeviceKind::Cpu => optimizer,
            _ => optimizer.into_gpu(&unit.device.inference())?,
        };
        let family = architecture.name();
        let outputs = unit.problem.outputs();
        Ok(Self { network, optimizer, recipe, family, outputs, device })
    }

    /// Trains for one pass over the partition in mini-batches, shuffled by the unit's seed. Returns
    /// the mean loss of the rows, each taken before its batch's step.
    pub(crate) fn train_pass(
        self,
        partition: &dyn PartitionRows,
        unit: &Unit<'_>,
    ) -> Result<(Self, f64), UnitError> {
        #[cfg(feature = "gpu-common")]
        if let Some(client) = gpu::client(&unit.device.inference()) {
            return self.train_batches(partition, unit, &mut gpu::GpuLosses::new(&client));
        }
        self.train_batches(partition, unit, &mut HostLosses)
    }

    fn train_batches(
        mut self,
        partition: &dyn PartitionRows,
        unit: &Unit<'_>,
        losses: &mut dyn Losses,
    ) -> Result<(Self, f64), UnitError> {
        let order = shuffle::shuffled(partition.rows(), unit.unit_seed.child("shuffle"));
        let mut mode = Mode::training(unit.unit_seed.child("noise"));
        if self.recipe.balances_classes {
            self.recipe.criterion.balance(partition.target(), self.outputs);
        }
        let device = self.device.clone();
        let examples = BatchSource::new(partition, unit, &device)?;
        let mut total = 0.0;
        let schedule = self.recipe.schedule;
        let batches = order.chunks(self.recipe.batch_rows);
        let expected = batches.len();
        let [from, to] = unit.part;
        let perceptron = self.network.as_perceptron().filter(|_| unit.device.rows().is_none());
        let mut layers = perceptron.map(CpuMlp::from_network).transpose()?;
        if layers.is_some() {
            free_autodiff_leaves(&device);
        }
        for (done, rows) in batches.clone().enumerate() {
            let lr_factor =
                schedule.lr_factor(from + (to - from) * (done + 1) as f64 / expected as f64);
            match &mut layers {
                Some(layers) => {
                    total += self.step_cpu_mlp(layers, &examples, rows, lr_factor, &mut mode)?;
                }
                None => {
                    let loss;
                    (self, loss) =
                        self.step_autodiff(&examples, rows, lr_factor, &mut mode, losses)?;
                    total += loss;
                }
            }
            unit.progress.batch_done(expected)?;
        }
        if let Some(layers) = layers {
            self.network = weights::load(self.network, layers.into_weights());
        }
        total += losses.finish()?;
        if !total.is_finite() {
            return Err(self.diverged("loss"));
        }
        if unit.hosting.closes_epoch {
            self.network =
                calibrated(self.network, &self.optimizer, &examples, batches, unit.progress)?;
        }
        Ok((self, total / order.len() as f64))
    }

    /// One optimizer step on the hand-written MLP path. Returns the summed loss of these rows
    /// before it.
    fn step_cpu_mlp(
        &mut self,
        layers: &mut CpuMlp,
        examples: &BatchSource<'_>,
        rows: &[usize],
        lr_factor: f64,
        mode: &mut Mode,
    ) -> Result<f64, UnitError> {
        let target = examples.partition.target();
        let diverged = self.diverged("loss");
        let forward = layers.forward(examples.host_batch(rows)?, mode);
        let loss = self.recipe.criterion.loss(forward.outputs(), self.outputs, target, rows);
        if !loss.total.is_finite() {
            return Err(diverged);
        }
        layers.backward_and_step(forward, loss.gradient, &mut self.optimizer, lr_factor)?;
        Ok(loss.total)
    }

    /// One optimizer step through burn's autodiff, with the learning rate multiplied by `lr_factor`.
    /// Also returns the losses that have become known.
    fn step_autodiff(
        mut self,
        examples: &BatchSource<'_>,
        rows: &[usize],
        lr_factor: f64,
        mode: &mut Mode,
        losses: &mut dyn Losses,
    ) -> Result<(Self, f64), UnitError> {
        let output = self.network.forward(examples.batch(rows)?, mode);
        if !output.is_tracked() {
            let reason = "answers without its weights, expected some that train".to_owned();
            return Err(UnitError::BadNetwork { family: self.family, reason });
        }
        inference::check_shape(&output, [rows.len(), self.outputs], self.family)?;
        let targets = (examples.partition.target(), rows);
        let (gradients, loss) = losses.backward(&self.recipe.criterion, output, targets)?;
        if !loss.is_finite() {
            return Err(self.diverged("loss"));
        }
        self.network = self.optimizer.step(self.network, gradients, lr_factor)?;
        Ok((self, loss))
    }

    /// Encodes a checkpoint. Fails with [`UnitError::Diverged`] if any value is not finite.
    pub(crate) fn save(&self) -> Result<Vec<u8>, UnitError> {
        let weights = weights::read(&self.network)?;
        let optimizer_state = self.optimizer.state()?;
        for (quantity, tensors) in [
            ("weights", &weights),
            ("first moments", &optimizer_state.first),
            ("second moments", &optimizer_state.second),
            ("averages", &optimizer_state.averages),
        ] {
            if !all_finite(tensors)? {
                return Err(self.diverged(quantity));
            }
        }
        let contents = CheckpointContents {
            family: self.family,
            optimizer: self.recipe.rule.name(),
            steps: self.optimizer.steps,
            weights: &weights,
            first_moments: &optimizer_state.first,
            second_moments: &optimizer_state.second,
            averages: &optimizer_state.averages,
        };
        Ok(contents.encode()?)
    }

    fn diverged(&self, quantity: &'static str) -> UnitError {
        UnitError::Diverged { quantity, steps: self.optimizer.steps }
    }
}

/// Burn registers each trainable tensor in a process-wide graph, and frees the entries of dropped
/// tensors only after a backward pass. Training that bypasses autodiff has to run one.
fn free_autodiff_leaves(device: &Device) {
    drop(Tensor::<1>::zeros([1], device).require_grad().backward());
}

/// The exponent bits of an `f32`, which are all ones for infinity and NaN.
const EXPONENT: u32 = 0x7f80_0000;

fn all_finite(tensors: &Tensors) -> Result<bool, UnitError> {
    for data in tensors.values() {
        let values = data.as_slice::<f32>().map_err(UnitError::device)?;
        // Without an early exit, the loop runs at memory bandwidth.
        let any_non_finite = |found, value: &f32| found | (value.to_bits() & EXPONENT == EXPONENT);
        if values.iter().fold(false, any_non_finite) {
            return Ok(false);
        }
    }
    Ok(true)
}

#[cfg(test)]
#[path = "session_tests.rs"]
mod tests;
