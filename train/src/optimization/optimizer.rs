//! The optimizer of one trial: its update rule, its step count and its moments by parameter path.
//! On the CPU it updates each parameter in one pass, outside burn's optimizers. That is faster, and
//! makes the checkpoint's bytes a function of the unit alone. For GPUs see [`Moments`].

use crate::UnitError;
use crate::checkpoint::{Checkpoint, CheckpointError, Section};
use crate::device::card::{Manner, Moments};
use crate::networks::weights::{Path, Shapes, Tensors};
use crate::optimization::recipe::Recipe;
use crate::optimization::rule::Rule;
use burn::module::{Module, ModuleMapper, ModuleVisitor, Param};
use burn::tensor::{Device, Gradients, Tensor, TensorData};
use std::borrow::Cow;

/// The optimizer's state for each trainable parameter.
#[derive(Debug, Clone, Default)]
pub(crate) struct Kept {
    /// First moments (velocities of sgd).
    pub(crate) first: Tensors,
    /// Second moments, for the rules that have them.
    pub(crate) second: Tensors,
    /// Moving averages of the weights, if there are any.
    pub(crate) averages: Tensors,
}

/// An update rule with its state, gradient clipping and weight averaging.
#[derive(Debug, Clone)]
pub(crate) struct Optimizer {
    rule: Rule,
    /// Steps taken since the trial began.
    pub(crate) steps: u64,
    kept: Kept,
    /// Replaces `kept` while training on a GPU.
    on_card: Option<Moments>,
    average: Option<f64>,
    clip: Option<f64>,
}

impl Optimizer {
    /// A fresh optimizer for these parameters.
    pub(crate) fn new(recipe: &Recipe, trainable: &Shapes) -> Self {
        let zeros = |are_there: bool| {
            let some = trainable.iter().filter(|_| are_there);
            some.map(|(path, shape)| (path.clone(), zeros(shape))).collect()
        };
        Self {
            rule: recipe.rule,
            steps: 0,
            kept: Kept {
                first: zeros(true),
                second: zeros(recipe.rule.has_second_moment()),
                averages: zeros(recipe.average.is_some()),
            },
            on_card: None,
            average: recipe.average,
            clip: recipe.clip,
        }
    }

    /// Restores the optimizer from a checkpoint.
    ///
    /// # Errors
    /// The moments are not those of this rule over these parameters.
    pub(crate) fn restored(
        recipe: &Recipe,
        trainable: &Shapes,
        checkpoint: &Checkpoint<'_>,
    ) -> Result<Self, CheckpointError> {
        checkpoint.expect_optimizer(recipe.rule.name())?;
        let none = Shapes::new();
        let section = |section, is_there| {
            checkpoint.section(section, if is_there { trainable } else { &none })
        };
        Ok(Self {
            rule: recipe.rule,
            steps: checkpoint.header.steps,
            kept: Kept {
                first: section(Section::FirstMoments, true)?,
                second: section(Section::SecondMoments, recipe.rule.has_second_moment())?,
                averages: section(Section::Averages, recipe.average.is_some())?,
            },
            on_card: None,
            average: recipe.average,
            clip: recipe.clip,
        })
    }

    /// Moves the state to the GPU that `network` is on.
    pub(crate) fn bring_to(
        mut self,
        card: &Device,
        network: &impl Module,
        trainable: Shapes,
    ) -> Result<Self, UnitError> {
        let kept = std::mem::take(&mut self.kept);
        self.on_card = Some(Moments::bring(&kept, trainable, network, card)?);
        Ok(self)
    }

    /// The state in host memory.
    pub(crate) fn kept(&self) -> Result<Cow<'_, Kept>, UnitError> {
        Ok(match &self.on_card {
            Some(moments) => Cow::Owned(moments.fetch()?),
            None => Cow::Borrowed(&self.kept),
        })
    }

    /// One step of all parameters that have a gradient. The learning rate is multiplied by `share`.
    ///
    /// # Errors
    /// A parameter or gradient could not be read from the device.
    pub(crate) fn step<M: Module>(
        &mut self,
        network: M,
        gradients: Gradients,
        share: f64,
    ) -> Result<M, UnitError> {
        let manner = self.next_step(share);
        if let Some(moments) = &mut self.on_card {
            return Ok(moments.step(network, &gradients, &manner));
        }
        let factor = match manner.clip {
            Some(clip) => shortening(squares(&network, &gradients)?, clip),
            None => 1.0,
        };
        let path = Path::default();
        let remembered = &mut self.kept;
        let mut walk = Walk { path, gradients, manner, factor, remembered, failure: None };
        let network = network.map(&mut walk);
        walk.failure.map_or(Ok(network), Err)
    }

    /// As [`Optimizer::step`], for parameters that are plain slices.
    pub(crate) fn change(
        &mut self,
        mut parameters: Vec<Changing<'_>>,
        share: f64,
    ) -> Result<(), UnitError> {
        let manner = self.next_step(share);
        let factor = manner.clip.map_or(1.0, |clip| {
            shortening(parameters.iter().map(|it| square(it.gradient)).sum(), clip)
        });
        for parameter in &mut parameters {
            self.kept.change(parameter, &manner, factor)?;
        }
        Ok(())
    }

    fn next_step(&mut self, share: f64) -> Manner {
        self.steps = self.steps.saturating_add(1);
        // The decay of the moving average warms up, since there is little to average at first.
        let steps = self.steps as f64;
        let kept = self.average.map(|average| average.min((1.0 + steps) / (10.0 + steps)) as f32);
        Manner { step: self.rule.at(self.steps, share), clip: self.clip, kept }
    }
}

fn zeros(shape: &[usize]) -> TensorData {
    TensorData::zeros::<f32, _>(shape.to_vec())
}

/// A parameter and its gradient as slices, to be updated in place.
pub(crate) struct Changing<'a> {
    pub(crate) path: &'a str,
    pub(crate) weight: &'a mut [f32],
    pub(crate) gradient: &'a mut [f32],
}

impl Kept {
    /// One step of one parameter, whose gradient is multiplied by `factor` first.
    fn change(
        &mut self,
        changing: &mut Changing<'_>,
        manner: &Manner,
        factor: f32,
    ) -> Result<(), UnitError> {
        let Changing { path, weight, gradient } = changing;
        if factor < 1.0 {
            for value in gradient.iter_mut() {
                *value *= factor;
            }
        }
        let first = moment(&mut self.first, path)?;
        let second = moment(&mut self.second, path)?;
        manner.step.apply(weight, gradient, first, second);
        if let Some(kept) = manner.kept {
            let averages = moment(&mut self.averages, path)?;
            for (average, weight) in averages.iter_mut().zip(&**weight) {
                *average += (1.0 - kept) * (weight - *average);
            }
        }
        Ok(())
    }
}

/// The values of one moment; empty if the rule has none.
fn moment<'a>(moments: &'a mut Tensors, path: &str) -> Result<&'a mut [f32], UnitError> {
    match moments.get_mut(path) {
        Some(data) => data.as_mut_slice().map_err(UnitError::device),
        None => Ok(&mut []),
    }
}

/// The factor that clips gradients with this squared norm to a norm of at most `clip`.
///
/// Source: Pascanu et al., On the Difficulty of Training Recurrent Neural Networks (ICML 2013),
/// algorithm 1.
fn shortening(squares: f64, clip: f64) -> f32 {
    let length = squares.sqrt();
    if length > clip { (clip / length) as f32 } else { 1.0 }
}

fn square(gradient: &[f32]) -> f64 {
    gradient.iter().map(|it| f64::from(*it) * f64::from(*it)).sum()
}

/// The squared global norm of the gradients.
fn squares(network: &impl Module, gradients: &Gradients) -> Result<f64, UnitError> {
    struct Squares<'a>(&'a Gradients, Result<f64, UnitError>);
    impl ModuleVisitor for Squares<'_> {
        fn visit_float<const D: usize>(&mut self, param: &Param<Tensor<D>>) {
            let (Some(gradient), Ok(sum)) = (param.grad(self.0), &mut self.1) else { return };
            match gradient.try_into_data() {
                Ok(data) => *sum += data.as_slice().map_or(f64::NAN, square),
                Err(error) => self.1 = Err(UnitError::device(error)),
            }
        }
    }
    let mut squares = Squares(gradients, Ok(0.0));
    network.visit(&mut squares);
    squares.1
}

struct Walk<'a> {
    path: Path,
    gradients: Gradients,
    manner: Manner,
    /// The clipping factor.
    factor: f32,
    remembered: &'a mut Kept,
    failure: Option<UnitError>,
}

impl Walk<'_> {
    /// The updated parameter. Both arguments are moved to host memory, which copies nothing on the
    /// CPU.
    fn update<const D: usize>(
        &mut self,
        weight: Tensor<D>,
        gradient: Tensor<D>,
    ) -> Result<TensorData, UnitError> {
        let path = self.path.join();
        let mut weight = weight.inner().try_into_data().map_err(UnitError::device)?;
        let mut gradient = gradient.try_into_data().map_err(UnitError::device)?;
        let mut changing = Changing {
            path: &path,
            weight: weight.as_mut_slice().map_err(UnitError::device)?,
            gradient: gradient.as_mut_slice().map_err(UnitError::device)?,
        };
        self.remembered.change(&mut changing, &self.manner, self.factor)?;
        Ok(weight)
    }
}

impl ModuleMapper for Walk<'_> {
    fn enter_module(&mut self, name: &str, _: &str) {
        self.path.enter(name);
    }

    fn exit_module(&mut self, _: &str, _: &str) {
        self.path.exit();
    }

    fn map_float<const D: usize>(&mut self, param: Param<Tensor<D>>) -> Param<Tensor<D>> {
        let device = param.device();
        let shape = param.shape();
        let gradient = match param.grad_remove(&mut self.gradients) {
            Some(gradient) => gradient,
            // A parameter that did not affect the loss has no gradient.
            None if param.is_require_grad() => Tensor::zeros(shape.clone(), &device),
            None => return param,
        };
        let (id, weight, mapper) = param.consume();
        let updated = match self.update(weight, gradient) {
            Ok(data) => Tensor::from_data(data, &device),
            Err(error) => {
                self.failure.get_or_insert(error);
                Tensor::zeros(shape, &device)
            }
        };
        Param::from_mapped_value(id, updated.require_grad(), mapper)
    }
}
