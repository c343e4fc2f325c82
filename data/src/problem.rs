//! The learning problem of a data set: a model's inputs and its task.

use crate::partition::Width;
use crate::partition::folds::Folds;
use crate::rows::ImageSize;
use crate::transform::target_scaling::TargetScaling;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The shape of a learning problem; every partition of a data set has the same.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Problem {
    pub inputs: Inputs,
    pub task: Task,
    /// The name of the target column. `None` for data that is not read from a file.
    pub target: Option<String>,
    /// How a regression target was standardised; `None` if it is as in the file. Models train and
    /// predict in the scaled units and can ignore this.
    pub target_scaling: Option<TargetScaling>,
    /// Set with cross-validation. Families can ignore it: each model gets the rows of one fold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folds: Option<Folds>,
}

/// A model's inputs for each example.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Inputs {
    /// The names of the numeric features, in the order of [`crate::Partition::numbers`].
    pub numbers: Vec<String>,
    /// The categorical features, in the order of [`crate::Partition::categories`].
    pub categories: Vec<Category>,
    /// The image, if there is one.
    pub image: Option<Image>,
    /// Steps of an example, each with all of the above; 1 for a table.
    pub steps: u32,
}

/// A categorical feature.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Category {
    pub name: String,
    /// Its cardinality. Index 0 stands for missing, rare and unknown values.
    pub classes: u32,
}

/// The image input. Partitions store raw bytes, and a model gets `(byte - mean) / deviation`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Image {
    pub size: ImageSize,
    /// The mean of all bytes.
    pub mean: f32,
    /// The standard deviation of all bytes, above 0.
    pub deviation: f32,
}

/// What a model predicts.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Task {
    /// One class of several; class numbers index this list of labels.
    Classification {
        /// The labels as written in the data, in class order.
        labels: Vec<String>,
    },
    /// A real number.
    Regression,
    /// The model loads its own data and reports its own metrics.
    Own,
}

impl Inputs {
    /// The inputs of a table with only numeric features.
    pub fn from_numbers(names: Vec<String>) -> Self {
        Self { numbers: names, steps: 1, ..Self::default() }
    }

    /// The number of inputs of each type in a step.
    pub fn width(&self) -> Width {
        Width {
            numbers: self.numbers.len(),
            categories: self.categories.len(),
            pixels: self.image.map_or(0, |image| image.size.bytes()),
        }
    }
}

impl Problem {
    /// The problem of a table of numbers whose target is as in the file.
    pub fn new(numbers: Vec<String>, task: Task) -> Self {
        let inputs = Inputs::from_numbers(numbers);
        Self { inputs, task, target: None, target_scaling: None, folds: None }
    }

    /// Converts metrics computed on scaled targets to the original units.
    pub fn restore_metrics(&self, metrics: &mut BTreeMap<String, f64>) {
        if let Some(scaling) = &self.target_scaling {
            scaling.restore_metrics(metrics);
        }
    }

    /// Converts a regression prediction to the original units.
    pub fn restore(&self, prediction: f32) -> f64 {
        self.target_scaling.map_or(f64::from(prediction), |scaling| scaling.restore(prediction))
    }

    /// Converts a regression target to the units of the partitions.
    pub(crate) fn scale(&self, target: f64) -> f32 {
        let unscaled = TargetScaling { mean: 0.0, deviation: 1.0 };
        self.target_scaling.unwrap_or(unscaled).scale(target)
    }

    /// Whether a scaled target was 0 in the file. Unscaling it would leave a rounding error.
    pub fn is_zero(&self, target: f32) -> bool {
        target == self.target_scaling.map_or(0.0, |scaling| scaling.scale(0.0))
    }

    /// The number of model outputs: one per class, or one for a regression.
    pub fn outputs(&self) -> usize {
        match &self.task {
            Task::Classification { labels } => labels.len(),
            Task::Regression => 1,
            Task::Own => 0,
        }
    }
}
