//! Matrix multiplication over slices. The only place that calls the GEMM library.

use super::tiles::{Axis, Output, Product, transpose};

/// A strided matrix view of a slice.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Matrix<'a> {
    numbers: &'a [f32],
    rows: usize,
    columns: usize,
    /// The row stride and the column stride.
    strides: [usize; 2],
}

impl<'a> Matrix<'a> {
    /// A contiguous row-major matrix.
    pub(crate) fn new(numbers: &'a [f32], columns: usize) -> Self {
        Self { numbers, rows: numbers.len() / columns, columns, strides: [columns, 1] }
    }

    /// A row-major matrix with a row stride of `stride`.
    pub(crate) fn strided(numbers: &'a [f32], rows: usize, columns: usize, stride: usize) -> Self {
        Self { numbers, rows, columns, strides: [stride, 1] }
    }

    /// The transpose, without a copy.
    pub(crate) fn transposed(self) -> Self {
        let Self { numbers, rows, columns, strides: [row, column] } = self;
        Self { numbers, rows: columns, columns: rows, strides: [column, row] }
    }

    /// A contiguous row-major copy of a transposed matrix.
    pub(crate) fn to_vec(self) -> Vec<f32> {
        assert_eq!(self.strides[0], 1);
        let mut copy = vec![0.0; self.rows * self.columns];
        if !copy.is_empty() {
            transpose(
                self.numbers,
                self.strides[1],
                [self.columns, self.rows],
                &mut copy,
                self.columns,
            );
        }
        copy
    }

    fn axes(self) -> [Axis<'static>; 2] {
        [(self.rows, self.strides[0]), (self.columns, self.strides[1])]
            .map(|(length, stride)| Axis::Strided { length, stride })
    }

    /// The number of elements from its first to its last.
    fn span(&self) -> usize {
        span(self.rows, self.columns, self.strides)
    }
}

fn span(rows: usize, columns: usize, [row, column]: [usize; 2]) -> usize {
    if rows == 0 || columns == 0 { 0 } else { (rows - 1) * row + (columns - 1) * column + 1 }
}

/// The product in register tiles. A value of the left matrix is at the sum of an offset from each axis.
pub(crate) fn multiply_indirect(
    left: &[f32],
    [rows, terms]: [Axis<'_>; 2],
    right: Matrix<'_>,
    output: Output<'_>,
) {
    assert_eq!(terms.len(), right.rows, "matrices without a product");
    let Matrix { numbers: right, columns, strides, .. } = right;
    Product { left, rows, terms, right, strides, columns }.compute(output);
}

/// Appends `left × right` to `to`, with `bias` added to each row unless it is empty.
pub(crate) fn append_product(left: Matrix<'_>, right: Matrix<'_>, bias: &[f32], to: &mut Vec<f32>) {
    if left.columns > 0 {
        return multiply_indirect(left.numbers, left.axes(), right, Output::Appended { to, bias });
    }
    let start = to.len();
    (0..left.rows).for_each(|_| to.extend_from_slice(bias));
    to.resize(start + left.rows * right.columns, 0.0);
    multiply(left, right, &mut to[start..], right.columns, !bias.is_empty());
}

/// Writes `left × right` to `to`, whose row stride is `step`. If `accumulate` is set, the product is
/// accumulated instead.
///
/// # Panics
/// The shapes do not match, or `to` is too small.
pub(crate) fn multiply(
    left: Matrix<'_>,
    right: Matrix<'_>,
    to: &mut [f32],
    step: usize,
    accumulate: bool,
) {
    assert_eq!(left.columns, right.rows, "matrices without a product");
    // The library is faster for the gradient of a large layer's weights.
    let is_large_gradient = left.strides[1] > 1 && left.rows.min(right.columns) > 128;
    if left.columns > 0 && !is_large_gradient {
        let output = Output::Rows { to, step, accumulates: accumulate };
        return multiply_indirect(left.numbers, left.axes(), right, output);
    }
    let rows = left.rows;
    let columns = right.columns;
    assert!(left.span() <= left.numbers.len() && right.span() <= right.numbers.len());
    assert!(columns <= step && span(rows, columns, [step, 1]) <= to.len());
    let [[left_row, left_column], [right_row, right_column], [step, _]] =
        [left.strides, right.strides, [step, 1]].map(|steps| steps.map(|step| step as isize));
    // SAFETY: all numbers that are read and written lie within their slices, as was just checked, and no
    // other reference to `to` exists.
    #[allow(unsafe_code)]
    unsafe {
        gemm::gemm(
            rows,
            columns,
            left.columns,
            to.as_mut_ptr(),
            1,
            step,
            accumulate,
            left.numbers.as_ptr(),
            left_column,
            left_row,
            right.numbers.as_ptr(),
            right_column,
            right_row,
            if accumulate { 1.0 } else { 0.0 },
            1.0,
            false,
            false,
            false,
            gemm::Parallelism::None,
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn product_respects_strides_and_accumulation() {
        let left = [1.0, 2.0, 3.0, 4.0, 5.0, 6.0];
        let right = [1.0, 0.0, 2.0, 1.0, 0.0, 3.0];
        let mut to = [9.0; 7];
        multiply(Matrix::new(&left, 3), Matrix::new(&right, 2), &mut to, 4, false);
        assert_eq!(to, [5.0, 11.0, 9.0, 9.0, 14.0, 23.0, 9.0]);
        let transposed = Matrix::strided(&right, 2, 2, 3).transposed();
        multiply(Matrix::new(&left[..4], 2), transposed, &mut to, 4, true);
        // (1 2; 3 4) times (1 1; 0 0) is (1 1; 3 3).
        assert_eq!(to, [6.0, 12.0, 9.0, 9.0, 17.0, 26.0, 9.0]);
    }

    #[test]
    #[should_panic(expected = "matrices without a product")]
    fn mismatched_shapes_panic() {
        multiply(Matrix::new(&[1.0; 4], 2), Matrix::new(&[1.0; 3], 1), &mut [0.0; 2], 1, false);
    }

    #[test]
    #[should_panic]
    fn too_small_output_panics() {
        multiply(Matrix::new(&[1.0; 4], 2), Matrix::new(&[1.0; 4], 2), &mut [0.0; 3], 2, false);
    }
}
