//! Names the files that concurrent trials both overwrite, and those that a trial inherits.
//!
//! Python processes record their reads and writes in a journal, wherever the file is. Other writes in the
//! working directory are seen by the `watcher`. Appending is not counted.

mod outputs;
#[cfg(target_os = "linux")]
mod watcher;
#[cfg(target_os = "linux")]
mod writers;

use crate::environment::Variables;
use crate::machine::DirectoryKey;
use crate::workspace::Workspace;
use crate::{Error, Job, locked};
use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsStr;
use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// A study keeps only a few warnings.
const NAMED_MAX: usize = 4;

const FILES_PER_TRIAL_MAX: usize = 10_000;
const JOURNAL_READ_BYTES_MAX: u64 = 4 << 20;

/// A node's watched directories, each with the time at which a trial last used it.
#[derive(Debug, Default)]
pub(crate) struct WatchedDirectories(Mutex<BTreeMap<DirectoryKey, (Instant, Arc<SharedFiles>)>>);

impl WatchedDirectories {
    pub(crate) fn forget_idle(&self, limit: Duration) {
        locked(&self.0).retain(|_, (used, files)| {
            if Arc::strong_count(files) > 1 {
                *used = Instant::now();
            }
            used.elapsed() < limit
        });
    }
}

/// The writes of one study's trials on this node.
#[derive(Debug)]
struct SharedFiles {
    /// The working directory.
    root: PathBuf,
    /// Each trial has its own view of it.
    is_overlaid: bool,
    is_private: bool,
    ledger: Mutex<Ledger>,
}

#[derive(Debug, Default)]
struct Ledger {
    next_id: u64,
    /// Those that run, or ran at the same time as one that does.
    runs: BTreeMap<u64, Run>,
    named: BTreeSet<PathBuf>,
    outputs: outputs::Outputs,
}

/// One process of a trial, with its descendants.
#[derive(Debug)]
struct Run {
    trial: u32,
    #[cfg_attr(not(target_os = "linux"), allow(dead_code))]
    process: Option<u32>,
    start: Instant,
    end: Option<Instant>,
    written: BTreeSet<PathBuf>,
    warnings: Vec<String>,
}

impl Run {
    fn overlaps(&self, other: &Self) -> bool {
        self.end.is_none_or(|end| end > other.start) && other.end.is_none_or(|end| end > self.start)
    }
}

impl SharedFiles {
    /// `entry` is the file's modification time in nanoseconds, followed by its absolute path.
    fn record_read(&self, id: u64, entry: &[u8]) -> Option<()> {
        let (time, path) = entry.split_at(entry.iter().position(|byte| *byte == b'/')?);
        let path = Path::new(OsStr::from_bytes(path));
        let Ledger { runs, named, outputs, .. } = &mut *locked(&self.ledger);
        let run = runs.get_mut(&id).filter(|run| !run.written.contains(path))?;
        let writer =
            outputs.other_writer(run.trial, path, str::from_utf8(time).ok()?.parse().ok()?)?;
        if named.len() < NAMED_MAX || named.contains(path) {
            named.insert(path.to_owned());
            run.warnings.push(format!(
                "the trial read {}, which {writer} wrote; if that is a checkpoint or a result, the values \
                 are not its own: save it in `wallaby.folder()` or $WALLABY_FOLDER",
                path.strip_prefix(&self.root).unwrap_or(path).display()
            ));
        }
        Some(())
    }

    fn record(&self, id: u64, path: &Path) {
        let inside = path.strip_prefix(&self.root).ok();
        if inside.is_some() && self.is_overlaid || is_made_for_sharing(inside.unwrap_or(path)) {
            return;
        }
        let Ledger { runs, named, .. } = &mut *locked(&self.ledger);
        let Some(run) = runs.get_mut(&id) else { return };
        if run.written.len() >= FILES_PER_TRIAL_MAX || !run.written.insert(path.to_owned()) {
            return;
        }
        let run = &runs[&id];
        let is_rival = |other: &Run| {
            other.trial != run.trial && other.overlaps(run) && other.written.contains(path)
        };
        let rivals: Vec<u64> =
            runs.iter().filter(|(_, other)| is_rival(other)).map(|(id, _)| *id).collect();
        if rivals.is_empty() || named.len() >= NAMED_MAX && !named.contains(path) {
            return;
        }
        named.insert(path.to_owned());
        let remedy = if inside.is_some() && !self.is_private {
            "give each trial its own working directory with `code.working_directory = \"private\"` (in \
             Python, `settings={\"code.working_directory\": \"private\"}`), or save it"
        } else {
            "save it"
        };
        let warning = format!(
            "concurrent trials overwrite {}, so one may load what another has saved; {remedy} in \
             `wallaby.folder()` or $WALLABY_FOLDER",
            inside.unwrap_or(path).display()
        );
        for (_, run) in runs.iter_mut().filter(|(other, _)| **other == id || rivals.contains(other))
        {
            run.warnings.push(warning.clone());
        }
    }
}

/// Locks, and the caches of libraries. `path` is relative if it is in the working directory.
fn is_made_for_sharing(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
    let is_lock = name.split(['.', '_', '-']).any(|part| ["lock", "lockfile"].contains(&part));
    let is_cache = |folder: &OsStr| {
        let folder = folder.to_string_lossy();
        is_incidental_folder(&folder)
            || path.is_absolute() && (folder.contains("cache") || folder.contains("torchinductor"))
    };
    is_lock
        || ["/dev", "/proc", "/sys"].iter().any(|system| path.starts_with(system))
        || path.parent().is_some_and(|folders| folders.iter().any(is_cache))
}

fn is_incidental_folder(name: &str) -> bool {
    name.starts_with('.') || ["__pycache__", "site-packages", "node_modules"].contains(&name)
}

/// Whether a folder holds no files of the user's code: a cache, an environment or a run folder.
pub(crate) fn is_tool_folder(path: &Path) -> bool {
    is_incidental_folder(&path.file_name().unwrap_or_default().to_string_lossy())
        || ["run.json", "pyvenv.cfg", "conda-meta"].iter().any(|marker| path.join(marker).exists())
}

/// One trial's entry in the [`SharedFiles`] of its study. It ends on drop.
#[derive(Debug)]
pub(crate) struct TrialWrites {
    files: Arc<SharedFiles>,
    id: u64,
    /// Its checkpoint folder, which is its own.
    folder: PathBuf,
    journal: File,
    /// The start of a path that is not complete yet.
    pending: Vec<u8>,
}

impl TrialWrites {
    /// For a process that is about to start in `directory`.
    pub(crate) fn begin(
        job: &Job<'_>,
        directory: &Path,
        workspace: &Workspace,
        variables: &mut Variables,
    ) -> Result<Self, Error> {
        let hosting = job.hosting;
        let (journal, path) = workspace.append_file("writes")?;
        variables.insert("WALLABY_WRITES".into(), path.into());
        let start = || {
            let files = Arc::new(SharedFiles {
                root: directory.to_owned(),
                is_overlaid: workspace.private.as_ref().is_some_and(|it| it.is_overlay()),
                is_private: workspace.private.is_some(),
                ledger: Mutex::new(Ledger {
                    outputs: outputs::Outputs::load(hosting),
                    ..Ledger::default()
                }),
            });
            #[cfg(target_os = "linux")]
            if !files.is_overlaid && hosting.slots != 1 {
                watcher::start(&files);
            }
            (Instant::now(), files)
        };
        let files = {
            let mut all = locked(&hosting.machine().watched.0);
            Arc::clone(&all.entry((hosting.study(), directory.to_owned())).or_insert_with(start).1)
        };
        let mut ledger = locked(&files.ledger);
        let id = ledger.next_id;
        ledger.next_id += 1;
        let run = Run {
            trial: hosting.trial,
            process: None,
            start: Instant::now(),
            end: None,
            written: BTreeSet::new(),
            warnings: Vec::new(),
        };
        ledger.runs.insert(id, run);
        drop(ledger);
        let folder = workspace.files().canonicalize().map_err(crate::interrupted)?;
        Ok(Self { files, id, folder, journal, pending: Vec::new() })
    }

    pub(crate) fn set_process(&self, process: u32) {
        if let Some(run) = locked(&self.files.ledger).runs.get_mut(&self.id) {
            run.process = Some(process);
        }
    }

    /// Reads what the trial's Python processes have recorded since the last call.
    pub(crate) fn read_journal(&mut self) {
        // What cannot be read now is read by the next call.
        let _ = (&self.journal).take(JOURNAL_READ_BYTES_MAX).read_to_end(&mut self.pending);
        let complete = self.pending.iter().rposition(|byte| *byte == 0).map_or(0, |at| at + 1);
        for path in self.pending[..complete].split(|byte| *byte == 0).filter(|it| !it.is_empty()) {
            match Path::new(OsStr::from_bytes(path)) {
                written if written.starts_with(&self.folder) => {}
                written if written.is_absolute() => self.files.record(self.id, written),
                _ => drop(self.files.record_read(self.id, path)),
            }
        }
        self.pending.drain(..complete);
        self.pending.truncate(JOURNAL_READ_BYTES_MAX as usize);
    }

    /// The files that it has written in the working directory: each relative, and absolute.
    pub(crate) fn written(&self) -> Vec<(String, PathBuf)> {
        let ledger = locked(&self.files.ledger);
        let all = ledger.runs.get(&self.id).into_iter().flat_map(|run| &run.written);
        all.filter_map(|path| {
            Some((path.strip_prefix(&self.files.root).ok()?.to_str()?.to_owned(), path.clone()))
        })
        .collect()
    }

    pub(crate) fn take_warnings(&mut self) -> Vec<String> {
        self.read_journal();
        let mut ledger = locked(&self.files.ledger);
        ledger
            .runs
            .get_mut(&self.id)
            .map(|run| std::mem::take(&mut run.warnings))
            .unwrap_or_default()
    }
}

impl Drop for TrialWrites {
    fn drop(&mut self) {
        self.read_journal();
        let Ledger { runs, outputs, .. } = &mut *locked(&self.files.ledger);
        if let Some(run) = runs.get_mut(&self.id) {
            run.end = Some(Instant::now());
            outputs.add(run.trial, run.written.iter());
        }
        let oldest = runs.values().filter(|run| run.end.is_none()).map(|run| run.start).min();
        runs.retain(|_, run| {
            run.end.is_none() || oldest.is_some_and(|start| run.end > Some(start))
        });
    }
}
