//! Crash markers: files that record the running units and outlive the process. Without them, a unit
//! that kills its process (out of memory, a crash in native code) would be restarted first,
//! forever.
//!
//! A trainer writes a marker before each unit and removes it afterwards. Markers found at startup
//! belong to units that were running when the process died; the engine counts each as a lost
//! attempt. They need no fsync, because only process death matters here.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use wallaby_core::cluster::StudyId;
use wallaby_core::encoding::{decode, encode};
use wallaby_core::engine::UnitAttempt;
use wallaby_util::private;

/// A folder with one file for each running unit.
#[derive(Debug, Clone)]
pub(crate) struct CrashMarkers {
    folder: PathBuf,
}

fn markers(folder: &Path) -> impl Iterator<Item = PathBuf> {
    fs::read_dir(folder).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// The units that have a marker in this folder: those that run now, if its process is alive.
pub fn running_units(folder: &Path) -> Vec<UnitAttempt> {
    let read = |path| decode::<(StudyId, UnitAttempt)>(&fs::read(path).ok()?).ok();
    markers(folder).filter_map(read).map(|(_, attempt)| attempt).collect()
}

/// For a process that exits on purpose: its running units then count as no failure.
pub fn forget_running_units(folder: &Path) {
    // A marker that stays costs its unit one attempt.
    markers(folder).for_each(|path| drop(fs::remove_file(path)));
}

impl CrashMarkers {
    /// Opens or creates the folder. Returns the units that were running when the previous process
    /// died.
    ///
    /// # Errors
    /// An I/O error. Unreadable markers are ignored.
    pub(crate) fn open(folder: &Path) -> io::Result<(Self, Vec<(StudyId, UnitAttempt)>)> {
        private::create_folder(folder)?;
        let mut found = Vec::new();
        for entry in fs::read_dir(folder)? {
            let path = entry?.path();
            let marker: Option<(StudyId, UnitAttempt)> =
                fs::read(&path).ok().and_then(|bytes| decode(&bytes).ok());
            found.extend(marker);
            fs::remove_file(&path)?;
        }
        found.sort_by_key(|(study, attempt): &(StudyId, UnitAttempt)| (*study, attempt.fence));
        Ok((Self { folder: folder.to_owned() }, found))
    }

    /// Marks a unit as running. If that fails, the unit runs anyway.
    pub(crate) fn add(&self, study: StudyId, attempt: &UnitAttempt) {
        let bytes = encode(&(study, *attempt));
        if let Err(error) = private::write(&self.path(attempt), &bytes) {
            tracing::warn!(
                %error,
                unit = %attempt.unit,
                "cannot write the crash marker of a unit; running it anyway"
            );
        }
    }

    /// Removes the marker of a unit that has ended, successfully or not.
    pub(crate) fn remove(&self, attempt: &UnitAttempt) {
        let _ = fs::remove_file(self.path(attempt));
    }

    fn path(&self, attempt: &UnitAttempt) -> PathBuf {
        // Include the attempt: an abandoned trainer may still be running an earlier unit of this
        // slot.
        self.folder.join(format!("{}-{}", attempt.slot.index, attempt.fence.attempt))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::ids::{Epoch, Fence, NodeId, PartitionId, SlotId, Term, TrialId};
    use wallaby_core::unit::{Unit, UnitStep};

    fn attempt(index: u32) -> UnitAttempt {
        let unit =
            Unit { trial: TrialId(3), epoch: Epoch(1), step: UnitStep::Train(PartitionId(2)) };
        let slot = SlotId { node: NodeId(1), index };
        let fence = Fence { term: Term(4), attempt: u64::from(index) };
        UnitAttempt { slot, unit, fence, input: None }
    }

    #[test]
    fn interrupted_units_are_reported_once() {
        let folder = tempfile::tempdir().unwrap();
        let (markers, found) = CrashMarkers::open(folder.path()).unwrap();
        assert_eq!(found, []);
        for index in [1, 0, 2] {
            markers.add(StudyId(0), &attempt(index));
        }
        markers.remove(&attempt(2));
        fs::write(folder.path().join("9"), b"torn").unwrap();
        let noted = [0, 1].map(|index| (StudyId(0), attempt(index)));
        assert_eq!(CrashMarkers::open(folder.path()).unwrap().1, noted);
        assert_eq!(CrashMarkers::open(folder.path()).unwrap().1, []);
    }
}
