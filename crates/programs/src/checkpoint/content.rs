//! Where the bytes of a captured file are until they are stored. A large file is read in place while
//! its program waits, and is copied only if the program runs on before that.

use super::Files;
use crate::saves::is_log;
use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, ErrorKind, Read, Seek};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::SystemTime;

/// Smaller files are copied at once.
const IN_PLACE_BYTES_MIN: u64 = 1 << 20;

/// For one capture. Other files go to its spool file.
const MEMORY_BYTES_MAX: u64 = 8 << 20;
const OPEN_FILES_MAX: u32 = 32;

#[derive(Debug, Clone)]
pub(crate) enum Content {
    Memory(Arc<[u8]>),
    Spooled { file: Arc<File>, offset: u64, bytes: u64 },
    InPlace { file: Arc<File>, bytes: u64, modified: SystemTime },
}

impl Content {
    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::Spooled { bytes, .. } | Self::InPlace { bytes, .. } => *bytes,
        }
    }

    /// Fills `buffer` from the position `at`, as far as the content reaches.
    fn read_at<'a>(&self, buffer: &'a mut [u8], at: u64) -> io::Result<&'a [u8]> {
        let length = (self.len() - at).min(buffer.len() as u64) as usize;
        let buffer = &mut buffer[..length];
        match self {
            Self::Memory(bytes) => buffer.copy_from_slice(&bytes[at as usize..][..length]),
            Self::Spooled { file, offset, .. } => file.read_exact_at(buffer, offset + at)?,
            Self::InPlace { file, .. } => file.read_exact_at(buffer, at)?,
        }
        Ok(buffer)
    }

    fn has_changed(&self) -> bool {
        let Self::InPlace { file, modified, .. } = self else { return false };
        file.metadata().and_then(|now| now.modified()).ok() != Some(*modified)
    }

    /// False also if either cannot be read.
    pub(crate) fn equals(&self, other: &Self) -> bool {
        let step = self.len().clamp(1, IN_PLACE_BYTES_MIN) as usize;
        let [mut ours, mut theirs] = [vec![0; step], vec![0; step]];
        self.len() == other.len()
            && (0..self.len()).step_by(step).all(|at| {
                matches!((self.read_at(&mut ours, at), other.read_at(&mut theirs, at)), (Ok(a), Ok(b)) if a == b)
            })
    }
}

/// Holds the files of one capture in bounded memory. Its file has no name, so nothing is left of it
/// after a crash.
pub(crate) struct Spool {
    folder: PathBuf,
    file: Option<Arc<File>>,
    memory_bytes: u64,
    open_files: u32,
}

impl Spool {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self { folder, file: None, memory_bytes: 0, open_files: 0 }
    }

    pub(crate) fn add(&mut self, file: File) -> io::Result<Content> {
        let metadata = file.metadata()?;
        let bytes = metadata.len();
        if bytes < IN_PLACE_BYTES_MIN || self.open_files == OPEN_FILES_MAX {
            return self.copy(&file, bytes);
        }
        self.open_files += 1;
        Ok(Content::InPlace { file: Arc::new(file), bytes, modified: metadata.modified()? })
    }

    /// Copies the files that are still in place, so that their program may run on.
    pub(crate) fn detach(&mut self, files: &mut Files) -> io::Result<()> {
        for content in files.values_mut() {
            if let Content::InPlace { file, bytes, .. } = content {
                *content = self.copy(file, *bytes)?;
            }
        }
        Ok(())
    }

    fn copy(&mut self, source: &File, bytes: u64) -> io::Result<Content> {
        let mut source = source.take(bytes);
        if self.memory_bytes + bytes <= MEMORY_BYTES_MAX {
            self.memory_bytes += bytes;
            let mut content = Vec::with_capacity(bytes as usize);
            source.read_to_end(&mut content)?;
            return Ok(Content::Memory(content.into()));
        }
        let file = match &self.file {
            Some(file) => Arc::clone(file),
            None => Arc::clone(self.file.insert(Arc::new(tempfile::tempfile_in(&self.folder)?))),
        };
        let offset = (&*file).stream_position()?;
        let bytes = io::copy(&mut source, &mut &*file)?;
        Ok(Content::Spooled { file, offset, bytes })
    }
}

/// A header and files, one after another.
pub(crate) struct Stream {
    parts: VecDeque<(String, Content)>,
    position: u64,
    /// Fails if a file that is no log has been written to since its capture.
    is_strict: bool,
    /// The file whose change has made a read fail.
    pub(crate) changed: Option<String>,
}

impl Stream {
    pub(super) fn new(header: Vec<u8>, files: Files, is_strict: bool) -> Self {
        let files = files.into_iter().filter(|(_, content)| content.len() > 0);
        let parts = [(String::new(), Content::Memory(header.into()))].into_iter().chain(files);
        Self { parts: parts.collect(), position: 0, is_strict, changed: None }
    }
}

impl Read for Stream {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let Some((path, content)) = self.parts.front() else { return Ok(0) };
        let read = content.read_at(buffer, self.position);
        let is_cut = read.as_ref().is_err_and(|error| error.kind() == ErrorKind::UnexpectedEof);
        if is_cut || self.is_strict && content.has_changed() && !is_log(Path::new(path)) {
            self.changed = Some(path.clone());
            return Err(io::Error::other(format!("{path} has changed")));
        }
        let length = read?.len();
        self.position += length as u64;
        if self.position == content.len() {
            self.parts.pop_front();
            self.position = 0;
        }
        Ok(length)
    }
}
