//! Opens a partition either into memory or backed by its file. Either way it matches its digest:
//! the whole file is hashed on opening, and every later read is verified against block hashes taken
//! then.

use crate::partition::partition_file::PartitionError;
use crate::partition::partition_reading::{Places, read};
use crate::partition::partition_rows::{PartitionRows, RowsLost};
use crate::partition::{Partition, Target, Width};
use std::fs::File;
use std::io::{self, Read};
use std::os::unix::fs::FileExt;
use thiserror::Error;

/// Rows are read and verified in blocks of this size: small enough for reading a single row, large
/// enough for hashing to be fast.
const PIECE_BYTES: usize = 1 << 14;

/// Why a partition cannot be opened.
#[derive(Debug, Error)]
pub enum OpenError {
    /// An I/O error.
    #[error("{0}")]
    Unreadable(#[from] io::Error),
    /// The file is corrupt: it does not match its digest.
    #[error("it is corrupt: its bytes have digest {found}")]
    Damaged {
        /// The actual BLAKE3 digest, in hexadecimal.
        found: String,
    },
    /// The file matches its digest, but is not a partition.
    #[error(transparent)]
    Partition(#[from] PartitionError),
}

/// Opens the partition in `file`, whose BLAKE3 must be `digest`. Unless `hold` is set, rows are
/// read from the file on demand.
///
/// # Errors
/// See [`OpenError`].
pub fn open(file: File, digest: [u8; 32], hold: bool) -> Result<Box<dyn PartitionRows>, OpenError> {
    let length = file.metadata()?.len();
    let mut bytes = Verified { file: &file, whole: blake3::Hasher::new(), pieces: None };
    if !hold {
        bytes.pieces = Some(Pieces::default());
    }
    let read = read(&mut bytes, length, hold);
    // Hash the rest even after a parse error: only the digest distinguishes corruption from another
    // kind of file.
    io::copy(&mut bytes, &mut io::sink())?;
    let found = bytes.whole.finalize();
    if found != digest {
        return Err(OpenError::Damaged { found: found.to_string() });
    }
    let pieces = bytes.pieces.map(Pieces::finish);
    let (partition, places) = read?;
    Ok(match pieces {
        None => Box::new(partition),
        Some(pieces) => {
            Box::new(StoredPartition { file, length, pieces, places, without_rows: partition })
        }
    })
}

/// Hashes everything that is read through it.
struct Verified<'a> {
    file: &'a File,
    whole: blake3::Hasher,
    pieces: Option<Pieces>,
}

impl Read for Verified<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer)?;
        self.whole.update(&buffer[..read]);
        if let Some(pieces) = &mut self.pieces {
            pieces.add(&buffer[..read]);
        }
        Ok(read)
    }
}

/// The hash of each block of a file, as far as it was read.
#[derive(Default)]
struct Pieces {
    hashes: Vec<u64>,
    hasher: blake3::Hasher,
    /// The bytes hashed so far in the current block.
    hashed: usize,
}

impl Pieces {
    fn add(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let (piece, rest) = bytes.split_at(bytes.len().min(PIECE_BYTES - self.hashed));
            self.hasher.update(piece);
            self.hashed += piece.len();
            bytes = rest;
            if self.hashed == PIECE_BYTES {
                self.end_piece();
            }
        }
    }

    fn end_piece(&mut self) {
        self.hashes.push(short(&self.hasher.finalize()));
        self.hasher.reset();
        self.hashed = 0;
    }

    fn finish(mut self) -> Vec<u64> {
        if self.hashed > 0 {
            self.end_piece();
        }
        self.hashes
    }
}

/// The first 64 bits of a hash, which suffice to detect corruption.
fn short(hash: &blake3::Hash) -> u64 {
    let (first, _) = hash.as_bytes().split_at(8);
    u64::from_le_bytes(first.try_into().expect("eight bytes"))
}

/// A partition whose input tensors stay in its file.
#[derive(Debug)]
struct StoredPartition {
    file: File,
    length: u64,
    pieces: Vec<u64>,
    places: Places,
    /// The shapes, windows and targets, with empty input tensors.
    without_rows: Partition,
}

impl StoredPartition {
    /// Calls `take` with the steps of each example, decoded at `SIZE` bytes per value.
    fn show<T, const SIZE: usize>(
        &self,
        (begin, width): (u64, usize),
        convert: impl Fn([u8; SIZE]) -> T,
        examples: &[usize],
        take: &mut dyn FnMut(&[T]),
    ) -> Result<(), RowsLost> {
        let step = width * SIZE;
        let mut stretch = Stretch::default();
        let mut values = Vec::new();
        for example in examples {
            let from = begin + (self.without_rows.start(*example) * step) as u64;
            let bytes = stretch.of(self, from, self.without_rows.steps * step)?;
            values.clear();
            values.extend(bytes.as_chunks::<SIZE>().0.iter().map(|bytes| convert(*bytes)));
            take(&values);
        }
        Ok(())
    }

    /// Reads and verifies `count` blocks, starting at `first`.
    fn read(&self, first: usize, count: usize, into: &mut Vec<u8>) -> Result<(), RowsLost> {
        let from = (first * PIECE_BYTES) as u64;
        let bytes = self.length.saturating_sub(from).min((count * PIECE_BYTES) as u64);
        into.resize(bytes as usize, 0);
        self.file.read_exact_at(into, from).map_err(|error| RowsLost(error.to_string()))?;
        for (piece, expected) in into.chunks(PIECE_BYTES).zip(&self.pieces[first..]) {
            if short(&blake3::hash(piece)) != *expected {
                return Err(RowsLost("its file has changed since it was opened".to_owned()));
            }
        }
        Ok(())
    }
}

/// The blocks that were read last. Neighbouring examples often share them.
#[derive(Default)]
struct Stretch {
    first: usize,
    count: usize,
    bytes: Vec<u8>,
}

impl Stretch {
    /// `length` bytes of the file, starting at offset `from`.
    fn of(&mut self, file: &StoredPartition, from: u64, length: usize) -> Result<&[u8], RowsLost> {
        let from = from as usize;
        let first = from / PIECE_BYTES;
        let end = (from + length).div_ceil(PIECE_BYTES);
        if first < self.first || end > self.first + self.count {
            // Invalidate first, in case the read fails.
            self.count = 0;
            file.read(first, end - first, &mut self.bytes)?;
            (self.first, self.count) = (first, end - first);
        }
        Ok(&self.bytes[from - self.first * PIECE_BYTES..][..length])
    }
}

impl PartitionRows for StoredPartition {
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
        self.without_rows.memory_bytes() + 8 * self.pieces.len()
    }

    fn numbers(&self, examples: &[usize], take: &mut dyn FnMut(&[f32])) -> Result<(), RowsLost> {
        let place = (self.places.numbers, self.width().numbers);
        self.show(place, f32::from_le_bytes, examples, take)
    }

    fn categories(&self, examples: &[usize], take: &mut dyn FnMut(&[i32])) -> Result<(), RowsLost> {
        let place = (self.places.categories, self.width().categories);
        self.show(place, i32::from_le_bytes, examples, take)
    }

    fn pixels(&self, examples: &[usize], take: &mut dyn FnMut(&[u8])) -> Result<(), RowsLost> {
        let place = (self.places.pixels, self.width().pixels);
        self.show(place, |[byte]: [u8; 1]| byte, examples, take)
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

    fn shown(rows: &dyn PartitionRows, examples: &[usize]) -> (Vec<f32>, Vec<i32>, Vec<u8>) {
        let mut numbers = Vec::new();
        let mut categories = Vec::new();
        let mut pixels = Vec::new();
        rows.numbers(examples, &mut |some| numbers.extend_from_slice(some)).unwrap();
        rows.categories(examples, &mut |some| categories.extend_from_slice(some)).unwrap();
        rows.pixels(examples, &mut |some| pixels.extend_from_slice(some)).unwrap();
        (numbers, categories, pixels)
    }

    #[test]
    fn rows_in_a_file_are_those_in_memory() {
        let partition = partition();
        let bytes = partition.to_bytes(None);
        assert!(bytes.len() > 3 * PIECE_BYTES);
        let digest = *blake3::hash(&bytes).as_bytes();
        let held = open(file_of(&bytes), digest, true).unwrap();
        let stored = open(file_of(&bytes), digest, false).unwrap();
        assert!(stored.memory_bytes() * 4 < held.memory_bytes());
        assert_eq!((stored.target(), stored.steps()), (&partition.target, 3));
        let far = [899, 0, 450, 450, 1, 898];
        for examples in [&far[..], &(0..900).collect::<Vec<_>>()] {
            let expected = shown(&partition, examples);
            assert_eq!(shown(&*held, examples), expected);
            assert_eq!(shown(&*stored, examples), expected);
        }
    }

    #[test]
    fn damage_is_noticed_before_and_after_the_opening() {
        let bytes = partition().to_bytes(None);
        let digest = *blake3::hash(&bytes).as_bytes();
        for at in [0, 9, bytes.len() / 2, bytes.len() - 1] {
            let mut damaged = bytes.clone();
            damaged[at] ^= 1;
            for hold in [true, false] {
                let error = open(file_of(&damaged), digest, hold).unwrap_err();
                assert!(matches!(error, OpenError::Damaged { .. }), "{at}: {error}");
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
