//! Columns for convolutions as products: one for each place of each image, with the pixels around it.

use pulp::{Arch, NullaryFnOnce};
use std::ops::Range;

/// So many numbers of columns are there at once, unless one image has more: 1 MiB.
const COLUMNS: usize = 1 << 18;

/// The pixels around a place.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Window {
    /// Their height and width.
    pub(super) side: usize,
    /// How far places lie from each other.
    pub(super) stride: usize,
}

impl Window {
    /// How many places there are in a length.
    pub(super) fn places(self, length: usize) -> usize {
        (length - 1) / self.stride + 1
    }

    /// How far the window begins before its place; beyond the edge everything is 0.
    fn before(self) -> usize {
        (self.side - 1) / 2
    }

    /// The examples whose columns are there at once.
    pub(super) fn groups(
        self,
        [channels, examples, height, width]: [usize; 4],
    ) -> Vec<Range<usize>> {
        let column = channels * self.side * self.side;
        let together = COLUMNS / (column * self.places(height) * self.places(width));
        let together = together.max(1);
        let group = |start| start..examples.min(start + together);
        (0..examples).step_by(together).map(group).collect()
    }
}

/// The columns of some examples, `[channels × side × side, examples × places]`. `columns` has those of
/// others, or nothing.
pub(super) fn fill_columns(
    pixels: &[f32],
    shape: [usize; 4],
    window: Window,
    group: &Range<usize>,
    columns: &mut Vec<f32>,
) {
    let [channels, _, height, width] = shape;
    let places = group.len() * window.places(height) * window.places(width);
    let size = channels * window.side * window.side;
    // Of as many examples the same places are 0.
    if columns.len() != size * places {
        columns.clear();
        columns.resize(size * places, 0.0);
    }
    each_run(shape, window, group, |run| {
        let to = &mut columns[run.place..][..run.length];
        if window.stride == 1 {
            to.copy_from_slice(&pixels[run.pixel..][..run.length]);
            run.clear_gaps(to);
        } else {
            let from = pixels[run.pixel..].iter().step_by(window.stride);
            to.iter_mut().zip(from).for_each(|(to, it)| *to = *it);
        }
    });
}

/// The opposite of [`fill_columns`]: adds to each pixel what stands in the columns that it is in.
pub(super) fn add_columns(
    pixels: &mut [f32],
    shape: [usize; 4],
    window: Window,
    group: &Range<usize>,
    columns: &mut [f32],
) {
    let arch = Arch::new();
    each_run(shape, window, group, |run| {
        let from = &mut columns[run.place..][..run.length];
        if window.stride == 1 {
            run.clear_gaps(from);
            arch.dispatch(Adding(&mut pixels[run.pixel..][..run.length], from));
        } else {
            let to = pixels[run.pixel..].iter_mut().step_by(window.stride);
            to.zip(from).for_each(|(pixel, slope)| *pixel += *slope);
        }
    });
}

/// Places that follow each other and want pixels that follow each other.
struct Run {
    /// The first pixel.
    pixel: usize,
    /// The first place.
    place: usize,
    length: usize,
    /// Places in a row, if there are several rows; the window leaves the image at the last ones, of which
    /// there are `gap`.
    row: usize,
    gap: usize,
}

impl Run {
    /// Sets to 0 where the window is beyond the edge.
    fn clear_gaps(&self, places: &mut [f32]) {
        if self.gap > 0 {
            let mut end = self.row;
            while end <= places.len() {
                places[end - self.gap..end].fill(0.0);
                end += self.row;
            }
        }
    }
}

/// Calls `take` with each run of places whose pixel of the window lies within the image.
fn each_run(shape: [usize; 4], window: Window, group: &Range<usize>, mut take: impl FnMut(Run)) {
    let [channels, examples, height, width] = shape;
    let Window { side, stride } = window;
    let (before, rows, columns) = (window.before(), window.places(height), window.places(width));
    // The places from which a pixel of the window lies within a length.
    let within = |offset: usize, length: usize, places: usize| {
        let first = before.saturating_sub(offset).div_ceil(stride);
        let end = (length + before).saturating_sub(offset).div_ceil(stride).min(places);
        first..end.max(first)
    };
    let mut first = 0;
    for channel in 0..channels {
        for offset in 0..side * side {
            let (down, right) = (offset / side, offset % side);
            let (high, wide) = (within(down, height, rows), within(right, width, columns));
            for example in group.clone() {
                let image = (channel * examples + example) * height * width;
                let run = |row: usize, rows: usize| Run {
                    pixel: image
                        + (row * stride + down - before) * width
                        + (wide.start * stride + right - before),
                    place: first + row * columns + wide.start,
                    length: (rows - 1) * columns + wide.len(),
                    row: columns,
                    gap: columns - wide.len(),
                };
                if !(high.is_empty() || wide.is_empty()) {
                    if stride == 1 {
                        take(run(high.start, high.len()));
                    } else {
                        high.clone().for_each(|row| take(run(row, 1)));
                    }
                }
                first += rows * columns;
            }
        }
    }
}

/// Adds numbers to others.
struct Adding<'a>(&'a mut [f32], &'a [f32]);

impl NullaryFnOnce for Adding<'_> {
    type Output = ();

    #[inline(always)]
    fn call(self) {
        self.0.iter_mut().zip(self.1).for_each(|(sum, it)| *sum += it);
    }
}
