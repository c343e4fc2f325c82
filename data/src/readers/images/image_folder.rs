//! Image files in a folder. With one subfolder per class, the subfolder's name is the label.
//!
//! In a folder with `train` and `test` (or `val`), `train` is read. The others are selected by
//! their own path: `photos/test`.

use crate::error::DataError;
use crate::examples::Examples;
use crate::readers::images::codec::{DecodedImage, has_image_extension, has_image_magic};
use crate::readers::images::decode_images::{ImageFile, try_decode};
use crate::readers::images::image_stats::{ImageStats, stride};
use crate::source::data_file::DataFile;
use crate::source::locate::entries;
use std::io::Read;
use std::path::{Path, PathBuf};

/// The maximum depth of subfolders that are searched.
const DEPTH_MAX: usize = 16;

/// Image files that form the rows of a table.
#[derive(Debug, Clone)]
pub(crate) struct ImageFolder {
    pub(crate) root: PathBuf,
    pub(crate) image_stats: ImageStats,
    /// The class names; empty if the images are not in subfolders.
    pub(crate) classes: Vec<String>,
    /// Each image, and its class.
    pub(crate) images: Vec<(PathBuf, usize)>,
    /// Files that are neither PNG nor JPEG.
    pub(crate) skipped: Examples,
    /// The folders of other subsets beside the training data, such as `test`.
    pub(crate) others: Vec<String>,
}

impl ImageFolder {
    /// The images in `folder` and its subfolders; `None` if there are none.
    pub(crate) fn in_folder(
        folder: &Path,
        size: Option<[u32; 2]>,
    ) -> Result<Option<Self>, DataError> {
        let is_training = |path: &PathBuf| path.is_dir() && has_name(path, &["train", "training"]);
        let is_other =
            |path: &PathBuf| has_name(path, &["test", "testing", "val", "valid", "validation"]);
        let inside = entries(folder, &folder.display().to_string())?;
        let training = inside.iter().find(|path| is_training(path));
        let others: Vec<String> = match training {
            Some(_) => inside
                .iter()
                .filter(|path| is_other(path))
                .map(|path| relative_name(folder, path))
                .collect(),
            None => Vec::new(),
        };
        let root = training.filter(|_| !others.is_empty()).map_or(folder, |training| training);
        let mut paths = Vec::new();
        let mut skipped = Examples::default();
        collect(root, DEPTH_MAX, &mut paths, &mut skipped)?;
        match paths.is_empty() {
            true => Ok(None),
            false => Self::from_paths(root, paths, size)
                .map(|image_folder| Some(Self { skipped, others, ..image_folder })),
        }
    }

    /// The images at `paths`. Each one's class is the subfolder of `root` that contains it.
    pub(crate) fn from_paths(
        root: &Path,
        paths: Vec<PathBuf>,
        size: Option<[u32; 2]>,
    ) -> Result<Self, DataError> {
        let sample = || {
            paths
                .iter()
                .step_by(stride(paths.len()))
                .map(|path| ImageFile { path: path.clone(), name: relative_name(root, path) })
        };
        let image_stats =
            ImageStats::from_sample(sample(), size).ok_or_else(|| undecodable(root, sample()))?;
        let mut classes: Vec<String> = Vec::new();
        let mut images = Vec::with_capacity(paths.len());
        for path in paths {
            let mut inner = path.strip_prefix(root).unwrap_or(&path).components();
            let first =
                inner.next().map(|component| component.as_os_str().to_string_lossy().into_owned());
            let class = first.filter(|_| inner.next().is_some()).unwrap_or_default();
            // Images of one class are adjacent, so search from the end.
            let class_index = classes.iter().rposition(|other| *other == class);
            images.push((path, class_index.unwrap_or(classes.len())));
            if class_index.is_none() {
                classes.push(class);
            }
        }
        if classes == [""] {
            classes.clear();
        }
        Ok(Self {
            root: root.to_owned(),
            image_stats,
            classes,
            images,
            skipped: Examples::default(),
            others: Vec::new(),
        })
    }

    /// The total size of the image files.
    pub(crate) fn bytes(&self) -> u64 {
        let sizes = self
            .images
            .iter()
            .map(|(path, _)| path.metadata().map_or(0, |metadata| metadata.len()));
        sizes.sum()
    }
}

fn undecodable(root: &Path, sample: impl Iterator<Item = ImageFile>) -> DataError {
    let mut images = Examples::default();
    for image in sample {
        if let Err(reason) = try_decode(&image, |bytes| DecodedImage::decode(bytes, None)) {
            images.add(|| format!("{} ({reason})", image.name));
        }
    }
    let root = if root.is_empty() { Path::new(".") } else { root };
    DataError::NoImages { path: root.display().to_string(), images }
}

/// An image's name in messages: its path relative to `root`.
pub(crate) fn relative_name(root: &Path, path: &Path) -> String {
    path.strip_prefix(root).unwrap_or(path).display().to_string()
}

/// The folder that holds all of `files`.
pub(crate) fn common_folder(files: &[DataFile]) -> PathBuf {
    let parent = |file: &DataFile| file.path.parent().unwrap_or(Path::new("")).to_owned();
    let mut folder = files.first().map(parent).unwrap_or_default();
    while !files.iter().all(|file| file.path.starts_with(&folder)) && folder.pop() {}
    folder
}

fn has_name(path: &Path, names: &[&str]) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_ascii_lowercase();
    names.contains(&name.as_str())
}

fn collect(
    folder: &Path,
    depth: usize,
    images: &mut Vec<PathBuf>,
    skipped: &mut Examples,
) -> Result<(), DataError> {
    for path in entries(folder, &folder.display().to_string())? {
        // Check the name first, which is cheaper than opening the file.
        let name = path.to_string_lossy();
        if has_image_extension(&name) || path.extension().is_none() && has_image_signature(&path) {
            images.push(path);
        } else if depth > 0 && path.is_dir() {
            collect(&path, depth - 1, images, skipped)?;
        } else {
            skipped.add(|| name.into_owned());
        }
    }
    Ok(())
}

fn has_image_signature(path: &Path) -> bool {
    let mut start = [0; 4];
    path.is_file()
        && std::fs::File::open(path).and_then(|mut file| file.read_exact(&mut start)).is_ok()
        && has_image_magic(&start)
}
