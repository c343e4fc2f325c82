//! The index of a mirror: the pieces of each entry. It is stored in pages that end at content-defined
//! names, so a commit writes only those that have changed.

use crate::{Location, MirrorError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use wallaby_core::ids::Digest;

pub(crate) const OBJECTS: &str = "objects";

/// An object: its digest in hexadecimal, its length, and the generation that wrote it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Piece(pub(crate) String, pub(crate) u64, pub(crate) u64);

impl Piece {
    pub(crate) fn key(&self) -> String {
        format!("{}-{}", self.0, self.2)
    }

    pub(crate) fn digest(&self) -> Result<Digest, MirrorError> {
        Digest::from_hex(&self.0).ok_or_else(|| self.corrupt())
    }

    pub(crate) fn read(&self, objects: &Location) -> Result<Vec<u8>, MirrorError> {
        let digest = self.digest()?;
        objects
            .get(&self.key())?
            .filter(|bytes| Digest::of(bytes) == digest)
            .ok_or_else(|| self.corrupt())
    }

    pub(crate) fn corrupt(&self) -> MirrorError {
        MirrorError::Corrupt(format!("{OBJECTS}/{}", self.key()))
    }
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Name {
    /// Each after its length as a little-endian `u32`, as in a backup. No record spans two pieces.
    Records,
    /// By its digest in hexadecimal.
    Blob(String),
    /// By its relative path.
    File(String),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub(crate) pieces: Vec<Piece>,
    /// The pieces are the chunks of the blob store.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_chunked: bool,
}

impl Entry {
    pub(crate) fn length(&self) -> u64 {
        self.pieces.iter().fold(0, |sum, piece| sum.saturating_add(piece.1))
    }
}

pub(crate) type Index = BTreeMap<Name, Entry>;

pub(crate) fn pages(index: &Index) -> Vec<Vec<u8>> {
    let ends_page = |(name, _): &(&Name, &Entry)| match name {
        Name::Records => true,
        Name::Blob(text) | Name::File(text) => Digest::of(text.as_bytes()).0[0] < 2,
    };
    let all: Vec<_> = index.iter().collect();
    all.split_inclusive(ends_page)
        .map(|page| serde_json::to_vec(page).expect("texts and numbers are JSON"))
        .collect()
}

pub(crate) fn read_page(
    page: &Piece,
    objects: &Location,
) -> Result<Vec<(Name, Entry)>, MirrorError> {
    serde_json::from_slice(&page.read(objects)?).map_err(|_| page.corrupt())
}

/// The blobs with their sizes.
pub(crate) fn blobs(index: &Index) -> BTreeMap<Digest, u64> {
    let blob = |(name, entry): (&Name, &Entry)| match name {
        Name::Blob(name) => Some((Digest::from_hex(name)?, entry.length())),
        _ => None,
    };
    index.iter().filter_map(blob).collect()
}
