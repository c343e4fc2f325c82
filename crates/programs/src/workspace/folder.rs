//! Captures and restores a program's checkpoint folder. No link in it is ever followed.

use super::{Workspace, open_no_follow, save_failed};
use crate::checkpoint::{Archive, Checkpoint, Spool};
use crate::{Error, Hosting, interrupted};
use rustix::fs::{CWD, Dir};
use rustix::io::Errno;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::path::Path;
use wallaby_core::unit::Failure;

impl Workspace {
    /// Replaces the files of `checkpoint` by those in the folder. The program must wait until they
    /// are stored, or [detached](Self::detach).
    pub(crate) fn capture(
        &self,
        hosting: &Hosting,
        checkpoint: &mut Checkpoint,
    ) -> Result<(), Error> {
        let folder = open_no_follow(CWD, &self.files()).map_err(save_failed)?;
        checkpoint.files.clear();
        let mut walk = Walk { checkpoint, spool: self.spool(hosting) };
        walk.add_folder(&folder.into(), "").map_err(capture_failed)
    }

    /// Makes captured files independent of what the program writes from now on.
    pub(crate) fn detach(
        &self,
        hosting: &Hosting,
        checkpoint: &mut Checkpoint,
    ) -> Result<(), Error> {
        self.spool(hosting).detach(&mut checkpoint.files).map_err(capture_failed)
    }

    fn spool(&self, hosting: &Hosting) -> Spool {
        let scratch = hosting.scratch.as_deref().filter(|folder| folder.is_dir());
        Spool::new(scratch.unwrap_or(self.path()).to_owned())
    }

    /// Fills the folder, before the program starts.
    pub(crate) fn restore(&self, archive: Archive<impl Read>) -> Result<(), Error> {
        let root = self.files();
        let write = |path: &str, content: &mut dyn Read| {
            let path = root.join(path);
            fs::create_dir_all(path.parent().unwrap_or(&root))?;
            io::copy(content, &mut File::create_new(path)?).map(drop)
        };
        archive.unpack(write).map_err(interrupted)
    }
}

/// A full disk or a lack of file descriptors is not the program's fault.
fn capture_failed(error: io::Error) -> Error {
    let detail = format!("cannot capture $WALLABY_FOLDER: {error}");
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => {
            Error::Storage(Failure::StorageFull(detail))
        }
        _ => Error::Interrupted(detail),
    }
}

struct Walk<'a> {
    checkpoint: &'a mut Checkpoint,
    spool: Spool,
}

impl Walk<'_> {
    fn add_folder(&mut self, folder: &File, prefix: &str) -> io::Result<()> {
        for entry in Dir::read_from(folder)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().to_str() else { continue };
            if name == "." || name == ".." {
                continue;
            }
            let path = format!("{prefix}{name}");
            let file = match open_no_follow(folder, Path::new(name)) {
                Ok(opened) => File::from(opened),
                Err(error) => match Errno::from_io_error(&error) {
                    Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::IO) => {
                        return Err(error);
                    }
                    // It is gone by now, or no file.
                    _ => continue,
                },
            };
            let metadata = file.metadata()?;
            if metadata.is_dir() {
                self.add_folder(&file, &format!("{path}/"))?;
            } else if metadata.is_file() {
                self.checkpoint.files.insert(path, self.spool.add(file)?);
            }
        }
        Ok(())
    }
}
