//! A trial's checkpoint on its way to the user: as a model file, or as the files that it holds.

use crate::error::Error;
use crate::run::class_winner::is_partial;
use std::fs::File;
use std::io::{self, Cursor, Read, Seek, SeekFrom};
use wallaby_programs::checkpoint::{Archive, Moment};
use wallaby_train::exported;

pub(crate) struct Weights {
    trial: u32,
    /// See [`crate::run::results::is_opaque`].
    is_opaque: bool,
    /// A verified, temporary copy: a running trial may replace the stored one at any moment.
    pub(super) checkpoint: File,
}

/// A file of a trial, to download.
pub(crate) struct TrialFile {
    pub(crate) name: String,
    pub(crate) bytes: u64,
    pub(crate) content: Box<dyn Read + Send>,
}

fn unusable(source: io::Error) -> Error {
    Error::file(&std::env::temp_dir(), source)
}

impl Weights {
    pub(super) fn empty(trial: u32, is_opaque: bool) -> Result<Self, Error> {
        Ok(Self { trial, is_opaque, checkpoint: tempfile::tempfile().map_err(unusable)? })
    }

    /// Whether it lacks frozen weights of a class.
    pub(crate) fn is_partial(&self) -> bool {
        (&self.checkpoint).rewind().is_ok() && is_partial(&self.checkpoint)
    }

    /// The model file: safetensors, JSON for trees, or the checkpoint of user code as it is.
    pub(crate) fn export(self) -> Result<TrialFile, Error> {
        let Self { trial, is_opaque, mut checkpoint } = self;
        let mut start = Vec::new();
        let limit = if is_opaque { 1 } else { u64::MAX };
        checkpoint.rewind().map_err(unusable)?;
        (&checkpoint).take(limit).read_to_end(&mut start).map_err(unusable)?;
        let rest = checkpoint.metadata().map_err(unusable)?.len() - start.len() as u64;
        if !is_opaque {
            let failed = |error| Error::Unexpected(format!("the state of trial {trial}: {error}"));
            start = exported(&start).map_err(failed)?.bytes;
        }
        let extension = if start.starts_with(b"{") { "json" } else { "safetensors" };
        Ok(TrialFile {
            name: format!("trial-{trial}.{extension}"),
            bytes: start.len() as u64 + rest,
            content: Box::new(Cursor::new(start).chain(checkpoint)),
        })
    }

    /// The files that a command or function had saved at its best epoch, or at its end.
    pub(crate) fn files(&self, is_last: bool) -> Result<Archive<&File>, Error> {
        (&self.checkpoint).rewind().map_err(unusable)?;
        Archive::open(&self.checkpoint, if is_last { Moment::End } else { Moment::Report })
            .map(Archive::merged)
            .map_err(|_| {
                Error::Usage("--files is for commands and functions; use --out".to_owned())
            })
    }

    /// The model file, or else the saved file at `path`.
    pub(crate) fn download(
        mut self,
        path: Option<&str>,
        is_last: bool,
    ) -> Result<TrialFile, Error> {
        let Some(path) = path else { return self.export() };
        let file = self.files(is_last)?.files.into_iter().find(|file| file.path == path);
        let missing = || Error::NotFound(format!("trial {} has no file {path:?}", self.trial));
        let file = file.ok_or_else(missing)?;
        self.checkpoint.seek(SeekFrom::Start(file.offset)).map_err(unusable)?;
        Ok(TrialFile {
            name: path.rsplit('/').next().unwrap_or(path).to_owned(),
            bytes: file.bytes,
            content: Box::new(self.checkpoint.take(file.bytes)),
        })
    }
}
