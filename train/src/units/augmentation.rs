//! Image augmentation: random translations and flips, drawn again for every training batch.

use crate::device::activity::{download, upload};
use crate::kernels::images::channels_last;
use crate::settings::Settings;
use crate::{Batch, Mode, UnitError};
use burn::tensor::{Tensor, TensorData};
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
        let [_, channels, height, width] = images.dims();
        let device = images.device();
        let shape = images.shape();
        let pixels: Vec<f32> =
            download(images).expect("a readable batch").try_into_vec().expect("images are numbers");
        let mut augmented = Vec::with_capacity(pixels.len());
        for image in pixels.chunks_exact(channels * height * width) {
            let mut below = |end| mode.below(end).unwrap_or_default();
            let down = below(2 * self.shift + 1);
            let right = below(2 * self.shift + 1);
            let is_mirrored = self.mirror && below(2) == 1;
            let from = |to: usize, moved: u32, length: usize| {
                (to + moved as usize).saturating_sub(self.shift as usize).min(length - 1)
            };
            for channel in image.chunks_exact(height * width) {
                for row in 0..height {
                    let row = &channel[from(row, down, height) * width..][..width];
                    let column = |to| if is_mirrored { width - 1 - to } else { to };
                    augmented.extend((0..width).map(|to| row[from(column(to), right, width)]));
                }
            }
        }
        upload(TensorData::new(augmented, shape), &device)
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
}
