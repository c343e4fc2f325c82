//! PNG and JPEG images, in folders or named by a table.

pub(crate) mod album;
pub(crate) mod decode_images;
pub(crate) mod image_column;
pub(crate) mod image_rows;
#[cfg(test)]
mod image_tests;
pub(crate) mod orientation;
pub(crate) mod picture;
pub(crate) mod resize;
pub(crate) mod survey;
