//! NumPy and IDX arrays.

pub(crate) mod array;
pub(crate) mod array_reader;
pub(crate) mod array_rows;
pub(crate) mod idx;
#[cfg(test)]
mod idx_tests;
pub(crate) mod npy;
pub(crate) mod numpy;
#[cfg(test)]
mod numpy_tests;
