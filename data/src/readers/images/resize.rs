//! Resizes an image with a separable triangle (bilinear) filter, first horizontally and then
//! vertically. The filter widens when downscaling, which avoids aliasing. Source: Turkowski,
//! "Filters for common resampling tasks" (1990).

use crate::rows::ImageSize;

/// The filter taps of one output pixel: the first source pixel, and the weights from there on.
struct Share {
    first: usize,
    weights: Vec<f32>,
}

/// Resizes `pixels` from one size to another with the same number of channels.
pub(crate) fn resize(pixels: &[u8], from: ImageSize, to: ImageSize) -> Vec<u8> {
    let channels = to.channels as usize;
    let row = from.width as usize * channels;
    let across = shares(from.width as usize, to.width as usize);
    let narrow: Vec<f32> = pixels
        .chunks_exact(row)
        .flat_map(|row| across.iter().map(move |share| (row, share)))
        .flat_map(|(row, share)| {
            (0..channels).map(move |channel| {
                let old = row[share.first * channels + channel..].iter().step_by(channels);
                old.zip(&share.weights).map(|(old, weight)| f32::from(*old) * weight).sum::<f32>()
            })
        })
        .collect();
    let row = to.width as usize * channels;
    let mut resized = Vec::with_capacity(to.bytes());
    for share in shares(from.height as usize, to.height as usize) {
        let mut sums = vec![0.0; row];
        for (old, weight) in narrow[share.first * row..].chunks_exact(row).zip(&share.weights) {
            for (sum, old) in sums.iter_mut().zip(old) {
                *sum += old * weight;
            }
        }
        resized.extend(sums.iter().map(|sum: &f32| sum.round() as u8));
    }
    resized
}

/// The taps of each of `to` output pixels over a line of `from` source pixels.
fn shares(from: usize, to: usize) -> Vec<Share> {
    let scale = from as f32 / to as f32;
    let reach = scale.max(1.0);
    let share = |pixel: usize| {
        let centre = (pixel as f32 + 0.5) * scale;
        let first = (centre - reach).max(0.0) as usize;
        let last = ((centre + reach).ceil() as usize).min(from);
        let weight = |old: usize| (1.0 - (old as f32 + 0.5 - centre).abs() / reach).max(0.0);
        let weights: Vec<f32> = (first..last).map(weight).collect();
        let sum: f32 = weights.iter().sum();
        Share { first, weights: weights.iter().map(|weight| weight / sum).collect() }
    };
    (0..to).map(share).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(height: u32, width: u32, channels: u32) -> ImageSize {
        ImageSize { height, width, channels }
    }

    #[test]
    fn one_colour_stays_what_it_is_in_every_size() {
        for (height, width) in [(1, 1), (3, 7), (50, 2), (64, 64)] {
            let resized = resize(&[9, 99, 199].repeat(20), size(4, 5, 3), size(height, width, 3));
            assert_eq!(resized, [9, 99, 199].repeat((height * width) as usize));
        }
    }

    #[test]
    fn a_smaller_image_has_the_means_of_the_larger() {
        let halves = [0, 0, 0, 0, 200, 200, 200, 200].repeat(8);
        let resized = resize(&halves, size(8, 8, 1), size(2, 2, 1));
        assert_eq!(resized, [29, 171, 29, 171]);
    }
}
