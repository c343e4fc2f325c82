//! The tiled matrix product, in full single precision. Its operands are strided views, and the left
//! one may be a convolution's patches, which are never stored (implicit GEMM).
//!
//! A product with few outputs and a long inner dimension, as of a weight gradient, is split along
//! that dimension, and the partial products are summed.
//!
//! A thread divides only before its loop. In the loop, a [`Counter`] keeps the digits of each index.

use super::buffer::{Buffer, GROUP};
use super::counter::Counter;
use super::sum::{Term, column_sums};
use cubecl::prelude::*;

/// Each thread computes a square of outputs with this side.
const SIDE: usize = 4;

/// Terms that a workgroup loads into shared memory at once.
const TILE_DEPTH: usize = 16;

/// The fewest terms in a part of a split product. A multiple of [`TILE_DEPTH`].
const SPLIT_DEPTH: usize = 256;

/// A product with this many workgroups is not split.
const ENOUGH_GROUPS: usize = 64;

/// The most workgroups of a split product, which bounds its partial products to 16 MiB.
const SPLIT_GROUPS: usize = 1024;

/// An index of two digits, each with its stride.
#[derive(Clone, Copy, CubeType, CubeLaunch)]
pub(super) struct Axis {
    length: usize,
    outer_stride: usize,
    inner_length: usize,
    inner_stride: usize,
}

impl Axis {
    pub(super) fn new(length: usize, stride: usize) -> Self {
        Self::nested([length, stride], [1, 0])
    }

    /// From the length and stride of the outer and of the inner digit.
    pub(super) fn nested(outer: [usize; 2], [inner_length, inner_stride]: [usize; 2]) -> Self {
        Self { length: outer[0] * inner_length, outer_stride: outer[1], inner_length, inner_stride }
    }

    fn is_contiguous(self) -> bool {
        1 == if self.inner_length > 1 { self.inner_stride } else { self.outer_stride }
    }

    fn arg(self) -> AxisLaunch {
        AxisLaunch::new(self.length, self.outer_stride, self.inner_length, self.inner_stride)
    }
}

/// Where a batch of matrices lies in a buffer.
#[derive(Clone, Copy, CubeType, CubeLaunch)]
pub(super) struct Layout {
    pub(super) offset: usize,
    pub(super) batch: Axis,
    pub(super) rows: Axis,
    pub(super) columns: Axis,
}

impl Layout {
    /// One matrix.
    pub(super) fn new(rows: Axis, columns: Axis) -> Self {
        Self { offset: 0, batch: Axis::new(1, 0), rows, columns }
    }

    pub(super) fn row_major(rows: usize, columns: usize) -> Self {
        Self::new(Axis::new(rows, columns), Axis::new(columns, 1))
    }

    pub(super) fn transposed(self) -> Self {
        Self { rows: self.columns, columns: self.rows, ..self }
    }

    pub(super) fn at(self, offset: usize) -> Self {
        Self { offset, ..self }
    }

    fn arg(self) -> LayoutLaunch {
        LayoutLaunch::new(self.offset, self.batch.arg(), self.rows.arg(), self.columns.arg())
    }
}

/// The patches of channels-last images: one for each pixel of a grid, ordered `[side, side, channels]`.
#[derive(Clone, Copy, Default, CubeType, CubeLaunch)]
pub(super) struct Patches {
    pub(super) height: usize,
    pub(super) width: usize,
    pub(super) channels: usize,
    pub(super) grid_height: usize,
    pub(super) grid_width: usize,
    pub(super) side: usize,
    pub(super) stride: usize,
    /// Zeros above and to the left.
    pub(super) padding: usize,
}

/// What the left operand's buffer holds. Of patches, the layout only gives the shape.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Source {
    Matrix,
    /// A convolution's input, with a patch in each row.
    PatchRows,
    /// The same with a patch in each column.
    PatchColumns,
    /// The gradient of a convolution's output. Each row has the outputs that an input pixel reaches.
    GradientPatchRows,
}

/// `left × right`, plus a bias in each row.
pub(super) struct Product<'a> {
    left: (&'a Buffer, Layout),
    right: (&'a Buffer, Layout),
    source: Source,
    patches: Patches,
    bias: Option<&'a Buffer>,
}

impl<'a> Product<'a> {
    pub(super) fn new(left: (&'a Buffer, Layout), right: (&'a Buffer, Layout)) -> Self {
        assert_eq!(left.1.columns.length, right.1.rows.length, "matrices without a product");
        Self { left, right, source: Source::Matrix, patches: Patches::default(), bias: None }
    }

    pub(super) fn of_patches(self, source: Source, patches: Patches) -> Self {
        Self { source, patches, ..self }
    }

    pub(super) fn with_bias(self, bias: Option<&'a Buffer>) -> Self {
        Self { bias, ..self }
    }

    /// One row-major matrix.
    pub(super) fn compute(self) -> Buffer {
        let layout = Layout::row_major(self.left.1.rows.length, self.right.1.columns.length);
        self.compute_as(layout)
    }

    /// A new buffer, which `layout` must cover exactly.
    pub(super) fn compute_as(self, layout: Layout) -> Buffer {
        let Self { left: (left, left_layout), right: (right, right_layout), patches, .. } = self;
        let [batch, rows, columns] =
            [layout.batch, layout.rows, layout.columns].map(|axis| axis.length);
        let depth = left_layout.columns.length;
        let [tile_rows, tile_columns] = if columns <= 32 { [128, 32] } else { [64, 64] };
        let tiles = batch * rows.div_ceil(tile_rows) * columns.div_ceil(tile_columns);
        let parts_max = if tiles < ENOUGH_GROUPS { SPLIT_GROUPS / tiles } else { 1 };
        let part_depth = depth.div_ceil(parts_max).next_multiple_of(TILE_DEPTH).max(SPLIT_DEPTH);
        let parts = depth.div_ceil(part_depth).max(1);
        let size = batch * rows * columns;
        let output = left.allocate(parts * size);
        launch!(
            multiply,
            left.grid(tiles * parts * GROUP).looping(part_depth.min(depth)),
            size,
            left.arg(),
            right.arg(),
            self.bias.unwrap_or(right).arg(),
            output.arg(),
            left_layout.arg(),
            right_layout.transposed().arg(),
            layout.arg(),
            PatchesLaunch::new(
                patches.height,
                patches.width,
                patches.channels,
                patches.grid_height,
                patches.grid_width,
                patches.side,
                patches.stride,
                patches.padding,
            ),
            parts,
            part_depth,
            self.source,
            if self.source == Source::GradientPatchRows { patches.stride } else { 0 },
            self.bias.is_some(),
            tile_rows,
            tile_columns,
            left_layout.columns.is_contiguous(),
            right_layout.rows.is_contiguous(),
        );
        if parts == 1 { output } else { column_sums(&output, size, Term::Value) }
    }
}

#[cube]
fn offset_along(axis: &Axis, index: usize) -> usize {
    index / axis.inner_length * axis.outer_stride + index % axis.inner_length * axis.inner_stride
}

#[cube]
fn offset_in(layout: &Layout, matrix: usize, row: usize, column: usize) -> usize {
    layout.offset
        + offset_along(&layout.batch, matrix)
        + offset_along(&layout.rows, row)
        + offset_along(&layout.columns, column)
}

/// The image's row or column under kernel position `tap` at grid position `at`, or `length` if
/// there is none. `gradient_stride` is 0 unless the image is a gradient; a constant needs no division.
#[cube]
fn coordinate(
    patches: &Patches,
    at: usize,
    tap: usize,
    length: usize,
    #[comptime] gradient_stride: usize,
) -> usize {
    let mut found = length;
    if comptime!(gradient_stride > 0) {
        let padded = at + patches.padding;
        if padded >= tap && (padded - tap) % gradient_stride == 0 {
            found = (padded - tap) / gradient_stride;
        }
    } else if at * patches.stride + tap >= patches.padding {
        found = at * patches.stride + tap - patches.padding;
    }
    found
}

/// The digits of `pixel` are its example, row and column. Those of `tap` are its row, column and channel.
#[cube]
fn patch_value(
    images: &[f32],
    patches: &Patches,
    pixel: &Counter,
    tap: &Counter,
    #[comptime] gradient_stride: usize,
) -> f32 {
    let y = coordinate(patches, pixel.middle, tap.high, patches.height, gradient_stride);
    let x = coordinate(patches, pixel.low, tap.middle, patches.width, gradient_stride);
    let mut value = 0.0f32;
    if y < patches.height && x < patches.width {
        let start = ((pixel.high * patches.height + y) * patches.width + x) * patches.channels;
        value = images[start + tap.low];
    }
    value
}

/// How a workgroup reads the tiles of an operand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
struct Reading {
    source: Source,
    gradient_stride: usize,
    /// A tile has this many rows of [`TILE_DEPTH`] columns.
    rows: usize,
    /// Whether neighbouring threads read along a row.
    along_rows: bool,
}

/// The row and column of a tile that this thread loads in a turn.
#[cube]
fn place_in_tile(#[comptime] turn: usize, #[comptime] reading: Reading) -> (usize, usize) {
    let at = UNIT_POS as usize + comptime!(turn * GROUP);
    let rows = comptime!(reading.rows);
    let row = if comptime!(reading.along_rows) { at / TILE_DEPTH } else { at % rows };
    let column = if comptime!(reading.along_rows) { at % TILE_DEPTH } else { at / rows };
    (row, column)
}

/// Counts this thread's rows of an operand, or its columns, in a tile that begins at `first`.
#[cube]
fn counter(
    layout: &Layout,
    patches: &Patches,
    first: usize,
    #[comptime] is_row: bool,
    #[comptime] reading: Reading,
) -> Counter {
    let (row, column) = place_in_tile(0usize, reading);
    let start = first + if is_row { row } else { column };
    let step = comptime!(match (is_row, reading.along_rows) {
        (true, _) => GROUP / TILE_DEPTH,
        (false, true) => TILE_DEPTH,
        (false, false) => GROUP / reading.rows,
    });
    if comptime!(reading.source == Source::Matrix) {
        let inner = if is_row { layout.rows.inner_length } else { layout.columns.inner_length };
        Counter::new(start, step, 1usize, inner)
    } else if comptime!(is_row != (reading.source == Source::PatchColumns)) {
        Counter::new(start, step, patches.grid_height, patches.grid_width)
    } else {
        Counter::new(start, step, patches.side, patches.channels)
    }
}

#[cube]
fn offset_at(axis: &Axis, at: &Counter) -> usize {
    at.high * axis.outer_stride + at.low * axis.inner_stride
}

/// Loads a tile of the matrix that begins at `offset`, transposed and padded against bank conflicts.
/// Moves `column` on to the next tile.
#[cube]
fn load_tile(
    tile: &mut Shared<[f32]>,
    values: &[f32],
    offset: usize,
    layout: &Layout,
    patches: &Patches,
    first_row: &Counter,
    column: &mut Counter,
    #[comptime] reading: Reading,
) {
    let stride = comptime!(reading.gradient_stride);
    let has_middle = comptime!(reading.source != Source::Matrix);
    let mut row = first_row.copy();
    #[unroll]
    for turn in 0..comptime!(reading.rows * TILE_DEPTH / GROUP) {
        let mut value = 0.0f32;
        if row.index < layout.rows.length && column.index < layout.columns.length {
            value = match comptime!(reading.source) {
                Source::Matrix => {
                    values[offset
                        + offset_at(&layout.rows, &row)
                        + offset_at(&layout.columns, &*column)]
                }
                Source::PatchColumns => patch_value(values, patches, &*column, &row, stride),
                Source::PatchRows => patch_value(values, patches, &row, &*column, stride),
                Source::GradientPatchRows => patch_value(values, patches, &row, &*column, stride),
            };
        }
        let (tile_row, tile_column) = place_in_tile(turn, reading);
        tile[tile_column * comptime!(reading.rows + 1) + tile_row] = value;
        if comptime!(reading.along_rows) {
            row.advance(has_middle);
        } else {
            column.advance(has_middle);
        }
    }
    if comptime!(reading.along_rows) {
        column.advance(has_middle);
    }
}

/// One workgroup computes one part of one tile. `right_layout` is transposed.
#[cube(launch)]
fn multiply(
    size: usize,
    left: &[f32],
    right: &[f32],
    bias: &[f32],
    output: &mut [f32],
    left_layout: &Layout,
    right_layout: &Layout,
    layout: &Layout,
    patches: &Patches,
    parts: usize,
    part_depth: usize,
    #[comptime] source: Source,
    #[comptime] gradient_stride: usize,
    #[comptime] has_bias: bool,
    #[comptime] tile_rows: usize,
    #[comptime] tile_columns: usize,
    #[comptime] left_along_rows: bool,
    #[comptime] right_along_rows: bool,
) {
    let across = layout.columns.length.div_ceil(tile_columns);
    let down = layout.rows.length.div_ceil(tile_rows);
    let first_column = CUBE_POS % across * tile_columns;
    let first_row = CUBE_POS / across % down * tile_rows;
    let matrix = CUBE_POS / across / down % layout.batch.length;
    let part = CUBE_POS / across / down / layout.batch.length;
    if part >= parts {
        terminate!();
    }
    // A thread's outputs are this far apart, so that neighbouring threads write neighbouring values.
    let row_step = comptime!(tile_rows / SIDE);
    let column_step = comptime!(tile_columns / SIDE);
    let own_row = UNIT_POS as usize / column_step;
    let own_column = UNIT_POS as usize % column_step;

    let mut left_tile = Shared::<[f32]>::new_slice(comptime!(TILE_DEPTH * (tile_rows + 1)));
    let mut right_tile = Shared::<[f32]>::new_slice(comptime!(TILE_DEPTH * (tile_columns + 1)));
    let mut sums = Array::<f32>::new(comptime!(SIDE * SIDE));
    #[unroll]
    for at in 0..comptime!(SIDE * SIDE) {
        sums[at] = 0.0f32;
    }
    let end = left_layout.columns.length.min((part + 1) * part_depth);
    let mut depth = part * part_depth;
    let left_reading = comptime!(Reading {
        source,
        gradient_stride,
        rows: tile_rows,
        along_rows: left_along_rows
    });
    let right_reading = comptime!(Reading {
        source: Source::Matrix,
        gradient_stride: 0,
        rows: tile_columns,
        along_rows: right_along_rows,
    });
    let left_offset = left_layout.offset + offset_along(&left_layout.batch, matrix);
    let right_offset = right_layout.offset + offset_along(&right_layout.batch, matrix);
    let left_row = counter(left_layout, patches, first_row, true, left_reading);
    let right_row = counter(right_layout, patches, first_column, true, right_reading);
    let mut left_column = counter(left_layout, patches, depth, false, left_reading);
    let mut right_column = counter(right_layout, patches, depth, false, right_reading);
    while depth < end {
        load_tile(
            &mut left_tile,
            left,
            left_offset,
            left_layout,
            patches,
            &left_row,
            &mut left_column,
            left_reading,
        );
        load_tile(
            &mut right_tile,
            right,
            right_offset,
            right_layout,
            patches,
            &right_row,
            &mut right_column,
            right_reading,
        );
        sync_cube();
        for term in 0..TILE_DEPTH {
            let mut factors = Array::<f32>::new(SIDE);
            #[unroll]
            for j in 0..SIDE {
                factors[j] =
                    right_tile[term * comptime!(tile_columns + 1) + own_column + j * column_step];
            }
            #[unroll]
            for i in 0..SIDE {
                let factor = left_tile[term * comptime!(tile_rows + 1) + own_row + i * row_step];
                #[unroll]
                for j in 0..SIDE {
                    sums[i * SIDE + j] += factor * factors[j];
                }
            }
        }
        sync_cube();
        depth += TILE_DEPTH;
    }

    let start = part * size;
    #[unroll]
    for i in 0..SIDE {
        #[unroll]
        for j in 0..SIDE {
            let row = first_row + own_row + i * row_step;
            let column = first_column + own_column + j * column_step;
            if row < layout.rows.length && column < layout.columns.length {
                let mut value = sums[i * SIDE + j];
                if has_bias {
                    value += select(part == 0, bias[column], 0.0f32);
                }
                output[start + offset_in(layout, matrix, row, column)] = value;
            }
        }
    }
}
