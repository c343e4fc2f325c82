//! Users' own files as partitions: found by pattern and identified by their hash, but never parsed.

mod arrange;
pub mod cache;
mod hashes;
mod listing;
mod pattern;
mod visits;

pub use arrange::Arranged;
pub use hashes::hash;
pub use listing::{Listing, find_object, is_allowed, list};
pub use pattern::{full_name, natural_order, unmatched};
pub use visits::{Placed, Visits, plan_visits, source_of};

use crate::source::download::{CachedDownload, S3, cache_folder};
use std::io;
use std::path::{Path, PathBuf};

/// Whether a pattern names objects in S3-compatible storage.
pub fn is_s3(pattern: &str) -> bool {
    pattern.starts_with(S3)
}

/// A file that matches a pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Shard {
    /// Its path below the pattern's fixed prefix.
    pub name: String,
    pub bytes: u64,
    pub location: Location,
}

/// Where a shard is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Location {
    /// On this machine; the path is canonical.
    File(PathBuf),
    /// In S3.
    Object {
        /// `s3://bucket/key`.
        address: String,
        /// Its ETag when it was listed.
        version: String,
    },
}

impl Shard {
    /// Its hash, if that is cached.
    pub fn known_hash(&self) -> Option<[u8; 32]> {
        match &self.location {
            Location::File(path) => hashes::cached_hash(path),
            Location::Object { .. } => hashes::cache_get(&self.object_key()?),
        }
    }

    /// Its ETag, if it is an object that has one.
    pub fn e_tag(&self) -> Option<&str> {
        let Location::Object { version, .. } = &self.location else { return None };
        Some(version.trim_matches('"')).filter(|it| !it.is_empty())
    }

    fn object_key(&self) -> Option<String> {
        let Location::Object { address, version } = &self.location else { return None };
        (!version.is_empty()).then(|| format!("{address} {version} {}", self.bytes))
    }

    /// A local file with its content, and its hash. An object is downloaded into `downloads`, by
    /// default the user's cache, unless it is there already.
    ///
    /// # Errors
    /// It cannot be read, or has changed since it was listed.
    pub fn open(&self, downloads: Option<&Path>) -> io::Result<(PathBuf, [u8; 32])> {
        let path = match &self.location {
            Location::File(path) => path.clone(),
            Location::Object { address, .. } => {
                let cached =
                    CachedDownload::for_url(address, downloads.unwrap_or(&cache_folder()))?;
                if let Some(reason) = cached.refresh(address)? {
                    return Err(io::Error::other(reason));
                }
                cached.path
            }
        };
        let digest = hash(&path, false)?;
        if path.metadata()?.len() != self.bytes {
            return Err(io::Error::other("it changed while it was read"));
        }
        self.object_key().inspect(|key| hashes::cache_put(key, digest, true));
        Ok((path, digest))
    }
}

#[cfg(test)]
mod tests;
