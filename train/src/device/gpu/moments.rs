//! An optimizer's state on a GPU, and its step over a network's parameters.

use crate::UnitError;
use crate::device::activity::{download, upload};
use crate::kernels::gpu::buffer::Buffer;
use crate::kernels::gpu::update::{self, Moments};
use crate::networks::weights::{FieldPath, Tensors};
use crate::optimization::optimizer::{OptimizerState, StepOptions};
use burn::module::{Module, ModuleMapper, ModuleVisitor, Param};
use burn::tensor::{Device, Gradients, Shape, Tensor, TensorData};
use std::collections::BTreeMap;

/// The shape and moments of each trainable parameter, by path.
#[derive(Debug)]
pub(crate) struct GpuOptimizerState(BTreeMap<String, (Shape, Moments)>);

impl GpuOptimizerState {
    pub(crate) fn upload(state: OptimizerState, device: &Device) -> Result<Self, UnitError> {
        let OptimizerState { first, mut second, mut averages } = state;
        let to_buffer = |data: TensorData| -> Result<Buffer, UnitError> {
            let values: Vec<f32> = data.try_into_vec().map_err(UnitError::device)?;
            let length = values.len();
            Ok(Buffer::of::<1>(upload(TensorData::new(values, [length]), device)))
        };
        let mut parameters = BTreeMap::new();
        for (path, first) in first {
            let shape = first.shape().clone();
            let moments = Moments {
                first: to_buffer(first)?,
                second: second.remove(&path).map(to_buffer).transpose()?,
                average: averages.remove(&path).map(to_buffer).transpose()?,
            };
            parameters.insert(path, (shape, moments));
        }
        Ok(Self(parameters))
    }

    pub(crate) fn download(&self) -> Result<OptimizerState, UnitError> {
        let read = |select: fn(&Moments) -> Option<&Buffer>| -> Result<Tensors, UnitError> {
            let mut tensors = Tensors::new();
            for (path, (shape, moments)) in &self.0 {
                let Some(buffer) = select(moments) else { continue };
                let data = download(buffer.clone().into_tensor([buffer.len()]))?;
                let values: Vec<f32> = data.try_into_vec().map_err(UnitError::device)?;
                tensors.insert(path.clone(), TensorData::new(values, shape.clone()));
            }
            Ok(tensors)
        };
        Ok(OptimizerState {
            first: read(|moments| Some(&moments.first))?,
            second: read(|moments| moments.second.as_ref())?,
            averages: read(|moments| moments.average.as_ref())?,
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
        let gradients = collector.by_path;
        let squared_norm = options.clip.and_then(|_| update::squared_norm(gradients.values()));
        let path = FieldPath::default();
        network.map(&mut Updater { path, state: self, gradients, options, squared_norm })
    }
}

struct GradientCollector<'a> {
    path: FieldPath,
    gradients: &'a Gradients,
    by_path: BTreeMap<String, Buffer>,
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
            self.by_path.insert(self.path.join(), Buffer::of(gradient));
        }
    }
}

struct Updater<'a> {
    path: FieldPath,
    state: &'a mut GpuOptimizerState,
    gradients: BTreeMap<String, Buffer>,
    options: &'a StepOptions,
    squared_norm: Option<Buffer>,
}

impl ModuleMapper for Updater<'_> {
    fn enter_module(&mut self, name: &str, _: &str) {
        self.path.enter(name);
    }

    fn exit_module(&mut self, _: &str, _: &str) {
        self.path.exit();
    }

    fn map_float<const D: usize>(&mut self, param: Param<Tensor<D>>) -> Param<Tensor<D>> {
        let path = self.path.join();
        let Some((_, moments)) = self.state.0.get_mut(&path) else { return param };
        let (id, weights, mapper) = param.consume();
        let shape = weights.dims();
        let weights = Buffer::of(weights);
        // A parameter that did not affect the loss has no gradient.
        let gradient = self.gradients.remove(&path).unwrap_or_else(|| weights.zeros(weights.len()));
        let next =
            update::updated(&weights, &gradient, moments, self.options, self.squared_norm.as_ref());
        let next = Tensor::from_inner(next.into_tensor(shape));
        Param::from_mapped_value(id, next.require_grad(), mapper)
    }
}
