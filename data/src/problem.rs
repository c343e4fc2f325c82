//! What a data set asks of a model: what it is given for each row, and what kind of answer.

use crate::partition::Width;
use crate::partition::folds::Folds;
use crate::rows::ImageSize;
use crate::transform::target_scaling::TargetScaling;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The shape of a learning problem; every partition of a data set has the same.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Problem {
    /// What a model is given.
    pub inputs: Inputs,
    /// What is to be predicted.
    pub task: Task,
    /// The name of the column to be predicted. `None` for data that is in no file.
    pub target: Option<String>,
    /// How the target of a regression was standardised; `None` if it is as in the file. Models
    /// learn and answer in the units of the partitions and need not look.
    pub target_scaling: Option<TargetScaling>,
    /// Set with cross-validation. Families need not look: each is given the rows of one fold.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub folds: Option<Folds>,
}

/// What a model is given for each example.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Inputs {
    /// The names of the numbers, in the order of [`crate::Partition::numbers`].
    pub numbers: Vec<String>,
    /// The categories, in the order of [`crate::Partition::categories`].
    pub categories: Vec<Category>,
    /// The image, if there is one.
    pub image: Option<Image>,
    /// Steps of an example, each with all of the above; 1 for a table.
    pub steps: u32,
}

/// A column of categories.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Category {
    /// The name of the column.
    pub name: String,
    /// How many classes it has. Class 0 is whatever is missing, rare or unknown.
    pub classes: u32,
}

/// Images, of which partitions keep the bytes. A model is given `(byte - mean) / deviation`.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub struct Image {
    /// Their size.
    pub size: ImageSize,
    /// The mean of all bytes.
    pub mean: f32,
    /// Their standard deviation, above 0.
    pub deviation: f32,
}

/// The kind of answer.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub enum Task {
    /// One class of several; class numbers index this list of labels.
    Classification {
        /// The labels as they stand in the data, in class order.
        labels: Vec<String>,
    },
    /// A real number.
    Regression,
    /// Whatever the model makes of data of its own; it says how good it is.
    Own,
}

impl Inputs {
    /// The inputs of a table of numbers.
    pub fn of_numbers(names: Vec<String>) -> Self {
        Self { numbers: names, steps: 1, ..Self::default() }
    }

    /// How much there is of each kind in a step.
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
        let inputs = Inputs::of_numbers(numbers);
        Self { inputs, task, target: None, target_scaling: None, folds: None }
    }

    /// Brings the metrics that a model computed over partitions to the units of the file.
    pub fn restore_metrics(&self, metrics: &mut BTreeMap<String, f64>) {
        if let Some(scaling) = &self.target_scaling {
            scaling.restore_metrics(metrics);
        }
    }

    /// A model's answer for one row of a regression in the units of the file.
    pub fn restore(&self, answer: f32) -> f64 {
        self.target_scaling.map_or(f64::from(answer), |scaling| scaling.restore(answer))
    }

    /// Whether a stored target was 0 in the file. Restoring it leaves a rounding error.
    pub fn is_zero(&self, target: f32) -> bool {
        target == self.target_scaling.map_or(0.0, |scaling| scaling.scale(0.0))
    }

    /// Number of outputs of the model: one a class, or one for a real number.
    pub fn outputs(&self) -> usize {
        match &self.task {
            Task::Classification { labels } => labels.len(),
            Task::Regression => 1,
            Task::Own => 0,
        }
    }
}
