//! Opens a partition either into memory or backed by its file. Either way it matches its digest:
//! the whole file is hashed on opening, and every later read is verified against block hashes taken
//! then.

use crate::partition::file_format::PartitionError;
use crate::partition::file_reader::{TensorOffsets, read};
use crate::partition::partition_rows::{PartitionRows, RowsLost};
use crate::partition::{Partition, Target, Width};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use thiserror::Error;

/// Rows are read and verified in blocks of this size: small enough for reading a single row, large
/// enough for hashing to be fast.
const BLOCK_BYTES: usize = 1 << 14;

/// Why a partition cannot be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// An I/O error.
    #[error("{0}")]
    Unreadable(#[from] io::Error),
    /// The file is corrupt: it does not match its digest.
    #[error("it is corrupt: its bytes have digest {found}")]
    Corrupt {
        /// The actual BLAKE3 digest, in hexadecimal.
        found: String,
    },
    /// The file matches its digest, but is not a partition.
    #[error(transparent)]
    Partition(#[from] PartitionError),
}

/// Opens the partition in `file`, whose BLAKE3 must be `digest`. Unless `in_memory` is set, rows are
/// read from the file on demand.
///
/// # Errors
/// See [`OpenError`].
pub fn open(
    file: File,
    digest: [u8; 32],
    in_memory: bool,
) -> Result<Box<dyn PartitionRows>, OpenError> {
    let length = file.metadata()?.len();
    let mut bytes = HashingReader { file: &file, file_hasher: blake3::Hasher::new(), blocks: None };
    if !in_memory {
        bytes.blocks = Some(BlockHashes::default());
    }
    let read = read(&mut bytes, length, in_memory);
    // Hash the rest even after a parse error: only the digest distinguishes corruption from another
    // kind of file.
    io::copy(&mut bytes, &mut io::sink())?;
    let actual = bytes.file_hasher.finalize();
    if actual != digest {
        return Err(OpenError::Corrupt { found: actual.to_string() });
    }
    let blocks = bytes.blocks.map(BlockHashes::finish);
    let (partition, offsets) = read?;
    Ok(match blocks {
        None => Box::new(partition),
        Some(blocks) => Box::new(FileBackedPartition {
            file,
            length,
            block_hashes: blocks,
            offsets,
            without_rows: partition,
        }),
    })
}

/// Hashes everything that is read through it.
struct HashingReader<'a> {
    file: &'a File,
    file_hasher: blake3::Hasher,
    blocks: Option<BlockHashes>,
}

impl Read for HashingReader<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer)?;
        self.file_hasher.update(&buffer[..read]);
        if let Some(blocks) = &mut self.blocks {
            blocks.add(&buffer[..read]);
        }
        Ok(read)
    }
}

/// The hash of each block of a file, as far as it was read.
#[derive(Default)]
struct BlockHashes {
    hashes: Vec<u64>,
    hasher: blake3::Hasher,
    /// The bytes hashed so far in the current block.
    hashed: usize,
}

impl BlockHashes {
    fn add(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (block, rest) = bytes.split_at(bytes.len().min(BLOCK_BYTES - self.hashed));
            self.hasher.update(block);
            self.hashed += block.len();
            bytes = rest;
            if self.hashed == BLOCK_BYTES {
                self.finish_block();
            }
        }
    }

    fn finish_block(&mut self) {
        self.hashes.push(truncated_hash(&self.hasher.finalize()));
        self.hasher.reset();
        self.hashed = 0;
    }

    fn finish(mut self) -> Vec<u64> {
        if self.hashed > 0 {
            self.finish_block();
        }
        self.hashes
    }
}

/// The first 64 bits of a hash, which suffice to detect corruption.
fn truncated_hash(hash: &blake3::Hash) -> u64 {
    let (first, _) = hash.as_bytes().split_at(8);
    u64::from_le_bytes(first.try_into().expect("eight bytes"))
}

/// A partition whose input tensors stay in its file.
#[derive(Debug)]
struct FileBackedPartition {
    file: File,
    length: u64,
    block_hashes: Vec<u64>,
    offsets: TensorOffsets,
    /// The shapes, windows and targets, with empty input tensors.
    without_rows: Partition,
}

impl FileBackedPartition {
    /// Calls `visit` with the steps of each example, decoded at `SIZE` bytes per value.
    fn visit_examples<T, const SIZE: usize>(
        &self,
        (offset, width): (u64, usize),
        convert: impl Fn([u8; SIZE]) -> T,
        examples: &[usize],
        visit: &mut dyn FnMut(&[T]),
    ) -> Result<(), RowsLost> {
        let step = width * SIZE;
        let mut cache = BlockCache::default();
        let mut values = Vec::new();
        for example in examples {
            let from = offset + (self.without_rows.start(*example) * step) as u64;
            let bytes = cache.get(self, from, self.without_rows.steps * step)?;
            values.clear();
            values.extend(bytes.as_chunks::<SIZE>().0.iter().map(|bytes| convert(*bytes)));
            visit(&values);
        }
        Ok(())
    }

    /// Reads and verifies `count` blocks, starting at `first`.
    fn read_blocks(&self, first: usize, count: usize, into: &mut Vec<u8>) -> Result<(), RowsLost> {
        let from = (first * BLOCK_BYTES) as u64;
        let bytes = self.length.saturating_sub(from).min((count * BLOCK_BYTES) as u64);
        into.resize(bytes as usize, 0);
        self.file.read_exact_at(into, from).map_err(|error| RowsLost(error.to_string()))?;
        for (block, expected) in into.chunks(BLOCK_BYTES).zip(&self.block_hashes[first..]) {
            if truncated_hash(&blake3::hash(block)) != *expected {
                return Err(RowsLost("its file has changed since it was opened".to_owned()));
            }
        }
        Ok(())
    }
}

/// The blocks that were read last. Neighbouring examples often share them.
#[derive(Default)]
struct BlockCache {
    first: usize,
    count: usize,
    bytes: Vec<u8>,
}

impl BlockCache {
    /// `length` bytes of the file, starting at offset `from`.
    fn get(
        &mut self,
        file: &FileBackedPartition,
        from: u64,
        length: usize,
    ) -> Result<&[u8], RowsLost> {
        let from = from as usize;
        let first = from / BLOCK_BYTES;
        let end = (from + length).div_ceil(BLOCK_BYTES);
        if first < self.first || end > self.first + self.count {
            // Invalidate first, in case the read fails.
            self.count = 0;
            file.read_blocks(first, end - first, &mut self.bytes)?;
            (self.first, self.count) = (first, end - first);
        }
        Ok(&self.bytes[from - self.first * BLOCK_BYTES..][..length])
    }
}

impl PartitionRows for FileBackedPartition {
    fn width(&self) -> Width {
        self.without_rows.width
    }

    fn steps(&self) -> usize {
        self.without_rows.steps
    }

    fn target(&self) -> &Target {
        &self.without_rows.target
    }

    fn is_whole(&self) -> bool {
        // Checked when the file was opened.
        true
    }

    fn memory_bytes(&self) -> usize {
        self.without_rows.memory_bytes() + 8 * self.block_hashes.len()
    }

    fn numbers(&self, examples: &[usize], visit: &mut dyn FnMut(&[f32])) -> Result<(), RowsLost> {
        let tensor = (self.offsets.numbers, self.width().numbers);
        self.visit_examples(tensor, f32::from_le_bytes, examples, visit)
    }

    fn categories(
        &self,
        examples: &[usize],
        visit: &mut dyn FnMut(&[i32]),
    ) -> Result<(), RowsLost> {
        let tensor = (self.offsets.categories, self.width().categories);
        self.visit_examples(tensor, i32::from_le_bytes, examples, visit)
    }

    fn pixels(&self, examples: &[usize], visit: &mut dyn FnMut(&[u8])) -> Result<(), RowsLost> {
        let tensor = (self.offsets.pixels, self.width().pixels);
        self.visit_examples(tensor, |[byte]: [u8; 1]| byte, examples, visit)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::io::{Seek, SeekFrom, Write};

    /// Windows of three steps with numbers, categories and pixels, spanning several blocks.
    fn partition() -> Partition {
        let rows = 900;
        let steps = 3;
        let length = rows + steps - 1;
        Partition {
            width: Width { numbers: 11, categories: 2, pixels: 5 },
            steps,
            starts: (0..rows as i32).rev().collect(),
            numbers: (0..length * 11).map(|at| at as f32 + 0.25).collect(),
            categories: (0..length * 2).map(|at| at as i32).collect(),
            pixels: (0..length * 5).map(|at| at as u8).collect(),
            target: Target::Classes((0..rows as i32).collect()),
        }
    }

    fn file_of(bytes: &[u8]) -> File {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        file.rewind().unwrap();
        file
    }

    fn collect_inputs(
        rows: &dyn PartitionRows,
        examples: &[usize],
    ) -> (Vec<f32>, Vec<i32>, Vec<u8>) {
        let mut numbers = Vec::new();
        let mut categories = Vec::new();
        let mut pixels = Vec::new();
        rows.numbers(examples, &mut |some| numbers.extend_from_slice(some)).unwrap();
        rows.categories(examples, &mut |some| categories.extend_from_slice(some)).unwrap();
        rows.pixels(examples, &mut |some| pixels.extend_from_slice(some)).unwrap();
        (numbers, categories, pixels)
    }

    #[test]
    fn file_backed_rows_equal_in_memory_rows() {
        let partition = partition();
        let bytes = partition.to_bytes(None);
        assert!(bytes.len() > 3 * BLOCK_BYTES);
        let digest = *blake3::hash(&bytes).as_bytes();
        let held = open(file_of(&bytes), digest, true).unwrap();
        let stored = open(file_of(&bytes), digest, false).unwrap();
        assert!(stored.memory_bytes() * 4 < held.memory_bytes());
        assert_eq!((stored.target(), stored.steps()), (&partition.target, 3));
        let far = [899, 0, 450, 450, 1, 898];
        for examples in [&far[..], &(0..900).collect::<Vec<_>>()] {
            let expected = collect_inputs(&partition, examples);
            assert_eq!(collect_inputs(&*held, examples), expected);
            assert_eq!(collect_inputs(&*stored, examples), expected);
        }
    }

    #[test]
    fn corruption_is_detected_on_opening_and_afterwards() {
        let bytes = partition().to_bytes(None);
        let digest = *blake3::hash(&bytes).as_bytes();
        for at in [0, 9, bytes.len() / 2, bytes.len() - 1] {
            let mut corrupt = bytes.clone();
            corrupt[at] ^= 1;
            for in_memory in [true, false] {
                let error = open(file_of(&corrupt), digest, in_memory).unwrap_err();
                assert!(matches!(error, OpenError::Corrupt { .. }), "{at}: {error}");
            }
        }
        let mut file = file_of(&bytes);
        let stored = open(file.try_clone().unwrap(), digest, false).unwrap();
        file.seek(SeekFrom::Start(bytes.len() as u64 - 1)).unwrap();
        file.write_all(&[!bytes[bytes.len() - 1]]).unwrap();
        assert!(stored.numbers(&[899], &mut |_| ()).is_ok());
        let error = stored.pixels(&[0], &mut |_| ()).unwrap_err();
        assert!(error.to_string().ends_with("changed since it was opened"), "{error}");
        file.set_len(100).unwrap();
        assert!(stored.numbers(&[5], &mut |_| ()).is_err());
    }
}
