//! A matrix product in register tiles.
//!
//! Each output is one chain of multiply-adds in the order of its terms, so its bits depend on
//! neither the vector width nor the block sizes. The left matrix is read in place through offsets,
//! which makes a convolution a product without im2col.
//!
//! Sources: Goto and van de Geijn, Anatomy of High-Performance Matrix Multiplication (2008); Dukhan,
//! The Indirect Convolution Algorithm (2019).

// A bounds check in a tile would cost as much as its multiply-add. `Product::run` checks once.
#![allow(unsafe_code, clippy::needless_range_loop)]

use pulp::{Arch, Simd, WithSimd};
use std::cell::RefCell;

/// Values of the right matrix that all rows pass over before the next are read.
const PANEL: usize = 1 << 14;

/// The most terms in a panel.
const TERMS: usize = 320;

/// Rows that pass over a panel, so that their terms stay in the L2 cache. A multiple of each tile.
const ROWS: usize = 384;

#[repr(align(64))]
struct Scratch {
    panel: [f32; PANEL],
    terms: [usize; TERMS],
    rows: [usize; ROWS],
}

thread_local! {
    static SCRATCH: RefCell<Box<Scratch>> =
        RefCell::new(Box::new(Scratch { panel: [0.0; PANEL], terms: [0; TERMS], rows: [0; ROWS] }));
}

/// The offsets along one axis of the left matrix.
#[derive(Clone, Copy)]
pub(crate) enum Axis<'a> {
    Strided { length: usize, stride: usize },
    Listed(&'a [usize]),
}

impl Axis<'_> {
    pub(super) fn len(self) -> usize {
        match self {
            Self::Strided { length, .. } => length,
            Self::Listed(all) => all.len(),
        }
    }

    /// Writes the offsets from number `first` on, at least one, and returns the largest.
    #[inline(always)]
    fn write(self, first: usize, to: &mut [usize]) -> usize {
        match self {
            Self::Strided { stride, .. } => {
                for (at, to) in to.iter_mut().enumerate() {
                    *to = first.wrapping_add(at).wrapping_mul(stride);
                }
                (first + to.len() - 1).strict_mul(stride)
            }
            Self::Listed(all) => {
                to.copy_from_slice(&all[first..][..to.len()]);
                to.iter().fold(0, |largest, offset| largest.max(*offset))
            }
        }
    }
}

/// At `[i, j]`: `Σₖ left[rows[i] + terms[k]] × right[k × strides[0] + j × strides[1]]`.
pub(super) struct Product<'a> {
    pub(super) left: &'a [f32],
    pub(super) rows: Axis<'a>,
    pub(super) terms: Axis<'a>,
    pub(super) right: &'a [f32],
    /// One of them is 1.
    pub(super) strides: [usize; 2],
    pub(super) columns: usize,
}

/// Where a product goes.
pub(crate) enum Output<'a> {
    /// Over rows that are `step` apart, or added to them.
    Rows { to: &'a mut [f32], step: usize, accumulates: bool },
    /// To the end of a vector, which saves a pass over fresh memory. `bias` is a row, or empty.
    Appended { to: &'a mut Vec<f32>, bias: &'a [f32] },
}

struct Task<'a>(Product<'a>, Output<'a>);

impl WithSimd for Task<'_> {
    type Output = ();

    fn with_simd<S: Simd>(self, simd: S) {
        let Self(product, mut output) = self;
        let (height, columns) = (product.rows.len(), product.columns);
        if height == 0 || columns == 0 {
            return;
        }
        let (to, start) = match &mut output {
            Output::Rows { to, step, accumulates } => {
                let to = to[..(height - 1).strict_mul(*step).strict_add(columns)].as_mut_ptr();
                let to = Rows { first: to, step: *step };
                (to, accumulates.then_some(to))
            }
            Output::Appended { to, bias } => {
                to.reserve(height.strict_mul(columns));
                let bias = (!bias.is_empty()).then(|| bias[..columns].as_ptr().cast_mut());
                let first = to.spare_capacity_mut().as_mut_ptr().cast();
                (Rows { first, step: columns }, bias.map(|first| Rows { first, step: 0 }))
            }
        };
        SCRATCH.with_borrow_mut(|scratch| {
            simd.vectorize(
                #[inline(always)]
                || product.run(simd, scratch, to, start),
            );
        });
        if let Output::Appended { to, .. } = output {
            // SAFETY: these values were reserved, and all have been written.
            unsafe { to.set_len(to.len() + height * columns) };
        }
    }
}

/// Memory for all rows and columns of a product.
#[derive(Clone, Copy)]
struct Rows {
    first: *mut f32,
    step: usize,
}

impl Rows {
    #[inline(always)]
    fn at(self, row: usize, column: usize) -> Self {
        Self {
            first: self.first.wrapping_add(row.wrapping_mul(self.step)).wrapping_add(column),
            ..self
        }
    }
}

#[inline(always)]
fn prefetch(_at: *const f32) {
    // SAFETY: a hint, which may name any address.
    #[cfg(target_arch = "x86_64")]
    unsafe {
        std::arch::x86_64::_mm_prefetch::<{ std::arch::x86_64::_MM_HINT_T0 }>(_at.cast());
    }
}

impl Product<'_> {
    /// # Panics
    /// There are no terms, or an index is out of bounds.
    pub(super) fn compute(self, output: Output<'_>) {
        Arch::new().dispatch(Task(self, output));
    }

    /// The sums begin with `start`, or with zero.
    #[inline(always)]
    fn run<S: Simd>(self, simd: S, scratch: &mut Scratch, to: Rows, start: Option<Rows>) {
        let Self { left, right, strides, columns, .. } = self;
        let (height, depth) = (self.rows.len(), self.terms.len());
        let widest = S::F32_LANES * S::REGISTER_COUNT / 8;
        let block =
            match TERMS.min(PANEL / widest.min(columns).next_power_of_two().max(S::F32_LANES)) {
                most if depth <= most => depth,
                most => depth.div_ceil(depth.div_ceil(most)),
            };
        for top in (0..height).step_by(ROWS) {
            let rows = &mut scratch.rows[..ROWS.min(height - top)];
            let last_row = self.rows.write(top, rows);
            for first in (0..depth).step_by(block) {
                let terms = &mut scratch.terms[..block.min(depth - first)];
                let left = &left[..=last_row.strict_add(self.terms.write(first, terms))];
                for column in (0..columns).step_by(widest) {
                    let width = widest.min(columns - column);
                    let padded = width.next_multiple_of(S::F32_LANES);
                    let from = &right[first * strides[0] + column * strides[1]..];
                    let is_dense = strides[0] <= widest || rows.len() <= 8;
                    let (panel, pitch) = if strides[1] == 1 && width == padded && is_dense {
                        (from, strides[0])
                    } else {
                        let panel = &mut scratch.panel[..terms.len() * padded];
                        pack(simd, from, strides, width, panel);
                        (&*panel, padded)
                    };
                    let block = Block {
                        left,
                        rows,
                        terms,
                        panel: &panel[..(terms.len() - 1).strict_mul(pitch) + padded],
                        pitch,
                        to: to.at(top, column),
                        start: if first > 0 { Some(to) } else { start }
                            .map(|it| it.at(top, column)),
                        width,
                    };
                    match (padded / S::F32_LANES, S::REGISTER_COUNT) {
                        (1, _) => block.compute::<S, 8, 1>(simd),
                        (_, 16) => block.compute::<S, 6, 2>(simd),
                        (2, _) => block.compute::<S, 8, 2>(simd),
                        (3, _) => block.compute::<S, 8, 3>(simd),
                        _ => block.compute::<S, 6, 4>(simd),
                    }
                }
            }
        }
    }
}

/// Copies `width` columns to a row-major panel of whole vectors. The padding may hold anything.
#[inline(always)]
fn pack<S: Simd>(simd: S, from: &[f32], strides: [usize; 2], width: usize, panel: &mut [f32]) {
    let padded = width.next_multiple_of(S::F32_LANES);
    if strides[1] != 1 {
        return transpose(from, strides[1], [width, panel.len() / padded], panel, padded);
    }
    for (term, to) in panel.chunks_exact_mut(padded).enumerate() {
        let (whole, rest) = S::as_simd_f32s(&from[term * strides[0]..][..width]);
        for (at, to) in S::as_mut_simd_f32s(to).0.iter_mut().enumerate().take(4) {
            *to = if at < whole.len() { whole[at] } else { simd.partial_load_f32s(rest) };
        }
    }
}

/// Writes the transpose of a matrix whose rows are `stride` apart to rows that are `step` apart.
#[inline(always)]
pub(crate) fn transpose(
    from: &[f32],
    stride: usize,
    [rows, columns]: [usize; 2],
    to: &mut [f32],
    step: usize,
) {
    let from = &from[..(rows - 1).strict_mul(stride) + columns];
    let to = &mut to[..(columns - 1).strict_mul(step) + rows];
    let [whole_rows, whole_columns] =
        if cfg!(target_arch = "x86_64") { [rows & !3, columns & !3] } else { [0, 0] };
    #[cfg(target_arch = "x86_64")]
    for row in (0..whole_rows).step_by(4) {
        use std::arch::x86_64::{_MM_TRANSPOSE4_PS, _mm_loadu_ps, _mm_storeu_ps};
        for column in (0..whole_columns).step_by(4) {
            // SAFETY: the 4 × 4 block is within both slices, and x86-64 always has SSE.
            unsafe {
                let from = from.as_ptr().add(row.wrapping_mul(stride)).add(column);
                let to = to.as_mut_ptr().add(column.wrapping_mul(step)).add(row);
                let load = |at: usize| _mm_loadu_ps(from.add(at.wrapping_mul(stride)));
                let [mut a, mut b, mut c, mut d] = [load(0), load(1), load(2), load(3)];
                _MM_TRANSPOSE4_PS(&mut a, &mut b, &mut c, &mut d);
                for (at, values) in [a, b, c, d].into_iter().enumerate() {
                    _mm_storeu_ps(to.add(at.wrapping_mul(step)), values);
                }
            }
        }
    }
    for row in 0..rows {
        for column in if row < whole_rows { whole_columns } else { 0 }..columns {
            to[column * step + row] = from[row * stride + column];
        }
    }
}

/// Some rows times one panel. Each slice covers all that the offsets and sizes address in it.
struct Block<'a> {
    left: &'a [f32],
    rows: &'a [usize],
    terms: &'a [usize],
    panel: &'a [f32],
    pitch: usize,
    to: Rows,
    start: Option<Rows>,
    width: usize,
}

impl Block<'_> {
    /// In tiles of `R` rows and `V` vectors. Not inlined, so that a tile has all registers.
    #[inline(never)]
    fn compute<S: Simd, const R: usize, const V: usize>(self, simd: S) {
        assert_eq!(self.width.div_ceil(S::F32_LANES), V);
        simd.vectorize(
            #[inline(always)]
            move || {
                let mut top = 0;
                while top < self.rows.len() {
                    top += match self.rows.len() - top {
                        1 => self.tile::<S, 1, V>(simd, top),
                        rest if rest < R => self.tile::<S, 2, V>(simd, top),
                        _ => self.tile::<S, R, V>(simd, top),
                    };
                }
            },
        );
    }

    /// Computes `R` rows from `top` on, and returns their number.
    #[inline(always)]
    fn tile<S: Simd, const R: usize, const V: usize>(&self, simd: S, top: usize) -> usize {
        let offsets = &self.rows[top..][..R];
        let last = self.width - (V - 1) * S::F32_LANES;
        let is_whole = |vector: usize| vector + 1 < V || last == S::F32_LANES;
        let mask = simd.mask_between_m32s(0, last as u32);
        let place = |rows: Rows, row, vector| rows.at(top, 0).at(row, vector * S::F32_LANES).first;
        let mut sums = [[simd.splat_f32s(0.0); V]; R];
        // SAFETY: the invariant of `Block`; of the last vector of `to`, only `last` values are touched.
        unsafe {
            if let Some(start) = self.start {
                for row in 0..R {
                    for vector in 0..V {
                        let from = place(start, row, vector);
                        sums[row][vector] = match is_whole(vector) {
                            true => from.cast::<S::f32s>().read_unaligned(),
                            false => simd.mask_load_ptr_f32s(mask, from),
                        };
                    }
                }
            }
            for row in 0..R {
                for vector in 0..V {
                    prefetch(place(self.to, R + row, vector));
                }
            }
            let mut rows = [self.left.as_ptr(); R];
            for row in 0..R {
                rows[row] = rows[row].add(offsets[row]);
            }
            let mut panel = self.panel.as_ptr();
            for term in self.terms {
                let right = panel.cast::<[S::f32s; V]>().read_unaligned();
                panel = panel.wrapping_add(self.pitch);
                for row in 0..R {
                    let left = simd.splat_f32s(*rows[row].add(*term));
                    for vector in 0..V {
                        sums[row][vector] =
                            simd.mul_add_e_f32s(left, right[vector], sums[row][vector]);
                    }
                }
            }
            for row in 0..R {
                for vector in 0..V {
                    let to = place(self.to, row, vector);
                    match is_whole(vector) {
                        true => to.cast::<S::f32s>().write_unaligned(sums[row][vector]),
                        false => simd.mask_store_ptr_f32s(mask, to, sums[row][vector]),
                    }
                }
            }
        }
        R
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check<S: Simd>(simd: S) {
        let values = |count| (1..=count).map(|at| (at as f32).sin()).collect::<Vec<_>>();
        let shapes = (1..70).map(|at| [at % 19 + 1, at % 11 + 1, at]).chain([[401, 700, 35]]);
        for [height, depth, columns] in shapes {
            for (strides, accumulates) in [([columns, 1], false), ([1, depth], true)] {
                let (left, right, step) =
                    (values(height * depth), values(depth * columns), columns + 3);
                let reversed: Vec<usize> = (0..depth).rev().collect();
                let mut expected = values(height * step);
                let mut found = expected.clone();
                for (i, j) in (0..height).flat_map(|i| (0..columns).map(move |j| (i, j))) {
                    let start = if accumulates { expected[i * step + j] } else { 0.0 };
                    expected[i * step + j] = (0..depth).fold(start, |sum, k| {
                        let (a, b) =
                            (left[i * depth + reversed[k]], right[k * strides[0] + j * strides[1]]);
                        if S::IS_SCALAR { a * b + sum } else { a.mul_add(b, sum) }
                    });
                }
                let (rows, terms) =
                    (Axis::Strided { length: height, stride: depth }, Axis::Listed(&reversed));
                let (left, right, to) = (&*left, &*right, &mut *found);
                Task(
                    Product { left, rows, terms, right, strides, columns },
                    Output::Rows { to, step, accumulates },
                )
                .with_simd(simd);
                assert!(found == expected, "{height} × {depth} × {columns}, {strides:?}");
            }
        }
    }

    #[test]
    fn every_vector_width_gives_the_bits_of_a_sequential_sum() {
        check(pulp::Scalar::new());
        #[cfg(target_arch = "x86_64")]
        {
            pulp::x86::V3::try_new().into_iter().for_each(check);
            pulp::x86::V4::try_new().into_iter().for_each(check);
        }
        #[cfg(target_arch = "aarch64")]
        pulp::aarch64::Neon::try_new().into_iter().for_each(check);
    }
}
