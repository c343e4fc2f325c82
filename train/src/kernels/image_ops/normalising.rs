//! Normalisation of each channel over all pixels of a mini-batch, `[channels, examples, height, width]`, and
//! its slopes: a few passes over memory.
//!
//! Source: Ioffe and Szegedy, Batch Normalization (ICML 2015), section 3.

use super::{Raw, numbers, plain, tensor};
use burn::backend::TensorMetadata;

/// So many numbers are added side by side, whatever the processor can do: the sums are the same everywhere.
const LANES: usize = 16;

/// So many numbers are added in single precision.
const TOGETHER: usize = 256 * LANES;

/// The mean and the variance of each channel, `[2, channels]`.
pub(super) fn moments(images: &Raw) -> Raw {
    let images = images.to_contiguous();
    let [channels, length] = channels(&images);
    let all = plain(&images);
    let (mut means, mut variances) = (Vec::new(), Vec::new());
    for pixels in all.chunks_exact(length) {
        let mean = (sums(pixels, pixels, |it, _| [it, 0.0])[0] / length as f64) as f32;
        let [squares, _] = sums(pixels, pixels, |it, _| [(it - mean) * (it - mean), 0.0]);
        means.push(mean);
        variances.push((squares / length as f64) as f32);
    }
    means.extend(variances);
    tensor(means, [2, channels])
}

/// What a normalisation was given: images, their moments, the scale of each channel.
#[derive(Debug, Clone)]
pub(super) struct Normalised {
    pub(super) images: Raw,
    pub(super) moments: Raw,
    pub(super) gamma: Raw,
    pub(super) epsilon: f32,
}

impl Normalised {
    /// For each channel its mean, one over its deviation, and its scale.
    fn channels(&self) -> Vec<[f32; 3]> {
        let (moments, gamma) = (numbers(self.moments.clone()), numbers(self.gamma.clone()));
        let (means, variances) = moments.split_at(gamma.len());
        let channels = means.iter().zip(variances).zip(gamma);
        channels.map(|((m, v), gamma)| [*m, 1.0 / (v + self.epsilon).sqrt(), gamma]).collect()
    }

    /// The normalised images, with `beta` added to each channel.
    pub(super) fn answers(&self, beta: Raw) -> Raw {
        let shape = self.images.shape().dims::<4>();
        let [_, length] = channels(&self.images);
        let mut images = numbers(self.images.clone());
        let each = self.channels().into_iter().zip(numbers(beta));
        for (pixels, ([mean, root, gamma], beta)) in images.chunks_exact_mut(length).zip(each) {
            let scale = gamma * root;
            pixels.iter_mut().for_each(|pixel| *pixel = (*pixel - mean) * scale + beta);
        }
        tensor(images, shape)
    }

    /// The slopes of the images, of the scales and of what is added, from those of the answers.
    pub(super) fn slopes(&self, slopes: Raw) -> [Raw; 3] {
        let shape = self.images.shape().dims::<4>();
        let [count, length] = channels(&self.images);
        let images = self.images.to_contiguous();
        let images = plain(&images).chunks_exact(length);
        let mut all = numbers(slopes);
        let (mut of_gamma, mut of_beta) = (Vec::new(), Vec::new());
        let each = images.zip(self.channels());
        for (slopes, (pixels, [mean, root, gamma])) in all.chunks_exact_mut(length).zip(each) {
            let [sum, product] = sums(slopes, pixels, |slope, it| [slope, slope * (it - mean)]);
            let product = product as f32 * root;
            of_gamma.push(product);
            of_beta.push(sum as f32);
            let (sum, product) = (sum as f32 / length as f32, product * root / length as f32);
            for (slope, pixel) in slopes.iter_mut().zip(pixels) {
                *slope = (*slope - sum - (pixel - mean) * product) * (gamma * root);
            }
        }
        [tensor(all, shape), tensor(of_gamma, [count]), tensor(of_beta, [count])]
    }
}

/// How many channels there are, and of how many pixels.
fn channels(images: &Raw) -> [usize; 2] {
    let [channels, examples, height, width] = images.shape().dims();
    [channels, examples * height * width]
}

/// Sums of what `each` makes of pairs of numbers.
fn sums(left: &[f32], right: &[f32], each: impl Fn(f32, f32) -> [f32; 2]) -> [f64; 2] {
    let mut total = [0.0; 2];
    for (left, right) in left.chunks(TOGETHER).zip(right.chunks(TOGETHER)) {
        let mut lanes = [[0.0; LANES]; 2];
        let ((left, left_rest), (right, right_rest)) =
            (left.as_chunks::<LANES>(), right.as_chunks::<LANES>());
        for (left, right) in left.iter().zip(right) {
            add(&mut lanes, left, right, &each);
        }
        add(&mut lanes, left_rest, right_rest, &each);
        for (total, lanes) in total.iter_mut().zip(lanes) {
            *total += lanes.into_iter().map(f64::from).sum::<f64>();
        }
    }
    total
}

#[inline(always)]
fn add(
    [first, second]: &mut [[f32; LANES]; 2],
    left: &[f32],
    right: &[f32],
    each: &impl Fn(f32, f32) -> [f32; 2],
) {
    let pairs = left.iter().zip(right);
    for ((first, second), (left, right)) in first.iter_mut().zip(second).zip(pairs) {
        let [one, other] = each(*left, *right);
        *first += one;
        *second += other;
    }
}
