//! Resizes an image with a separable triangle (bilinear) filter, first horizontally and then
//! vertically. The filter widens when downscaling, which avoids aliasing. Source: Turkowski,
//! "Filters for common resampling tasks" (1990).

use crate::rows::ImageSize;

/// The filter taps of one output pixel: the first source pixel, and the weights from there on.
struct FilterTaps {
    first: usize,
    weights: Vec<f32>,
}

/// Resizes `pixels` from one size to another with the same number of channels.
pub(crate) fn resize(pixels: &[u8], from: ImageSize, to: ImageSize) -> Vec<u8> {
    let channels = to.channels as usize;
    let row = from.width as usize * channels;
    let across = filter_taps(from.width as usize, to.width as usize);
    let narrow: Vec<f32> = pixels
        .chunks_exact(row)
        .flat_map(|row| across.iter().map(move |taps| (row, taps)))
        .flat_map(|(row, taps)| {
            (0..channels).map(move |channel| {
                let old = row[taps.first * channels + channel..].iter().step_by(channels);
                old.zip(&taps.weights).map(|(old, weight)| f32::from(*old) * weight).sum::<f32>()
            })
        })
        .collect();
    let row = to.width as usize * channels;
    let mut resized = Vec::with_capacity(to.bytes());
    for taps in filter_taps(from.height as usize, to.height as usize) {
        let mut sums = vec![0.0; row];
        for (old, weight) in narrow[taps.first * row..].chunks_exact(row).zip(&taps.weights) {
            for (sum, old) in sums.iter_mut().zip(old) {
                *sum += old * weight;
            }
        }
        resized.extend(sums.iter().map(|sum: &f32| sum.round() as u8));
    }
    resized
}

/// The taps of each of `to` output pixels over a line of `from` source pixels.
fn filter_taps(from: usize, to: usize) -> Vec<FilterTaps> {
    let scale = from as f32 / to as f32;
    let support = scale.max(1.0);
    let taps = |pixel: usize| {
        let centre = (pixel as f32 + 0.5) * scale;
        let first = (centre - support).max(0.0) as usize;
        let last = ((centre + support).ceil() as usize).min(from);
        let weight = |old: usize| (1.0 - (old as f32 + 0.5 - centre).abs() / support).max(0.0);
        let weights: Vec<f32> = (first..last).map(weight).collect();
        let sum: f32 = weights.iter().sum();
        FilterTaps { first, weights: weights.iter().map(|weight| weight / sum).collect() }
    };
    (0..to).map(taps).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn size(height: u32, width: u32, channels: u32) -> ImageSize {
        ImageSize { height, width, channels }
    }

    #[test]
    fn constant_colour_is_preserved_at_every_size() {
        for (height, width) in [(1, 1), (3, 7), (50, 2), (64, 64)] {
            let resized = resize(&[9, 99, 199].repeat(20), size(4, 5, 3), size(height, width, 3));
            assert_eq!(resized, [9, 99, 199].repeat((height * width) as usize));
        }
    }

    #[test]
    fn downscaling_averages_the_source_pixels() {
        let halves = [0, 0, 0, 0, 200, 200, 200, 200].repeat(8);
        let resized = resize(&halves, size(8, 8, 1), size(2, 2, 1));
        assert_eq!(resized, [29, 171, 29, 171]);
    }
}
