//! A blob on its way into a mirror: how it is cut into pieces, and how a node that has it uploads it for the
//! writer. The writer still decides which pieces are needed, and commits them.

use crate::index::{OBJECTS, Piece};
use crate::uploads::Uploads;
use crate::{Location, MirrorError, lease};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::io::{self, Read};
use wallaby_blobs::{BlobError, BlobReader, BlobStore};
use wallaby_core::ids::Digest;

const PIECE_BYTES: u64 = 4 << 20;

/// The pieces of a blob: each one's digest in hexadecimal, and its length.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layout {
    pub(crate) pieces: Vec<(String, u64)>,
    /// They are the chunks of the blob store.
    pub(crate) is_chunked: bool,
}

impl Layout {
    /// The size of the blob.
    pub fn bytes(&self) -> u64 {
        self.pieces.iter().map(|(_, length)| length).sum()
    }
}

/// What the writer asks of a node that has a blob.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct UploadOrder {
    /// The start of the names of the writer's heads.
    pub(crate) writer: String,
    pub(crate) generation: u64,
    /// The positions of the pieces that the mirror lacks.
    pub(crate) pieces: BTreeSet<usize>,
}

/// A blob that stays readable even if its store removes it.
pub struct PinnedBlob {
    pub digest: Digest,
    reader: BlobReader,
    chunks: Vec<(Digest, u64)>,
    pub bytes: u64,
}

impl PinnedBlob {
    /// `None` if the store cannot read it.
    pub fn open(store: &BlobStore, digest: Digest) -> Option<Self> {
        let chunks = store.chunks_of(&digest);
        let (reader, bytes) = store.contains(&digest).then(|| store.reader(&digest, 0).ok())??;
        Some(Self { digest, reader, chunks, bytes })
    }

    /// Reads a blob that has no chunks.
    ///
    /// # Errors
    /// It is corrupt.
    pub fn layout(self) -> Result<Layout, MirrorError> {
        if self.chunks.is_empty() {
            return self.cut(|_, _, _| Ok(()));
        }
        let pieces = self.chunks.iter().map(|(chunk, length)| (chunk.to_string(), *length));
        Ok(Layout { pieces: pieces.collect(), is_chunked: true })
    }

    /// Passes each piece to `take`, with its position and digest.
    pub(crate) fn cut(
        mut self,
        mut take: impl FnMut(usize, String, Vec<u8>) -> Result<(), MirrorError>,
    ) -> Result<Layout, MirrorError> {
        let (digest, bytes) = (self.digest, self.bytes);
        let mut layout = Layout { pieces: Vec::new(), is_chunked: !self.chunks.is_empty() };
        let even =
            (0..bytes).step_by(PIECE_BYTES as usize).map(|at| (None, PIECE_BYTES.min(bytes - at)));
        let chunks = self.chunks.iter().map(|(chunk, length)| (Some(*chunk), *length));
        let pieces: Vec<_> = if layout.is_chunked { chunks.collect() } else { even.collect() };
        let check = |expected, found| match expected == found {
            true => Ok(()),
            false => Err(BlobError::Mismatch { expected, found, bytes }),
        };
        let mut whole = blake3::Hasher::new();
        for (position, (expected, length)) in pieces.into_iter().enumerate() {
            let mut piece = vec![0; length as usize];
            let unreadable =
                |source| BlobError::Storage { path: digest.to_string().into(), source };
            self.reader.read_exact(&mut piece).map_err(unreadable)?;
            let found = Digest::of(&piece);
            match expected {
                Some(expected) => check(expected, found)?,
                None => _ = whole.update(&piece),
            }
            layout.pieces.push((found.to_string(), length));
            take(position, found.to_string(), piece)?;
        }
        if !layout.is_chunked {
            check(digest, Digest(*whole.finalize().as_bytes()))?;
        }
        Ok(layout)
    }

    /// Uploads the ordered pieces, until `is_cancelled`. Returns the layout that they have.
    ///
    /// # Errors
    /// The blob is corrupt, the store fails, or `location` is not where the writer writes.
    pub fn upload(
        self,
        location: &Location,
        order: &UploadOrder,
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<Layout, MirrorError> {
        // A folder of the same name may be on this machine's own disk.
        if !lease::has_writer(location, &order.writer)? {
            return Err(
                io::Error::other(format!("{location} is not where the leader writes")).into()
            );
        }
        let mut uploads = Uploads::new(location.join(OBJECTS));
        let layout = self.cut(|position, digest, bytes| {
            if is_cancelled() {
                return Err(MirrorError::Superseded);
            }
            if order.pieces.contains(&position) {
                uploads.push(Piece(digest, 0, order.generation).key(), bytes);
            }
            Ok(uploads.start()?)
        })?;
        Ok(uploads.finish().map(|()| layout)?)
    }
}
