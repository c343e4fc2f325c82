//! Streams a checkpoint to where it is kept. Its program waits for a small one. Of a large one, the
//! changed files are copied, and the program runs on meanwhile.

use super::{Preemption, SIGNAL_DELAY, TrialProcess, UnitResult};
use crate::checkpoint::{Checkpoint, Content};
use crate::workspace::Workspace;
use crate::{Error, Hosting, Job, interrupted};
use rustix::process::Signal;
use std::io::{self, Read, Seek, SeekFrom};
use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};
use wallaby_contract::folder::{CLOCK_TICK, LARGE_BYTES_MIN, is_log};
use wallaby_contract::{Header, Occasion};
use wallaby_core::curve::Point;
use wallaby_core::ids::Digest;
use wallaby_core::program::ProgramOutput;
use wallaby_executor::{Part, Source};

const POINTER_BYTES_MAX: usize = 1024;
/// From this size of a folder on, its program need not wait for the store.
const BACKGROUND_BYTES_MIN: u64 = 64 << 20;

/// The checkpoint that one unit starts from, and the place for its next.
pub(crate) trait Storage {
    /// The verified bytes.
    fn open_previous(&self) -> Result<Box<dyn Read + '_>, Error>;

    /// `source` has the bytes of `checkpoint`.
    fn keep(
        &mut self,
        checkpoint: &Checkpoint,
        source: &mut dyn Source,
        parts: &[Part],
    ) -> Result<(), Error>;

    /// Makes the previous checkpoint the unit's result.
    fn keep_previous(&mut self) -> Result<(), Error>;

    /// Whether a later process may resume from it. Otherwise snapshots are of no use.
    fn is_durable(&self) -> bool {
        false
    }

    /// The checkpoint that was kept, or else the previous one.
    fn newest(&self) -> Option<Digest> {
        None
    }

    /// See [`wallaby_executor::Store::has_part`].
    fn has_part(&self, _version: Digest) -> bool {
        false
    }

    /// Notes that a file of this version has a range of the previous checkpoint.
    fn name_part(&self, _range: Range<u64>, _version: Digest) {}

    /// Adds a point to the trial's curve, while the unit runs.
    fn add_point(&self, _point: Point) {}

    /// Whether the leader has asked for the slot since the unit began.
    fn is_shortened(&self) -> bool {
        false
    }
}

/// Calls a function before each read, so that a long copy is not taken for a stall.
pub(crate) struct Ticking<R, F>(pub(crate) R, pub(crate) F);

impl<R: Read, F: FnMut()> Read for Ticking<R, F> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (self.1)();
        self.0.read(buffer)
    }
}

impl<R: Seek, F> Seek for Ticking<R, F> {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.0.seek(to)
    }
}

/// Stores a checkpoint, or else returns the file that has changed meanwhile.
pub(super) fn store(
    storage: &mut dyn Storage,
    checkpoint: &Checkpoint,
    tick: impl FnMut(),
) -> Result<Option<String>, Error> {
    let mut stream = checkpoint.stream()?;
    let parts = stream.parts();
    let kept = storage.keep(checkpoint, &mut Ticking(&mut stream, tick), &parts);
    if stream.changed.is_some() { Ok(stream.changed) } else { kept.map(|()| None) }
}

fn require_unchanged(changed: Option<String>) -> Result<(), Error> {
    changed.map_or(Ok(()), |path| {
        Err(interrupted(format!("{path} changed while it was being stored")))
    })
}

pub(super) fn describe(job: &Job<'_>, checkpoint: &Checkpoint, output: &mut ProgramOutput) {
    output.resumable = job.resumes();
    output.is_snapshot = checkpoint.header.occasion.map(|_| true);
    output.file_order =
        Some(checkpoint.file_order.clone()).filter(|order| job.resumes() && order.len() > 1);
}

/// Stores the checkpoint that a crash has interrupted, from the folder that it has left.
pub(super) fn recover(
    job: &Job<'_>,
    storage: &mut dyn Storage,
    mut workspace: Workspace,
    header: Header,
) -> Result<ProgramOutput, Error> {
    let mut checkpoint = Checkpoint { header, ..Checkpoint::default() };
    workspace.capture(job.hosting, &mut checkpoint)?;
    require_unchanged(store(storage, &checkpoint, || job.show_activity())?)?;
    workspace.keep_files(false);
    let mut output = ProgramOutput::default();
    describe(job, &checkpoint, &mut output);
    Ok(output)
}

impl TrialProcess {
    /// Copies the captured files that the store lacks, so that the program may run on.
    pub(super) fn detach(
        &mut self,
        job: &Job<'_>,
        storage: &dyn Storage,
        checkpoint: &mut Checkpoint,
    ) -> Result<(), Error> {
        let changed =
            self.process.workspace.detach(job.hosting, checkpoint, |it| storage.has_part(it))?;
        changed.map_or(Ok(()), |path| self.mark_inexact(job, checkpoint, &path))
    }

    fn mark_inexact(
        &mut self,
        job: &Job<'_>,
        checkpoint: &mut Checkpoint,
        path: &str,
    ) -> Result<(), Error> {
        // A handler of SIGTERM may be saving.
        job.hosting.machine().check_terminating(SIGNAL_DELAY)?;
        let effect = if job.resumes_latest() { "" } else { ", and nothing resumes from it" };
        self.reports.warn(format!(
            "{path} changed while it was being stored, so the kept copy may be incomplete{effect}; \
             finish each save before its report"
        ));
        checkpoint.header.is_inexact = true;
        Ok(())
    }

    /// Whether the program runs while this checkpoint is stored.
    fn runs_ahead(&self, job: &Job<'_>, checkpoint: &Checkpoint) -> bool {
        let bytes: u64 = checkpoint.files.values().map(Content::len).sum();
        // Otherwise `wallaby.report` must not return before the policy has decided.
        let may_return = checkpoint.header.occasion.is_some()
            || job.hosting.never_prunes
            || job.resumes_latest();
        checkpoint.header.occasion == Some(Occasion::Change)
            || self.blocked.is_some()
                && self.preemption == Preemption::None
                && may_return
                && bytes >= BACKGROUND_BYTES_MIN
    }

    pub(super) fn store(
        &mut self,
        job: &Job<'_>,
        storage: &mut dyn Storage,
        mut result: UnitResult,
    ) -> Result<UnitResult, Error> {
        let stored = self.store_checkpoint(job, storage, &mut result.checkpoint);
        match (stored, result.output.failure.take()) {
            // The files of the failure stay on the disk instead.
            (Err(_), Some(failure)) => Err(Error::Storage(failure)),
            (stored, failure) => {
                result.output.failure = failure;
                stored.map(|()| result)
            }
        }
    }

    fn store_checkpoint(
        &mut self,
        job: &Job<'_>,
        storage: &mut dyn Storage,
        checkpoint: &mut Checkpoint,
    ) -> Result<(), Error> {
        self.warn_of_files(job, checkpoint);
        let header = &checkpoint.header;
        let continues = !header.has_ended && header.reports < self.contract.unit().epochs;
        let runs_ahead =
            continues && self.process.status.is_none() && self.runs_ahead(job, checkpoint);
        self.poll_folder(true);
        if let Some(detector) = &mut self.detector {
            let has_asked = self.blocked.is_some();
            detector.note_captured(Instant::now(), &self.listing, has_asked, &self.prints.logs);
            if header.occasion != Some(Occasion::Change) {
                let has_run_on = self.prints.take_prefers_next() || runs_ahead;
                detector.rhythm.note_report(Instant::now(), !has_run_on);
            }
        }
        if let Some(folder) = &mut self.process.workspace.durable {
            self.detector.iter().for_each(|it| folder.note_unfinished(&it.unfinished));
            if continues && (runs_ahead || self.detector.is_some()) {
                folder.note_storing(storage.newest(), &self.listing, header.clone());
            }
        }
        let is_settled =
            |time: std::time::SystemTime| time.elapsed().is_ok_and(|age| age > CLOCK_TICK);
        self.contract.note_stored(
            header,
            &self.listing,
            self.listing.newest().is_none_or(is_settled),
        );
        self.stored_epochs = header.reports;
        self.has_stored_large |=
            self.listing.0.values().any(|entry| entry.bytes >= LARGE_BYTES_MIN);
        if runs_ahead {
            self.detach(job, storage, checkpoint)?;
            self.store_in_background(job, storage, checkpoint)?;
        } else if let Some(path) = store(storage, checkpoint, || job.show_activity())? {
            self.mark_inexact(job, checkpoint, &path)?;
            self.process.workspace.detach(job.hosting, checkpoint, |_| false)?;
            require_unchanged(store(storage, checkpoint, || job.show_activity())?)?;
        }
        let Header { ahead, occasion, .. } = &checkpoint.header;
        let queued =
            match occasion.is_none() && ahead.as_ref().is_some_and(|it| !it.reports.is_empty()) {
                // The checkpoint has them itself.
                true => 0,
                false => self.reports.queued() + usize::from(self.at_report.is_some()),
            };
        if let Some(folder) = &mut self.process.workspace.durable {
            folder.note_stored(storage.newest(), Some(&self.listing), queued);
        }
        Ok(())
    }

    fn store_in_background(
        &mut self,
        job: &Job<'_>,
        storage: &mut dyn Storage,
        checkpoint: &Checkpoint,
    ) -> Result<(), Error> {
        self.release();
        self.process.signal(Signal::CONT);
        let mut followed = Ok(false);
        let changed = store(storage, checkpoint, || {
            job.show_activity();
            if self.reports.has_next() {
                // Its files must stay those of the epoch that it has printed.
                return self.process.signal(Signal::STOP);
            }
            // This passes SIGTERM on. The next unit handles the rest.
            let _ = self.check_stop(job);
            if followed.is_ok() {
                followed = self.read_output(Duration::ZERO);
            }
            self.poll_folder(false);
        })?;
        if !self.reports.uses_channel() {
            self.process.signal(Signal::STOP);
        }
        followed.and(require_unchanged(changed))
    }

    fn warn_of_files(&mut self, job: &Job<'_>, checkpoint: &Checkpoint) {
        if !self.has_stored_large
            && let Some(warning) = disk_warning(job.hosting, checkpoint)
        {
            self.reports.warn(warning);
        }
        let workspace = &self.process.workspace;
        let may_move = job.hosting.is_foreign || !workspace.has_stable_path();
        if job.resumes()
            && !checkpoint.header.has_ended
            && may_move
            && let Some(name) = pointer_file(checkpoint, &workspace.files())
        {
            self.reports.warn(format!(
                "{name} holds an absolute path into $WALLABY_FOLDER, which may be elsewhere after a \
                 restart; to resume by it, store a relative path"
            ));
        }
    }
}

/// The name of a short file that points to another one, as `latest` or TensorFlow's `checkpoint` may.
fn pointer_file<'a>(checkpoint: &'a Checkpoint, folder: &Path) -> Option<&'a str> {
    let prefix = format!("{}/", folder.display());
    let points = |(path, content): &(&String, &Content)| match content {
        Content::Memory(bytes) if bytes.len() <= POINTER_BYTES_MAX && !is_log(path) => {
            str::from_utf8(bytes).is_ok_and(|text| text.contains(&prefix))
        }
        _ => false,
    };
    // The Transformers callback rewrites this file's path after a restart.
    let mut files =
        checkpoint.files.iter().filter(|(path, _)| !path.ends_with("trainer_state.json"));
    files.find(points)?.0.rsplit('/').next()
}

/// Says, at the first checkpoints of a study, if checkpoints of this size may fill the disk.
fn disk_warning(hosting: &Hosting, checkpoint: &Checkpoint) -> Option<String> {
    if hosting.trial >= hosting.slots {
        return None;
    }
    let disk = rustix::fs::statvfs(hosting.scratch.as_deref()?).ok()?;
    let gigabytes = checkpoint.files.values().map(Content::len).sum::<u64>() as f64 / 1e9;
    let count = hosting.checkpoints_max;
    let needed = gigabytes * count as f64;
    (needed * 1e9 > disk.f_bavail as f64 * disk.f_frsize as f64).then(|| {
        format!(
            "the study may keep {count} copies of a $WALLABY_FOLDER of {gigabytes:.2} GB, and this \
             disk has less than {needed:.1} GB free; it pauses if the disk fills up"
        )
    })
}
