//! Streams an epoch's checkpoint to where it is kept, while its program waits.

use super::{SIGNAL_DELAY, TrialProcess};
use crate::checkpoint::{Checkpoint, Content};
use crate::saves::is_log;
use crate::{Error, Hosting, Job, interrupted};
use std::io::{self, Read};
use std::path::Path;

const POINTER_BYTES_MAX: usize = 1024;

/// The checkpoint that one unit starts from, and the place for its next.
pub(crate) trait Storage {
    /// The verified bytes.
    fn open_previous(&self) -> Result<Box<dyn Read + '_>, Error>;

    /// `source` has the bytes of `checkpoint`.
    fn keep(
        &mut self,
        checkpoint: &Checkpoint,
        source: &mut dyn Read,
        bytes: u64,
    ) -> Result<(), Error>;

    /// Makes the previous checkpoint the unit's result.
    fn keep_previous(&mut self) -> Result<(), Error>;
}

pub(super) struct InMemory<'a> {
    pub(super) previous: &'a [u8],
    pub(super) next: Vec<u8>,
}

impl Storage for InMemory<'_> {
    fn open_previous(&self) -> Result<Box<dyn Read + '_>, Error> {
        Ok(Box::new(self.previous))
    }

    fn keep(&mut self, _: &Checkpoint, source: &mut dyn Read, _: u64) -> Result<(), Error> {
        self.next.clear();
        source.read_to_end(&mut self.next).map(drop).map_err(interrupted)
    }

    fn keep_previous(&mut self) -> Result<(), Error> {
        self.next = self.previous.to_vec();
        Ok(())
    }
}

/// Counts reading as progress, so that a long copy is not taken for a stall.
pub(super) struct WithHeartbeat<'a, R>(pub(super) &'a Job<'a>, pub(super) R);

impl<R: Read> Read for WithHeartbeat<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        (self.0.heartbeat)(true);
        self.1.read(buffer)
    }
}

/// Stores a checkpoint, or else returns the file that has changed meanwhile.
pub(super) fn store(
    job: &Job<'_>,
    storage: &mut dyn Storage,
    checkpoint: &Checkpoint,
) -> Result<Option<String>, Error> {
    let (mut stream, bytes) = checkpoint.stream()?;
    let kept = storage.keep(checkpoint, &mut WithHeartbeat(job, &mut stream), bytes);
    if stream.changed.is_some() { Ok(stream.changed) } else { kept.map(|()| None) }
}

impl TrialProcess {
    pub(super) fn store(
        &mut self,
        job: &Job<'_>,
        storage: &mut dyn Storage,
        checkpoint: &mut Checkpoint,
    ) -> Result<(), Error> {
        if let Some(warning) = disk_warning(job.hosting, checkpoint) {
            self.reports.warn(warning);
        }
        if job.resumes()
            && let Some(name) = pointer_file(checkpoint, &self.process.workspace.files())
        {
            self.reports.warn(format!(
                "{name} holds an absolute path into $WALLABY_FOLDER, which is elsewhere after a \
                 restart; to resume by it, store a relative path"
            ));
        }
        let Some(path) = store(job, storage, checkpoint)? else { return Ok(()) };
        // A handler of SIGTERM may be saving.
        job.hosting.machine().check_terminating(SIGNAL_DELAY)?;
        self.reports.warn(format!(
            "{path} changed while it was being stored, so the kept copy may be incomplete, and nothing \
             resumes from it; finish each save before its report"
        ));
        checkpoint.is_inexact = true;
        self.process.workspace.detach(job.hosting, checkpoint)?;
        store(job, storage, checkpoint).map(drop)
    }
}

/// The name of a short file that points to another one, as `latest` or TensorFlow's `checkpoint` may.
fn pointer_file<'a>(checkpoint: &'a Checkpoint, folder: &Path) -> Option<&'a str> {
    let prefix = format!("{}/", folder.display());
    let points = |(path, content): &(&String, &Content)| match content {
        Content::Memory(bytes) if bytes.len() <= POINTER_BYTES_MAX && !is_log(Path::new(path)) => {
            str::from_utf8(bytes).is_ok_and(|text| text.contains(&prefix))
        }
        _ => false,
    };
    // The Transformers callback rewrites this file's path after a restart.
    let mut files =
        checkpoint.files.iter().filter(|(path, _)| !path.ends_with("trainer_state.json"));
    files.find(points)?.0.rsplit('/').next()
}

/// Says, at the first reports of a study, if checkpoints of this size may fill the disk.
fn disk_warning(hosting: &Hosting, checkpoint: &Checkpoint) -> Option<String> {
    if checkpoint.reports != 1 || hosting.trial >= hosting.slots {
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
