//! Element-wise loops and sums. Their results do not depend on the vector width.

use pulp::Arch;

/// Partial sums that a reduction keeps, whatever the vector width.
const LANES: usize = 16;

/// Runs `work` with the widest vector instructions of this CPU. They apply to inlined code only, so
/// the closure must be `#[inline(always)]`.
#[inline(always)]
pub(crate) fn vectorized<T>(work: impl FnOnce() -> T) -> T {
    Arch::new().dispatch(work)
}

/// The first `length` values of a scratch buffer, which only grows.
pub(crate) fn at_least(buffer: &mut Vec<f32>, length: usize) -> &mut [f32] {
    buffer.resize(length.max(buffer.len()), 0.0);
    &mut buffer[..length]
}

/// Calls `work` with the start and length of each block of a row. The compiler's own vector loops
/// take 64 values at a time, and leave shorter rows to slow code.
#[inline(always)]
pub(crate) fn in_blocks(length: usize, mut work: impl FnMut(usize, usize)) {
    for block in 0..length / LANES {
        // Opaque, or the compiler may vectorise across blocks.
        work(std::hint::black_box(block * LANES), LANES);
    }
    if !length.is_multiple_of(LANES) {
        work(length / LANES * LANES, length % LANES);
    }
}

/// Replaces each value of a row by `new` of it and the values at its place in `others`.
#[inline(always)]
#[allow(clippy::needless_range_loop)]
pub(crate) fn update<const N: usize>(
    row: &mut [f32],
    mut others: [&[f32]; N],
    new: impl Fn(f32, [f32; N]) -> f32,
) {
    for other in &mut others {
        *other = &other[..row.len()];
    }
    let whole = row.len() / LANES * LANES;
    let (blocks, rest) = row.as_chunks_mut::<LANES>();
    for (number, block) in blocks.iter_mut().enumerate() {
        let (mut values, mut from) = (*block, [[0.0; N]; LANES]);
        for other in 0..N {
            let block: &[f32; LANES] = &others[other].as_chunks().0[number];
            for lane in 0..LANES {
                from[lane][other] = block[lane];
            }
        }
        for lane in 0..LANES {
            values[lane] = new(values[lane], from[lane]);
        }
        *block = values;
        // As in `in_blocks`.
        std::hint::black_box(());
    }
    for (place, value) in (whole..).zip(rest) {
        *value = new(*value, others.map(|other| other[place]));
    }
}

/// Appends `new` of the values at each place of `inputs`, as far as the first goes, in one pass over fresh memory.
#[inline(always)]
#[allow(unsafe_code, clippy::needless_range_loop)]
pub(crate) fn append<const N: usize>(
    to: &mut Vec<f32>,
    mut inputs: [&[f32]; N],
    new: impl Fn([f32; N]) -> f32,
) {
    let length = inputs[0].len();
    for input in &mut inputs {
        *input = &input[..length];
    }
    to.reserve(length);
    let spare = &mut to.spare_capacity_mut()[..length];
    for place in 0..length {
        let mut values = [0.0; N];
        for input in 0..N {
            values[input] = inputs[input][place];
        }
        spare[place].write(new(values));
    }
    // SAFETY: these values were reserved, and all have been written.
    unsafe { to.set_len(to.len() + length) };
}

/// Adds `values` to `sums`, as far as both go.
#[inline(always)]
pub(crate) fn add(sums: &mut [f32], values: &[f32]) {
    let length = sums.len().min(values.len());
    update(&mut sums[..length], [values], |sum, [value]| sum + value);
}

/// Adds each row of a row-major matrix to `sums`.
pub(crate) fn add_rows(sums: &mut [f32], matrix: &[f32]) {
    vectorized(
        #[inline(always)]
        || {
            for row in matrix.chunks_exact(sums.len()) {
                add(sums, row);
            }
        },
    );
}

/// The sums of the columns of a row-major matrix.
pub(crate) fn column_sums(matrix: &[f32], columns: usize) -> Vec<f32> {
    let mut sums = vec![0.0; columns];
    add_rows(&mut sums, matrix);
    sums
}

/// The sum of `term` over pairs of values.
#[inline(always)]
pub(crate) fn sum_of(left: &[f32], right: &[f32], term: impl Fn(f32, f32) -> f32) -> f32 {
    let (left, left_rest) = left.as_chunks::<LANES>();
    let (right, right_rest) = right.as_chunks::<LANES>();
    let mut lanes = [0.0; LANES];
    for (left, right) in left.iter().zip(right) {
        for lane in 0..LANES {
            lanes[lane] += term(left[lane], right[lane]);
        }
    }
    let half: [f32; 8] = std::array::from_fn(|at| lanes[at] + lanes[at + 8]);
    let quarter: [f32; 4] = std::array::from_fn(|at| half[at] + half[at + 4]);
    let sum = (quarter[0] + quarter[2]) + (quarter[1] + quarter[3]);
    left_rest.iter().zip(right_rest).fold(sum, |sum, (left, right)| sum + term(*left, *right))
}

/// max(x, 0), which keeps a NaN so that divergence is noticed. A condition would compile to a masked
/// store, which is slow on AMD CPUs.
#[inline(always)]
pub(crate) fn relu(x: f32) -> f32 {
    0.5 * (x + x.abs())
}

/// Applies ReLU in place.
pub(crate) fn rectify(values: &mut [f32]) {
    vectorized(
        #[inline(always)]
        || values.iter_mut().for_each(|value| *value = relu(*value)),
    );
}

/// Backpropagates through the ReLU that gave `output`.
pub(crate) fn mask_inactive(gradient: &mut [f32], output: &[f32]) {
    vectorized(
        #[inline(always)]
        || {
            for (gradient, output) in gradient.iter_mut().zip(output) {
                *gradient *= if *output > 0.0 { 1.0 } else { 0.0 };
            }
        },
    );
}
