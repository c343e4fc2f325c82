//! The optimizer of one trial: its update rule, its step count and its moments by parameter path.
//! On the CPU it updates each parameter in one pass, outside burn's optimizers. That is faster, and
//! makes the checkpoint's bytes a function of the unit alone. For GPUs see `device::gpu`.

use crate::UnitError;
use crate::checkpoint::{Checkpoint, CheckpointError, Section};
#[cfg(feature = "gpu-common")]
use crate::device::gpu::GpuOptimizerState;
use crate::networks::weights::{FieldPath, Shapes, Tensors};
use crate::optimization::recipe::Recipe;
use crate::optimization::rule::{UpdateRule, UpdateStep};
use burn::module::{Module, ModuleMapper, ModuleVisitor, Param};
use burn::tensor::{Gradients, Tensor, TensorData};
use std::borrow::Cow;

/// The optimizer's state for each trainable parameter.
#[derive(Debug, Clone, Default)]
pub(crate) struct OptimizerState {
    /// First moments (velocities of sgd).
    pub(crate) first: Tensors,
    /// Second moments, for the rules that have them.
    pub(crate) second: Tensors,
    /// Moving averages of the weights, if there are any.
    pub(crate) averages: Tensors,
}

/// The options of one optimizer step.
pub(crate) struct StepOptions {
    pub(crate) step: UpdateStep,
    /// The threshold for clipping the global gradient norm.
    pub(crate) clip: Option<f64>,
    /// The decay of the weights' exponential moving average.
    pub(crate) average_decay: Option<f32>,
}

/// An update rule with its state, gradient clipping and weight averaging.
#[derive(Debug)]
pub(crate) struct Optimizer {
    rule: UpdateRule,
    /// Steps taken since the trial began.
    pub(crate) steps: u64,
    state: OptimizerState,
    /// Replaces `state` while training on a GPU.
    #[cfg(feature = "gpu-common")]
    on_gpu: Option<GpuOptimizerState>,
    average: Option<f64>,
    clip: Option<f64>,
}

impl Optimizer {
    /// A fresh optimizer for these parameters.
    pub(crate) fn new(recipe: &Recipe, trainable: &Shapes) -> Self {
        let zeros = |is_needed: bool| {
            let needed = trainable.iter().filter(|_| is_needed);
            needed.map(|(path, shape)| (path.clone(), zeros(shape))).collect()
        };
        Self {
            rule: recipe.rule,
            steps: 0,
            state: OptimizerState {
                first: zeros(true),
                second: zeros(recipe.rule.has_second_moment()),
                averages: zeros(recipe.average.is_some()),
            },
            #[cfg(feature = "gpu-common")]
            on_gpu: None,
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
        let section = |section, is_needed| {
            checkpoint.section(section, if is_needed { trainable } else { &none })
        };
        Ok(Self {
            rule: recipe.rule,
            steps: checkpoint.header.steps,
            state: OptimizerState {
                first: section(Section::FirstMoments, true)?,
                second: section(Section::SecondMoments, recipe.rule.has_second_moment())?,
                averages: section(Section::Averages, recipe.average.is_some())?,
            },
            #[cfg(feature = "gpu-common")]
            on_gpu: None,
            average: recipe.average,
            clip: recipe.clip,
        })
    }

    /// Moves the state to a GPU.
    #[cfg(feature = "gpu-common")]
    pub(crate) fn into_gpu(mut self, gpu: &burn::tensor::Device) -> Result<Self, UnitError> {
        self.on_gpu = Some(GpuOptimizerState::upload(std::mem::take(&mut self.state), gpu)?);
        Ok(self)
    }

    /// The state in host memory.
    pub(crate) fn state(&self) -> Result<Cow<'_, OptimizerState>, UnitError> {
        #[cfg(feature = "gpu-common")]
        if let Some(moments) = &self.on_gpu {
            return moments.download().map(Cow::Owned);
        }
        Ok(Cow::Borrowed(&self.state))
    }

    /// One step of all parameters that have a gradient. The learning rate is multiplied by `lr_factor`.
    ///
    /// # Errors
    /// A parameter or gradient could not be read from the device.
    pub(crate) fn step<M: Module>(
        &mut self,
        network: M,
        gradients: Gradients,
        lr_factor: f64,
    ) -> Result<M, UnitError> {
        let options = self.next_step(lr_factor);
        #[cfg(feature = "gpu-common")]
        if let Some(moments) = &mut self.on_gpu {
            return Ok(moments.step(network, &gradients, &options));
        }
        let factor = match options.clip {
            Some(clip) => clip_factor(squared_gradient_norm(&network, &gradients)?, clip),
            None => 1.0,
        };
        let path = FieldPath::default();
        let state = &mut self.state;
        let mut visitor = UpdateMapper { path, gradients, options, factor, state, failure: None };
        let network = network.map(&mut visitor);
        visitor.failure.map_or(Ok(network), Err)
    }

    /// As [`Optimizer::step`], for parameters that are plain slices.
    pub(crate) fn step_slices(
        &mut self,
        mut parameters: Vec<ParamUpdate<'_>>,
        lr_factor: f64,
    ) -> Result<(), UnitError> {
        let options = self.next_step(lr_factor);
        let factor = options.clip.map_or(1.0, |clip| {
            clip_factor(
                parameters.iter().map(|parameter| sum_of_squares(parameter.gradient)).sum(),
                clip,
            )
        });
        for parameter in &mut parameters {
            self.state.update(parameter, &options, factor)?;
        }
        Ok(())
    }

    fn next_step(&mut self, lr_factor: f64) -> StepOptions {
        self.steps = self.steps.saturating_add(1);
        // The decay of the moving average warms up, since there is little to average at first.
        let steps = self.steps as f64;
        let decay = self.average.map(|average| average.min((1.0 + steps) / (10.0 + steps)) as f32);
        StepOptions {
            step: self.rule.at(self.steps, lr_factor),
            clip: self.clip,
            average_decay: decay,
        }
    }
}

fn zeros(shape: &[usize]) -> TensorData {
    TensorData::zeros::<f32, _>(shape.to_vec())
}

/// A parameter and its gradient as slices, to be updated in place.
pub(crate) struct ParamUpdate<'a> {
    pub(crate) path: &'a str,
    pub(crate) weight: &'a mut [f32],
    pub(crate) gradient: &'a mut [f32],
}

impl OptimizerState {
    /// One step of one parameter, whose gradient is multiplied by `factor` first.
    fn update(
        &mut self,
        parameter: &mut ParamUpdate<'_>,
        options: &StepOptions,
        factor: f32,
    ) -> Result<(), UnitError> {
        let ParamUpdate { path, weight, gradient } = parameter;
        if factor < 1.0 {
            for value in gradient.iter_mut() {
                *value *= factor;
            }
        }
        let first = moment(&mut self.first, path)?;
        let second = moment(&mut self.second, path)?;
        options.step.apply(weight, gradient, first, second);
        if let Some(decay) = options.average_decay {
            let averages = moment(&mut self.averages, path)?;
            for (average, weight) in averages.iter_mut().zip(&**weight) {
                *average += (1.0 - decay) * (weight - *average);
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
fn clip_factor(squared_norm: f64, clip: f64) -> f32 {
    let norm = squared_norm.sqrt();
    if norm > clip { (clip / norm) as f32 } else { 1.0 }
}

fn sum_of_squares(gradient: &[f32]) -> f64 {
    gradient.iter().map(|value| f64::from(*value) * f64::from(*value)).sum()
}

/// The squared global norm of the gradients.
fn squared_gradient_norm(network: &impl Module, gradients: &Gradients) -> Result<f64, UnitError> {
    struct Squares<'a>(&'a Gradients, Result<f64, UnitError>);
    impl ModuleVisitor for Squares<'_> {
        fn visit_float<const D: usize>(&mut self, param: &Param<Tensor<D>>) {
            let (Some(gradient), Ok(sum)) = (param.grad(self.0), &mut self.1) else { return };
            match gradient.try_into_data() {
                Ok(data) => *sum += data.as_slice().map_or(f64::NAN, sum_of_squares),
                Err(error) => self.1 = Err(UnitError::device(error)),
            }
        }
    }
    let mut squares = Squares(gradients, Ok(0.0));
    network.visit(&mut squares);
    squares.1
}

struct UpdateMapper<'a> {
    path: FieldPath,
    gradients: Gradients,
    options: StepOptions,
    /// The clipping factor.
    factor: f32,
    state: &'a mut OptimizerState,
    failure: Option<UnitError>,
}

impl UpdateMapper<'_> {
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
        let mut parameter = ParamUpdate {
            path: &path,
            weight: weight.as_mut_slice().map_err(UnitError::device)?,
            gradient: gradient.as_mut_slice().map_err(UnitError::device)?,
        };
        self.state.update(&mut parameter, &self.options, self.factor)?;
        Ok(weight)
    }
}

impl ModuleMapper for UpdateMapper<'_> {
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
