//! When a program's optimizers have taken a step, as `wallaby/_hooks/steps.py` records it.

use crate::Error;
use crate::workspace::Workspace;
use std::fs::File;
use std::io::{Read, Seek};
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[derive(Debug)]
pub(super) struct OptimizerSteps {
    /// The program appends the nanoseconds of each.
    file: File,
    /// Those that have been read, and are later than the last report.
    pending: Vec<SystemTime>,
}

impl OptimizerSteps {
    pub(super) fn new(workspace: &Workspace) -> Result<(Self, PathBuf), Error> {
        let (file, path) = workspace.append_file("steps")?;
        Ok((Self { file, pending: Vec::new() }, path))
    }

    /// Those since the start of the `interval` between two reports.
    pub(super) fn take(&mut self, interval: Option<[SystemTime; 2]>) -> Vec<SystemTime> {
        let mut bytes = Vec::new();
        // Without them, the times of the saves decide.
        if self.file.read_to_end(&mut bytes).is_ok_and(|count| count > 0) {
            let _ = self.file.set_len(0).and_then(|()| self.file.rewind());
        }
        let time = |it: &[u8; 8]| UNIX_EPOCH + Duration::from_nanos(u64::from_le_bytes(*it));
        self.pending.extend(bytes.as_chunks().0.iter().map(time));
        self.pending.retain(|it| interval.is_some_and(|[start, _]| *it > start));
        self.pending.clone()
    }
}
