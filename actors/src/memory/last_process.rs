//! The memory usage of the previous process in a data folder, if it did not shut down cleanly. An
//! OOM-killed process cannot report that itself, so its successor reports what is known.

use super::granted::{Groups, limit, taken};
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
const LOOK: Duration = Duration::from_secs(1);

/// The latest memory sample of a process.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Note {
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
    note: Note,
    kills_now: Option<u64>,
}

impl LastProcess {
    /// Whether it may have run out of memory: an OOM kill was counted since, or it used more than
    /// half of its limit.
    pub fn may_have_lacked_memory(&self) -> bool {
        let much = self.note.taken.zip(self.note.limit).is_some_and(|(it, limit)| it > limit / 2);
        much || self.was_followed_by_a_kill()
    }

    /// A new cgroup counts from 0, so `false` does not rule out a kill.
    fn was_followed_by_a_kill(&self) -> bool {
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
        if self.was_followed_by_a_kill() {
            f.write_str("; the OOM killer has killed a process since then")?;
        }
        Ok(())
    }
}

/// Records this process's memory usage in a folder. Dropping it marks a clean shutdown.
#[derive(Debug)]
pub struct Process {
    path: PathBuf,
    watch: Option<(Sender<()>, JoinHandle<()>)>,
}

impl Process {
    /// Starts recording in a folder that no other process uses. Also returns what is known of the
    /// previous process, unless it shut down cleanly.
    ///
    /// # Errors
    /// The sampling thread cannot be started.
    pub fn begin(folder: &Path) -> io::Result<(Self, Option<LastProcess>)> {
        let path = folder.join(FILE);
        let last = fs::read(&path).ok().map(|bytes| LastProcess {
            // It may have been killed in the middle of a write.
            note: serde_json::from_slice(&bytes).unwrap_or_default(),
            kills_now: Groups::of_process().kills(),
        });
        let (end, ended) = channel();
        let file = path.clone();
        let watch = std::thread::Builder::new().name("memory".to_owned()).spawn(move || {
            let mut known = None;
            loop {
                write_news(&file, &mut known);
                if ended.recv_timeout(LOOK) == Err(RecvTimeoutError::Disconnected) {
                    return;
                }
            }
        })?;
        Ok((Self { path, watch: Some((end, watch)) }, last))
    }
}

/// Writes a sample if the usage has changed by more than a sixteenth.
fn write_news(path: &Path, known: &mut Option<u64>) {
    let taken = taken();
    let differs = |known: u64| taken.unwrap_or(0).abs_diff(known) > known / 16;
    if known.is_some_and(|known| !differs(known)) {
        return;
    }
    *known = Some(taken.unwrap_or(0));
    let note = Note { taken, limit: limit(), kills: Groups::of_process().kills() };
    let text = serde_json::to_vec(&note).expect("numbers are JSON");
    if let Err(error) = wallaby_util::private::write(path, &text) {
        tracing::debug!(%error, "cannot record the memory usage of this process");
    }
}

impl Drop for Process {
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
    fn who_ends_in_order_leaves_no_note_and_who_does_not_leaves_what_it_took() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join(FILE);
        let (first, before) = Process::begin(folder.path()).unwrap();
        assert_eq!(before, None);
        let began = Instant::now();
        while !fs::read(&file).is_ok_and(|bytes| !bytes.is_empty()) {
            assert!(began.elapsed() < Duration::from_secs(30));
            std::thread::yield_now();
        }
        let note = fs::read(&file).unwrap();
        drop(first);
        assert!(!file.exists());

        fs::write(&file, note).unwrap();
        let (_second, last) = Process::begin(folder.path()).unwrap();
        let said = last.unwrap().to_string();
        assert!(
            said.starts_with("the previous process on this node did not shut down cleanly"),
            "{said}"
        );
        assert_eq!(said.contains(" MB of memory"), taken().is_some(), "{said}");
    }

    #[test]
    fn no_more_is_said_than_is_known() {
        let said = |note: Note, kills_now| LastProcess { note, kills_now }.to_string();
        assert_eq!(
            said(Note::default(), Some(1)),
            "the previous process on this node did not shut down cleanly"
        );
        let note = Note { taken: Some(990_000_000), limit: Some(1 << 30), kills: Some(1) };
        let known = "the previous process on this node did not shut down cleanly; when last seen it used \
             990 MB of memory, with a system limit of 1073 MB";
        assert_eq!(said(note.clone(), Some(0)), known);
        let ended = "; the OOM killer has killed a process since then";
        assert_eq!(said(note, Some(2)), known.to_owned() + ended);
    }
}
