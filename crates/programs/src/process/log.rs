//! A trial's log keeps its start, a sample from each minute after that, and the end of each process.
//! The file is only appended to, because readers and replicas follow it by offset.

use std::collections::VecDeque;
use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::time::{Duration, Instant};

const START_BYTES: u64 = 16 << 20;
const END_BYTES: usize = 1 << 20;
const SAMPLE_BYTES: usize = 4 << 10;
const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);

/// A write that fails, as on a full disk, costs only the log.
#[derive(Debug)]
pub(super) struct Log {
    file: File,
    /// The newest output since the start was full.
    newest: VecDeque<u8>,
    /// How many bytes have arrived since the last write.
    unwritten: usize,
    sampled: Instant,
}

impl Log {
    pub(super) fn open(path: &Path) -> Option<Self> {
        path.parent().map(fs::create_dir_all);
        let file = File::options().create(true).append(true).open(path).ok()?;
        Some(Self { file, newest: VecDeque::new(), unwritten: 0, sampled: Instant::now() })
    }

    pub(super) fn append(&mut self, bytes: &[u8]) {
        if self.newest.is_empty() && self.file.metadata().is_ok_and(|it| it.len() < START_BYTES) {
            let _ = self.file.write_all(bytes);
            return;
        }
        self.unwritten += bytes.len();
        self.newest.extend(bytes);
        self.newest.drain(..self.newest.len().saturating_sub(END_BYTES));
    }

    pub(super) fn sample_if_due(&mut self) {
        if self.sampled.elapsed() >= SAMPLE_INTERVAL {
            self.sample();
        }
    }

    fn sample(&mut self) {
        self.sampled = Instant::now();
        let unwritten = std::mem::take(&mut self.unwritten);
        let omitted = unwritten.saturating_sub(SAMPLE_BYTES);
        let note = format!("{omitted} bytes are left out of this long log");
        self.write_newest(unwritten - omitted, (omitted > 0).then_some(&note));
    }

    /// The end may repeat samples: one of them could have cut a traceback in two.
    pub(super) fn end(&mut self) {
        let is_continuous = self.unwritten == self.newest.len();
        let note = "this long log has gaps; the last output of the process follows whole";
        self.write_newest(self.newest.len(), (!is_continuous).then_some(note));
        self.newest.clear();
        self.unwritten = 0;
    }

    fn write_newest(&mut self, count: usize, note: Option<&str>) {
        let mut bytes = note.map_or(Vec::new(), |note| format!("\nwallaby: {note}\n").into_bytes());
        let is_within_character = |byte: &&u8| note.is_some() && **byte & 0xc0 == 0x80;
        bytes
            .extend(self.newest.range(self.newest.len() - count..).skip_while(is_within_character));
        let _ = self.file.write_all(&bytes);
    }
}

/// A worker turns to another trial's log after each unit.
impl Drop for Log {
    fn drop(&mut self) {
        self.sample();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_log_keeps_its_start_its_samples_and_its_end() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut log = Log::open(file.path()).unwrap();
        let bar = "█".repeat(1 << 20);
        log.append(b"start");
        (0..8).for_each(|_| log.append(bar.as_bytes()));
        log.append(b"middle");
        log.sample();
        assert!(fs::read_to_string(file.path()).unwrap().ends_with("█middle"));
        let traceback = format!("Traceback{}Error", "\n  frame".repeat(2000));
        log.append((bar + &traceback).as_bytes());
        log.sample();
        log.end();
        drop(log);
        let text = fs::read_to_string(file.path()).unwrap();
        assert!(text.starts_with("start") && text.ends_with(&traceback));
        assert!(text.contains("bytes are left out") && text.len() < 20 << 20);
    }
}
