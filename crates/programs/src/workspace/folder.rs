//! Captures and restores a program's files. No link among them is ever followed.

use super::times::{self, Times};
use super::{Workspace, open_no_follow, save_failed};
use crate::checkpoint::{Archive, Checkpoint, Files, Spool, Stamp};
use crate::listing::prefixes;
use crate::private_directory::{PREFIX, locate};
use crate::{Error, Hosting, interrupted, is_inside};
use rustix::fs::{CWD, Dir, FileType, readlinkat};
use rustix::io::Errno;
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, symlink};
use std::path::{Path, PathBuf};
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
            root: root.clone(),
            top: Arc::clone(&folder),
            own: None,
            skipped: None,
            files,
            layout,
            spool: self.spool(hosting),
        };
        walk.add_folder(&folder, "").map_err(capture_failed)?;
        if let Some(view) = self.private.as_ref().map(|it| &it.files) {
            let own = view.list().0;
            let paths = own.keys().flat_map(|it| prefixes(it)).map(str::to_owned);
            let top = Arc::new(open_no_follow(CWD, &view.root).map_err(save_failed)?.into());
            walk = Walk { root: view.seen_at.clone(), top, own: Some(paths.collect()), ..walk };
            walk.add_folder(&Arc::clone(&walk.top), "").map_err(capture_failed)?;
        }
        checkpoint.files = walk.files;
        checkpoint.header.layout = walk.layout;
        let (paths, view) = (checkpoint.header.layout.paths(checkpoint.files.keys()), self.view());
        checkpoint.file_order = times::order(|it| locate(&root, &view, it), &paths);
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
        let (root, view) = (self.files(), self.view());
        let locate = |path: &str| locate(&root, &view, path);
        self.times = Times::new(locate, &paths, order);
        let large = archive.files.iter().filter(|file| file.bytes >= LARGE_BYTES_MIN);
        self.restored = large.map(|file| (file.clone(), None.into())).collect();
        unpack(archive, locate).and_then(|()| self.times.apply()).map_err(interrupted)
    }

    /// Call it last before the process starts.
    pub(crate) fn stamp_restored(&self) {
        for (file, version) in &self.restored {
            let about = fs::symlink_metadata(self.locate(&file.path));
            version.set(about.ok().and_then(|it| Stamp::of(&it).version()));
        }
        if !self.restored.is_empty() {
            // Any write after this gets another time.
            std::thread::sleep(CLOCK_TICK);
        }
    }
}

/// Links come after all files and folders, so that nothing is written through one.
fn unpack(mut archive: Archive<impl Read>, locate: impl Fn(&str) -> PathBuf) -> io::Result<()> {
    let Layout { links, empty_folders, executables } = std::mem::take(&mut archive.header.layout);
    let create_parent = |path: &str| locate(path).parent().map_or(Ok(()), fs::create_dir_all);
    archive.unpack(|path, content| {
        create_parent(path)?;
        let mode = if executables.contains(path) { 0o777 } else { 0o666 };
        let mut file =
            File::options().write(true).create_new(true).mode(mode).open(locate(path))?;
        io::copy(content, &mut file).map(drop)
    })?;
    empty_folders.iter().try_for_each(|path| fs::create_dir_all(locate(path)))?;
    links.keys().try_for_each(|path| create_parent(path))?;
    links.iter().try_for_each(|(path, link)| match link {
        Link::Verbatim(target) => symlink(target, locate(path)),
        Link::InFolder(target) => symlink(locate(target), locate(path)),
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

struct Walk {
    /// The path of `top` as the program knows it.
    root: PathBuf,
    top: Arc<File>,
    /// In a view of the project, the trial's own files and their folders.
    own: Option<BTreeSet<String>>,
    skipped: Option<String>,
    files: Files,
    layout: Layout,
    spool: Spool,
}

impl Walk {
    /// `prefix` is the path of `folder`.
    fn link(&self, folder: &File, prefix: &str, name: &str) -> Option<Link> {
        let target = readlinkat(folder, name, Vec::new()).ok()?.into_string().ok()?;
        let within =
            |root: &Path| Some(Path::new(&target).strip_prefix(root).ok()?.to_str()?.to_owned());
        Some(match within(&self.root).or_else(|| within(&self.root.canonicalize().ok()?)) {
            Some(inside) if self.own.is_some() => {
                Link::Verbatim("../".repeat(prefix.matches('/').count()) + &inside)
            }
            Some(inside) => Link::InFolder(inside),
            None => Link::Verbatim(target),
        })
    }

    fn add_folder(&mut self, folder: &File, prefix: &str) -> io::Result<()> {
        for entry in Dir::read_from(folder)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().to_str() else {
                let path = format!("{prefix}{}", entry.file_name().to_string_lossy());
                if self.own.as_ref().is_none_or(|own| own.contains(&path)) {
                    self.skipped = Some(path);
                }
                continue;
            };
            if name == "." || name == ".." {
                continue;
            }
            let inner = format!("{prefix}{name}");
            let path = match &self.own {
                Some(own) if !own.contains(&inner) => continue,
                Some(_) => format!("{PREFIX}/{inner}"),
                None => inner.clone(),
            };
            if entry.file_type() != FileType::RegularFile
                && let Some(link) = self.link(folder, prefix, name)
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
                self.add_folder(&file, &format!("{inner}/"))?;
                if self.files.len() == count {
                    self.layout.empty_folders.insert(path);
                }
            } else if metadata.is_file() {
                if metadata.mode() & 0o100 != 0 {
                    self.layout.executables.insert(path.clone());
                }
                let content = self.spool.add(&file, &self.top, &inner)?;
                self.files.insert(path, content);
            }
        }
        Ok(())
    }
}
