//! The training loop of a network. Consecutive passes change the network and its optimizer exactly
//! as if they were checkpointed and restored in between.

use crate::checkpoint::State;
use crate::checkpoint::restore;
use crate::device::card::{Answers, Losses};
use crate::kernels::layers::Layers;
use crate::networks::weights::{self, Tensors};
use crate::optimization::optimizer::Optimizer;
use crate::optimization::recipe::Recipe;
use crate::units::examples::Examples;
use crate::units::{inference, shuffle};
use crate::{Architecture, Mode, Network, Unit, UnitError};
use burn::tensor::{Device, Tensor, TensorData};
use wallaby_data::PartitionRows;

/// A network and its optimizer, in memory between two checkpoints.
pub(crate) struct Session<N> {
    network: N,
    optimizer: Optimizer,
    recipe: Recipe,
    family: &'static str,
    outputs: usize,
    device: Device,
    is_card: bool,
}

impl<N: Network> Session<N> {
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
        let mut optimizer = match checkpoint {
            Some(checkpoint) => Optimizer::restored(&recipe, &trainable, &checkpoint)?,
            None => Optimizer::new(&recipe, &trainable),
        };
        if unit.state.is_none() {
            // Memory that earlier trials left on the device is of no use to this one.
            unit.device.give_back();
        }
        let is_card = unit.device.rows().is_some();
        if is_card {
            optimizer = optimizer.bring_to(&unit.device.inference(), &network, trainable)?;
        }
        let family = architecture.name();
        let outputs = unit.problem.outputs();
        Ok(Self { network, optimizer, recipe, family, outputs, device, is_card })
    }

    /// Trains for one pass over the partition in mini-batches, shuffled by the unit's seed. Returns
    /// the mean loss of the rows, each taken before its batch's step.
    pub(crate) fn pass(
        mut self,
        partition: &dyn PartitionRows,
        unit: &Unit<'_>,
    ) -> Result<(Self, f64), UnitError> {
        let order = shuffle::shuffled(partition.rows(), unit.unit_seed.child("shuffle"));
        let mut mode = Mode::training(unit.unit_seed.child("noise"));
        if self.recipe.balances {
            self.recipe.criterion.balance(partition.target(), self.outputs);
        }
        let device = self.device.clone();
        let examples = Examples::of(partition, unit, &device)?;
        let mut losses = Losses::default();
        let schedule = self.recipe.schedule;
        let batches = order.chunks(self.recipe.batch_rows);
        let expected = batches.len();
        let [from, to] = unit.part;
        let perceptron = self.network.as_perceptron().filter(|_| !self.is_card);
        let mut layers = perceptron.map(Layers::of).transpose()?;
        for (done, rows) in batches.enumerate() {
            let share = schedule.share(from + (to - from) * (done + 1) as f64 / expected as f64);
            match &mut layers {
                Some(layers) => {
                    losses.known += self.teach(layers, &examples, rows, share, &mut mode)?;
                }
                None => self = self.learn(&examples, rows, share, &mut mode, &mut losses)?,
            }
            unit.progress.batch_done(expected)?;
        }
        if let Some(layers) = layers {
            self.network = weights::load(self.network, layers.into_weights());
        }
        let total = losses.total()?;
        if !total.is_finite() {
            return Err(self.diverged("loss"));
        }
        Ok((self, total / order.len() as f64))
    }

    /// One optimizer step on the hand-written MLP path. Returns the summed loss of these rows
    /// before it.
    fn teach(
        &mut self,
        layers: &mut Layers,
        examples: &Examples<'_>,
        rows: &[usize],
        share: f64,
        mode: &mut Mode,
    ) -> Result<f64, UnitError> {
        let target = examples.partition.target();
        let diverged = self.diverged("loss");
        let passed = layers.pass(examples.numbers(rows)?, mode);
        let loss = self.recipe.criterion.loss(passed.answers(), self.outputs, target, rows);
        if !loss.total.is_finite() {
            return Err(diverged);
        }
        layers.learn(passed, loss.slope, &mut self.optimizer, share)?;
        Ok(loss.total)
    }

    /// One optimizer step through burn's autodiff, with the learning rate multiplied by `share`.
    /// Adds the loss of these rows before the step to `losses`.
    fn learn(
        mut self,
        examples: &Examples<'_>,
        rows: &[usize],
        share: f64,
        mode: &mut Mode,
        losses: &mut Losses,
    ) -> Result<Self, UnitError> {
        let output = self.network.forward(examples.batch(rows)?, mode);
        if !output.is_tracked() {
            let reason = "answers without its weights, expected some that train".to_owned();
            return Err(UnitError::BadNetwork { family: self.family, reason });
        }
        let shape = [rows.len(), self.outputs];
        let target = examples.partition.target();
        let criterion = &self.recipe.criterion;
        let gradients = if self.is_card {
            inference::check_shape(&output, shape, self.family)?;
            let sum = criterion.sum(output, Answers::of(target, rows, &self.device));
            let gradients = (sum.clone() / rows.len() as f64).backward();
            losses.add_later(sum.inner())?;
            gradients
        } else {
            let answers = inference::numbers(output.clone().inner(), shape, self.family)?;
            let loss = criterion.loss(&answers, self.outputs, target, rows);
            losses.known += loss.total;
            let slope = Tensor::from_data(TensorData::new(loss.slope, shape), &self.device);
            // The sum of the outputs times the loss's gradient has the same weight gradients as the
            // loss.
            (output * slope).sum().backward()
        };
        if !losses.known.is_finite() {
            return Err(self.diverged("loss"));
        }
        self.network = self.optimizer.step(self.network, gradients, share)?;
        Ok(self)
    }

    /// Encodes a checkpoint. Fails with [`UnitError::Diverged`] if any value is not finite.
    pub(crate) fn save(&self) -> Result<Vec<u8>, UnitError> {
        let weights = weights::read(&self.network)?;
        let kept = self.optimizer.kept()?;
        for (quantity, tensors) in [
            ("weights", &weights),
            ("first moments", &kept.first),
            ("second moments", &kept.second),
            ("averages", &kept.averages),
        ] {
            if !all_finite(tensors)? {
                return Err(self.diverged(quantity));
            }
        }
        let state = State {
            family: self.family,
            optimizer: self.recipe.rule.name(),
            steps: self.optimizer.steps,
            weights: &weights,
            first: &kept.first,
            second: &kept.second,
            averages: &kept.averages,
        };
        Ok(state.encode()?)
    }

    fn diverged(&self, quantity: &'static str) -> UnitError {
        UnitError::Diverged { quantity, steps: self.optimizer.steps }
    }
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
