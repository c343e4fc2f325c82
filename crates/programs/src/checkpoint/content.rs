//! Where the bytes of a captured file are until they are stored. A large file is read in place while
//! its program waits, and is copied only if the program runs on before that.

use super::Files;
use crate::workspace::open_no_follow;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Read, Seek};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wallaby_contract::folder::{LARGE_BYTES_MIN, is_log};
use wallaby_core::ids::Digest;

/// For one capture. Other files go to its spool file.
const MEMORY_BYTES_MAX: u64 = 8 << 20;

/// What the file system says about a file. A write changes it, except through a memory map or within
/// one tick of the clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp {
    inode: (u64, u64),
    bytes: u64,
    modified: (i64, i64),
    changed: (i64, i64),
}

impl Stamp {
    pub(crate) fn of(file: &Metadata) -> Self {
        Self {
            inode: (file.dev(), file.ino()),
            bytes: file.len(),
            modified: (file.mtime(), file.mtime_nsec()),
            changed: (file.ctime(), file.ctime_nsec()),
        }
    }

    /// `None` on a clock of whole seconds.
    pub(crate) fn version(&self) -> Option<Digest> {
        (self.changed.1 != 0).then(|| Digest::of(format!("{self:?}").as_bytes()))
    }
}

#[derive(Debug, Clone)]
pub(crate) enum Content {
    Memory(Arc<[u8]>),
    Spooled { file: Arc<File>, offset: u64, bytes: u64 },
    Large(Box<LargeFile>),
}

#[derive(Debug, Clone)]
pub(crate) struct LargeFile {
    root: Arc<File>,
    path: PathBuf,
    stamp: Stamp,
    /// Set if any later write will change the stamp.
    version: Option<Digest>,
    /// `None` while it is read in place.
    copy: Option<Content>,
}

impl LargeFile {
    fn open(&self) -> io::Result<File> {
        let enter = |parent: File, name| open_no_follow(parent, Path::new(name)).map(File::from);
        let file = self.path.iter().try_fold(self.root.try_clone()?, enter)?;
        if file.metadata()?.is_file() { Ok(file) } else { Err(ErrorKind::NotFound.into()) }
    }

    /// A log may grow.
    fn is_intact(&self, file: &File) -> io::Result<bool> {
        let now = Stamp::of(&file.metadata()?);
        Ok(now == self.stamp
            || is_log(&self.path.to_string_lossy())
                && now.inode == self.stamp.inode
                && now.bytes > self.stamp.bytes)
    }
}

/// Whether a read has failed because the file is no longer what was captured.
pub(super) fn is_change(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof)
}

impl Content {
    pub(crate) fn len(&self) -> u64 {
        match self {
            Self::Memory(bytes) => bytes.len() as u64,
            Self::Spooled { bytes, .. } => *bytes,
            Self::Large(large) => large.copy.as_ref().map_or(large.stamp.bytes, Self::len),
        }
    }

    pub(crate) fn version(&self) -> Option<Digest> {
        if let Self::Large(large) = self { large.version } else { None }
    }

    /// Declares that a large file's stamp identifies its bytes.
    pub(crate) fn trust_stamp(&mut self) {
        if let Self::Large(large) = self {
            large.version = large.stamp.version();
        }
    }

    /// Whether a large file has not been written between two captures; `None` for other files.
    pub(crate) fn is_untouched(&self, later: &Self) -> Option<bool> {
        let (Self::Large(then), Self::Large(now)) = (self, later) else { return None };
        Some(then.stamp == now.stamp && (then.version.is_some() || self.equals(later)))
    }

    /// Fills `buffer` from the position `at`, as far as the content reaches.
    pub(super) fn read_at<'a>(&self, buffer: &'a mut [u8], at: u64) -> io::Result<&'a [u8]> {
        let length = (self.len() - at).min(buffer.len() as u64) as usize;
        let buffer = &mut buffer[..length];
        match self {
            Self::Memory(bytes) => buffer.copy_from_slice(&bytes[at as usize..][..length]),
            Self::Spooled { file, offset, .. } => file.read_exact_at(buffer, offset + at)?,
            Self::Large(large) => {
                if let Some(copy) = &large.copy {
                    return copy.read_at(buffer, at);
                }
                let file = large.open()?;
                file.read_exact_at(buffer, at)?;
                if !large.is_intact(&file)? {
                    return Err(ErrorKind::NotFound.into());
                }
            }
        }
        Ok(buffer)
    }

    /// False also if either cannot be read.
    pub(crate) fn equals(&self, other: &Self) -> bool {
        let step = self.len().clamp(1, LARGE_BYTES_MIN) as usize;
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
}

impl Spool {
    pub(crate) fn new(folder: PathBuf) -> Self {
        Self { folder, file: None, memory_bytes: 0 }
    }

    /// `file` is at `path` in the folder `root`.
    pub(crate) fn add(&mut self, file: &File, root: &Arc<File>, path: &str) -> io::Result<Content> {
        let stamp = Stamp::of(&file.metadata()?);
        if stamp.bytes < LARGE_BYTES_MIN {
            return self.copy(file, stamp.bytes);
        }
        let (root, path) = (Arc::clone(root), path.into());
        Ok(Content::Large(LargeFile { root, path, stamp, version: None, copy: None }.into()))
    }

    /// Copies the files that are in place and not stored yet, so that their program may run on.
    /// Returns one that has changed since its capture, if any.
    pub(crate) fn detach(
        &mut self,
        files: &mut Files,
        is_stored: impl Fn(Digest) -> bool,
    ) -> io::Result<Option<String>> {
        let (mut changed, mut gone) = (None, Vec::new());
        for (path, content) in files.iter_mut() {
            let Content::Large(large) = content else { continue };
            if large.copy.is_some() || large.version.is_some_and(&is_stored) {
                continue;
            }
            let file = match large.open() {
                Err(error) if is_change(&error) => {
                    gone.push(path.clone());
                    continue;
                }
                opened => opened?,
            };
            large.copy = Some(self.copy(&file, large.stamp.bytes)?);
            if !large.is_intact(&file)? {
                (large.version, changed) = (None, Some(path.clone()));
            }
        }
        files.retain(|path, _| !gone.contains(path));
        Ok(changed.or(gone.pop()))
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
        // At a block boundary, a copy-on-write file system shares the blocks instead.
        let offset = (&*file).stream_position()?.next_multiple_of(4096);
        (&*file).seek(io::SeekFrom::Start(offset))?;
        let bytes = io::copy(&mut source, &mut &*file)?;
        Ok(Content::Spooled { file, offset, bytes })
    }
}
