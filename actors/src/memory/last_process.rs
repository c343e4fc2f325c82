//! The memory usage of the previous process in a data folder, if it did not shut down cleanly. An
//! OOM-killed process cannot report that itself, so its successor reports what is known.

use super::granted::{Cgroups, limit, resident_bytes};
use serde::{Deserialize, Serialize};
use std::fmt;
use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::thread::JoinHandle;
use std::time::Duration;

/// The file name within the data folder.
const FILE: &str = "process.json";

/// How often a process samples its memory usage.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// The latest memory sample of a process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct MemorySample {
    /// The resident set size, in bytes.
    taken: Option<u64>,
    /// The memory limit, in bytes.
    limit: Option<u64>,
    /// The number of OOM kills in its cgroup so far.
    kills: Option<u64>,
}

/// A previous process that did not shut down cleanly.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LastProcess {
    note: MemorySample,
    kills_now: Option<u64>,
}

impl LastProcess {
    /// Whether it may have run out of memory: an OOM kill was counted since, or it used more than
    /// half of its limit.
    pub fn may_have_lacked_memory(&self) -> bool {
        let used_over_half =
            self.note.taken.zip(self.note.limit).is_some_and(|(used, limit)| used > limit / 2);
        used_over_half || self.has_oom_kill_since()
    }

    /// A new cgroup counts from 0, so `false` does not rule out a kill.
    fn has_oom_kill_since(&self) -> bool {
        self.kills_now.zip(self.note.kills).is_some_and(|(now, then)| now > then)
    }
}

impl fmt::Display for LastProcess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the previous process on this node did not shut down cleanly")?;
        if let Some(taken) = self.note.taken {
            write!(f, "; when last seen it used {} MB of memory", taken / 1_000_000)?;
        }
        if let Some(limit) = self.note.limit {
            write!(f, ", with a system limit of {} MB", limit / 1_000_000)?;
        }
        if self.has_oom_kill_since() {
            f.write_str("; the OOM killer has killed a process since then")?;
        }
        Ok(())
    }
}

/// Records this process's memory usage in a folder. Dropping it marks a clean shutdown.
#[derive(Debug)]
pub struct MemoryRecorder {
    path: PathBuf,
    watch: Option<(Sender<()>, JoinHandle<()>)>,
}

impl MemoryRecorder {
    /// Starts recording in a folder that no other process uses. Also returns what is known of the
    /// previous process, unless it shut down cleanly.
    ///
    /// # Errors
    /// The sampling thread cannot be started.
    pub fn start(folder: &Path) -> io::Result<(Self, Option<LastProcess>)> {
        let path = folder.join(FILE);
        let last = fs::read(&path).ok().map(|bytes| LastProcess {
            // It may have been killed in the middle of a write.
            note: serde_json::from_slice(&bytes).unwrap_or_default(),
            kills_now: Cgroups::of_process().oom_kills(),
        });
        let (end, ended) = channel();
        let file = path.clone();
        let watch = std::thread::Builder::new().name("memory".to_owned()).spawn(move || {
            let mut last_written = None;
            loop {
                write_sample_if_changed(&file, &mut last_written);
                if ended.recv_timeout(SAMPLE_INTERVAL) == Err(RecvTimeoutError::Disconnected) {
                    return;
                }
            }
        })?;
        Ok((Self { path, watch: Some((end, watch)) }, last))
    }
}

/// Writes a sample if the usage has changed by more than a sixteenth.
fn write_sample_if_changed(path: &Path, last_written: &mut Option<u64>) {
    let taken = resident_bytes();
    let differs = |previous: u64| taken.unwrap_or(0).abs_diff(previous) > previous / 16;
    if last_written.is_some_and(|previous| !differs(previous)) {
        return;
    }
    *last_written = Some(taken.unwrap_or(0));
    let note = MemorySample { taken, limit: limit(), kills: Cgroups::of_process().oom_kills() };
    let text = serde_json::to_vec(&note).expect("numbers are JSON");
    if let Err(error) = wallaby_util::private::write(path, &text) {
        tracing::debug!(%error, "cannot record the memory usage of this process");
    }
}

impl Drop for MemoryRecorder {
    fn drop(&mut self) {
        if let Some((end, watch)) = self.watch.take() {
            drop(end);
            // Join first: the thread may write once more before it exits.
            let _ = watch.join();
        }
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Instant;

    #[test]
    fn clean_shutdown_leaves_no_sample_and_a_crash_leaves_the_last_one() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(FILE);
        let (first, before) = MemoryRecorder::start(folder.path()).unwrap();
        assert_eq!(before, None);
        let started = Instant::now();
        while !fs::read(&file).is_ok_and(|bytes| !bytes.is_empty()) {
            assert!(started.elapsed() < Duration::from_secs(30));
            std::thread::yield_now();
        }
        let note = fs::read(&file).unwrap();
        drop(first);
        assert!(!file.exists());

        fs::write(&file, note).unwrap();
        let (_second, last) = MemoryRecorder::start(folder.path()).unwrap();
        let message = last.unwrap().to_string();
        assert!(
            message.starts_with("the previous process on this node did not shut down cleanly"),
            "{message}"
        );
        assert_eq!(message.contains(" MB of memory"), resident_bytes().is_some(), "{message}");
    }

    #[test]
    fn message_includes_only_known_facts() {
        let message = |note: MemorySample, kills_now| LastProcess { note, kills_now }.to_string();
        assert_eq!(
            message(MemorySample::default(), Some(1)),
            "the previous process on this node did not shut down cleanly"
        );
        let note = MemorySample { taken: Some(990_000_000), limit: Some(1 << 30), kills: Some(1) };
        let expected = "the previous process on this node did not shut down cleanly; when last seen it used \
             990 MB of memory, with a system limit of 1073 MB";
        assert_eq!(message(note.clone(), Some(0)), expected);
        let ended = "; the OOM killer has killed a process since then";
        assert_eq!(message(note, Some(2)), expected.to_owned() + ended);
    }
}
