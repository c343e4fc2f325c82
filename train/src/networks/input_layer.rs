//! The first layer of a network that takes any data: concatenates all inputs of an example into one
//! vector.

use crate::{Batch, Mode};
use burn::module::Module;
use burn::nn::{Embedding, EmbeddingConfig};
use burn::tensor::{Device, Int, Tensor};
use wallaby_data::Inputs;

/// Concatenates the numeric features, the embeddings of the categories, and the pixels. All
/// categorical columns share one table, each with its own rows. With only numeric features it is
/// the identity and has no weights.
///
/// Source of the embedding: Guo and Berkhahn, Entity Embeddings of Categorical Variables (2016),
/// section 3.
#[derive(Debug, Module)]
pub struct InputLayer {
    embedding: Option<Embedding>,
    /// The offset of each column's rows in the table, repeated for each step.
    #[module(skip)]
    pub(crate) starts: Vec<i64>,
    #[module(skip)]
    width: usize,
    #[module(skip)]
    pub(crate) dropout: f64,
}

impl InputLayer {
    /// A layer for the inputs of a problem. `embedding` is the embedding dimension, at least 1.
    pub fn new(inputs: &Inputs, embedding: usize, device: &Device) -> Self {
        let step = inputs.width();
        let steps = inputs.steps.max(1) as usize;
        let mut classes = 0;
        let starts = inputs.categories.iter().map(|column| {
            classes += i64::from(column.classes);
            classes - i64::from(column.classes)
        });
        let starts = starts.collect::<Vec<_>>().repeat(steps);
        let table = EmbeddingConfig::new(classes as usize, embedding);
        Self {
            embedding: (!starts.is_empty()).then(|| table.init(device)),
            starts,
            width: steps * (step.numbers + step.categories * embedding + step.pixels),
            dropout: 0.0,
        }
    }

    /// Sets the dropout rate of the embeddings, in [0, 1).
    pub fn with_dropout(self, dropout: f64) -> Self {
        Self { dropout, ..self }
    }

    /// The output width.
    pub fn width(&self) -> usize {
        self.width
    }

    /// `[rows, width]`.
    pub fn forward(&self, batch: Batch, mode: &mut Mode) -> Tensor<2> {
        let Batch { numbers, categories, image } = batch;
        let categories = self.embedding.as_ref().zip(categories);
        let categories = categories.map(|(table, ids)| self.embed(table, ids, mode));
        let image = image.map(|image| image.flatten(1, 3));
        let mut inputs: Vec<_> = [numbers, categories, image].into_iter().flatten().collect();
        if inputs.len() == 1 { inputs.remove(0) } else { Tensor::cat(inputs, 1) }
    }

    fn embed(&self, table: &Embedding, ids: Tensor<2, Int>, mode: &mut Mode) -> Tensor<2> {
        #[cfg(feature = "gpu-common")]
        if crate::kernels::gpu::holds(&table.weight.val()) {
            // Each step repeats the starts of the first.
            let columns = self.starts.windows(2).take_while(|pair| pair[0] < pair[1]).count() + 1;
            let starts = &self.starts[..columns];
            let embedded = crate::kernels::gpu::embedding::embed(table.weight.val(), ids, starts);
            return mode.dropout(embedded, self.dropout);
        }
        let starts = Tensor::<1, Int>::from_data(self.starts.as_slice(), &ids.device());
        let embedded = table.forward(ids + starts.unsqueeze());
        mode.dropout(embedded.flatten(1, 2), self.dropout)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::networks::weights;
    use burn::tensor::TensorData;
    use wallaby_data::Category;

    #[test]
    fn each_column_has_rows_of_its_own_in_one_table() {
        let column = |classes| Category { name: String::new(), classes };
        let inputs =
            Inputs { categories: vec![column(2), column(3)], steps: 2, ..Inputs::default() };
        let device = Device::flex();
        let layer = InputLayer::new(&inputs, 1, &device);
        let table = TensorData::new(vec![0.0f32, 1.0, 2.0, 3.0, 4.0], [5, 1]);
        let layer = weights::load(layer, [("embedding.weight".to_owned(), table)].into());
        let categories = Some(Tensor::from_data([[1, 0, 0, 2]], &device));
        let batch = Batch { numbers: None, categories, image: None };
        let output = layer.forward(batch, &mut Mode::evaluation()).into_data();
        assert_eq!(output.shape().as_slice(), [1, layer.width()]);
        assert_eq!(output.as_slice::<f32>().unwrap(), [1.0, 2.0, 0.0, 4.0]);
    }

    #[test]
    fn numbers_alone_need_no_weights() {
        let inputs = Inputs::from_numbers(vec!["a".to_owned(), "b".to_owned()]);
        let layer = InputLayer::new(&inputs, 8, &Device::flex());
        assert_eq!(layer.width(), 2);
        assert!(weights::param_infos(&layer).is_empty());
    }
}
