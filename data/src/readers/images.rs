//! PNG and JPEG images, in folders or named by a table.

pub(crate) mod codec;
pub(crate) mod decode_images;
pub(crate) mod image_column;
pub(crate) mod image_folder;
pub(crate) mod image_rows;
pub(crate) mod image_stats;
#[cfg(test)]
mod image_tests;
pub(crate) mod orientation;
pub(crate) mod resize;
