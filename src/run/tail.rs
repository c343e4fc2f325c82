//! The newest records of a running study, for other processes: the journal has a single user.
//!
//! The running process appends each durable record to `journal.tail`, and removes the file when it
//! stops. It is only a cache: a reader that misses records reads a copy of the journal instead.
//!
//! Layout, little-endian: the writer's process ID (u32), the index of the first record (u64), then
//! each record behind its length (u32).

use super::folder::RunFolder;
use std::fs::{self, File};
use std::io::{self, Read, Write};
use std::path::PathBuf;
use wallaby_core::record::JournalEntry;
use wallaby_util::atomic_file::{Access, AtomicFile, Durability, temporary_path};

pub(crate) const FILE: &str = "journal.tail";

/// At this size the file is replaced by an empty one.
const BYTES_MAX: usize = 32 << 20;

pub(crate) struct TailWriter {
    path: PathBuf,
    /// `None` after a failed write.
    file: Option<File>,
    next: u64,
    bytes: usize,
}

impl TailWriter {
    /// `next` is the index of the study's next record.
    pub(crate) fn new(folder: &RunFolder, next: u64) -> Self {
        let mut writer = Self { path: folder.join(FILE), file: None, next, bytes: 0 };
        writer.rotate();
        writer
    }

    pub(crate) fn append(&mut self, entry: &JournalEntry) {
        if self.bytes >= BYTES_MAX {
            self.rotate();
        }
        let Some(file) = &mut self.file else { return };
        let record = entry.encode();
        let frame = [&(record.len() as u32).to_le_bytes()[..], &record].concat();
        (self.next, self.bytes) = (self.next + 1, self.bytes + frame.len());
        if file.write_all(&frame).is_err() {
            self.remove();
        }
    }

    fn rotate(&mut self) {
        let header = [&std::process::id().to_le_bytes()[..], &self.next.to_le_bytes()].concat();
        let create = || -> io::Result<File> {
            let mut file = AtomicFile::create(temporary_path(&self.path), Access::Private)?;
            file.write_all(&header)?;
            file.commit(&self.path, Durability::Unsynced)
        };
        (self.file, self.bytes) = (create().ok(), 0);
        if self.file.is_none() {
            self.remove();
        }
    }

    fn remove(&mut self) {
        self.file = None;
        // Readers ignore the file of a process that no longer holds the run.
        let _ = fs::remove_file(&self.path);
    }
}

impl Drop for TailWriter {
    fn drop(&mut self) {
        self.remove();
    }
}

#[derive(Default)]
pub(crate) struct TailReader(Option<Segment>);

struct Segment {
    file: File,
    first: u64,
    next: u64,
    /// The start of a record that is still being written.
    partial: Vec<u8>,
}

impl TailReader {
    /// The records from index `from` on. `None` if `process` writes no tail, or it starts later.
    pub(crate) fn read(
        &mut self,
        folder: &RunFolder,
        process: &str,
        from: u64,
    ) -> Option<Vec<JournalEntry>> {
        // Opened first: if it is a new file, the previous one is complete.
        let newest = Segment::open(folder, process)?;
        let mut entries = Vec::new();
        if let Some(open) = &mut self.0 {
            open.drain(from, &mut entries)?;
        }
        if self.0.as_ref().is_none_or(|open| open.first != newest.first) {
            self.0.insert(newest).drain(from, &mut entries)?;
        }
        Some(entries)
    }
}

impl Segment {
    fn open(folder: &RunFolder, process: &str) -> Option<Self> {
        let mut file = File::open(folder.join(FILE)).ok()?;
        let mut writer = [0; 4];
        let mut first = [0; 8];
        file.read_exact(&mut writer).and_then(|()| file.read_exact(&mut first)).ok()?;
        let first = u64::from_le_bytes(first);
        (u32::from_le_bytes(writer).to_string() == process).then(|| Self {
            file,
            first,
            next: first,
            partial: Vec::new(),
        })
    }

    /// Appends the records that follow `entries`, whose first index is `from`. `None` on a gap or a
    /// read error.
    fn drain(&mut self, from: u64, entries: &mut Vec<JournalEntry>) -> Option<()> {
        if self.next > from + entries.len() as u64 {
            return None;
        }
        self.file.read_to_end(&mut self.partial).ok()?;
        let mut rest = self.partial.as_slice();
        while let Some((length, body)) = rest.split_first_chunk()
            && let Some((record, after)) =
                body.split_at_checked(u32::from_le_bytes(*length) as usize)
        {
            if self.next == from + entries.len() as u64 {
                entries.push(JournalEntry::decode(record).ok()?);
            }
            (self.next, rest) = (self.next + 1, after);
        }
        self.partial = rest.to_vec();
        Some(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::ids::Timestamp;
    use wallaby_core::record::Record;

    #[test]
    fn reader_gets_each_record_once_or_detects_a_gap() {
        let root = tempfile::tempdir().unwrap();
        let folder = RunFolder::at(root.path());
        let process = std::process::id().to_string();
        let read = |reader: &mut TailReader, from| {
            let entries = reader.read(&folder, &process, from)?;
            Some(entries.iter().map(|entry| entry.at.0).collect::<Vec<_>>())
        };
        let append = |writer: &mut TailWriter, indices: std::ops::Range<u64>| {
            for at in indices {
                writer.append(&JournalEntry { at: Timestamp(at), record: Record::StudyResumed })
            }
        };
        let mut writer = TailWriter::new(&folder, 5);
        let mut reader = TailReader::default();
        append(&mut writer, 5..8);
        assert_eq!(read(&mut TailReader::default(), 4), None);
        assert_eq!(TailReader::default().read(&folder, "0", 5), None);
        assert_eq!(read(&mut reader, 6), Some(vec![6, 7]));
        assert_eq!(read(&mut reader, 8), Some(vec![]));
        append(&mut writer, 8..9);
        writer.rotate();
        append(&mut writer, 9..10);
        assert_eq!(read(&mut reader, 8), Some(vec![8, 9]));
        for next in 10..12 {
            writer.rotate();
            append(&mut writer, next..next + 1);
        }
        assert_eq!(read(&mut reader, 10), None);
        drop(writer);
        assert_eq!(read(&mut TailReader::default(), 12), None);
    }
}
