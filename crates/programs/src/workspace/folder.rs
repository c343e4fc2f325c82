//! Captures and restores a program's checkpoint folder. No link in it is ever followed.

use super::times::{self, Times};
use super::{Workspace, open_no_follow, save_failed};
use crate::checkpoint::{Archive, Checkpoint, Files, Spool, Stamp};
use crate::{Error, Hosting, interrupted, is_inside};
use rustix::fs::{CWD, Dir, FileType, readlinkat};
use rustix::io::Errno;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, symlink};
use std::path::Path;
use std::sync::Arc;
use wallaby_contract::folder::{CLOCK_TICK, LARGE_BYTES_MIN};
use wallaby_contract::{Layout, Link};
use wallaby_core::ids::Digest;
use wallaby_core::unit::Failure;

impl Workspace {
    /// Replaces the files of `checkpoint` by those in the folder. The program must wait until they
    /// are stored, or [detached](Self::detach). Returns an entry that cannot be kept, if any.
    pub(crate) fn capture(
        &self,
        hosting: &Hosting,
        checkpoint: &mut Checkpoint,
    ) -> Result<Option<String>, Error> {
        let folder = Arc::new(open_no_follow(CWD, &self.files()).map_err(save_failed)?.into());
        checkpoint.files.clear();
        let root = self.files();
        let (files, layout) = Default::default();
        let mut walk = Walk {
            root: &root,
            top: &folder,
            skipped: None,
            files,
            layout,
            spool: self.spool(hosting),
        };
        walk.add_folder(&folder, "").map_err(capture_failed)?;
        checkpoint.files = walk.files;
        checkpoint.header.layout = walk.layout;
        checkpoint.file_order =
            times::order(&root, &checkpoint.header.layout.paths(checkpoint.files.keys()));
        Ok(walk.skipped)
    }

    /// Makes captured files independent of what the program writes from now on; see [`Spool::detach`].
    pub(crate) fn detach(
        &self,
        hosting: &Hosting,
        checkpoint: &mut Checkpoint,
        is_stored: impl Fn(Digest) -> bool,
    ) -> Result<Option<String>, Error> {
        self.spool(hosting).detach(&mut checkpoint.files, is_stored).map_err(capture_failed)
    }

    fn spool(&self, hosting: &Hosting) -> Spool {
        let scratch = hosting.scratch.as_deref().filter(|folder| folder.is_dir());
        Spool::new(scratch.unwrap_or(self.path()).to_owned())
    }

    /// Fills the folder, before the program starts. `order` is the checkpoint's `file_order`.
    pub(crate) fn restore(
        &mut self,
        archive: Archive<impl Read>,
        order: &[u32],
    ) -> Result<(), Error> {
        let paths = archive.header.layout.paths(archive.files.iter().map(|file| &file.path));
        if let Some(path) = paths.iter().find(|path| !is_inside(path)) {
            return Err(Error::BadCheckpoint(format!("{path:?} is outside its folder")));
        }
        let root = self.files();
        self.times = Times::new(&root, &paths, order);
        let large = archive.files.iter().filter(|file| file.bytes >= LARGE_BYTES_MIN);
        self.restored = large.map(|file| (file.clone(), None.into())).collect();
        unpack(archive, &root).and_then(|()| self.times.apply()).map_err(interrupted)
    }

    /// Call it last before the process starts.
    pub(crate) fn stamp_restored(&self) {
        for (file, version) in &self.restored {
            let about = fs::symlink_metadata(self.files.join(&file.path));
            version.set(about.ok().and_then(|it| Stamp::of(&it).version()));
        }
        if !self.restored.is_empty() {
            // Any write after this gets another time.
            std::thread::sleep(CLOCK_TICK);
        }
    }
}

/// Links come after all files and folders, so that nothing is written through one.
fn unpack(mut archive: Archive<impl Read>, root: &Path) -> io::Result<()> {
    let Layout { links, empty_folders, executables } = std::mem::take(&mut archive.header.layout);
    let create_parent = |path: &str| fs::create_dir_all(root.join(path).parent().unwrap_or(root));
    archive.unpack(|path, content| {
        create_parent(path)?;
        let mode = if executables.contains(path) { 0o777 } else { 0o666 };
        let mut file =
            File::options().write(true).create_new(true).mode(mode).open(root.join(path))?;
        io::copy(content, &mut file).map(drop)
    })?;
    empty_folders.iter().try_for_each(|path| fs::create_dir_all(root.join(path)))?;
    links.keys().try_for_each(|path| create_parent(path))?;
    links.iter().try_for_each(|(path, link)| match link {
        Link::Verbatim(target) => symlink(target, root.join(path)),
        Link::InFolder(target) => symlink(root.join(target), root.join(path)),
    })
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
    root: &'a Path,
    top: &'a Arc<File>,
    skipped: Option<String>,
    files: Files,
    layout: Layout,
    spool: Spool,
}

impl Walk<'_> {
    fn link(&self, folder: &File, name: &str) -> Option<Link> {
        let target = readlinkat(folder, name, Vec::new()).ok()?.into_string().ok()?;
        let within =
            |root: &Path| Some(Path::new(&target).strip_prefix(root).ok()?.to_str()?.to_owned());
        let inside = within(self.root).or_else(|| within(&self.root.canonicalize().ok()?));
        Some(inside.map_or(Link::Verbatim(target), Link::InFolder))
    }

    fn add_folder(&mut self, folder: &File, prefix: &str) -> io::Result<()> {
        for entry in Dir::read_from(folder)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().to_str() else {
                self.skipped = Some(format!("{prefix}{}", entry.file_name().to_string_lossy()));
                continue;
            };
            if name == "." || name == ".." {
                continue;
            }
            let path = format!("{prefix}{name}");
            if entry.file_type() != FileType::RegularFile
                && let Some(link) = self.link(folder, name)
            {
                self.layout.links.insert(path, link);
                continue;
            }
            let file = match open_no_follow(folder, Path::new(name)) {
                Ok(opened) => File::from(opened),
                Err(error) => match Errno::from_io_error(&error) {
                    Some(Errno::MFILE | Errno::NFILE | Errno::NOMEM | Errno::IO) => {
                        return Err(error);
                    }
                    Some(Errno::ACCESS) => {
                        self.skipped = Some(path);
                        continue;
                    }
                    // It is gone by now, or no file.
                    _ => continue,
                },
            };
            let metadata = file.metadata()?;
            if metadata.is_dir() {
                let count = self.files.len();
                self.add_folder(&file, &format!("{path}/"))?;
                if self.files.len() == count {
                    self.layout.empty_folders.insert(path);
                }
            } else if metadata.is_file() {
                if metadata.mode() & 0o100 != 0 {
                    self.layout.executables.insert(path.clone());
                }
                let content = self.spool.add(&file, self.top, &path)?;
                self.files.insert(path, content);
            }
        }
        Ok(())
    }
}
