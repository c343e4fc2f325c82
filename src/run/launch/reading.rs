//! Reads a study file from a path, standard input or text.

use crate::error::Error;
use crate::study_file::{FileOrigin, StudyFile};
use std::io::ErrorKind;
use std::path::Path;
use wallaby_train::Registry;

/// The name of standard input on a command line.
const STANDARD_INPUT: &str = "-";

/// Parses a study file's text, TOML or JSON. Its paths are relative to the working directory.
pub(crate) fn parse_study(
    text: &str,
    overrides: &[String],
    registry: &Registry,
) -> Result<StudyFile, Error> {
    let name = if text.trim_start().starts_with('{') { "study.json" } else { "study.toml" };
    StudyFile::parse(text, name, overrides, &registry.declared()).map_err(Error::StudyFile)
}

/// Reads and validates a study file. `-` is standard input.
pub(crate) fn read_study(
    path: &Path,
    overrides: &[String],
    registry: &Registry,
) -> Result<StudyFile, Error> {
    let unreadable = |source| no_study_file(path, source);
    let families = registry.declared();
    if path == Path::new(STANDARD_INPUT) {
        let text = std::io::read_to_string(std::io::stdin()).map_err(unreadable)?;
        return parse_study(&text, overrides, registry);
    }
    let kind = std::fs::metadata(path).map_err(unreadable)?.file_type();
    // Reading a pipe could block forever.
    if !kind.is_file() && !kind.is_dir() {
        let path = path.display();
        let problem = format!("{path}: is a pipe or a device, expected a study file, TOML or JSON");
        return Err(Error::Usage(problem));
    }
    let bytes = std::fs::read(path).map_err(unreadable)?;
    let name = path.to_string_lossy();
    let text = String::from_utf8(bytes).map_err(|error| {
        let line =
            error.as_bytes()[..error.utf8_error().valid_up_to()].split(|b| *b == b'\n').count();
        Error::NotUtf8 { path: path.to_owned(), line }
    })?;
    let file = StudyFile::parse(&text, &name, overrides, &families);
    let mut file = file.map_err(|diagnostics| Error::StudyFile(diagnostics.with_source(&text)))?;
    // It is stored as JSON, which cannot hold other paths.
    let path = std::path::absolute(path).ok().filter(|path| path.to_str().is_some());
    file.origin = path.map(|path| FileOrigin { path, overrides: overrides.to_vec() });
    Ok(file.with_source(text))
}

fn no_study_file(path: &Path, source: std::io::Error) -> Error {
    let path = path.display();
    let expected = "expected a study file, TOML or JSON";
    match source.kind() {
        ErrorKind::NotFound => Error::Usage(format!("{path}: no such file, {expected}")),
        ErrorKind::IsADirectory => Error::Usage(format!("{path}: is a folder, {expected}")),
        ErrorKind::PermissionDenied => {
            Error::Usage(format!("{path}: permission denied, {expected} that may be read"))
        }
        _ => Error::file(Path::new(&path.to_string()), source),
    }
}
