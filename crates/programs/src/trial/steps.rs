//! When a program's optimizers have taken a step, as `wallaby/_hooks/steps.py` records it.

use crate::Error;
use crate::workspace::Workspace;
use std::fs::File;
use std::io::{Read, Seek};
use std::path::PathBuf;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

#[derive(Debug)]
pub(super) struct OptimizerSteps {
    /// The program appends the nanoseconds of each, and 0 when it saves its current weights as the best.
    file: File,
    /// Those that have been read, and are later than the last report.
    pending: Vec<SystemTime>,
    last: Option<SystemTime>,
}

impl OptimizerSteps {
    pub(super) fn new(workspace: &Workspace) -> Result<(Self, PathBuf), Error> {
        let (file, path) = workspace.append_file("steps")?;
        Ok((Self { file, pending: Vec::new(), last: None }, path))
    }

    /// Those since the start of the `interval` between two reports.
    pub(super) fn take(&mut self, interval: Option<[SystemTime; 2]>) -> Vec<SystemTime> {
        self.read();
        self.pending.retain(|it| interval.is_some_and(|[start, _]| *it > start));
        self.pending.clone()
    }

    /// Whether a file named "best" has got the weights of the last step.
    pub(super) fn has_saved_last_as_best(&mut self) -> bool {
        self.read();
        self.last == Some(UNIX_EPOCH)
    }

    fn read(&mut self) {
        let mut bytes = Vec::new();
        // Without them, the times of the saves decide.
        if self.file.read_to_end(&mut bytes).is_ok_and(|count| count > 0) {
            let _ = self.file.set_len(0).and_then(|()| self.file.rewind());
        }
        let time = |it: &[u8; 8]| UNIX_EPOCH + Duration::from_nanos(u64::from_le_bytes(*it));
        let times = bytes.as_chunks().0.iter().map(time);
        self.last = times.clone().next_back().or(self.last);
        self.pending.extend(times);
    }
}
