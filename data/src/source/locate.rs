//! Expands the user's path to the files that it matches. Never opens them.

use crate::error::DataError;
use crate::examples::Examples;
use crate::readers::images::codec::has_image_extension;
use crate::source::data_file::DataFile;
use crate::source::format::Format;
use crate::source::input::open_error;
use crate::source::path_columns::is_partition_folder;
use glob::MatchOptions;
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

/// The files that `path` stands for: one, those that match a pattern, or those in a folder,
/// sorted by name.
pub(crate) fn files(path: &Path) -> Result<Vec<DataFile>, DataError> {
    let name = path.display().to_string();
    match path.metadata() {
        Ok(metadata) if metadata.is_dir() => in_folder(path, &name),
        Ok(_) => Ok(vec![DataFile::new(path.to_owned())]),
        Err(_) if name.contains(['*', '?', '[']) => matching(&name),
        Err(error) => {
            files_with_fragment(path, &name).unwrap_or_else(|| Err(open_error(&name, error)))
        }
    }
}

/// The files of a path such as `mnist.npz#test`; `None` if `path` is not of that form.
fn files_with_fragment(path: &Path, name: &str) -> Option<Result<Vec<DataFile>, DataError>> {
    let (whole, part) = path.to_str()?.rsplit_once('#')?;
    let whole = Path::new(whole);
    let with_part = |file| DataFile { name: name.into(), part: Some(part.into()), ..file };
    whole.exists().then(|| Ok(files(whole)?.into_iter().map(with_part).collect()))
}

/// Whether there are data files in `folder`. `.txt` files do not count, since image folders often
/// have a list of classes.
pub(crate) fn has_tables(folder: &Path) -> Result<bool, DataError> {
    let is_table = |path: PathBuf| path.extension().is_none_or(|end| end != "txt");
    Ok(data_files(folder, &folder.display().to_string())?.any(is_table))
}

fn data_files(folder: &Path, name: &str) -> Result<impl Iterator<Item = PathBuf>, DataError> {
    let is_data = |path: &PathBuf| {
        let stem = path.file_stem().unwrap_or_default().to_string_lossy().to_lowercase();
        let is_prose = path.extension().is_some_and(|extension| extension == "txt")
            && ["readme", "license", "licence"].contains(&&*stem);
        Format::has_data_extension(&path.to_string_lossy()) && !is_prose && path.is_file()
    };
    Ok(entries(folder, name)?.into_iter().filter(is_data))
}

fn in_folder(folder: &Path, name: &str) -> Result<Vec<DataFile>, DataError> {
    let mut files: Vec<PathBuf> = data_files(folder, name)?.collect();
    if files.is_empty() {
        collect_hive_files(folder, &mut files)?;
    }
    if files.is_empty() {
        files = entries(folder, name)?;
        files.retain(|path| {
            path.extension().is_some_and(|extension| extension.eq_ignore_ascii_case("xlsx"))
        });
    }
    require_non_empty(
        files,
        name,
        "a folder without data files",
        "CSV, xlsx, Parquet, JSON lines, NumPy, IDX, PNG or JPEG files",
    )
}

/// Rejects a folder or pattern within a Delta, Hudi or Iceberg table. A single file may be read by
/// name.
pub(crate) fn reject_versioned_tables(path: &Path, files: &[DataFile]) -> Result<(), DataError> {
    if path.is_file() {
        return Ok(());
    }
    let folders: BTreeSet<&Path> = files.iter().filter_map(|file| file.path.parent()).collect();
    for folder in folders {
        reject_versioned(folder)?;
    }
    Ok(())
}

/// Rejects a table whose log says which of its files count, and any partition of one.
fn reject_versioned(folder: &Path) -> Result<(), DataError> {
    let root = folder.ancestors().find(|ancestor| !is_partition_folder(ancestor)).unwrap_or(folder);
    let is_iceberg_file = |path: &PathBuf| path.to_string_lossy().ends_with(".metadata.json");
    let is_iceberg = |metadata: &str| {
        entries(&root.join(metadata), "").unwrap_or_default().iter().any(is_iceberg_file)
    };
    let (kind, expected) = if root.join("_delta_log").is_dir() {
        (
            "a Delta table (it has a _delta_log), whose files may hold deleted rows",
            "plain Parquet; deltalake: DeltaTable(path).to_pandas().to_parquet(\"data.parquet\")",
        )
    } else if root.join(".hoodie").is_dir()
        || is_iceberg("metadata")
        || root.ends_with("data") && is_iceberg("../metadata")
    {
        (
            "a Hudi or Iceberg table, whose files may hold deleted rows",
            "an export of it as plain Parquet",
        )
    } else {
        return Ok(());
    };
    Err(DataError::Foreign { path: root.display().to_string(), kind, expected })
}

/// The entries of `folder` other than `files` and bookkeeping such as `_SUCCESS`.
pub(crate) fn unread(folder: &Path, files: &[DataFile]) -> Examples {
    let used: BTreeSet<&Path> = files.iter().flat_map(|file| file.path.ancestors()).collect();
    let folders =
        used.iter().filter(|path| path.starts_with(folder)).filter_map(|path| path.read_dir().ok());
    let all: BTreeSet<PathBuf> = folders.flatten().flatten().map(|entry| entry.path()).collect();
    let mut unread = Examples::default();
    for path in all.iter().filter(|path| !used.contains(path.as_path())) {
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        if !is_hidden(path) || name.starts_with('_') && Format::has_data_extension(&name) {
            unread.add(|| path.display().to_string());
        }
    }
    unread
}

/// Removes files such as `test.csv` from a folder's tables if there is a `train.csv`, and returns
/// their names.
pub(crate) fn take_holdout_files(files: &mut Vec<DataFile>) -> Vec<String> {
    let name =
        |file: &DataFile| file.path.file_name().unwrap_or_default().to_string_lossy().into_owned();
    let has = |file: &DataFile, words: &[&str]| {
        let name = name(file).to_lowercase();
        let is_match = |word: &str| {
            words.contains(
                &word.trim_end_matches("data").trim_end_matches("set").trim_start_matches("data"),
            )
        };
        name.split(|character: char| !character.is_alphabetic()).any(is_match)
    };
    let is_training = |file: &DataFile| has(file, &["train", "training"]);
    // The readers of arrays pair their files themselves.
    if !files
        .iter()
        .any(|file| is_training(file) && !has(file, &["npy", "npz", "ubyte", "png", "jpg", "jpeg"]))
    {
        return Vec::new();
    }
    let held_out = [
        "test",
        "testing",
        "val",
        "valid",
        "validation",
        "dev",
        "eval",
        "holdout",
        "submission",
        "samplesubmission",
    ];
    files
        .extract_if(.., |file| has(file, &held_out) && !is_training(file))
        .map(|file| name(&file))
        .collect()
}

/// Collects the files in Hive-style partition folders such as `year=2020`.
fn collect_hive_files(folder: &Path, files: &mut Vec<PathBuf>) -> Result<(), DataError> {
    let name = folder.display().to_string();
    for inner in entries(folder, &name)?.into_iter().filter(|path| is_partition_folder(path)) {
        files.extend(data_files(&inner, &name)?);
        collect_hive_files(&inner, files)?;
    }
    Ok(())
}

fn matching(pattern: &str) -> Result<Vec<DataFile>, DataError> {
    let options = MatchOptions { require_literal_leading_dot: true, ..MatchOptions::default() };
    let paths = glob::glob_with(pattern, options).map_err(|error| DataError::NoFiles {
        path: pattern.to_owned(),
        found: format!("invalid pattern ({error})"),
        expected: "a path, or a pattern such as data/*.csv",
    })?;
    let visible = |path: &PathBuf| !is_hidden(path) && path.is_file();
    let mut files: Vec<PathBuf> = paths.filter_map(Result::ok).filter(visible).collect();
    files.sort();
    require_non_empty(files, pattern, "matches no file", "a pattern such as data/*.csv")
}

fn require_non_empty(
    files: Vec<PathBuf>,
    path: &str,
    bound: &str,
    expected: &'static str,
) -> Result<Vec<DataFile>, DataError> {
    if files.is_empty() {
        return Err(DataError::NoFiles {
            path: path.to_owned(),
            found: bound.to_owned(),
            expected,
        });
    }
    Ok(files.into_iter().map(DataFile::new).collect())
}

/// The entries of a folder, sorted by name, without hidden and bookkeeping files.
pub(crate) fn entries(folder: &Path, name: &str) -> Result<Vec<PathBuf>, DataError> {
    let listing = folder.read_dir().map_err(|error| open_error(name, error))?;
    let mut entries = Vec::new();
    for entry in listing {
        let path = entry.map_err(|error| open_error(name, error))?.path();
        if !is_hidden(&path) {
            entries.push(path);
        }
    }
    entries.sort();
    Ok(entries)
}

/// Hidden by a dot, or written by a program beside its data, as `_SUCCESS` is. Cameras write
/// `_DSC0001.JPG`.
fn is_hidden(path: &Path) -> bool {
    let name = path.file_name().map(|name| name.to_string_lossy());
    let may_be_class = |name: &str| {
        path.is_dir()
            && !["__MACOSX", "__pycache__", "_temporary", "_spark_metadata"].contains(&name)
    };
    name.is_none_or(|name| {
        name.starts_with('.')
            || name.starts_with("~$")
            || name.starts_with('_') && !has_image_extension(&name) && !may_be_class(&name)
    })
}
