//! Poolings of images: of each 2 × 2 pixels the greatest one.

use super::Raw;
use burn::backend::TensorMetadata;
use pulp::{Arch, NullaryFnOnce};

/// The pooling of images of a height and width. Each place gets the greatest of its pixels, and the number
/// of that one.
pub(super) struct Pooling<'a> {
    pub(super) shape: [usize; 4],
    pub(super) pixels: &'a [f32],
    pub(super) greatest: &'a mut [f32],
    pub(super) which: &'a mut [u32],
}

impl Pooling<'_> {
    /// What becomes of images of this shape.
    pub(super) fn shape([channels, examples, height, width]: [usize; 4]) -> [usize; 4] {
        [channels, examples, height / height.min(2), width / width.min(2)]
    }

    pub(super) fn run(self) {
        run(self.shape, self);
    }
}

impl<const WIDE: usize> NullaryFnOnce for Wide<Pooling<'_>, WIDE> {
    type Output = ();

    /// Of each pair of lines first the greater pixels, then of these the greater of each pair: that makes
    /// long loops, of which processors do many rounds at once.
    #[inline(always)]
    fn call(self) {
        let Pooling { shape: [_, _, height, width], pixels, greatest, which } = self.0;
        let (high, columns) = (height.min(2), width / WIDE);
        let (rows, wide) = (height / high, columns * WIDE);
        let (mut greater, mut lower_ones) = (vec![0.0; rows * wide], vec![0; rows * wide]);
        let images = greatest.chunks_exact_mut(rows * columns);
        let images = images.zip(which.chunks_exact_mut(rows * columns));
        for ((greatest, which), image) in images.zip(pixels.chunks_exact(height * width)) {
            for row in 0..rows {
                let upper = &image[row * high * width..][..wide];
                let lower = &image[(row * high + high - 1) * width..][..wide];
                let greater = &mut greater[row * wide..][..wide];
                let lower_ones = &mut lower_ones[row * wide..][..wide];
                for at in 0..wide {
                    let is_lower = is_greater(lower[at], upper[at]);
                    greater[at] = if is_lower { lower[at] } else { upper[at] };
                    lower_ones[at] = if is_lower { 2 } else { 0 };
                }
            }
            let greater = &greater.as_chunks::<WIDE>().0[..greatest.len()];
            let lower_ones = &lower_ones.as_chunks::<WIDE>().0[..greatest.len()];
            let which = &mut which[..greatest.len()];
            for at in 0..greatest.len() {
                let (left, right) = (greater[at][0], greater[at][WIDE - 1]);
                let is_right = is_greater(right, left);
                greatest[at] = if is_right { right } else { left };
                which[at] = if is_right { lower_ones[at][WIDE - 1] + 1 } else { lower_ones[at][0] };
            }
        }
    }
}

/// What is no number counts as greater: it stays to be seen.
#[inline(always)]
fn is_greater(one: f32, other: f32) -> bool {
    (one > other) | one.is_nan()
}

/// Work on images of a width that is known when this is compiled.
struct Wide<T, const WIDE: usize>(T);

/// Does work on images of this shape with all that the processor can do.
fn run<T>([_, _, _, width]: [usize; 4], work: T)
where
    Wide<T, 1>: NullaryFnOnce<Output = ()>,
    Wide<T, 2>: NullaryFnOnce<Output = ()>,
{
    match width {
        1 => Arch::new().dispatch(Wide::<_, 1>(work)),
        _ => Arch::new().dispatch(Wide::<_, 2>(work)),
    }
}

/// The greatest pixels, and which of its four each of them was.
pub(super) fn pooled(images: Raw) -> (Vec<f32>, Vec<u32>) {
    let shape = images.shape().dims();
    let pixels = images.to_contiguous();
    let pixels = pixels.as_slice::<f32>().expect("images are numbers");
    let count = Pooling::shape(shape).iter().product();
    let (mut greatest, mut which) = (vec![0.0; count], vec![0; count]);
    Pooling { shape, pixels, greatest: &mut greatest, which: &mut which }.run();
    (greatest, which)
}

/// The way back: the slope of each place goes to the pixel that was the greatest.
pub(super) struct Unpooling<'a> {
    pub(super) shape: [usize; 4],
    pub(super) slopes: &'a [f32],
    pub(super) which: &'a [u32],
    pub(super) pixels: &'a mut [f32],
}

impl Unpooling<'_> {
    pub(super) fn run(self) {
        run(self.shape, self);
    }
}

impl<const WIDE: usize> NullaryFnOnce for Wide<Unpooling<'_>, WIDE> {
    type Output = ();

    #[inline(always)]
    fn call(self) {
        let Unpooling { shape: [_, _, height, width], slopes, which, pixels } = self.0;
        let (high, columns) = (height.min(2), width / WIDE);
        let (rows, wide) = (height / high, columns * WIDE);
        let mut lines = [vec![0.0; rows * wide], vec![0.0; rows * wide]];
        let images = slopes.chunks_exact(rows * columns).zip(which.chunks_exact(rows * columns));
        for ((slopes, which), image) in images.zip(pixels.chunks_exact_mut(height * width)) {
            for (down, line) in lines.iter_mut().enumerate().take(high) {
                let (line, first) =
                    (&mut line.as_chunks_mut::<WIDE>().0[..slopes.len()], 2 * down as u32);
                let which = &which[..slopes.len()];
                for at in 0..slopes.len() {
                    line[at][0] = if which[at] == first { slopes[at] } else { 0.0 };
                    if WIDE == 2 {
                        line[at][1] = if which[at] == first + 1 { slopes[at] } else { 0.0 };
                    }
                }
            }
            for row in 0..rows * high {
                let line = &lines[row % high][row / high * wide..][..wide];
                image[row * width..][..wide].copy_from_slice(line);
            }
        }
    }
}
