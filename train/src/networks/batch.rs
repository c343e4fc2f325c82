//! Gathers a mini-batch from a partition into tensors, one for each input type. Assumes that the
//! partition was checked, except for its categories.

use crate::UnitError;
use crate::device::activity::upload;
use crate::units::partition_check::check_categories;
use burn::tensor::kind::Basic;
use burn::tensor::{Device, Int, Tensor, TensorData};
use pulp::{Arch, NullaryFnOnce};
use wallaby_data::{Image, Inputs, PartitionRows};

/// A mini-batch in host memory, row-major. Input types that the problem lacks are empty.
pub(crate) struct HostBatch {
    pub(crate) rows: usize,
    pub(crate) numbers: Vec<f32>,
    pub(crate) categories: Vec<i32>,
    pub(crate) pixels: Vec<f32>,
}

impl HostBatch {
    /// Gathers these examples of a partition.
    ///
    /// # Errors
    /// The rows cannot be read, or have an out-of-range category.
    pub(crate) fn gather(
        partition: &dyn PartitionRows,
        inputs: &Inputs,
        examples: &[usize],
    ) -> Result<Self, UnitError> {
        let width = partition.width();
        let rows = examples.len();
        let steps = rows * partition.steps();
        let mut numbers = Vec::with_capacity(steps * width.numbers);
        if width.numbers > 0 {
            partition.numbers(examples, &mut |values| numbers.extend_from_slice(values))?;
        }
        let mut categories = Vec::with_capacity(steps * width.categories);
        if width.categories > 0 {
            partition.categories(examples, &mut |values| categories.extend_from_slice(values))?;
            check_categories(inputs, &categories)?;
        }
        let mut pixels = Vec::new();
        if let Some(image) = inputs.image {
            pixels.reserve_exact(steps * image.size.bytes());
            partition.pixels(examples, &mut |values| add_images(values, image, &mut pixels))?;
        }
        Ok(Self { rows, numbers, categories, pixels })
    }
}

/// A mini-batch, with a tensor for each input type that the problem has. The steps of an example
/// are concatenated in order.
///
/// [`crate::InputLayer`] turns any batch into one matrix.
#[derive(Debug, Clone)]
pub struct Batch {
    /// `[rows, steps × numbers]`.
    pub numbers: Option<Tensor<2>>,
    /// `[rows, steps × categories]`, each counted from 0 in its own column.
    pub categories: Option<Tensor<2, Int>>,
    /// `[rows, steps × channels, height, width]`, standardised over all images.
    pub image: Option<Tensor<4>>,
}

impl Batch {
    /// Gathers these examples of a partition onto `device`.
    ///
    /// # Errors
    /// The rows cannot be read, or have an out-of-range category.
    pub(crate) fn gather(
        partition: &dyn PartitionRows,
        inputs: &Inputs,
        examples: &[usize],
        device: &Device,
    ) -> Result<Self, UnitError> {
        let HostBatch { rows, numbers, categories, pixels } =
            HostBatch::gather(partition, inputs, examples)?;
        let width = partition.width();
        let steps = partition.steps();
        let numbers = (width.numbers > 0).then(|| {
            let shape = [rows, steps * width.numbers];
            upload(TensorData::new(numbers, shape), device)
        });
        let categories = (width.categories > 0).then(|| {
            let shape = [rows, steps * width.categories];
            upload(TensorData::new(categories, shape), device)
        });
        let image = inputs.image.map(|image| {
            let [channels, height, width] =
                [image.size.channels, image.size.height, image.size.width]
                    .map(|size| size as usize);
            let shape = [rows, steps * channels, height, width];
            upload(TensorData::new(pixels, shape), device)
        });
        Ok(Self { numbers, categories, image })
    }

    /// Concatenates batches of one problem that have `rows` examples in all. It holds one of them
    /// at a time.
    pub(crate) fn concat(
        batches: impl Iterator<Item = Result<Self, UnitError>>,
        rows: usize,
    ) -> Result<Self, UnitError> {
        /// Writes `part` from row `start` on, and returns its number of rows.
        fn place<const D: usize, K: Basic>(
            all: &mut Option<Tensor<D, K>>,
            part: Option<Tensor<D, K>>,
            [start, rows]: [usize; 2],
        ) -> usize {
            let Some(part) = part else { return 0 };
            let mut shape = part.dims();
            let count = std::mem::replace(&mut shape[0], rows);
            // Allocated flat, since CUDA would pad each row of a matrix.
            let empty = || Tensor::<1, K>::empty([shape.iter().product::<usize>()], &part.device());
            let target = all.take().unwrap_or_else(|| empty().reshape(shape));
            *all = Some(target.slice_assign(start..start + count, part));
            count
        }
        let mut all = Self { numbers: None, categories: None, image: None };
        let mut start = 0;
        for batch in batches {
            let Self { numbers, categories, image } = batch?;
            start += place(&mut all.numbers, numbers, [start, rows])
                .max(place(&mut all.categories, categories, [start, rows]))
                .max(place(&mut all.image, image, [start, rows]));
        }
        Ok(all)
    }

    /// Selects these examples, on the batch's device.
    pub(crate) fn select(&self, examples: &[usize]) -> Self {
        fn some<const D: usize, K: Basic>(
            all: &Option<Tensor<D, K>>,
            examples: &[i32],
        ) -> Option<Tensor<D, K>> {
            let all = all.as_ref()?;
            let indices = TensorData::new(examples.to_vec(), [examples.len()]);
            Some(all.clone().select(0, upload(indices, &all.device())))
        }
        let examples: Vec<i32> = examples.iter().map(|example| *example as i32).collect();
        Self {
            numbers: some(&self.numbers, &examples),
            categories: some(&self.categories, &examples),
            image: some(&self.image, &examples),
        }
    }

    /// Step `at` of each example, where examples have `steps` steps.
    pub fn step(&self, at: usize, steps: usize) -> Self {
        Self {
            numbers: self.numbers.as_ref().map(|all| part(all, at, steps)),
            categories: self.categories.as_ref().map(|all| part(all, at, steps)),
            image: self.image.as_ref().map(|all| part(all, at, steps)),
        }
    }

    /// Reshapes the batch so that each step is its own row, example by example.
    pub fn unfolded(self, steps: usize) -> Self {
        let each = |[rows, width]: [usize; 2]| [rows * steps, width / steps];
        let numbers = self.numbers.map(|all| {
            let shape = each(all.dims());
            all.reshape(shape)
        });
        let categories = self.categories.map(|all| {
            let shape = each(all.dims());
            all.reshape(shape)
        });
        let image = self.image.map(|all| {
            let [rows, channels, height, width] = all.dims();
            all.reshape([rows * steps, channels / steps, height, width])
        });
        Self { numbers, categories, image }
    }
}

/// Slice `at` of `parts` equal slices along the second axis.
fn part<const D: usize, K: Basic>(all: &Tensor<D, K>, at: usize, parts: usize) -> Tensor<D, K> {
    let length = all.dims()[1] / parts;
    all.clone().narrow(1, at * length, length)
}

/// Appends the images of an example as standardised, channels-first floats. Scaling on the fly is
/// faster than copying floats, which are four times as large.
fn add_images(pixels: &[u8], image: Image, gathered: &mut Vec<f32>) {
    let channels = image.size.channels as usize;
    let scale = 1.0 / image.deviation;
    let scaled = |byte: &u8| (f32::from(*byte) - image.mean) * scale;
    if channels == 1 {
        let start = gathered.len();
        gathered.resize(start + pixels.len(), 0.0);
        let to = &mut gathered[start..];
        return Arch::new().dispatch(Scaling { pixels, mean: image.mean, scale, to });
    }
    for step in pixels.chunks_exact(image.size.bytes()) {
        for channel in 0..channels {
            gathered.extend(step[channel..].iter().step_by(channels).map(scaled));
        }
    }
}

/// Standardises bytes into floats with SIMD.
struct Scaling<'a> {
    pixels: &'a [u8],
    mean: f32,
    scale: f32,
    to: &'a mut [f32],
}

impl NullaryFnOnce for Scaling<'_> {
    type Output = ();

    #[inline(always)]
    fn call(self) {
        for (to, pixel) in self.to.iter_mut().zip(self.pixels) {
            *to = (f32::from(*pixel) - self.mean) * self.scale;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_data::{Category, ImageSize, Partition, Target, Width};

    fn floats<const D: usize>(tensor: Option<Tensor<D>>) -> (Vec<usize>, Vec<f32>) {
        let data = tensor.unwrap().into_data();
        (data.shape().as_slice().to_vec(), data.try_into_vec().unwrap())
    }

    /// Three examples of two steps; each step has two numbers, a category and an image of two
    /// pixels with two channels.
    fn sequence() -> (Inputs, Partition) {
        let size = ImageSize { height: 1, width: 2, channels: 2 };
        let inputs = Inputs {
            numbers: vec!["a".to_owned(), "b".to_owned()],
            categories: vec![Category { name: "c".to_owned(), classes: 9 }],
            image: Some(Image { size, mean: 1.0, deviation: 2.0 }),
            steps: 2,
        };
        let partition = Partition {
            width: Width { numbers: 2, categories: 1, pixels: 4 },
            steps: 2,
            starts: vec![0, 1, 2],
            numbers: (0..8).map(|number| number as f32).collect(),
            categories: vec![5, 6, 7, 8],
            pixels: (0..16).map(|pixel| 2 * pixel + 1).collect(),
            target: Target::Classes(vec![0; 3]),
        };
        (inputs, partition)
    }

    #[test]
    fn steps_of_an_example_are_concatenated() {
        let (inputs, partition) = sequence();
        let device = Device::flex();
        let batch = Batch::gather(&partition, &inputs, &[2, 0], &device).unwrap();
        let numbers = vec![4.0, 5.0, 6.0, 7.0, 0.0, 1.0, 2.0, 3.0];
        assert_eq!(floats(batch.numbers), (vec![2, 4], numbers));
        let categories = batch.categories.unwrap().into_data();
        assert_eq!(categories.iter::<i64>().collect::<Vec<_>>(), [7, 8, 5, 6]);
        let image = [8, 10, 9, 11, 12, 14, 13, 15, 0, 2, 1, 3, 4, 6, 5, 7];
        assert_eq!(
            floats(batch.image),
            (vec![2, 4, 1, 2], image.map(|value| value as f32).to_vec())
        );
    }

    #[test]
    fn a_step_is_taken_alone_or_unfolded_with_the_others() {
        let (inputs, partition) = sequence();
        let batch = Batch::gather(&partition, &inputs, &[2, 0], &Device::flex()).unwrap();
        assert_eq!(floats(batch.step(1, 2).numbers), (vec![2, 2], vec![6.0, 7.0, 2.0, 3.0]));
        let image = vec![12.0, 14.0, 13.0, 15.0, 4.0, 6.0, 5.0, 7.0];
        assert_eq!(floats(batch.step(1, 2).image), (vec![2, 2, 1, 2], image));
        let each = batch.unfolded(2);
        let numbers = vec![4.0, 5.0, 6.0, 7.0, 0.0, 1.0, 2.0, 3.0];
        assert_eq!(floats(each.numbers), (vec![4, 2], numbers));
        assert_eq!(floats(each.image).0, [4, 2, 1, 2]);
    }

    #[test]
    fn a_grey_image_keeps_the_order_of_its_pixels() {
        let size = ImageSize { height: 2, width: 2, channels: 1 };
        let image = Image { size, mean: 2.0, deviation: 0.5 };
        let mut gathered = Vec::new();
        add_images(&[1, 2, 3, 4], image, &mut gathered);
        assert_eq!(gathered, [-2.0, 0.0, 2.0, 4.0]);
    }

    #[test]
    fn out_of_range_category_is_rejected() {
        let (mut inputs, partition) = sequence();
        let gather =
            |inputs: &Inputs| Batch::gather(&partition, inputs, &[0, 2], &Device::flex()).map(drop);
        assert_eq!(gather(&inputs), Ok(()));
        inputs.categories[0].classes = 8;
        let error = gather(&inputs).unwrap_err().to_string();
        assert_eq!(error, "the partition has category 8 in c, expected 0 to below 8");
    }

    #[test]
    fn absent_input_types_have_no_tensor() {
        let partition = Partition::from_numbers(1, vec![1.0, 2.0], Target::Values(vec![0.0; 2]));
        let inputs = Inputs::from_numbers(vec!["a".to_owned()]);
        let batch = Batch::gather(&partition, &inputs, &[0, 1], &Device::flex()).unwrap();
        assert_eq!(floats(batch.numbers), (vec![2, 1], vec![1.0, 2.0]));
        assert!(batch.categories.is_none() && batch.image.is_none());
    }
}
