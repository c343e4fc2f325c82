//! Visits a network by field path, to list, read and load its parameters.
//! Paths are field names joined by dots (`layers.0.weight`); burn's random parameter ids appear
//! nowhere.

use crate::UnitError;
use burn::module::{Module, ModuleMapper, ModuleVisitor, Param};
use burn::tensor::{Tensor, TensorData};
use std::collections::BTreeMap;

/// Values of parameters by path.
pub(crate) type Tensors = BTreeMap<String, TensorData>;

/// Shapes of parameters by path.
pub(crate) type Shapes = BTreeMap<String, Vec<usize>>;

/// The current field path of a visitor.
#[derive(Debug, Default)]
pub(crate) struct FieldPath(Vec<String>);

impl FieldPath {
    /// Steps into a field.
    pub(crate) fn enter(&mut self, name: &str) {
        self.0.push(name.to_owned());
    }

    /// Steps back out.
    pub(crate) fn exit(&mut self) {
        self.0.pop();
    }

    /// The path of the current parameter.
    pub(crate) fn join(&self) -> String {
        self.0.join(".")
    }
}

/// The shape of a parameter, known without initialising it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ParamInfo {
    /// Its shape as stored.
    pub(crate) shape: Vec<usize>,
    /// Whether the module was built with a value, rather than a lazy initializer.
    pub(crate) built: bool,
}

/// All parameters and running statistics of a network, without running its initializers.
pub(crate) fn param_infos(network: &impl Module) -> BTreeMap<String, ParamInfo> {
    let mut visitor = InfoCollector::default();
    network.visit(&mut visitor);
    visitor.infos
}

/// The shapes of the trainable parameters.
pub(crate) fn trainable(network: &impl Module) -> Shapes {
    let mut visitor = TrainableCollector::default();
    network.visit(&mut visitor);
    visitor.shapes
}

/// The values of all parameters and running statistics.
pub(crate) fn read(network: &impl Module) -> Result<Tensors, UnitError> {
    // Running statistics lag one update behind until the module is asked for its evaluation form.
    let _ = network.valid();
    let mut visitor = WeightReader { path: FieldPath::default(), tensors: Ok(Tensors::new()) };
    network.visit(&mut visitor);
    visitor.tensors
}

/// `network` with the given values; parameters that are not named keep theirs.
pub(crate) fn load<M: Module>(network: M, values: Tensors) -> M {
    network.map(&mut WeightLoader { path: FieldPath::default(), values })
}

#[derive(Default)]
struct InfoCollector {
    path: FieldPath,
    infos: BTreeMap<String, ParamInfo>,
}

impl ModuleVisitor for InfoCollector {
    fn enter_module(&mut self, name: &str, _: &str) {
        self.path.enter(name);
    }

    fn exit_module(&mut self, _: &str, _: &str) {
        self.path.exit();
    }

    fn visit_float<const D: usize>(&mut self, param: &Param<Tensor<D>>) {
        let shape = param.lazy_shape().as_slice().to_vec();
        self.infos.insert(self.path.join(), ParamInfo { shape, built: param.is_initialized() });
    }
}

#[derive(Default)]
struct TrainableCollector {
    path: FieldPath,
    shapes: Shapes,
}

impl ModuleVisitor for TrainableCollector {
    fn enter_module(&mut self, name: &str, _: &str) {
        self.path.enter(name);
    }

    fn exit_module(&mut self, _: &str, _: &str) {
        self.path.exit();
    }

    fn visit_float<const D: usize>(&mut self, param: &Param<Tensor<D>>) {
        if param.is_require_grad() {
            self.shapes.insert(self.path.join(), param.shape().as_slice().to_vec());
        }
    }
}

struct WeightReader {
    path: FieldPath,
    tensors: Result<Tensors, UnitError>,
}

impl ModuleVisitor for WeightReader {
    fn enter_module(&mut self, name: &str, _: &str) {
        self.path.enter(name);
    }

    fn exit_module(&mut self, _: &str, _: &str) {
        self.path.exit();
    }

    fn visit_float<const D: usize>(&mut self, param: &Param<Tensor<D>>) {
        let Ok(tensors) = &mut self.tensors else { return };
        match param.transform_for_save().val().inner().try_into_data() {
            Ok(data) => {
                tensors.insert(self.path.join(), data);
            }
            Err(error) => self.tensors = Err(UnitError::device(error)),
        }
    }
}

struct WeightLoader {
    path: FieldPath,
    values: Tensors,
}

impl ModuleMapper for WeightLoader {
    fn enter_module(&mut self, name: &str, _: &str) {
        self.path.enter(name);
    }

    fn exit_module(&mut self, _: &str, _: &str) {
        self.path.exit();
    }

    fn map_float<const D: usize>(&mut self, param: Param<Tensor<D>>) -> Param<Tensor<D>> {
        let Some(data) = self.values.remove(&self.path.join()) else { return param };
        let id = param.id;
        let device = param.lazy_device();
        param.transform_for_load(Tensor::from_data(data, &device), id)
    }
}
