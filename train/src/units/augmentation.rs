//! Image augmentation: random translations and flips, drawn again for every training batch.

use crate::device::activity::upload;
use crate::kernels::images::channels_last;
use crate::kernels::operation::is_on_cpu;
use crate::settings::Settings;
use crate::{Batch, Mode, UnitError};
use burn::tensor::{Int, Tensor, TensorData};
use wallaby_core::parameter::{Accepts, Parameter};

const SHIFT: &str = "Augmentation: maximum random translation in pixels, with edge padding.";
const MIRROR: &str = "Augmentation: random horizontal flip with probability 0.5.";

/// The augmentation settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Augmentation {
    shift: u32,
    mirror: bool,
}

impl Augmentation {
    pub(crate) fn parameters() -> [Parameter; 2] {
        [
            Parameter::new("shift", Accepts::Int { low: 0, high: 1024 }, 0, SHIFT),
            Parameter::new("mirror", Accepts::Bool, false, MIRROR),
        ]
    }

    /// Reads the settings from a configuration.
    pub(crate) fn from_settings(settings: Settings<'_>) -> Result<Self, UnitError> {
        Ok(Self { shift: settings.count("shift")? as u32, mirror: settings.flag("mirror")? })
    }

    /// Takes the images out of a batch as `[examples, height, width, channels]`, augmented if
    /// `mode` trains.
    pub(crate) fn take_from(self, batch: &mut Batch, mode: &mut Mode) -> Tensor<4> {
        let images = batch.image.take().expect("the network was built for images");
        channels_last(self.apply(images, mode))
    }

    /// Augments `[examples, channels, height, width]` if `mode` trains.
    fn apply(self, images: Tensor<4>, mode: &mut Mode) -> Tensor<4> {
        if !mode.is_training() || self == (Self { shift: 0, mirror: false }) {
            return images;
        }
        let sources = self.draw(images.dims(), mode);
        if is_on_cpu(&images) { sources.copy(images) } else { sources.gather(images) }
    }

    fn draw(self, [examples, _, height, width]: [usize; 4], mode: &mut Mode) -> Sources {
        let mut sources = Sources::default();
        for _ in 0..examples {
            let mut below = |end| mode.below(end).unwrap_or_default();
            let down = below(2 * self.shift + 1);
            let right = below(2 * self.shift + 1);
            let is_mirrored = self.mirror && below(2) == 1;
            let from = |to: usize, moved: u32, length: usize| {
                (to + moved as usize).saturating_sub(self.shift as usize).min(length - 1) as i32
            };
            let column = |to| if is_mirrored { width - 1 - to } else { to };
            sources.rows.extend((0..height).map(|to| from(to, down, height)));
            sources.columns.extend((0..width).map(|to| from(column(to), right, width)));
        }
        sources
    }
}

/// For each example, the original row of each augmented row, and the same for the columns.
#[derive(Default, Clone)]
struct Sources {
    rows: Vec<i32>,
    columns: Vec<i32>,
}

impl Sources {
    /// In host memory.
    fn copy(self, images: Tensor<4>) -> Tensor<4> {
        let shape @ [_, channels, height, width] = images.dims();
        let device = images.device();
        let pixels: Vec<f32> = images.into_data().try_into_vec().expect("images are numbers");
        let mut augmented = Vec::with_capacity(pixels.len());
        let sources = self.rows.chunks_exact(height).zip(self.columns.chunks_exact(width));
        for (image, (rows, columns)) in pixels.chunks_exact(channels * height * width).zip(sources)
        {
            for channel in image.chunks_exact(height * width) {
                for row in rows {
                    let row = &channel[*row as usize * width..][..width];
                    augmented.extend(columns.iter().map(|column| row[*column as usize]));
                }
            }
        }
        Tensor::from_data(TensorData::new(augmented, shape), &device)
    }

    /// On the images' device, without reading them back.
    fn gather(self, images: Tensor<4>) -> Tensor<4> {
        let shape @ [examples, _, height, width] = images.dims();
        let device = images.device();
        let indices = |values: Vec<i32>, sizes: [usize; 4]| {
            let flat = TensorData::new(values, [sizes.iter().product::<usize>()]);
            upload::<1, Int>(flat, &device).reshape(sizes).expand(shape)
        };
        images
            .gather(2, indices(self.rows, [examples, 1, height, 1]))
            .gather(3, indices(self.columns, [examples, 1, 1, width]))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use burn::tensor::Device;
    use std::collections::BTreeSet;
    use wallaby_core::seed::Seed;

    fn augmented(augmentation: Augmentation, mode: &mut Mode) -> BTreeSet<Vec<u32>> {
        let images = Tensor::<4>::from_data([[[[1.0, 2.0, 3.0]]]; 60], &Device::flex());
        let data = augmentation.apply(images, mode).into_data();
        let pixels: Vec<f32> = data.try_into_vec().unwrap();
        pixels.chunks(3).map(|row| row.iter().map(|pixel| *pixel as u32).collect()).collect()
    }

    #[test]
    fn images_are_shifted_and_flipped_only_while_training() {
        let mut training = Mode::training(Seed::of_study(1));
        let shift = Augmentation { shift: 1, mirror: false };
        let moved = [vec![1, 1, 2], vec![1, 2, 3], vec![2, 3, 3]];
        assert_eq!(augmented(shift, &mut training), moved.into());
        assert_eq!(augmented(shift, &mut Mode::evaluation()), [vec![1, 2, 3]].into());
        let mirror = Augmentation { shift: 0, mirror: true };
        assert_eq!(augmented(mirror, &mut training), [vec![1, 2, 3], vec![3, 2, 1]].into());
    }

    #[test]
    fn gathering_on_the_device_equals_copying_on_the_host() {
        let images =
            Tensor::<1, Int>::arange(0..240, &Device::flex()).float().reshape([6, 2, 4, 5]);
        let mut mode = Mode::training(Seed::of_study(1));
        let sources = Augmentation { shift: 2, mirror: true }.draw(images.dims(), &mut mode);
        assert_eq!(
            sources.clone().gather(images.clone()).into_data(),
            sources.copy(images).into_data()
        );
    }
}
