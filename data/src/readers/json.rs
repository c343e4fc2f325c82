//! JSON lines, and arrays of objects.

pub(crate) mod json_objects;
pub(crate) mod json_row;
pub(crate) mod json_rows;
#[cfg(test)]
mod json_tests;
