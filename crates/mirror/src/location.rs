//! The operations that a mirror needs, on a bucket or a folder.

use crate::silence::InFlight;
use crate::volume::{note_volume, require_same_volume};
use std::collections::BTreeMap;
use std::io::{self, ErrorKind, Read, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::{fmt, fs};
use wallaby_http::s3;
use wallaby_util::atomic_file::{self, Access, AtomicFile, Durability};

/// No object is larger.
const OBJECT_BYTES_MAX: u64 = 256 << 20;

static IS_VERSIONED: AtomicBool = AtomicBool::new(false);

/// Whether the bucket that this process has last written to keeps deleted objects as versions.
pub fn keeps_deleted_objects() -> bool {
    IS_VERSIONED.load(Relaxed)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    Folder(PathBuf),
    /// The prefix is empty, or ends in a slash.
    Bucket {
        name: String,
        prefix: String,
    },
}

impl fmt::Display for Location {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Folder(path) => path.display().fmt(f),
            Self::Bucket { name, prefix } => {
                write!(f, "s3://{name}/{}", prefix.trim_end_matches('/'))
            }
        }
    }
}

impl Location {
    pub const EXPECTED: &str = "expected s3://BUCKET/PREFIX or the path of a folder, without ~";

    /// A relative path starts at `base`. `None` for an empty text and for other URLs.
    pub fn parse(text: &str, base: &Path) -> Option<Self> {
        let Some(rest) = text.strip_prefix("s3://") else {
            let is_path = !text.is_empty() && !text.contains(":/") && !text.starts_with('~');
            return std::path::absolute(base.join(text)).ok().filter(|_| is_path).map(Self::Folder);
        };
        let (name, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        let bucket = Self::Bucket { name: name.to_owned(), prefix: String::new() };
        let folders = prefix.split('/').filter(|it| !it.is_empty());
        s3::is_name(name).then(|| folders.fold(bucket, |parent, it| parent.join(it)))
    }

    pub fn join(&self, folder: &str) -> Self {
        match self {
            Self::Folder(path) => Self::Folder(path.join(folder)),
            Self::Bucket { name, prefix } => {
                Self::Bucket { name: name.clone(), prefix: format!("{prefix}{folder}/") }
            }
        }
    }

    /// The names in it, sorted.
    ///
    /// # Errors
    /// It cannot be read. A missing folder is empty, but a missing bucket is an error.
    pub fn list(&self) -> io::Result<Vec<String>> {
        let _request = InFlight::new();
        let mut names = match self {
            Self::Bucket { name, prefix } => s3::children(name, prefix)?,
            Self::Folder(path) => match fs::read_dir(path) {
                Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
                entries => entries?
                    .map(|it| Ok(it?.file_name().display().to_string()))
                    .collect::<io::Result<_>>()?,
            },
        };
        names.sort();
        Ok(names)
    }

    /// The length of each object in it.
    pub(crate) fn lengths(&self) -> io::Result<BTreeMap<String, u64>> {
        let _request = InFlight::new();
        let mut all = BTreeMap::new();
        match self {
            Self::Folder(path) => {
                for name in self.list()? {
                    all.extend(path.join(&name).metadata().ok().map(|it| (name, it.len())));
                }
            }
            Self::Bucket { name, prefix } => s3::list(name, prefix, |object| {
                all.extend(
                    object.key.strip_prefix(prefix).map(|key| (key.to_owned(), object.size)),
                );
                Ok(())
            })?,
        }
        Ok(all)
    }

    pub(crate) fn get(&self, key: &str) -> io::Result<Option<Vec<u8>>> {
        let _request = InFlight::new();
        let outcome = match self {
            Self::Folder(path) => fs::File::open(path.join(key)).and_then(|file| {
                let mut bytes = Vec::new();
                file.take(OBJECT_BYTES_MAX).read_to_end(&mut bytes).map(|_| bytes)
            }),
            Self::Bucket { name, prefix } => {
                s3::get_bytes(name, &format!("{prefix}{key}"), OBJECT_BYTES_MAX)
            }
        };
        match outcome {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            outcome => outcome.map(Some),
        }
    }

    /// Creates a folder. [`Location::put`] creates only those directly in it.
    pub(crate) fn create(&self) -> io::Result<()> {
        match self {
            Self::Folder(path) => {
                require_same_volume(path)?;
                atomic_file::create_folder(path).inspect(|()| note_volume(path))
            }
            Self::Bucket { .. } => Ok(()),
        }
    }

    /// Atomic and durable. In a folder, a crash may leave `KEY.RANDOM`.
    pub(crate) fn put(&self, key: &str, bytes: &[u8]) -> io::Result<()> {
        let _request = InFlight::new();
        match self {
            Self::Bucket { name, prefix } => {
                let is_versioned = s3::put(name, &format!("{prefix}{key}"), bytes)?;
                IS_VERSIONED.store(is_versioned, Relaxed);
                Ok(())
            }
            Self::Folder(path) => {
                // A volume that is unmounted meanwhile must not be replaced by folders on the disk below.
                require_same_volume(path)?;
                path.parent().map(fs::metadata).transpose()?;
                atomic_file::create_folder(path)?;
                let mut file = AtomicFile::create(
                    path.join(format!("{key}.{}", crate::lease::random_id())),
                    Access::Private,
                )?;
                file.write_all(bytes)?;
                file.commit(&path.join(key), Durability::Synced).map(drop)
            }
        }
    }

    pub(crate) fn delete(&self, key: &str) -> io::Result<()> {
        let _request = InFlight::new();
        let deleted = match self {
            Self::Folder(path) => fs::remove_file(path.join(key)),
            Self::Bucket { name, prefix } => s3::delete(name, &format!("{prefix}{key}")),
        };
        deleted
            .or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
    }
}
