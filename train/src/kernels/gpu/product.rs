//! The tiled matrix product, in full single precision. Its operands are strided views, and the left
//! one may be a convolution's patches, which are never stored (implicit GEMM).
//!
//! A product with few outputs and a long inner dimension, as of a weight gradient, is split along
//! that dimension, and the partial products are summed.

use super::buffer::{Buffer, GROUP};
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
/// there is none.
#[cube]
fn coordinate(
    patches: &Patches,
    at: usize,
    tap: usize,
    length: usize,
    #[comptime] is_gradient: bool,
) -> usize {
    let mut found = length;
    if is_gradient {
        let padded = at + patches.padding;
        if padded >= tap {
            let strides = (padded - tap) / patches.stride;
            if strides * patches.stride == padded - tap {
                found = strides;
            }
        }
    } else if at * patches.stride + tap >= patches.padding {
        found = at * patches.stride + tap - patches.padding;
    }
    found
}

#[cube]
fn patch_value(
    images: &[f32],
    patches: &Patches,
    pixel: usize,
    index: usize,
    #[comptime] is_gradient: bool,
) -> f32 {
    let tap = index / patches.channels;
    let grid_row = pixel / patches.grid_width;
    let example = grid_row / patches.grid_height;
    let grid_y = grid_row % patches.grid_height;
    let grid_x = pixel % patches.grid_width;
    let y = coordinate(patches, grid_y, tap / patches.side, patches.height, is_gradient);
    let x = coordinate(patches, grid_x, tap % patches.side, patches.width, is_gradient);
    let mut value = 0.0f32;
    if y < patches.height && x < patches.width {
        let start = ((example * patches.height + y) * patches.width + x) * patches.channels;
        value = images[start + index % patches.channels];
    }
    value
}

/// Loads `rows` rows of [`TILE_DEPTH`] columns into `tile`, transposed and padded against bank
/// conflicts. Neighbouring threads read along a row if `along_rows`.
#[cube]
fn load_tile(
    tile: &mut Shared<[f32]>,
    values: &[f32],
    layout: &Layout,
    patches: &Patches,
    matrix: usize,
    first_row: usize,
    first_column: usize,
    #[comptime] rows: usize,
    #[comptime] along_rows: bool,
    #[comptime] source: Source,
) {
    #[unroll]
    for turn in 0..comptime!(rows * TILE_DEPTH / GROUP) {
        let at = UNIT_POS as usize + turn * GROUP;
        let tile_row = if along_rows { at / TILE_DEPTH } else { at % rows };
        let tile_column = if along_rows { at % TILE_DEPTH } else { at / rows };
        let row = first_row + tile_row;
        let column = first_column + tile_column;
        let mut value = 0.0f32;
        if row < layout.rows.length && column < layout.columns.length {
            value = match source {
                Source::Matrix => values[offset_in(layout, matrix, row, column)],
                Source::PatchRows => patch_value(values, patches, row, column, false),
                Source::PatchColumns => patch_value(values, patches, column, row, false),
                Source::GradientPatchRows => patch_value(values, patches, row, column, true),
            };
        }
        tile[tile_column * comptime!(rows + 1) + tile_row] = value;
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
    while depth < end {
        load_tile(
            &mut left_tile,
            left,
            left_layout,
            patches,
            matrix,
            first_row,
            depth,
            tile_rows,
            left_along_rows,
            source,
        );
        load_tile(
            &mut right_tile,
            right,
            right_layout,
            patches,
            matrix,
            first_column,
            depth,
            tile_columns,
            right_along_rows,
            comptime!(Source::Matrix),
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
