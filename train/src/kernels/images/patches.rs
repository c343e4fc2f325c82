//! The patches that a convolution reads: their zero padding, their offsets, and col2im.
//!
//! Source: Chellapilla et al., High Performance Convolutional Neural Networks for Document Processing
//! (2006), section 3.

use super::pooling;
use crate::kernels::vector::{add, vectorized};
use std::ops::Range;

/// The number of patches in a group of examples, unless a single example has more.
const GROUP: usize = 1024;

/// Where the patches of a group of examples lie in its padded copy, which is small enough to stay cached.
#[derive(Debug, Clone, Copy)]
pub(super) struct Patches {
    /// The shape of the unpadded images.
    pub(super) shape: [usize; 4],
    /// The kernel's height and width.
    pub(super) side: usize,
    pub(super) stride: usize,
    /// Padding above and to the left; the rest of `side - 1` is below and to the right.
    pub(super) before: usize,
}

impl Patches {
    /// The shape of an output with `channels` channels.
    pub(super) fn output(self, channels: usize) -> [usize; 4] {
        let [examples, height, width, _] = self.shape;
        [examples, height.div_ceil(self.stride), width.div_ceil(self.stride), channels]
    }

    /// Values in one row of a patch, which are contiguous.
    pub(super) fn run(self) -> usize {
        self.side * self.shape[3]
    }

    /// Values in a patch.
    pub(super) fn size(self) -> usize {
        self.side * self.run()
    }

    /// Values in a padded row of an image.
    pub(super) fn line(self) -> usize {
        (self.shape[2] + self.side - 1) * self.shape[3]
    }

    /// Values in a padded image.
    fn image(self) -> usize {
        (self.shape[1] + self.side - 1) * self.line()
    }

    /// Examples in a group; the last one of a batch may have fewer.
    fn group(self) -> usize {
        let [examples, height, width, _] = self.output(1);
        (GROUP / (height * width)).clamp(1, examples)
    }

    /// Zeros for a padded group.
    pub(super) fn zeros(self) -> Vec<f32> {
        vec![0.0; self.group() * self.image()]
    }

    /// The groups of a batch, each with its part of `starts`.
    pub(super) fn groups<'a>(
        self,
        images: &'a [f32],
        starts: &'a [usize],
    ) -> impl Iterator<Item = (&'a [f32], &'a [usize])> {
        let size = images.len() / self.shape[0];
        let patches = starts.len() / self.group();
        let with_starts = move |group: &'a [f32]| (group, &starts[..group.len() / size * patches]);
        images.chunks(self.group() * size).map(with_starts)
    }

    /// Where each unpadded row of `group` lies in the padded group.
    fn rows(self, group: &[f32]) -> impl Iterator<Item = Range<usize>> {
        let [_, height, width, channels] = self.shape;
        let corner = self.before * (self.line() + channels);
        let start = move |row| row / height * self.image() + row % height * self.line() + corner;
        (0..group.len() / (width * channels))
            .map(start)
            .map(move |offset| offset..offset + width * channels)
    }

    /// The padded group: a copy in `padded`, whose padding stays as it is, unless none is needed.
    pub(super) fn pad<'a>(self, group: &'a [f32], padded: &'a mut [f32]) -> &'a [f32] {
        if self.side == 1 {
            return group;
        }
        for (to, row) in self.rows(group).zip(group.chunks_exact(self.shape[2] * self.shape[3])) {
            padded[to].copy_from_slice(row);
        }
        padded
    }

    /// Appends what `padded` has in the place of `group` to `images`.
    pub(super) fn crop(self, group: &[f32], padded: &[f32], images: &mut Vec<f32>) {
        for row in self.rows(group) {
            images.extend_from_slice(&padded[row]);
        }
    }

    /// Where each patch of a group starts, in the order of the output. If `pooled`, the four patches of each
    /// pooling window follow each other.
    pub(super) fn starts(self, pooled: bool) -> Vec<usize> {
        let [_, height, width, _] = self.output(1);
        let start = |(row, column)| self.stride * (row * self.line() + column * self.shape[3]);
        let image_starts: Vec<usize> = match pooled {
            true => pooling::windows(height, width).flatten().map(start).collect(),
            false => (0..height * width).map(|at| start((at / width, at % width))).collect(),
        };
        let example_starts =
            |example| image_starts.iter().map(move |start| example * self.image() + start);
        (0..self.group()).flat_map(example_starts).collect()
    }

    /// Where each value of a patch lies, from its start.
    pub(super) fn taps(self) -> Vec<usize> {
        (0..self.side).flat_map(|row| (row * self.line()..).take(self.run())).collect()
    }

    /// Adds the rows of `matrix` to the patches at `starts`.
    pub(super) fn scatter(self, matrix: &[f32], starts: &[usize], padded: &mut [f32]) {
        let run = self.run();
        let line = self.line();
        vectorized(
            #[inline(always)]
            || {
                for (start, patch) in starts.iter().zip(matrix.chunks_exact(self.size())) {
                    for (row, values) in patch.chunks_exact(run).enumerate() {
                        add(&mut padded[start + row * line..][..run], values);
                    }
                }
            },
        );
    }
}
