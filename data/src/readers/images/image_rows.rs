//! The rows of an image folder: the column `image`, and the column `label` if each class has a
//! subfolder.

use crate::error::DataError;
use crate::readers::chunk_rows::chunk_rows;
use crate::readers::images::album::{self, Album};
use crate::readers::images::decode_images::{ImageFile, decode_all};
use crate::rows::{Cells, Chunk, ColumnHead, Form, PlaceUnit, Places, Rows, Texts};
use std::path::PathBuf;
use std::sync::Arc;

/// Reads an image folder in chunks.
pub(crate) struct ImageRows {
    path: Arc<str>,
    album: Arc<Album>,
    pixels: bool,
    heads: Vec<ColumnHead>,
    given: usize,
}

impl ImageRows {
    /// `path` is the folder's name in messages. Unless `pixels` is set, no file is opened.
    pub(crate) fn open(path: Arc<str>, album: Arc<Album>, pixels: bool) -> Self {
        let mut heads = vec![ColumnHead {
            name: "image".to_owned(),
            form: Form::Image(album.survey.spec.size),
        }];
        if !album.classes.is_empty() {
            heads.push(ColumnHead { name: "label".to_owned(), form: Form::Text });
        }
        Self { path, album, pixels, heads, given: 0 }
    }
}

impl Rows for ImageRows {
    fn heads(&self) -> &[ColumnHead] {
        &self.heads
    }

    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        let Album { root, survey, classes, images, .. } = &*self.album;
        let rest = &images[self.given..];
        let images = &rest[..rest.len().min(chunk_rows(&self.heads))];
        if images.is_empty() {
            return Ok(None);
        }
        let numbers = (self.given as u64 + 1..).take(images.len()).collect();
        self.given += images.len();
        let mut pixels = Vec::new();
        if self.pixels {
            let file = |(path, _): &(PathBuf, usize)| ImageFile {
                path: path.clone(),
                name: album::name(root, path),
            };
            let files: Vec<ImageFile> = images.iter().map(file).collect();
            pixels = decode_all(&files, survey.spec)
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
        let places = Places { path: self.path.clone(), unit: PlaceUnit::File(names), numbers };
        Ok(Some(Chunk { places, columns }))
    }
}
