//! A trial's folder. It has the same path in each process on a node, and outlives a crash. [`Notes`]
//! beside it say which checkpoints it descends from. Files that are neither stored nor resumed from are
//! moved to a folder beside it.

use crate::listing::list;
use crate::private_directory::{self, OwnFiles};
use crate::{Hosting, Job};
use std::collections::BTreeSet;
use std::fs::{self, File, Permissions, TryLockError};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use wallaby_contract::folder::{Leftover, Listing, Notes, POLL, UnfinishedSave};
use wallaby_contract::{Header, Report, Terms};
use wallaby_core::ids::Digest;

const FILES: &str = "files";
pub(super) const VIEW: &str = "view";
const NOTES: &str = "notes.json";
const LOCK: &str = "lock";
/// The open files of a program that was killed because Wallaby had died, as `ls -l` lists them.
const OPEN_FILES: &str = "open";
/// What that program had printed, and Wallaby had not read.
const UNREAD_OUTPUT: &str = "unread";
/// The process id of the watchdog that writes those two.
const WATCHDOG: &str = "watchdog";
/// The end of the name of the folder that has a trial's unused files.
pub const SET_ASIDE: &str = "-interrupted";

fn new_notes(hosting: &Hosting) -> Notes {
    let node = hosting.scratch.as_ref().filter(|_| hosting.is_foreign);
    let boot = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok();
    Notes::new(node.map(|it| it.display().to_string()).unwrap_or_default(), boot)
}

fn read_notes(folder: &Path) -> Option<Notes> {
    serde_json::from_slice(&fs::read(folder.join(NOTES)).ok()?).ok()
}

/// Whether the watchdog of the folder's last process still runs. Its id may be another process's by now.
fn has_watchdog(folder: &Path) -> bool {
    let id = fs::read_to_string(folder.join(WATCHDOG)).ok().and_then(|it| it.parse::<u32>().ok());
    let variables =
        id.and_then(|id| fs::read(format!("/proc/{id}/environ")).ok()).unwrap_or_default();
    let file = folder.join(UNREAD_OUTPUT);
    variables.split(|byte| *byte == 0).any(|it| it.ends_with(file.as_os_str().as_encoded_bytes()))
}

#[derive(Debug)]
pub(crate) struct DurableFolder {
    pub(super) path: PathBuf,
    lock: File,
    notes: Notes,
    /// It is left on drop, for the trial's next process.
    pub(super) is_kept: bool,
}

impl DurableFolder {
    /// `None` if the study has no place for it, or another node uses it.
    pub(crate) fn open(job: &Job<'_>) -> Option<Self> {
        let hosting = job.hosting;
        let mut path = std::path::absolute(hosting.folders.as_ref()?).ok()?;
        path.as_mut_os_string().push(format!("-{}", hosting.trial));
        let notes = new_notes(hosting);
        // The trial's last process may still be in its grace period.
        let deadline = Instant::now() + hosting.grace() + Duration::from_secs(2);
        loop {
            fs::create_dir_all(&path).ok()?;
            if let Some(lock) = try_lock(&path).ok()? {
                fs::set_permissions(&path, Permissions::from_mode(0o700)).ok()?;
                let path = path.canonicalize().ok()?;
                while has_watchdog(&path) && Instant::now() < deadline {
                    std::thread::sleep(POLL);
                }
                return Some(Self { path, lock, notes, is_kept: true });
            }
            if Instant::now() > deadline
                || read_notes(&path).is_some_and(|it| it.node != notes.node)
            {
                return None;
            }
            job.send_heartbeat(true).ok()?;
            std::thread::sleep(POLL);
        }
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The files that the last process has left.
    fn list(&self) -> Listing {
        let mut listing = list(&self.path.join(FILES));
        OwnFiles::load(&self.path.join(VIEW)).inspect(|it| it.add_to(&mut listing));
        listing
    }

    /// The variables that tell the watchdog of its process where to write.
    pub(crate) fn watchdog_files(&self) -> [(&'static str, PathBuf); 2] {
        [
            ("OPEN_FILES", self.path.join(OPEN_FILES)),
            ("UNREAD_OUTPUT", self.path.join(UNREAD_OUTPUT)),
        ]
    }

    /// The next process of the trial waits until this watchdog has ended.
    pub(crate) fn note_watchdog(&self, id: u32) {
        let _ = fs::write(self.path.join(WATCHDOG), id.to_string());
    }

    /// The ends of stdout and stderr that the watchdog of the last process has kept.
    pub(crate) fn take_unread_output(&self) -> String {
        let bytes = fs::read(self.path.join(UNREAD_OUTPUT)).unwrap_or_default();
        let _ = fs::remove_file(self.path.join(UNREAD_OUTPUT));
        // An unfinished line may end within a number.
        let is_in_line = |it: char| it != '\r' && it != '\n';
        String::from_utf8_lossy(&bytes)
            .split('\0')
            .map(|it| it.trim_end_matches(is_in_line))
            .collect()
    }

    /// See [`Notes::add_unread`].
    pub(crate) fn add_unread(
        &mut self,
        terms: &Terms,
        before: &Header,
        unread: Vec<Report>,
    ) -> bool {
        let has_reports = !unread.is_empty();
        let is_added = has_reports && self.notes.add_unread(terms, before, unread);
        if is_added {
            self.write();
        }
        is_added || !has_reports
    }

    /// The files that were open for writing when the watchdog killed the last process, if it did.
    fn take_open_files(&self) -> Option<BTreeSet<String>> {
        let listed = fs::read(self.path.join(OPEN_FILES)).ok()?;
        let _ = fs::remove_file(self.path.join(OPEN_FILES));
        let listed = String::from_utf8_lossy(&listed);
        let (folder, view) = (self.path.join(FILES), OwnFiles::load(&self.path.join(VIEW)));
        let written = listed.lines().filter(|line| line.get(2..3) == Some("w"));
        let paths = written.filter_map(|line| {
            let path = Path::new(line.split_once(" -> ")?.1);
            let in_folder = path.strip_prefix(&folder).ok().map(|it| it.display().to_string());
            in_folder.or_else(|| view.as_ref()?.name_of(path))
        });
        listed.contains(" -> ").then(|| paths.collect())
    }

    /// What the last process has left beyond the checkpoint `input`. Undoes a torn save where that
    /// leaves the save before it.
    pub(crate) fn leftover(&mut self, input: Option<Digest>, may_skip_epoch: bool) -> Leftover {
        let old = read_notes(&self.path).unwrap_or_default();
        let (mut listing, mut open) = (self.list(), self.take_open_files());
        if open.as_ref().is_some_and(|open| old.unfinished.is_torn(&listing, open))
            && self.undo(&old.unfinished, &listing)
        {
            (listing, open) = (self.list(), Some(BTreeSet::new()));
        }
        self.notes.take_over(old, input, (&listing, open.as_ref()), may_skip_epoch)
    }

    /// Returns an empty place for files that are set aside. Unless it `is_lasting`, that is the one
    /// which the last interruption has used.
    fn aside(&self, is_lasting: bool) -> io::Result<PathBuf> {
        let named = |infix: String| {
            let mut folder = self.path.clone();
            folder.as_mut_os_string().push(infix + SET_ASIDE);
            folder
        };
        let unused = || (1..u32::MAX).map(|it| named(format!("-{it}"))).find(|it| !it.exists());
        let folder = is_lasting.then(unused).flatten().unwrap_or_else(|| named(String::new()));
        fs::remove_dir_all(&folder).or_else(super::ignore_not_found)?;
        fs::create_dir(&folder)?;
        fs::set_permissions(&folder, Permissions::from_mode(0o700))?;
        Ok(folder.join(FILES))
    }

    /// Moves all files away. Returns a sentence on where they are, which is the same for all trials.
    pub(crate) fn set_aside(&mut self, is_lasting: bool) -> Option<String> {
        let aside = self.aside(is_lasting).ok()?;
        fs::rename(self.path.join(FILES), &aside).ok()?;
        if let Some(view) = OwnFiles::load(&self.path.join(VIEW)) {
            for path in view.list().0.keys() {
                let target = aside.with_file_name("project").join(path);
                fs::create_dir_all(target.parent()?).ok()?;
                fs::rename(view.root.join(path), target).ok()?;
            }
        }
        let parent = self.path.parent()?.display();
        Some(format!(
            "the unused files of a trial's last interruption are kept in {parent}/*{SET_ASIDE}"
        ))
    }

    /// Moves away the files that a torn save has added. Returns false if it has also touched earlier ones.
    pub(crate) fn undo(&self, save: &UnfinishedSave, listing: &Listing) -> bool {
        let Some((added, aside)) =
            save.added(listing).and_then(|it| Some((it, self.aside(false).ok()?)))
        else {
            return false;
        };
        let (folder, view) = (self.path.join(FILES), self.path.join(VIEW));
        let locate = |path: &str| private_directory::locate(&folder, &view, path);
        added.iter().all(|path| {
            let target = aside.join(path);
            let moved = fs::create_dir_all(target.parent().unwrap_or(&aside))
                .and_then(|()| fs::rename(locate(path), &target));
            let folders = path.rmatch_indices('/').map(|(end, _)| &path[..end]);
            for folder in folders.filter(|it| *it != private_directory::PREFIX) {
                // This fails for a folder that has other files.
                let _ = fs::remove_dir(locate(folder));
            }
            moved.is_ok()
        })
    }

    pub(super) fn clear(&mut self) -> io::Result<()> {
        self.notes.forget_files();
        fs::remove_file(self.path.join(NOTES)).or_else(super::ignore_not_found)?;
        for name in [FILES, VIEW] {
            fs::remove_dir_all(self.path.join(name)).or_else(super::ignore_not_found)?;
        }
        fs::create_dir(self.path.join(FILES))
    }

    /// See [`Notes::unrecorded`].
    pub(crate) fn unrecorded(&self, input: Option<Digest>) -> Vec<Report> {
        self.notes.unrecorded(input)
    }

    /// See [`Notes::note_reports`].
    pub(crate) fn note_reports(&mut self, terms: &Terms, new: Vec<Report>, queued: usize) {
        if !new.is_empty() {
            self.notes.note_reports(terms, new, queued);
            self.write();
        }
    }

    pub(crate) fn note_storing(
        &mut self,
        input: Option<Digest>,
        listing: &Listing,
        header: Header,
    ) {
        self.notes.note_storing(input, listing, header);
        self.write();
    }

    /// See [`Notes::note_stored`].
    pub(crate) fn note_stored(
        &mut self,
        state: Option<Digest>,
        listing: Option<&Listing>,
        queued: usize,
    ) {
        self.notes.note_stored(state, listing, queued);
        self.write();
    }

    pub(crate) fn note_unfinished(&mut self, save: &UnfinishedSave) {
        if self.notes.unfinished.open != save.open {
            self.notes.unfinished =
                if save.open.is_empty() { Default::default() } else { save.clone() };
            self.write();
        }
    }

    /// No notes are safer than outdated ones.
    fn write(&self) {
        let (next, path) = (self.path.join("next"), self.path.join(NOTES));
        let text = serde_json::to_vec(&self.notes).unwrap_or_default();
        if fs::write(&next, text).and_then(|()| fs::rename(next, &path)).is_err() {
            let _ = fs::remove_file(path);
        }
    }
}

impl Drop for DurableFolder {
    fn drop(&mut self) {
        if !self.is_kept {
            remove(&self.path);
        }
        // A process that is being spawned may still have the descriptor.
        let _ = self.lock.unlock();
    }
}

fn try_lock(folder: &Path) -> io::Result<Option<File>> {
    let lock = File::create(folder.join(LOCK))?;
    match lock.try_lock() {
        Err(TryLockError::WouldBlock) => Ok(None),
        Err(TryLockError::Error(error)) => Err(error),
        // Its last owner may have removed it meanwhile.
        Ok(()) => Ok((lock.metadata()?.nlink() > 0).then_some(lock)),
    }
}

/// The notes go first, so that half a folder is never resumed from, and the lock goes last.
fn remove(folder: &Path) {
    for name in [NOTES, "next", OPEN_FILES, UNREAD_OUTPUT, WATCHDOG, FILES, VIEW, LOCK] {
        let path = folder.join(name);
        let _ = fs::remove_file(&path).or_else(|_| fs::remove_dir_all(&path));
    }
    let _ = fs::remove_dir(folder);
}

/// Removes the trials' folders in `parent` that are unused now, and were so at the call that returned
/// `unused`. Returns those that are newly unused.
pub fn sweep_folders(parent: &Path, unused: &[PathBuf]) -> Vec<PathBuf> {
    let mut newly_unused = Vec::new();
    for path in fs::read_dir(parent).into_iter().flatten().flatten().map(|entry| entry.path()) {
        match try_lock(&path) {
            Ok(Some(_lock)) if unused.contains(&path) => remove(&path),
            Ok(Some(_)) => newly_unused.push(path),
            _ => {}
        }
    }
    newly_unused
}
