//! A recipe: the list of chunks of a large checkpoint, as it is stored and sent.

use std::fmt::Write;
use wallaby_core::ids::Digest;

const HEADER: &str = "wallaby chunks 1";

/// The maximum size of a chunk.
pub(super) const CHUNK_BYTES_MAX: usize = 8 << 20;

/// A piece of a blob.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Chunk {
    pub(crate) digest: Digest,
    pub(crate) bytes: u64,
}

/// The chunks of a blob, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Recipe(pub(crate) Vec<Chunk>);

impl Recipe {
    /// The length of the blob.
    pub(crate) fn bytes(&self) -> u64 {
        self.0.iter().map(|chunk| chunk.bytes).sum()
    }

    /// Each chunk with its offset in the blob.
    pub(crate) fn with_offsets(&self) -> impl Iterator<Item = (u64, Chunk)> {
        self.0
            .iter()
            .scan(0, |end, chunk| Some((std::mem::replace(end, *end + chunk.bytes), *chunk)))
    }

    pub(crate) fn encode(&self) -> String {
        let mut text = format!("{HEADER}\n");
        for Chunk { digest, bytes } in &self.0 {
            writeln!(text, "{digest} {bytes}").expect("writing to memory cannot fail");
        }
        text
    }

    /// `None` for anything that [`Recipe::encode`] does not write.
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(bytes).ok()?.lines();
        lines.next().filter(|line| *line == HEADER)?;
        let chunk = |line: &str| {
            let (digest, bytes) = line.split_once(' ')?;
            let bytes = bytes
                .parse()
                .ok()
                .filter(|length| (1..=CHUNK_BYTES_MAX as u64).contains(length))?;
            Some(Chunk { digest: Digest::from_hex(digest)?, bytes })
        };
        lines.map(chunk).collect::<Option<_>>().map(Self)
    }
}
