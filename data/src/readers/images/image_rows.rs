//! The rows of an image folder: the column `image`, and the column `label` if each class has a
//! subfolder.

use crate::error::DataError;
use crate::readers::chunk_rows::chunk_rows;
use crate::readers::images::decode_images::{ImageFile, decode_all};
use crate::readers::images::image_folder::{self, ImageFolder};
use crate::rows::{
    Cells, Chunk, ColumnHeader, LocationUnit, RowLocations, RowReader, StorageType, Texts,
};
use std::path::PathBuf;
use std::sync::Arc;

/// Reads an image folder in chunks.
pub(crate) struct ImageRows {
    path: Arc<str>,
    image_folder: Arc<ImageFolder>,
    pixels: bool,
    heads: Vec<ColumnHeader>,
    rows_read: usize,
}

impl ImageRows {
    /// `path` is the folder's name in messages. Unless `pixels` is set, no file is opened.
    pub(crate) fn open(path: Arc<str>, image_folder: Arc<ImageFolder>, pixels: bool) -> Self {
        let mut heads = vec![ColumnHeader {
            is_categorical: false,
            name: "image".to_owned(),
            storage_type: StorageType::Image(image_folder.image_stats.spec.size),
        }];
        if !image_folder.classes.is_empty() {
            heads.push(ColumnHeader {
                name: "label".to_owned(),
                storage_type: StorageType::Text,
                is_categorical: false,
            });
        }
        Self { path, image_folder, pixels, heads, rows_read: 0 }
    }
}

impl RowReader for ImageRows {
    fn headers(&self) -> &[ColumnHeader] {
        &self.heads
    }

    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        let ImageFolder { root, image_stats, classes, images, .. } = &*self.image_folder;
        let rest = &images[self.rows_read..];
        let images = &rest[..rest.len().min(chunk_rows(&self.heads))];
        if images.is_empty() {
            return Ok(None);
        }
        let numbers = (self.rows_read as u64 + 1..).take(images.len()).collect();
        self.rows_read += images.len();
        let mut pixels = Vec::new();
        if self.pixels {
            let file = |(path, _): &(PathBuf, usize)| ImageFile {
                path: path.clone(),
                name: image_folder::relative_name(root, path),
            };
            let files: Vec<ImageFile> = images.iter().map(file).collect();
            pixels = decode_all(&files, image_stats.spec)
                .map_err(|images| DataError::NoImages { path: self.path.to_string(), images })?;
        }
        let mut columns = vec![Cells::Pixels(pixels)];
        if !classes.is_empty() {
            let mut labels = Texts::default();
            for (_, class) in images.iter() {
                labels.push(&classes[*class]);
            }
            columns.push(Cells::Texts(labels));
        }
        let names = images.iter().map(|(path, _)| path.display().to_string()).collect();
        let places =
            RowLocations { path: self.path.clone(), unit: LocationUnit::File(names), numbers };
        Ok(Some(Chunk { locations: places, columns }))
    }
}
