//! Hand-written forward and backward passes of an MLP on the CPU, without burn's autodiff graph.
//! For small networks, building that graph takes several times as long as the computation.

use crate::families::mlp::Perceptron;
use crate::kernels::product::{Matrix, multiply};
use crate::kernels::vector::column_sums;
use crate::networks::batch::Gathered;
use crate::networks::weights::{self, Tensors};
use crate::optimization::optimizer::{Changing, Optimizer};
use crate::{Activation, Mode, UnitError};
use burn::tensor::TensorData;

/// The parameters of a [`Perceptron`] as plain vectors. It computes the same function.
pub(crate) struct Layers {
    embedding: Option<Embedding>,
    layers: Vec<Layer>,
    activation: Activation,
    dropout: f64,
}

struct Layer {
    paths: [String; 2],
    /// `[inputs, outputs]`.
    weight: Vec<f32>,
    bias: Vec<f32>,
    /// Overwritten in each step.
    of_weight: Vec<f32>,
}

/// The embedding table of all categorical columns.
struct Embedding {
    starts: Vec<i64>,
    dropout: f64,
    width: usize,
    rows: Vec<f32>,
    /// All zeros between steps.
    slopes: Vec<f32>,
}

const EMBEDDING: &str = "inputs.embedding.weight";

/// What the backward pass needs from the forward pass of a mini-batch.
pub(crate) struct Passed {
    rows: usize,
    /// The input of each layer, then the network's output.
    values: Vec<Vec<f32>>,
    /// The derivative of each hidden layer's activation, including its dropout mask.
    slopes: Vec<Vec<f32>>,
    embedded: Embedded,
}

/// The embedding lookups of a mini-batch.
#[derive(Default)]
struct Embedded {
    /// The table row of each category.
    rows: Vec<usize>,
    /// The dropout mask of the embedded values.
    factors: Option<Vec<f32>>,
    /// The number of numeric inputs before the embedded ones.
    before: usize,
}

impl Passed {
    /// The network's output, row-major.
    pub(crate) fn answers(&self) -> &[f32] {
        self.values.last().map_or(&[], Vec::as_slice)
    }
}

impl Layers {
    /// Copies the parameters of a network.
    ///
    /// # Errors
    /// Its weights cannot be read.
    pub(crate) fn of(network: &Perceptron) -> Result<Self, UnitError> {
        let mut weights = weights::read(network)?;
        let mut take = |path: &str| {
            let reason = || UnitError::device(format!("an MLP without {path}"));
            weights.remove(path).ok_or_else(reason)
        };
        let layer = |at| {
            let paths = ["weight", "bias"].map(|name| format!("layers.{at}.{name}"));
            let numbers = |data: TensorData| data.try_into_vec().map_err(UnitError::device);
            let weight = numbers(take(&paths[0])?)?;
            let bias = numbers(take(&paths[1])?)?;
            Ok::<_, UnitError>(Layer { paths, of_weight: vec![0.0; weight.len()], weight, bias })
        };
        let layers = (0..network.layers.len()).map(layer).collect::<Result<_, _>>()?;
        let embedding = weights.remove(EMBEDDING).map(|table| {
            let width = table.shape()[1];
            let inputs = &network.inputs;
            let rows: Vec<f32> = table.try_into_vec().map_err(UnitError::device)?;
            let starts = inputs.starts.clone();
            let slopes = vec![0.0; rows.len()];
            Ok::<_, UnitError>(Embedding { starts, dropout: inputs.dropout, width, rows, slopes })
        });
        let activation = network.activation;
        let dropout = network.dropout;
        Ok(Self { embedding: embedding.transpose()?, layers, activation, dropout })
    }

    /// The parameters of the network by path.
    pub(crate) fn into_weights(self) -> Tensors {
        let mut weights = Tensors::new();
        for Layer { paths: [weight_path, bias_path], weight, bias, .. } in self.layers {
            let inputs = weight.len() / bias.len();
            let outputs = bias.len();
            weights.insert(weight_path, TensorData::new(weight, [inputs, outputs]));
            weights.insert(bias_path, TensorData::new(bias, [outputs]));
        }
        if let Some(Embedding { rows, width, .. }) = self.embedding {
            let shape = [rows.len() / width, width];
            weights.insert(EMBEDDING.to_owned(), TensorData::new(rows, shape));
        }
        weights
    }

    /// The forward pass.
    pub(crate) fn pass(&self, examples: Gathered, mode: &mut Mode) -> Passed {
        let Gathered { rows, numbers, categories, pixels } = examples;
        let mut embedded = Embedded::default();
        let mut of_categories = Vec::new();
        if let Some(embedding) = &self.embedding {
            (of_categories, embedded) = embedding.pass(&categories, mode);
            embedded.before = numbers.len() / rows;
        }
        let mut values = vec![side_by_side([numbers, of_categories, pixels], rows)];
        let mut slopes = Vec::new();
        for (at, layer) in self.layers.iter().enumerate() {
            let given = &values[at];
            let outputs = layer.bias.len();
            let mut answers = layer.bias.repeat(rows);
            let given = Matrix::new(given, given.len() / rows);
            multiply(given, Matrix::new(&layer.weight, outputs), &mut answers, outputs, true);
            if at + 1 < self.layers.len() {
                let mut slope = self.activation.learn(&mut answers);
                if let Some(factors) = mode.factors(answers.len(), self.dropout) {
                    scale(&mut answers, &factors);
                    scale(&mut slope, &factors);
                }
                slopes.push(slope);
            }
            values.push(answers);
        }
        Passed { rows, values, slopes, embedded }
    }

    /// Backpropagates the gradient of the mean loss with respect to the outputs, and takes one
    /// optimizer step.
    pub(crate) fn learn(
        &mut self,
        passed: Passed,
        mut slope: Vec<f32>,
        optimizer: &mut Optimizer,
        share: f64,
    ) -> Result<(), UnitError> {
        let Passed { rows, mut values, mut slopes, embedded } = passed;
        values.pop();
        let mut gradients = Vec::with_capacity(self.layers.len());
        for (layer, given) in self.layers.iter_mut().zip(values).rev() {
            let inputs = given.len() / rows;
            let outputs = layer.bias.len();
            let turned = Matrix::new(&given, inputs).turned();
            let by_answer = Matrix::new(&slope, outputs);
            multiply(turned, by_answer, &mut layer.of_weight, outputs, false);
            gradients.push(column_sums(&slope, outputs));
            if let Some(of_activation) = slopes.pop() {
                let weight = Matrix::new(&layer.weight, outputs).turned();
                let mut before = vec![0.0; rows * inputs];
                multiply(by_answer, weight, &mut before, inputs, false);
                scale(&mut before, &of_activation);
                slope = before;
            }
        }
        if let (Some(embedding), Some(first)) = (&mut self.embedding, self.layers.first()) {
            let inputs = embedding.starts.len() * embedding.width;
            let outputs = first.bias.len();
            let weight = &first.weight[embedded.before * outputs..][..inputs * outputs];
            let mut of_inputs = vec![0.0; rows * inputs];
            let slope = Matrix::new(&slope, outputs);
            let weight = Matrix::new(weight, outputs).turned();
            multiply(slope, weight, &mut of_inputs, inputs, false);
            embedding.add_slopes(&embedded, &of_inputs);
        }
        let mut changing = Vec::with_capacity(2 * self.layers.len() + 1);
        for (layer, of_bias) in self.layers.iter_mut().zip(gradients.iter_mut().rev()) {
            let [path, of_path] = &layer.paths;
            changing.push(Changing {
                path,
                weight: &mut layer.weight,
                gradient: &mut layer.of_weight,
            });
            changing.push(Changing { path: of_path, weight: &mut layer.bias, gradient: of_bias });
        }
        if let Some(Embedding { rows, slopes, .. }) = &mut self.embedding {
            changing.push(Changing { path: EMBEDDING, weight: rows, gradient: slopes });
        }
        optimizer.change(changing, share)?;
        if let Some(embedding) = &mut self.embedding {
            embedding.forget_slopes(&embedded);
        }
        Ok(())
    }
}

impl Embedding {
    /// The embeddings of these categories, concatenated.
    fn pass(&self, categories: &[i32], mode: &mut Mode) -> (Vec<f32>, Embedded) {
        let starts = self.starts.iter().cycle();
        let at = |(category, start): (&i32, &i64)| (i64::from(*category) + start) as usize;
        let rows: Vec<usize> = categories.iter().zip(starts).map(at).collect();
        let mut numbers = Vec::with_capacity(rows.len() * self.width);
        for row in &rows {
            numbers.extend_from_slice(&self.rows[row * self.width..][..self.width]);
        }
        let factors = mode.factors(numbers.len(), self.dropout);
        if let Some(factors) = &factors {
            scale(&mut numbers, factors);
        }
        (numbers, Embedded { rows, factors, before: 0 })
    }

    fn add_slopes(&mut self, embedded: &Embedded, slopes: &[f32]) {
        let width = self.width;
        for (at, row) in embedded.rows.iter().enumerate() {
            let here = at * width..(at + 1) * width;
            let sums = self.slopes[row * width..][..width].iter_mut();
            let slopes = sums.zip(&slopes[here.clone()]);
            match &embedded.factors {
                Some(factors) => {
                    for ((sum, it), factor) in slopes.zip(&factors[here]) {
                        *sum += it * factor;
                    }
                }
                None => {
                    for (sum, it) in slopes {
                        *sum += it;
                    }
                }
            }
        }
    }

    fn forget_slopes(&mut self, embedded: &Embedded) {
        for row in &embedded.rows {
            self.slopes[row * self.width..][..self.width].fill(0.0);
        }
    }
}

/// Concatenates row-major matrices column-wise.
fn side_by_side<const N: usize>(parts: [Vec<f32>; N], rows: usize) -> Vec<f32> {
    let mut parts: Vec<_> = parts.into_iter().filter(|part| !part.is_empty()).collect();
    if parts.len() == 1 {
        return parts.remove(0);
    }
    let mut all = Vec::with_capacity(parts.iter().map(Vec::len).sum());
    for row in 0..rows {
        for part in &parts {
            let width = part.len() / rows;
            all.extend_from_slice(&part[row * width..][..width]);
        }
    }
    all
}

fn scale(values: &mut [f32], factors: &[f32]) {
    for (value, factor) in values.iter_mut().zip(factors) {
        *value *= factor;
    }
}
