//! A network's weights and optimizer moments on a GPU. Each is one flat vector, so a step takes a
//! few operations however many layers there are.

use crate::UnitError;
use crate::networks::weights::{self, Path, Shapes, Tensors};
use crate::optimization::optimizer::Kept;
use crate::optimization::rule::Step;
use burn::module::{Module, ModuleMapper, ModuleVisitor, Param};
use burn::tensor::{Device, Gradients, Tensor, TensorData};
use std::collections::BTreeMap;

/// Flat weights and optimizer state. Parameters are ordered by path.
#[derive(Debug, Clone)]
pub(crate) struct Moments {
    shapes: Shapes,
    weights: Tensor<1>,
    first: Tensor<1>,
    second: Option<Tensor<1>>,
    averages: Option<Tensor<1>>,
}

/// The options of one optimizer step.
pub(crate) struct Manner {
    pub(crate) step: Step,
    /// The threshold for clipping the global gradient norm.
    pub(crate) clip: Option<f64>,
    /// The decay of the weights' exponential moving average.
    pub(crate) kept: Option<f32>,
}

impl Moments {
    /// Uploads an optimizer's state and the network's weights to `device`.
    pub(crate) fn bring(
        kept: &Kept,
        shapes: Shapes,
        network: &impl Module,
        device: &Device,
    ) -> Result<Self, UnitError> {
        let mut weights = weights::read(network)?;
        weights.retain(|path, _| shapes.contains_key(path));
        let some =
            |tensors: &Tensors| (!tensors.is_empty()).then(|| row(tensors, device)).transpose();
        Ok(Self {
            weights: row(&weights, device)?,
            first: row(&kept.first, device)?,
            second: some(&kept.second)?,
            averages: some(&kept.averages)?,
            shapes,
        })
    }

    /// Reads the optimizer state back to the host.
    pub(crate) fn fetch(&self) -> Result<Kept, UnitError> {
        let some = |row: &Option<Tensor<1>>| {
            row.as_ref().map_or(Ok(Tensors::new()), |row| tensors(row, &self.shapes))
        };
        Ok(Kept {
            first: tensors(&self.first, &self.shapes)?,
            second: some(&self.second)?,
            averages: some(&self.averages)?,
        })
    }

    /// One optimizer step over all parameters.
    pub(crate) fn step<M: Module>(
        &mut self,
        network: M,
        gradients: &Gradients,
        manner: &Manner,
    ) -> M {
        let mut slopes = Slopes { path: Path::default(), gradients, found: BTreeMap::new() };
        network.visit(&mut slopes);
        let mut found = slopes.found;
        let device = self.weights.device();
        let slope = |(path, shape): (&String, &Vec<usize>)| {
            let length: usize = shape.iter().product();
            // A parameter that did not affect the loss has no gradient.
            found.remove(path).unwrap_or_else(|| Tensor::zeros([length], &device))
        };
        let mut slope = Tensor::cat(self.shapes.iter().map(slope).collect(), 0);
        if let Some(clip) = manner.clip {
            let length = (slope.clone() * slope.clone()).sum().sqrt();
            slope = slope * (length.recip() * clip).clamp_max(1.0);
        }
        self.apply(manner.step, slope);
        if let (Some(kept), Some(averages)) = (manner.kept, self.averages.take()) {
            let further = (self.weights.clone() - averages.clone()) * (1.0 - kept);
            self.averages = Some(averages + further);
        }
        let mut at = 0;
        let part = |(path, shape): (&String, &Vec<usize>)| {
            let length = shape.iter().product();
            at += length;
            (path.clone(), self.weights.clone().narrow(0, at - length, length))
        };
        let parts = self.shapes.iter().map(part).collect();
        network.map(&mut Replace { path: Path::default(), parts })
    }

    /// [`Step::apply`] on the flat vectors.
    fn apply(&mut self, step: Step, slope: Tensor<1>) {
        let weights = self.weights.clone();
        let first = self.first.clone();
        let penalized = |penalty: f32| match penalty {
            0.0 => slope.clone(),
            _ => slope.clone() + weights.clone() * penalty,
        };
        (self.weights, self.first) = match (step, self.second.take()) {
            (Step::Sgd { rate, penalty, momentum }, _) => {
                let velocity = first * momentum + penalized(penalty);
                (weights.clone() - velocity.clone() * rate, velocity)
            }
            (Step::Lion { rate, kept, beta1, one_minus_beta1, beta2, one_minus_beta2 }, _) => {
                let towards = first.clone() * beta1 + slope.clone() * one_minus_beta1;
                let next = weights.clone() * kept - towards.sign() * rate;
                (next, first * beta2 + slope * one_minus_beta2)
            }
            (
                Step::Adam {
                    rate,
                    penalty,
                    kept,
                    beta1,
                    one_minus_beta1,
                    beta2,
                    one_minus_beta2,
                    second_scale,
                    epsilon,
                },
                second,
            ) => {
                let slope = penalized(penalty);
                let first = first * beta1 + slope.clone() * one_minus_beta1;
                let square = slope.clone() * slope * one_minus_beta2;
                let second = second.map_or(square.clone(), |second| second * beta2 + square);
                let divisor = second.clone().sqrt() * second_scale + epsilon;
                self.second = Some(second);
                (weights.clone() * kept - first.clone() * rate / divisor, first)
            }
            (
                Step::Rmsprop { rate, penalty, momentum, beta2, one_minus_beta2, epsilon },
                second,
            ) => {
                let slope = penalized(penalty);
                let square = slope.clone() * slope.clone() * one_minus_beta2;
                let second = second.map_or(square.clone(), |second| second * beta2 + square);
                let velocity = first * momentum + slope / (second.clone().sqrt() + epsilon);
                self.second = Some(second);
                (weights.clone() - velocity.clone() * rate, velocity)
            }
        };
    }
}

/// Concatenates all tensors into one flat vector.
fn row(tensors: &Tensors, device: &Device) -> Result<Tensor<1>, UnitError> {
    let mut numbers: Vec<f32> = Vec::new();
    for data in tensors.values() {
        numbers.extend_from_slice(data.as_slice().map_err(UnitError::device)?);
    }
    let length = numbers.len();
    Ok(Tensor::from_data(TensorData::new(numbers, [length]), device))
}

/// The inverse of [`row`].
fn tensors(row: &Tensor<1>, shapes: &Shapes) -> Result<Tensors, UnitError> {
    let data = row.clone().try_into_data().map_err(UnitError::device)?;
    let mut rest = data.as_slice::<f32>().map_err(UnitError::device)?;
    let part = |(path, shape): (&String, &Vec<usize>)| {
        let (numbers, others) = rest.split_at(shape.iter().product());
        rest = others;
        (path.clone(), TensorData::new(numbers.to_vec(), shape.clone()))
    };
    Ok(shapes.iter().map(part).collect())
}

struct Slopes<'a> {
    path: Path,
    gradients: &'a Gradients,
    found: BTreeMap<String, Tensor<1>>,
}

impl ModuleVisitor for Slopes<'_> {
    fn enter_module(&mut self, name: &str, _: &str) {
        self.path.enter(name);
    }

    fn exit_module(&mut self, _: &str, _: &str) {
        self.path.exit();
    }

    fn visit_float<const D: usize>(&mut self, param: &Param<Tensor<D>>) {
        if let Some(slope) = param.grad(self.gradients) {
            let length = slope.shape().num_elements();
            self.found.insert(self.path.join(), slope.reshape([length]));
        }
    }
}

struct Replace {
    path: Path,
    parts: BTreeMap<String, Tensor<1>>,
}

impl ModuleMapper for Replace {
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
