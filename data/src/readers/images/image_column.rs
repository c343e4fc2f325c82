//! Replaces a table's column of image paths with the images. Paths are relative to the table's
//! folder, or to one of its subfolders.

use crate::error::DataError;
use crate::readers::chunk_rows::chunk_rows;
use crate::readers::images::decode_images::{ImageFile, decode_all};
use crate::readers::images::picture::{ImageSpec, is_picture};
use crate::readers::images::survey::{Survey, stride};
use crate::rows::{Cells, Chunk, ColumnHead, Form, PlaceUnit, Places, Rows, Texts};
use crate::source::locate::entries;
use std::path::{Path, PathBuf};

/// Detects the columns of `rows` that hold image paths, at least some of which exist. Missing
/// images are reported when all are read.
pub(crate) fn notice(
    rows: &mut dyn Rows,
    folder: &Path,
    within: Option<&Path>,
    size: Option<[u32; 2]>,
) -> Result<Vec<(String, Survey)>, DataError> {
    let Some(chunk) = rows.next()? else { return Ok(Vec::new()) };
    let mut found = Vec::new();
    let mut folders = None;
    for (head, cells) in rows.heads().iter().zip(&chunk.columns) {
        let Cells::Texts(texts) = cells else { continue };
        let filled = texts.iter().filter(|text| !text.is_empty()).count();
        let named: Vec<&str> = texts.iter().filter(|text| is_picture(text)).collect();
        if 2 * named.len() <= filled {
            continue;
        }
        let folders = folders.get_or_insert_with(|| Folders::around(folder, within));
        let sample = named
            .iter()
            .step_by(stride(named.len()))
            .map(|text| ImageFile { path: folders.find(text), name: String::new() });
        found.extend(Survey::of(sample, size).map(|survey| (head.name.clone(), survey)));
    }
    Ok(found)
}

/// The folder of a table, and its subfolders.
struct Folders {
    own: PathBuf,
    inner: Vec<PathBuf>,
    /// If set, images must be inside this folder.
    within: Option<PathBuf>,
}

impl Folders {
    fn around(folder: &Path, within: Option<&Path>) -> Self {
        let listed = if folder.as_os_str().is_empty() { Path::new(".") } else { folder };
        let mut inner = entries(listed, "").unwrap_or_default();
        inner.retain(|path| path.is_dir());
        // If the folder does not exist, no path is inside it.
        let within =
            within.map(|folder| folder.canonicalize().unwrap_or_else(|_| folder.to_owned()));
        Self { own: folder.to_owned(), inner, within }
    }

    /// The file that a cell names; an empty path if it is outside the allowed folder.
    fn find(&self, text: &str) -> PathBuf {
        let path = self.look(text);
        let is_within = |within: &PathBuf| {
            path.canonicalize().is_ok_and(|path| path.is_file() && path.starts_with(within))
        };
        if self.within.as_ref().is_none_or(is_within) { path } else { PathBuf::new() }
    }

    /// Resolves a cell to a file. Also accepts backslashes, and a path relative to a subfolder if
    /// only one has it.
    fn look(&self, text: &str) -> PathBuf {
        let path = self.own.join(text);
        if text.is_empty() || path.is_file() {
            return path;
        }
        let text = text.replace('\\', "/");
        let folders = std::iter::once(&self.own).chain(&self.inner);
        let mut found = folders.map(|folder| folder.join(&text)).filter(|path| path.is_file());
        match (found.next(), found.next()) {
            (Some(only), None) => only,
            _ => path,
        }
    }
}

/// Rows whose image paths are replaced with the images.
pub(crate) struct ImageColumns {
    rows: Box<dyn Rows>,
    folders: Folders,
    pixels: bool,
    heads: Vec<ColumnHead>,
    /// The image columns, by position.
    specs: Vec<(usize, ImageSpec)>,
    /// The current chunk, and how many of its rows have been returned.
    open: Option<(Chunk, usize)>,
}

impl ImageColumns {
    /// Turns `columns` of `rows` into images of the given sizes. They are decoded only if `pixels`
    /// is set.
    pub(crate) fn new(
        rows: Box<dyn Rows>,
        columns: &[(String, Survey)],
        folder: &Path,
        within: Option<&Path>,
        pixels: bool,
    ) -> Self {
        let mut heads = rows.heads().to_vec();
        let mut specs = Vec::new();
        for (at, head) in heads.iter_mut().enumerate() {
            if let Some((_, survey)) = columns.iter().find(|(name, _)| *name == head.name) {
                head.form = Form::Image(survey.spec.size);
                specs.push((at, survey.spec));
            }
        }
        Self { rows, folders: Folders::around(folder, within), pixels, heads, specs, open: None }
    }

    fn images(&self, texts: &Texts, spec: ImageSpec, places: &Places) -> Result<Cells, DataError> {
        if !self.pixels {
            return Ok(Cells::Pixels(Vec::new()));
        }
        let unit = match &places.unit {
            PlaceUnit::Line => "line",
            _ => "row",
        };
        let file = |(text, number): (&str, &u64)| ImageFile {
            path: self.folders.find(text),
            name: format!("{text:?} in {unit} {number}"),
        };
        let files: Vec<ImageFile> = texts.iter().zip(&places.numbers).map(file).collect();
        let broken = |images| DataError::NoImages { path: places.path.to_string(), images };
        decode_all(&files, spec).map(Cells::Pixels).map_err(broken)
    }
}

impl Rows for ImageColumns {
    fn heads(&self) -> &[ColumnHead] {
        &self.heads
    }

    fn next(&mut self) -> Result<Option<Chunk>, DataError> {
        let (chunk, given) = match self.open.take() {
            Some(open) => open,
            None => match self.rows.next()? {
                Some(chunk) => (chunk, 0),
                None => return Ok(None),
            },
        };
        let end = chunk.places.len().min(given + chunk_rows(&self.heads));
        let mut part = rows_of(&chunk, given, end);
        self.open = (end < chunk.places.len()).then_some((chunk, end));
        for (at, spec) in &self.specs {
            if let Cells::Texts(texts) = &part.columns[*at] {
                part.columns[*at] = self.images(texts, *spec, &part.places)?;
            }
        }
        Ok(Some(part))
    }
}

/// The rows from `start` to `end` of a chunk.
fn rows_of(chunk: &Chunk, start: usize, end: usize) -> Chunk {
    let cells = |cells: &Cells| match cells {
        Cells::Texts(all) => {
            let mut texts = Texts::default();
            for row in start..end {
                texts.push(all.get(row));
            }
            Cells::Texts(texts)
        }
        Cells::Numbers(numbers) => Cells::Numbers(numbers[start..end].to_vec()),
        Cells::Pixels(pixels) => {
            let size = pixels.len() / chunk.places.len();
            Cells::Pixels(pixels[start * size..end * size].to_vec())
        }
    };
    let Places { path, unit, numbers } = &chunk.places;
    let places =
        Places { path: path.clone(), unit: unit.clone(), numbers: numbers[start..end].to_vec() };
    Chunk { places, columns: chunk.columns.iter().map(cells).collect() }
}
