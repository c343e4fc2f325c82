//! Downloads files into the user's cache folder. Each process revalidates a file once. An
//! interrupted download is resumed, even by a later process.

use crate::error::DataError;
use crate::source::data_file::DataFile;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use wallaby_http::{Payload, Request, Response, header, redacted};
use wallaby_util::atomic_file::{self, Durability};

/// How often a download is retried without any progress.
const RETRIES_MAX: u32 = 2;

/// The URLs that this process has requested, each with the reason if a stale copy is used.
static REQUESTED: Mutex<BTreeMap<String, Option<String>>> = Mutex::new(BTreeMap::new());

/// Whether a path is an HTTP or S3 URL.
pub(crate) fn is_url(path: &str) -> bool {
    ["https://", "http://", S3].iter().any(|start| path.starts_with(start))
}

pub(crate) const S3: &str = "s3://";

/// Requests an HTTP or S3 URL.
fn get(url: &str, headers: &[(&str, String)]) -> io::Result<Response> {
    let Some(path) = url.strip_prefix(S3) else {
        let request = Request { method: "GET", url, headers, payload: Payload::Empty };
        return request.send().map_err(io::Error::other);
    };
    match path.split_once('/').filter(|(_, key)| !key.is_empty()) {
        Some((bucket, key)) => wallaby_http::s3::get(bucket, key, headers),
        None => Err(io::Error::other("expected s3://bucket/file")),
    }
}

/// Downloads the file at `url`, which may end in the subset of a NumPy file: `#test`.
pub(crate) fn fetch(url: &str) -> Result<DataFile, DataError> {
    let (url, part) = match url.split_once('#') {
        Some((url, part)) => (url, Some(part.into())),
        None => (url, None),
    };
    let failed = |error: io::Error| DataError::Download {
        address: redacted(url),
        reason: error.to_string(),
    };
    let mut requested = REQUESTED.lock().unwrap_or_else(PoisonError::into_inner);
    let cached = CachedDownload::for_url(url, &cache_folder()).map_err(failed)?;
    if !(requested.contains_key(url) && cached.path.is_file()) {
        let stale = cached.refresh(url).map_err(failed)?;
        requested.insert(url.to_owned(), stale);
    }
    let name = redacted(url);
    let warning = |reason| {
        format!(
            "{name} cannot be downloaded ({reason}); a cached copy is read, which may be out of date"
        )
    };
    let warnings = requested[url].iter().map(warning).collect();
    Ok(DataFile { part, warnings, ..DataFile::named(&name, cached.path) })
}

/// Wallaby's folder in the user's cache directory.
pub fn cache_folder() -> PathBuf {
    let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
    let home = if cfg!(target_os = "macos") { "Library/Caches" } else { ".cache" };
    let folder = variable("XDG_CACHE_HOME")
        .or_else(|| variable("LOCALAPPDATA"))
        .map(PathBuf::from)
        .or_else(|| variable("HOME").map(|folder| Path::new(&folder).join(home)));
    folder.unwrap_or_else(std::env::temp_dir).join("wallaby")
}

/// A file in the download cache. A sidecar file holds its validator: the ETag or modification date.
pub(crate) struct CachedDownload {
    pub(crate) path: PathBuf,
    partial: PathBuf,
}

impl CachedDownload {
    /// The cache entry for `url` in `folder`, which is created.
    pub(crate) fn for_url(url: &str, folder: &Path) -> io::Result<Self> {
        fs::create_dir_all(folder)?;
        let hash = blake3::hash(url.as_bytes()).to_hex();
        let public = redacted(url);
        let name = public.rsplit('/').next().unwrap_or_default();
        let allowed = |character: char| if character.is_alphanumeric() { character } else { '-' };
        let name = name.split('.').map(|word| word.chars().map(allowed).collect::<String>());
        let name: String = name.collect::<Vec<_>>().join(".").chars().take(100).collect();
        let whole = folder.join(format!("{}-{name}", &hash[..16]));
        Ok(Self { partial: sidecar(&whole, "part"), path: whole })
    }

    /// Downloads the file unless it is unchanged. If that fails and an earlier copy can be used,
    /// returns the reason.
    pub(crate) fn refresh(&self, url: &str) -> io::Result<Option<String>> {
        let lock = File::create(sidecar(&self.path, "lock"))?;
        lock.lock().map_err(|error| {
            io::Error::other(format!(
                "the download cache is on a file system without locks: {error}"
            ))
        })?;
        let mut tries = 0;
        let mut furthest = length(&self.partial);
        loop {
            let response = match self.request(url) {
                Ok(response) => response,
                Err(error) if error.kind() == ErrorKind::NotFound => return Err(error),
                // With a partial download, the copy is known to be out of date.
                Err(error) if self.path.is_file() && length(&self.partial) == 0 => {
                    return Ok(Some(error.to_string()));
                }
                Err(error) => return Err(error),
            };
            match self.receive(response) {
                Ok(()) => return Ok(None),
                Err(_) if length(&self.partial) > furthest => {
                    (tries, furthest) = (0, length(&self.partial));
                }
                Err(error) if tries == RETRIES_MAX => return Err(error),
                Err(_) => tries += 1,
            }
        }
    }

    /// Sends a plain request, a range request to resume, or a conditional request to revalidate.
    fn request(&self, url: &str) -> io::Result<Response> {
        let have = length(&self.partial);
        let mut headers = Vec::new();
        if let (1.., Some(validator)) = (have, self.resumable_version()) {
            headers.push(("range", format!("bytes={have}-")));
            headers.push(("if-range", validator));
        } else if let (true, Some(validator)) = (self.path.is_file(), stored_validator(&self.path))
        {
            let is_date = !validator.ends_with('"');
            headers.push((if is_date { "if-modified-since" } else { "if-none-match" }, validator));
        }
        let response = get(url, &headers)?;
        match response.status().as_u16() {
            200 | 206 | 304 | 416 => Ok(response),
            404 | 410 => Err(io::Error::new(ErrorKind::NotFound, "there is no such file")),
            _ => Err(io::Error::other(format!("HTTP {}", response.status()))),
        }
    }

    /// The validator of the partial download. A weak ETag does not promise equal bytes.
    fn resumable_version(&self) -> Option<String> {
        stored_validator(&self.partial).filter(|validator| !validator.starts_with("W/"))
    }

    fn receive(&self, response: Response) -> io::Result<()> {
        let validator = header(&response, "etag").or(header(&response, "last-modified"));
        // Some stores ignore `If-Range`, and send a range of the new version.
        let is_same_version = self.resumable_version().is_some_and(|it| Some(&*it) == validator);
        let have = length(&self.partial);
        let range = format!("bytes {have}-");
        let start = match response.status().as_u16() {
            200 => 0,
            304 => return Ok(()),
            206 if is_same_version
                && header(&response, "content-range")
                    .is_some_and(|content_range| content_range.starts_with(&range)) =>
            {
                have
            }
            _ => {
                fs::remove_file(&self.partial)?;
                return Err(io::Error::other(
                    "the server returned another range or version than requested",
                ));
            }
        };
        if start == 0 {
            // The old bytes go first, or a crash could leave them with the new validator.
            File::create(&self.partial)?;
        }
        fs::write(sidecar(&self.partial, "mark"), validator.unwrap_or_default())?;
        let expected = header(&response, "content-length").and_then(|length| length.parse().ok());
        self.save(start, expected, &mut response.into_body().into_reader())
    }

    /// Writes what the server sends from the byte `start` on.
    fn save(&self, start: u64, expected: Option<u64>, bytes: &mut dyn Read) -> io::Result<()> {
        let mut partial =
            File::options().create(true).write(true).truncate(false).open(&self.partial)?;
        partial.set_len(start)?;
        partial.seek(SeekFrom::Start(start))?;
        let received = io::copy(bytes, &mut partial)?;
        if expected.is_some_and(|expected| expected != received) {
            return Err(ErrorKind::UnexpectedEof.into());
        }
        // In this order, a file never has the validator of a newer version.
        atomic_file::replace(&self.partial, &self.path, Durability::Unsynced)?;
        let mark = sidecar(&self.partial, "mark");
        atomic_file::replace(&mark, &sidecar(&self.path, "mark"), Durability::Unsynced)
    }
}

fn sidecar(path: &Path, extension: &str) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".");
    name.push(extension);
    name.into()
}

fn stored_validator(path: &Path) -> Option<String> {
    fs::read_to_string(sidecar(path, "mark")).ok().filter(|validator| !validator.is_empty())
}

fn length(path: &Path) -> u64 {
    path.metadata().map_or(0, |metadata| metadata.len())
}

#[cfg(test)]
#[path = "download_tests.rs"]
mod tests;
