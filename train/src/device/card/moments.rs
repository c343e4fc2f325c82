//! The weights of a network on a graphics card, with the moments of its optimizer: each is one long row
//! of numbers, so that a step takes a few operations, however many layers there are.

use crate::UnitError;
use crate::networks::weights::{self, Path, Shapes, Tensors};
use crate::optimization::optimizer::Kept;
use crate::optimization::rule::Step;
use burn::module::{Module, ModuleMapper, ModuleVisitor, Param};
use burn::tensor::{Device, Gradients, Tensor, TensorData};
use std::collections::BTreeMap;

/// See the module; parameters lie in the order of their paths.
#[derive(Debug, Clone)]
pub(crate) struct Moments {
    shapes: Shapes,
    weights: Tensor<1>,
    first: Tensor<1>,
    second: Option<Tensor<1>>,
    averages: Option<Tensor<1>>,
}

/// How a step is taken.
pub(crate) struct Manner {
    pub(crate) step: Step,
    /// The greatest length of all gradients together.
    pub(crate) clip: Option<f64>,
    /// What a step leaves of the averages.
    pub(crate) kept: Option<f32>,
}

impl Moments {
    /// Brings what an optimizer has kept to the device of its network.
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

    /// Brings them back.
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

    /// One step of all parameters.
    pub(crate) fn step<M: Module>(
        &mut self,
        network: M,
        gradients: &Gradients,
        manner: &Manner,
    ) -> M {
        let mut slopes = Slopes { path: Path::default(), gradients, found: BTreeMap::new() };
        network.visit(&mut slopes);
        let (mut found, device) = (slopes.found, self.weights.device());
        let slope = |(path, shape): (&String, &Vec<usize>)| {
            let length: usize = shape.iter().product();
            // What had no part in the loss has no slope.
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

    /// [`Step::apply`] on all of them.
    fn apply(&mut self, step: Step, slope: Tensor<1>) {
        let (weights, first) = (self.weights.clone(), self.first.clone());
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

/// All numbers of these tensors, one after the other.
fn row(tensors: &Tensors, device: &Device) -> Result<Tensor<1>, UnitError> {
    let mut numbers: Vec<f32> = Vec::new();
    for data in tensors.values() {
        numbers.extend_from_slice(data.as_slice().map_err(UnitError::device)?);
    }
    let length = numbers.len();
    Ok(Tensor::from_data(TensorData::new(numbers, [length]), device))
}

/// The opposite of [`row`].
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
