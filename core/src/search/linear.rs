//! Minimal linear algebra: symmetric positive definite matrices, their Cholesky factors, and
//! triangular solves. Only the lower triangle is stored, row by row.

/// The lower triangle of a square matrix.
#[derive(Debug, Clone, Default)]
pub(super) struct LowerTriangular {
    size: usize,
    cells: Vec<f64>,
}

/// The dot product, with eight accumulators so that it vectorises.
pub(super) fn dot(a: &[f64], b: &[f64]) -> f64 {
    const LANES: usize = 8;
    let mut sums = [0.0; LANES];
    // Plain loops, because chunk iterators cost a call for each of these short sums.
    let (a_parts, a_rest) = a.as_chunks::<LANES>();
    let (b_parts, b_rest) = b.as_chunks::<LANES>();
    for at in 0..a_parts.len().min(b_parts.len()) {
        for lane in 0..LANES {
            sums[lane] += a_parts[at][lane] * b_parts[at][lane];
        }
    }
    let mut rest = 0.0;
    for at in 0..a_rest.len().min(b_rest.len()) {
        rest += a_rest[at] * b_rest[at];
    }
    let mut sum = 0.0;
    for lane in sums {
        sum += lane;
    }
    sum + rest
}

/// Adds `factor` times `addend` to `sum` (BLAS axpy).
pub(super) fn add_scaled(sum: &mut [f64], factor: f64, addend: &[f64]) {
    for (sum, addend) in sum.iter_mut().zip(addend) {
        *sum += factor * addend;
    }
}

impl LowerTriangular {
    /// A matrix from packed entries: row 0 has one, row 1 has two, and so on.
    pub(super) fn new(size: usize, cells: Vec<f64>) -> Self {
        assert_eq!(cells.len(), size * (size + 1) / 2);
        Self { size, cells }
    }

    /// A diagonal matrix.
    pub(super) fn diagonal_of(cells: &[f64]) -> Self {
        let row = |(row, cell): (usize, &f64)| {
            let mut cells = vec![0.0; row];
            cells.push(*cell);
            cells
        };
        Self { size: cells.len(), cells: cells.iter().enumerate().flat_map(row).collect() }
    }

    /// Multiplies all entries by `factor`.
    pub(super) fn scale(&mut self, factor: f64) {
        for cell in &mut self.cells {
            *cell *= factor;
        }
    }

    /// A rank-one update: adds `factor` times the outer product of `vector` with itself.
    pub(super) fn add_outer_product(&mut self, factor: f64, vector: &[f64]) {
        for (row, number) in vector.iter().enumerate() {
            add_scaled(
                &mut self.cells[Self::row_start(row)..Self::row_start(row + 1)],
                factor * number,
                vector,
            );
        }
    }

    /// Raises a diagonal entry to at least `minimum`.
    pub(super) fn raise_diagonal(&mut self, row: usize, minimum: f64) {
        let cell = &mut self.cells[Self::row_start(row + 1) - 1];
        *cell = cell.max(minimum);
    }

    /// The product L · `vector`.
    pub(super) fn times(&self, vector: &[f64]) -> Vec<f64> {
        (0..self.size).map(|row| dot(self.row(row), &vector[..=row])).collect()
    }

    fn row_start(row: usize) -> usize {
        row * (row + 1) / 2
    }

    pub(super) fn cells(&self) -> &[f64] {
        &self.cells
    }

    /// A row up to the diagonal.
    pub(super) fn row(&self, row: usize) -> &[f64] {
        &self.cells[Self::row_start(row)..Self::row_start(row + 1)]
    }

    /// All rows up to the diagonal.
    pub(super) fn rows(&self) -> impl Iterator<Item = &[f64]> {
        (0..self.size).map(|row| self.row(row))
    }

    /// The diagonal entries.
    pub(super) fn diagonal(&self) -> impl Iterator<Item = f64> {
        (1..=self.size).map(|row| self.cells[Self::row_start(row) - 1])
    }

    /// The Cholesky factor L; `None` if the matrix is not positive definite.
    pub(super) fn cholesky(&self) -> Option<Self> {
        let mut factor = Self { size: 0, cells: Vec::with_capacity(self.cells.len()) };
        for row in 0..self.size {
            factor.extend(self.row(row))?;
        }
        Some(factor)
    }

    /// Extends a Cholesky factor by one row of its matrix; `None` if the result is not positive
    /// definite.
    pub(super) fn extend(&mut self, row: &[f64]) -> Option<()> {
        let mut solved = self.solve(&row[..self.size]);
        let rest = row[self.size] - dot(&solved, &solved);
        if rest.is_nan() || rest <= 0.0 {
            return None;
        }
        solved.push(libm::sqrt(rest));
        self.cells.extend(solved);
        self.size += 1;
        Some(())
    }

    /// Solves L x = `right` by forward substitution.
    pub(super) fn solve(&self, right: &[f64]) -> Vec<f64> {
        let mut solved = Vec::with_capacity(right.len() + 1);
        for (at, right) in right.iter().enumerate() {
            let row = self.row(at);
            solved.push((right - dot(&row[..at], &solved)) / row[at]);
        }
        solved
    }

    /// Solves Lᵀ x = `right` by back substitution.
    pub(super) fn solve_transposed(&self, mut right: Vec<f64>) -> Vec<f64> {
        for at in (0..right.len()).rev() {
            let row = self.row(at);
            let solved = right[at] / row[at];
            right[at] = solved;
            add_scaled(&mut right[..at], -solved, &row[..at]);
        }
        right
    }

    /// The inverse of L Lᵀ, where `self` is L.
    pub(super) fn inverse(&self) -> Self {
        let mut factor_inverse = vec![0.0; self.cells.len()];
        for at in 0..self.size {
            let (before, rest) = factor_inverse.split_at_mut(Self::row_start(at));
            let row = &mut rest[..=at];
            let factors = self.row(at);
            for (other, factor) in factors[..at].iter().enumerate() {
                let start = Self::row_start(other);
                add_scaled(row, -factor, &before[start..=start + other]);
            }
            row[at] = 1.0;
            for cell in row.iter_mut() {
                *cell /= factors[at];
            }
        }
        let mut cells = vec![0.0; self.cells.len()];
        for at in 0..self.size {
            let root = &factor_inverse[Self::row_start(at)..=Self::row_start(at) + at];
            for row in 0..=at {
                add_scaled(
                    &mut cells[Self::row_start(row)..=Self::row_start(row) + row],
                    root[row],
                    root,
                );
            }
        }
        Self { size: self.size, cells }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 4 2 0 / 2 5 3 / 0 3 6
    fn matrix() -> LowerTriangular {
        LowerTriangular::new(3, vec![4.0, 2.0, 5.0, 0.0, 3.0, 6.0])
    }

    fn near(a: &[f64], b: &[f64]) -> bool {
        a.len() == b.len() && a.iter().zip(b).all(|(a, b)| (a - b).abs() < 1e-12)
    }

    #[test]
    fn cholesky_solves_a_linear_system() {
        let factor = matrix().cholesky().unwrap();
        // matrix · (1, -2, 3)
        let solved = factor.solve_transposed(factor.solve(&[0.0, 1.0, 12.0]));
        assert!(near(&solved, &[1.0, -2.0, 3.0]), "{solved:?}");
        let determinant: f64 = factor.diagonal().map(|cell| cell * cell).product();
        assert!((determinant - 60.0).abs() < 1e-10);
    }

    #[test]
    fn a_matrix_times_its_inverse_is_the_identity() {
        let inverse = matrix().cholesky().unwrap().inverse();
        let a = inverse.row(1);
        let b = inverse.row(2);
        assert!(near(
            &[4.0 * b[0] + 2.0 * b[1], 2.0 * a[0] + 5.0 * a[1] + 3.0 * b[1]],
            &[0.0, 1.0]
        ));
    }

    #[test]
    fn a_matrix_that_is_not_positive_definite_has_no_cholesky_factor() {
        assert!(LowerTriangular::new(2, vec![1.0, 1.0, 1.0]).cholesky().is_none());
        assert!(LowerTriangular::new(1, vec![f64::NAN]).cholesky().is_none());
    }

    #[test]
    fn dot_includes_the_remainder_after_full_chunks() {
        let numbers: Vec<f64> = (1..=21).map(f64::from).collect();
        assert_eq!(dot(&numbers, &numbers), 3311.0);
    }
}
