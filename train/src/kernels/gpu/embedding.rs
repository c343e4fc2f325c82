//! Embedding lookup in a table that several columns share. In the backward pass each weight gathers
//! its own gradient, since scattering would need atomics.

use super::buffer::Buffer;
use super::operation::apply;
use super::sum::{Term, column_sums};
use crate::device::activity::upload;
use burn::tensor::{Int, Tensor};
use cubecl::prelude::*;

/// The rows that one thread of the backward pass scans, unless the table is large.
const CHUNK_ROWS: usize = 256;

/// The most values in the partial gradients of all chunks: 16 MiB.
const PARTIAL_VALUES: usize = 1 << 22;

/// `[rows, ids × dimension]`. `starts` has the first table row of each column, in ascending order. The
/// columns repeat along a row of `ids`.
pub(crate) fn embed(table: Tensor<2>, ids: Tensor<2, Int>, starts: &[i64]) -> Tensor<2> {
    let [_, dimension] = table.dims();
    let [examples, width] = ids.dims();
    let starts = Buffer::of_ints(upload::<1, Int>(starts.into(), &ids.device()));
    let ids = Buffer::of_ints(ids);
    apply([table.into()], [examples, width * dimension], |[table]| {
        let output = table.allocate(ids.len() * dimension);
        let grid = table.grid(output.len());
        launch!(
            forward,
            grid,
            output.len(),
            starts.len(),
            table.arg(),
            ids.arg(),
            starts.arg(),
            output.arg(),
            dimension
        );
        let weights = table.len();
        (output, move |gradient: Buffer, _| {
            let rows = ids.len() / starts.len();
            let chunks = rows.div_ceil(CHUNK_ROWS).min(PARTIAL_VALUES / weights).max(1);
            let chunk_rows = rows.div_ceil(chunks);
            let partial = gradient.allocate(chunks * weights);
            launch!(
                backward,
                gradient.grid(partial.len()).looping(chunk_rows.max(starts.len())),
                partial.len(),
                starts.len(),
                rows,
                gradient.arg(),
                ids.arg(),
                starts.arg(),
                partial.arg(),
                weights,
                dimension,
                chunk_rows,
            );
            [Some(if chunks == 1 { partial } else { column_sums(&partial, weights, Term::Value) })]
        })
    })
}

#[cube(launch)]
fn forward(
    count: usize,
    columns: usize,
    table: &[f32],
    ids: &[i32],
    starts: &[i32],
    output: &mut [f32],
    dimension: usize,
) {
    if ABSOLUTE_POS < count {
        let cell = ABSOLUTE_POS / dimension;
        let row = (ids[cell] + starts[cell % columns]) as usize;
        output[ABSOLUTE_POS] = table[row * dimension + ABSOLUTE_POS % dimension];
    }
}

#[cube(launch)]
fn backward(
    count: usize,
    columns: usize,
    rows: usize,
    gradient: &[f32],
    ids: &[i32],
    starts: &[i32],
    partial: &mut [f32],
    weights: usize,
    dimension: usize,
    chunk_rows: usize,
) {
    if ABSOLUTE_POS >= count {
        terminate!();
    }
    let table_row = (ABSOLUTE_POS % weights / dimension) as i32;
    let mut column = 0usize;
    for candidate in 1..columns {
        column = select(starts[candidate] <= table_row, candidate, column);
    }
    let id = table_row - starts[column];
    let first = ABSOLUTE_POS / weights * chunk_rows;
    let mut sum = 0.0f32;
    for row in first..(first + chunk_rows).min(rows) {
        let cell = row * columns + column;
        if ids[cell] == id {
            sum += gradient[cell * dimension + ABSOLUTE_POS % dimension];
        }
    }
    partial[ABSOLUTE_POS] = sum;
}
