//! The product of a sparse and a dense matrix. Gradients behind a ReLU or a max pooling are mostly
//! zeros, which a dense product would multiply all the same.

use pulp::{Arch, Simd, WithSimd, bytemuck};

/// A nonzero value, and where the dense row starts that it multiplies.
#[derive(Clone, Copy, Default)]
struct Term {
    offset: u32,
    value: f32,
}

/// A sparse matrix with a fixed capacity for each row.
pub(crate) struct Sparse {
    terms: Vec<Term>,
    lengths: Vec<usize>,
    capacity: usize,
}

impl Sparse {
    /// Empty rows, each of which takes up to `values` values.
    pub(crate) fn new(rows: usize, values: usize) -> Self {
        // Odd, so that rows do not compete for the same cache sets.
        let capacity = values | 1;
        Self { terms: vec![Term::default(); rows * capacity], lengths: vec![0; rows], capacity }
    }

    pub(crate) fn clear(&mut self) {
        self.lengths.fill(0);
    }

    /// Appends a value to a row, with the offset of the dense row that it multiplies.
    #[inline(always)]
    pub(crate) fn push(&mut self, row: usize, offset: u32, value: f32) {
        let length = &mut self.lengths[row];
        self.terms[row.wrapping_mul(self.capacity).wrapping_add(*length)] = Term { offset, value };
        *length = length.wrapping_add(1);
    }

    /// Adds the product with the `width` columns of `dense` to `output`, whose rows start at `starts`
    /// and may overlap.
    pub(crate) fn multiply(
        &self,
        dense: &[f32],
        width: usize,
        output: &mut [f32],
        starts: &[usize],
    ) {
        Arch::new().dispatch(Product { sparse: self, dense, width, output, starts });
    }
}

struct Product<'a> {
    sparse: &'a Sparse,
    dense: &'a [f32],
    width: usize,
    output: &'a mut [f32],
    starts: &'a [usize],
}

impl WithSimd for Product<'_> {
    type Output = ();

    #[inline(always)]
    fn with_simd<S: Simd>(mut self, simd: S) {
        let mut column = 0;
        while column < self.width {
            column += match (self.width - column) / S::F32_LANES {
                16 | 8..12 => self.columns::<S, 8>(simd, column),
                12.. => self.columns::<S, 12>(simd, column),
                6..8 => self.columns::<S, 6>(simd, column),
                4..6 => self.columns::<S, 4>(simd, column),
                2..4 => self.columns::<S, 2>(simd, column),
                1 => self.columns::<S, 1>(simd, column),
                0 => self.rest(simd, column),
            };
        }
    }
}

impl<'a> Product<'a> {
    /// Where each row's output starts, and its terms.
    #[inline(always)]
    fn rows(&self) -> impl Iterator<Item = (usize, &'a [Term])> + use<'a> {
        let Sparse { terms, lengths, capacity } = self.sparse;
        let rows = terms.chunks_exact(*capacity).zip(lengths).map(|(row, length)| &row[..*length]);
        self.starts.iter().copied().zip(rows)
    }

    /// Computes `VECTORS` vectors of each row, in registers; returns how many columns that is.
    #[inline(always)]
    fn columns<S: Simd, const VECTORS: usize>(&mut self, simd: S, first: usize) -> usize {
        let width = VECTORS * S::F32_LANES;
        let dense = &self.dense[first..];
        for (start, terms) in self.rows() {
            let output = &mut self.output[start + first..][..width];
            let mut sums = [simd.splat_f32s(0.0); VECTORS];
            for (sum, values) in sums.iter_mut().zip(output.chunks_exact(S::F32_LANES)) {
                *sum = bytemuck::pod_read_unaligned(bytemuck::cast_slice(values));
            }
            for Term { offset, value } in terms {
                let row = &dense[*offset as usize..*offset as usize + width];
                let value = simd.splat_f32s(*value);
                for (sum, values) in sums.iter_mut().zip(row.chunks_exact(S::F32_LANES)) {
                    let values = bytemuck::pod_read_unaligned(bytemuck::cast_slice(values));
                    *sum = simd.mul_add_e_f32s(value, values, *sum);
                }
            }
            output.copy_from_slice(bytemuck::cast_slice(&sums));
        }
        width
    }

    /// The same for the last columns, which fill no vector.
    #[inline(always)]
    fn rest<S: Simd>(&mut self, simd: S, first: usize) -> usize {
        let width = self.width - first;
        let dense = &self.dense[first..];
        for (start, terms) in self.rows() {
            let output = &mut self.output[start + first..][..width];
            let mut sum = simd.partial_load_f32s(output);
            for Term { offset, value } in terms {
                let values = simd.partial_load_f32s(&dense[*offset as usize..][..width]);
                sum = simd.mul_add_e_f32s(simd.splat_f32s(*value), values, sum);
            }
            simd.partial_store_f32s(output, sum);
        }
        width
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_width_gives_the_dense_product() {
        let left = [[2.0, 0.0, -1.0], [0.0; 3], [1.0, 3.0, 4.0]];
        for width in 1..=300 {
            let dense: Vec<f32> = (0..3 * width).map(|at| (at % 11) as f32).collect();
            let mut sparse = Sparse::new(3, 3);
            let mut expected = vec![1.0; 3 * width];
            for (row, values) in left.into_iter().enumerate() {
                let terms = (0..).step_by(width).zip(values).filter(|(_, value)| *value != 0.0);
                terms.for_each(|(offset, value)| sparse.push(row, offset, value));
            }
            for (row, k) in (0..3).flat_map(|row| (0..3).map(move |k| (row, k))) {
                for column in 0..width {
                    expected[row * width + column] += left[row][k] * dense[k * width + column];
                }
            }
            let mut output = vec![1.0; 3 * width];
            sparse.multiply(&dense, width, &mut output, &[0, width, 2 * width]);
            assert_eq!(output, expected, "width {width}");
        }
    }
}
