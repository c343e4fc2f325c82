//! Hand-written forward and backward passes of an MLP on the CPU, without burn's autodiff graph.
//! For small networks, building that graph takes several times as long as the computation.

use crate::families::mlp::Perceptron;
use crate::kernels::product::{Matrix, append_product, multiply};
use crate::kernels::vector::column_sums;
use crate::networks::batch::HostBatch;
use crate::networks::weights::{self, Tensors};
use crate::optimization::optimizer::{Optimizer, ParamUpdate};
use crate::{Activation, Mode, UnitError};
use burn::tensor::TensorData;

/// The parameters of a [`Perceptron`] as plain vectors. It computes the same function.
pub(crate) struct CpuMlp {
    embedding: Option<Embedding>,
    layers: Vec<DenseLayer>,
    activation: Activation,
    dropout: f64,
}

struct DenseLayer {
    paths: [String; 2],
    /// `[inputs, outputs]`.
    weight: Vec<f32>,
    bias: Vec<f32>,
    /// Overwritten in each step.
    grad_weight: Vec<f32>,
}

/// The embedding table of all categorical columns.
struct Embedding {
    starts: Vec<i64>,
    dropout: f64,
    width: usize,
    rows: Vec<f32>,
    /// All zeros between steps.
    gradient: Vec<f32>,
}

const EMBEDDING: &str = "inputs.embedding.weight";

/// What the backward pass needs from the forward pass of a mini-batch.
pub(crate) struct ForwardCache {
    rows: usize,
    /// The input of each layer, then the network's output.
    activations: Vec<Vec<f32>>,
    /// The derivative of each hidden layer's activation, including its dropout mask.
    activation_derivatives: Vec<Vec<f32>>,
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
    input_offset: usize,
}

impl ForwardCache {
    /// The network's output, row-major.
    pub(crate) fn outputs(&self) -> &[f32] {
        self.activations.last().map_or(&[], Vec::as_slice)
    }
}

impl CpuMlp {
    /// Copies the parameters of a network.
    ///
    /// # Errors
    /// Its weights cannot be read.
    pub(crate) fn from_network(network: &Perceptron) -> Result<Self, UnitError> {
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
            Ok::<_, UnitError>(DenseLayer {
                paths,
                grad_weight: vec![0.0; weight.len()],
                weight,
                bias,
            })
        };
        let layers = (0..network.layers.len()).map(layer).collect::<Result<_, _>>()?;
        let embedding = weights.remove(EMBEDDING).map(|table| {
            let width = table.shape()[1];
            let inputs = &network.inputs;
            let rows: Vec<f32> = table.try_into_vec().map_err(UnitError::device)?;
            let starts = inputs.starts.clone();
            let gradient = vec![0.0; rows.len()];
            Ok::<_, UnitError>(Embedding { starts, dropout: inputs.dropout, width, rows, gradient })
        });
        let activation = network.activation;
        let dropout = network.dropout;
        Ok(Self { embedding: embedding.transpose()?, layers, activation, dropout })
    }

    /// The parameters of the network by path.
    pub(crate) fn into_weights(self) -> Tensors {
        let mut weights = Tensors::new();
        for DenseLayer { paths: [weight_path, bias_path], weight, bias, .. } in self.layers {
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
    pub(crate) fn forward(&self, examples: HostBatch, mode: &mut Mode) -> ForwardCache {
        let HostBatch { rows, numbers, categories, pixels } = examples;
        let mut embedded = Embedded::default();
        let mut embeddings = Vec::new();
        if let Some(embedding) = &self.embedding {
            (embeddings, embedded) = embedding.forward(&categories, mode);
            embedded.input_offset = numbers.len() / rows;
        }
        let mut values = vec![concat_columns([numbers, embeddings, pixels], rows)];
        let mut derivatives = Vec::new();
        for (at, layer) in self.layers.iter().enumerate() {
            let input = &values[at];
            let outputs = layer.bias.len();
            let mut output = Vec::new();
            let input = Matrix::new(input, input.len() / rows);
            append_product(input, Matrix::new(&layer.weight, outputs), &layer.bias, &mut output);
            if at + 1 < self.layers.len() {
                let mut derivative = self.activation.forward_with_derivative(&mut output);
                if let Some(factors) = mode.dropout_mask(output.len(), self.dropout) {
                    scale(&mut output, &factors);
                    scale(&mut derivative, &factors);
                }
                derivatives.push(derivative);
            }
            values.push(output);
        }
        ForwardCache { rows, activations: values, activation_derivatives: derivatives, embedded }
    }

    /// Backpropagates the gradient of the mean loss with respect to the outputs, and takes one
    /// optimizer step.
    pub(crate) fn backward_and_step(
        &mut self,
        cache: ForwardCache,
        mut gradient: Vec<f32>,
        optimizer: &mut Optimizer,
        lr_factor: f64,
    ) -> Result<(), UnitError> {
        let ForwardCache {
            rows,
            activations: mut values,
            activation_derivatives: mut derivatives,
            embedded,
        } = cache;
        values.pop();
        let mut bias_gradients = Vec::with_capacity(self.layers.len());
        for (layer, input) in self.layers.iter_mut().zip(values).rev() {
            let inputs = input.len() / rows;
            let outputs = layer.bias.len();
            let transposed = Matrix::new(&input, inputs).transposed();
            let grad_output = Matrix::new(&gradient, outputs);
            multiply(transposed, grad_output, &mut layer.grad_weight, outputs, false);
            bias_gradients.push(column_sums(&gradient, outputs));
            if let Some(derivative) = derivatives.pop() {
                let weight = Matrix::new(&layer.weight, outputs).transposed();
                let mut grad_input = Vec::new();
                append_product(grad_output, weight, &[], &mut grad_input);
                scale(&mut grad_input, &derivative);
                gradient = grad_input;
            }
        }
        if let (Some(embedding), Some(first)) = (&mut self.embedding, self.layers.first()) {
            let inputs = embedding.starts.len() * embedding.width;
            let outputs = first.bias.len();
            let weight = &first.weight[embedded.input_offset * outputs..][..inputs * outputs];
            let mut grad_inputs = Vec::new();
            let gradient = Matrix::new(&gradient, outputs);
            let weight = Matrix::new(weight, outputs).transposed();
            append_product(gradient, weight, &[], &mut grad_inputs);
            embedding.accumulate_gradient(&embedded, &grad_inputs);
        }
        let mut parameters = Vec::with_capacity(2 * self.layers.len() + 1);
        for (layer, grad_bias) in self.layers.iter_mut().zip(bias_gradients.iter_mut().rev()) {
            let [path, bias_path] = &layer.paths;
            parameters.push(ParamUpdate {
                path,
                weight: &mut layer.weight,
                gradient: &mut layer.grad_weight,
            });
            parameters.push(ParamUpdate {
                path: bias_path,
                weight: &mut layer.bias,
                gradient: grad_bias,
            });
        }
        if let Some(Embedding { rows, gradient: grad_table, .. }) = &mut self.embedding {
            parameters.push(ParamUpdate { path: EMBEDDING, weight: rows, gradient: grad_table });
        }
        optimizer.step_slices(parameters, lr_factor)?;
        if let Some(embedding) = &mut self.embedding {
            embedding.clear_gradient(&embedded);
        }
        Ok(())
    }
}

impl Embedding {
    /// The embeddings of these categories, concatenated.
    fn forward(&self, categories: &[i32], mode: &mut Mode) -> (Vec<f32>, Embedded) {
        let starts = self.starts.iter().cycle();
        let at = |(category, start): (&i32, &i64)| (i64::from(*category) + start) as usize;
        let rows: Vec<usize> = categories.iter().zip(starts).map(at).collect();
        let mut numbers = Vec::with_capacity(rows.len() * self.width);
        for row in &rows {
            numbers.extend_from_slice(&self.rows[row * self.width..][..self.width]);
        }
        let factors = mode.dropout_mask(numbers.len(), self.dropout);
        if let Some(factors) = &factors {
            scale(&mut numbers, factors);
        }
        (numbers, Embedded { rows, factors, input_offset: 0 })
    }

    fn accumulate_gradient(&mut self, embedded: &Embedded, gradient: &[f32]) {
        let width = self.width;
        for (at, row) in embedded.rows.iter().enumerate() {
            let here = at * width..(at + 1) * width;
            let sums = self.gradient[row * width..][..width].iter_mut();
            let pairs = sums.zip(&gradient[here.clone()]);
            match &embedded.factors {
                Some(factors) => {
                    for ((sum, dy), factor) in pairs.zip(&factors[here]) {
                        *sum += dy * factor;
                    }
                }
                None => {
                    for (sum, dy) in pairs {
                        *sum += dy;
                    }
                }
            }
        }
    }

    fn clear_gradient(&mut self, embedded: &Embedded) {
        for row in &embedded.rows {
            self.gradient[row * self.width..][..self.width].fill(0.0);
        }
    }
}

/// Concatenates row-major matrices column-wise.
fn concat_columns<const N: usize>(parts: [Vec<f32>; N], rows: usize) -> Vec<f32> {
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
