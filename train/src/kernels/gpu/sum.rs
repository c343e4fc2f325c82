//! Sums along the middle axis of `[outer, length, inner]`, and their transpose, the broadcast.
//!
//! Each thread adds a few terms, and a workgroup adds its threads' sums in a tree. If that leaves
//! several partial sums, they are summed in the same way.

use super::buffer::{Buffer, GROUP};
use super::operation::apply;
use burn::tensor::Tensor;
use cubecl::prelude::*;

/// The most terms that one thread adds.
const TERMS: usize = 64;

/// What is summed, for each value.
#[derive(Clone, Copy)]
pub(super) enum Term<'a> {
    Value,
    /// The value times its counterpart in this buffer.
    Product(&'a Buffer),
    /// The squared difference from these `inner` means.
    SquaredDeviation(&'a Buffer),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum TermKind {
    Value,
    Product,
    SquaredDeviation,
}

/// The sums of the columns of a matrix.
pub(super) fn column_sums(matrix: &Buffer, columns: usize, term: Term<'_>) -> Buffer {
    sum(matrix, [matrix.len() / columns, columns], term, 1.0)
}

/// `scale` times the sums over `length`, as `[outer, inner]`.
pub(super) fn sum(
    values: &Buffer,
    [length, inner]: [usize; 2],
    term: Term<'_>,
    scale: f32,
) -> Buffer {
    let outer = values.len() / (length * inner);
    // A workgroup's threads form a table with this many columns, and share the terms of each.
    let columns = match inner {
        1 => 1,
        GROUP.. if length <= TERMS => GROUP,
        _ => 16,
    };
    let lanes = GROUP / columns;
    let chunks = length.div_ceil(lanes * TERMS);
    let groups = outer * chunks * inner.div_ceil(columns);
    let (kind, other) = match term {
        Term::Value => (TermKind::Value, values),
        Term::Product(factors) => (TermKind::Product, factors),
        Term::SquaredDeviation(means) => (TermKind::SquaredDeviation, means),
    };
    let sums = values.allocate(outer * chunks * inner);
    launch!(
        sum_chunks,
        values.grid(groups * GROUP).looping(length.div_ceil(lanes).min(TERMS)),
        values.arg(),
        other.arg(),
        sums.arg(),
        length,
        inner,
        chunks,
        groups,
        if chunks == 1 { scale } else { 1.0 },
        kind,
        columns,
    );
    if chunks == 1 { sums } else { sum(&sums, [chunks, inner], Term::Value, scale) }
}

#[cube(launch)]
fn sum_chunks(
    values: &[f32],
    other: &[f32],
    sums: &mut [f32],
    length: usize,
    inner: usize,
    chunks: usize,
    groups: usize,
    scale: f32,
    #[comptime] kind: TermKind,
    #[comptime] columns: usize,
) {
    if CUBE_POS >= groups {
        terminate!();
    }
    let lanes = comptime!(GROUP / columns);
    let thread = UNIT_POS as usize;
    let tiles = inner.div_ceil(columns);
    let column = CUBE_POS % tiles * columns + thread % columns;
    let chunk = CUBE_POS / tiles % chunks;
    let outer = CUBE_POS / tiles / chunks;
    let end = length.min((chunk + 1) * lanes * TERMS);
    let mut total = 0.0f32;
    if column < inner {
        let mut row = chunk * lanes * TERMS + thread / columns;
        while row < end {
            let at = (outer * length + row) * inner + column;
            let value = values[at];
            total += match kind {
                TermKind::Value => value,
                TermKind::Product => value * other[at],
                TermKind::SquaredDeviation => (value - other[column]) * (value - other[column]),
            };
            row += lanes;
        }
    }
    let mut totals = Shared::<[f32]>::new_slice(GROUP);
    totals[thread] = total;
    let mut half = CUBE_DIM as usize / 2;
    while half >= columns {
        sync_cube();
        if thread < half {
            let upper = totals[thread + half];
            totals[thread] += upper;
        }
        half /= 2;
    }
    if thread < columns && column < inner {
        sums[(outer * chunks + chunk) * inner + column] = totals[thread] * scale;
    }
}

/// `scale` times `rows`, each repeated `length` times, plus `base`.
fn broadcast(
    rows: &Buffer,
    [length, inner]: [usize; 2],
    scale: f32,
    base: Option<&Buffer>,
) -> Buffer {
    let output = rows.allocate(rows.len() * length);
    launch!(
        broadcast_rows,
        rows.grid(output.len()),
        output.len(),
        rows.arg(),
        base.unwrap_or(rows).arg(),
        output.arg(),
        length,
        inner,
        scale,
        base.is_some(),
    );
    output
}

#[cube(launch)]
fn broadcast_rows(
    count: usize,
    rows: &[f32],
    base: &[f32],
    output: &mut [f32],
    length: usize,
    inner: usize,
    scale: f32,
    #[comptime] has_base: bool,
) {
    let at = ABSOLUTE_POS;
    if at < count {
        let mut value = rows[at / (length * inner) * inner + at % inner] * scale;
        if has_base {
            value += base[at];
        }
        output[at] = value;
    }
}

/// The mean over the middle axis.
pub(crate) fn mean_pool(input: Tensor<3>) -> Tensor<2> {
    let [outer, length, inner] = input.dims();
    let scale = 1.0 / length as f32;
    apply([input.into()], [outer, inner], |[input]| {
        let backward =
            move |gradient: Buffer, _| [Some(broadcast(&gradient, [length, inner], scale, None))];
        (sum(&input, [length, inner], Term::Value, scale), backward)
    })
}

/// Adds `positions` to each example.
pub(crate) fn add_positions(input: Tensor<3>, positions: Tensor<2>) -> Tensor<3> {
    let shape @ [examples, steps, units] = input.dims();
    apply([input.into(), positions.into()], shape, |[input, positions]| {
        let backward = move |gradient: Buffer, _| {
            let grad_positions = column_sums(&gradient, steps * units, Term::Value);
            [Some(gradient), Some(grad_positions)]
        };
        (broadcast(&positions, [examples, steps * units], 1.0, Some(&input)), backward)
    })
}
