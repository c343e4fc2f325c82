//! A network's weights and optimizer moments on a GPU. Each is one flat vector, so a step takes a
//! few operations however many layers there are.

use crate::UnitError;
use crate::networks::weights::{self, FieldPath, Shapes, Tensors};
use crate::optimization::optimizer::OptimizerState;
use crate::optimization::rule::UpdateStep;
use burn::module::{Module, ModuleMapper, ModuleVisitor, Param};
use burn::tensor::{Device, Gradients, Tensor, TensorData};
use std::collections::BTreeMap;

/// Flat weights and optimizer state. Parameters are ordered by path.
#[derive(Debug, Clone)]
pub(crate) struct GpuOptimizerState {
    shapes: Shapes,
    weights: Tensor<1>,
    first: Tensor<1>,
    second: Option<Tensor<1>>,
    averages: Option<Tensor<1>>,
}

/// The options of one optimizer step.
pub(crate) struct StepOptions {
    pub(crate) step: UpdateStep,
    /// The threshold for clipping the global gradient norm.
    pub(crate) clip: Option<f64>,
    /// The decay of the weights' exponential moving average.
    pub(crate) average_decay: Option<f32>,
}

impl GpuOptimizerState {
    /// Uploads an optimizer's state and the network's weights to `device`.
    pub(crate) fn upload(
        state: &OptimizerState,
        shapes: Shapes,
        network: &impl Module,
        device: &Device,
    ) -> Result<Self, UnitError> {
        let mut weights = weights::read(network)?;
        weights.retain(|path, _| shapes.contains_key(path));
        let some =
            |tensors: &Tensors| (!tensors.is_empty()).then(|| flatten(tensors, device)).transpose();
        Ok(Self {
            weights: flatten(&weights, device)?,
            first: flatten(&state.first, device)?,
            second: some(&state.second)?,
            averages: some(&state.averages)?,
            shapes,
        })
    }

    /// Reads the optimizer state back to the host.
    pub(crate) fn download(&self) -> Result<OptimizerState, UnitError> {
        let some = |row: &Option<Tensor<1>>| {
            row.as_ref().map_or(Ok(Tensors::new()), |row| unflatten(row, &self.shapes))
        };
        Ok(OptimizerState {
            first: unflatten(&self.first, &self.shapes)?,
            second: some(&self.second)?,
            averages: some(&self.averages)?,
        })
    }

    /// One optimizer step over all parameters.
    pub(crate) fn step<M: Module>(
        &mut self,
        network: M,
        gradients: &Gradients,
        options: &StepOptions,
    ) -> M {
        let mut collector =
            GradientCollector { path: FieldPath::default(), gradients, by_path: BTreeMap::new() };
        network.visit(&mut collector);
        let mut by_path = collector.by_path;
        let device = self.weights.device();
        let gradient_of = |(path, shape): (&String, &Vec<usize>)| {
            let length: usize = shape.iter().product();
            // A parameter that did not affect the loss has no gradient.
            by_path.remove(path).unwrap_or_else(|| Tensor::zeros([length], &device))
        };
        let mut gradient = Tensor::cat(self.shapes.iter().map(gradient_of).collect(), 0);
        if let Some(clip) = options.clip {
            let norm = (gradient.clone() * gradient.clone()).sum().sqrt();
            gradient = gradient * (norm.recip() * clip).clamp_max(1.0);
        }
        self.apply(options.step, gradient);
        if let (Some(decay), Some(averages)) = (options.average_decay, self.averages.take()) {
            let delta = (self.weights.clone() - averages.clone()) * (1.0 - decay);
            self.averages = Some(averages + delta);
        }
        let mut at = 0;
        let part = |(path, shape): (&String, &Vec<usize>)| {
            let length = shape.iter().product();
            at += length;
            (path.clone(), self.weights.clone().narrow(0, at - length, length))
        };
        let parts = self.shapes.iter().map(part).collect();
        network.map(&mut WeightReplacer { path: FieldPath::default(), parts })
    }

    /// [`UpdateStep::apply`] on the flat vectors.
    fn apply(&mut self, step: UpdateStep, gradient: Tensor<1>) {
        let weights = self.weights.clone();
        let first = self.first.clone();
        let penalized = |penalty: f32| match penalty {
            0.0 => gradient.clone(),
            _ => gradient.clone() + weights.clone() * penalty,
        };
        (self.weights, self.first) = match (step, self.second.take()) {
            (UpdateStep::Sgd { rate, penalty, momentum }, _) => {
                let velocity = first * momentum + penalized(penalty);
                (weights.clone() - velocity.clone() * rate, velocity)
            }
            (
                UpdateStep::Lion {
                    rate,
                    decay_factor: kept,
                    beta1,
                    one_minus_beta1,
                    beta2,
                    one_minus_beta2,
                },
                _,
            ) => {
                let direction = first.clone() * beta1 + gradient.clone() * one_minus_beta1;
                let next = weights.clone() * kept - direction.sign() * rate;
                (next, first * beta2 + gradient * one_minus_beta2)
            }
            (
                UpdateStep::Adam {
                    rate,
                    penalty,
                    decay_factor: kept,
                    beta1,
                    one_minus_beta1,
                    beta2,
                    one_minus_beta2,
                    second_scale,
                    epsilon,
                },
                second,
            ) => {
                let gradient = penalized(penalty);
                let first = first * beta1 + gradient.clone() * one_minus_beta1;
                let square = gradient.clone() * gradient * one_minus_beta2;
                let second = second.map_or(square.clone(), |second| second * beta2 + square);
                let divisor = second.clone().sqrt() * second_scale + epsilon;
                self.second = Some(second);
                (weights.clone() * kept - first.clone() * rate / divisor, first)
            }
            (
                UpdateStep::Rmsprop { rate, penalty, momentum, beta2, one_minus_beta2, epsilon },
                second,
            ) => {
                let gradient = penalized(penalty);
                let square = gradient.clone() * gradient.clone() * one_minus_beta2;
                let second = second.map_or(square.clone(), |second| second * beta2 + square);
                let velocity = first * momentum + gradient / (second.clone().sqrt() + epsilon);
                self.second = Some(second);
                (weights.clone() - velocity.clone() * rate, velocity)
            }
        };
    }
}

/// Concatenates all tensors into one flat vector.
fn flatten(tensors: &Tensors, device: &Device) -> Result<Tensor<1>, UnitError> {
    let mut numbers: Vec<f32> = Vec::new();
    for data in tensors.values() {
        numbers.extend_from_slice(data.as_slice().map_err(UnitError::device)?);
    }
    let length = numbers.len();
    Ok(Tensor::from_data(TensorData::new(numbers, [length]), device))
}

/// The inverse of [`flatten`].
fn unflatten(row: &Tensor<1>, shapes: &Shapes) -> Result<Tensors, UnitError> {
    let data = row.clone().try_into_data().map_err(UnitError::device)?;
    let mut rest = data.as_slice::<f32>().map_err(UnitError::device)?;
    let part = |(path, shape): (&String, &Vec<usize>)| {
        let (numbers, others) = rest.split_at(shape.iter().product());
        rest = others;
        (path.clone(), TensorData::new(numbers.to_vec(), shape.clone()))
    };
    Ok(shapes.iter().map(part).collect())
}

struct GradientCollector<'a> {
    path: FieldPath,
    gradients: &'a Gradients,
    by_path: BTreeMap<String, Tensor<1>>,
}

impl ModuleVisitor for GradientCollector<'_> {
    fn enter_module(&mut self, name: &str, _: &str) {
        self.path.enter(name);
    }

    fn exit_module(&mut self, _: &str, _: &str) {
        self.path.exit();
    }

    fn visit_float<const D: usize>(&mut self, param: &Param<Tensor<D>>) {
        if let Some(gradient) = param.grad(self.gradients) {
            let length = gradient.shape().num_elements();
            self.by_path.insert(self.path.join(), gradient.reshape([length]));
        }
    }
}

struct WeightReplacer {
    path: FieldPath,
    parts: BTreeMap<String, Tensor<1>>,
}

impl ModuleMapper for WeightReplacer {
    fn enter_module(&mut self, name: &str, _: &str) {
        self.path.enter(name);
    }

    fn exit_module(&mut self, _: &str, _: &str) {
        self.path.exit();
    }

    fn map_float<const D: usize>(&mut self, param: Param<Tensor<D>>) -> Param<Tensor<D>> {
        let Some(part) = self.parts.remove(&self.path.join()) else { return param };
        let (id, weight, mapper) = param.consume();
        let part = Tensor::from_inner(part.reshape(weight.shape()));
        Param::from_mapped_value(id, part.require_grad(), mapper)
    }
}
