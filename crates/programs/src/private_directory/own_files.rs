//! Which files in a view are the trial's own, and their names in its listings and checkpoints.

use super::MLFLOW_DATABASE;
use super::outputs::TRACKERS;
use crate::listing::{entry_of, list_where};
use crate::project;
use serde::{Deserialize, Serialize};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};
use wallaby_contract::folder::Listing;

/// Beside the files of `$WALLABY_FOLDER`, those from the project are in a folder of this name.
pub(crate) const PREFIX: &str = ".wallaby-project";

/// In a mirror, paths such as `../../data` reach so far up.
pub(super) const PARENTS: usize = 3;

const RECORD: &str = "view.json";

/// The folder that takes the writes to a view.
pub(crate) fn root(view: &Path) -> PathBuf {
    // Tracebacks are shortened after this prefix, so those of all trials are equal.
    let name = format!("{}private", project::PREFIX);
    (0..PARENTS).fold(view.join("parents"), |path, _| path.join(&name))
}

/// Where a file of a listing or checkpoint is.
pub(crate) fn locate(folder: &Path, view: &Path, name: &str) -> PathBuf {
    match Path::new(name).strip_prefix(PREFIX) {
        Ok(inner) => root(view).components().chain(inner.components()).collect(),
        Err(_) => folder.join(name),
    }
}

/// It is stored in the view, which outlives a crash.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct OwnFiles {
    #[serde(skip)]
    view: PathBuf,
    #[serde(skip)]
    pub(crate) root: PathBuf,
    #[serde(with = "as_os_string")]
    pub(crate) project: PathBuf,
    /// The path at which the trial's processes see `root`.
    #[serde(with = "as_os_string")]
    pub(crate) seen_at: PathBuf,
    /// The files in `root` that the project has too. They become the trial's own if it changes them.
    pub(super) inherited: Listing,
    /// Trackers' stores do not reach the user's project, so they are its own.
    #[serde(default)]
    pub(super) keeps_stores: bool,
}

/// A path need not be UTF-8.
mod as_os_string {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use std::ffi::OsString;
    use std::path::{Path, PathBuf};

    pub(super) fn serialize<S: Serializer>(path: &Path, target: S) -> Result<S::Ok, S::Error> {
        path.as_os_str().serialize(target)
    }

    pub(super) fn deserialize<'a, D: Deserializer<'a>>(source: D) -> Result<PathBuf, D::Error> {
        OsString::deserialize(source).map(PathBuf::from)
    }
}

impl OwnFiles {
    /// Those that the last process has left, if it had a view.
    pub(crate) fn load(view: &Path) -> Option<Self> {
        let stored = serde_json::from_slice(&fs::read(view.join(RECORD)).ok()?).ok()?;
        Some(Self { view: view.to_owned(), root: root(view), ..stored })
    }

    /// For a new process. An earlier mirror loses its copies and links, which may be outdated.
    pub(super) fn take_over(view: &Path, project: &Path) -> io::Result<Self> {
        let mut inherited = Listing::default();
        match Self::load(view) {
            Some(last) if last.seen_at != last.project => {
                let stale =
                    list_where(&last.root, |path, it| it.is_dir() || !last.is_own(path, it));
                stale.0.keys().try_for_each(|path| fs::remove_file(last.root.join(path)))?;
            }
            Some(last) => inherited = last.inherited,
            None => {}
        }
        let (root, project) = (root(view), project.to_owned());
        fs::create_dir_all(&root)?;
        let (view, seen_at) = (view.to_owned(), project.clone());
        Ok(Self { view, root, seen_at, project, inherited, keeps_stores: false })
    }

    pub(super) fn write(&self) -> io::Result<()> {
        let next = self.view.join("next");
        fs::write(&next, serde_json::to_vec(self)?)?;
        fs::rename(next, self.view.join(RECORD))
    }

    fn is_own(&self, path: &str, about: &fs::Metadata) -> bool {
        let is_inherited = || self.inherited.0.get(path) == Some(&entry_of(about));
        // A hook turns a link to a folder into links to its entries.
        let is_original =
            || fs::read_link(self.root.join(path)).is_ok_and(|it| it == self.project.join(path));
        let is_linked_data = || {
            let identity = |it: &fs::Metadata| (it.dev(), it.ino());
            path.rsplit_once('/').is_some_and(|(folder, _)| self.inherited.0.contains_key(folder))
                && self
                    .project
                    .join(path)
                    .metadata()
                    .is_ok_and(|it| identity(&it) == identity(about))
        };
        let is_new = about.is_file() && !is_linked_data() || about.is_symlink() && !is_original();
        (about.is_dir() || is_new) && !is_inherited()
    }

    /// By their paths in the project.
    pub(crate) fn list(&self) -> Listing {
        list_where(&self.root, |path, about| {
            let is_store = !self.keeps_stores && TRACKERS.contains(&path)
                || path == MLFLOW_DATABASE && about.is_symlink();
            !is_store && !path.ends_with("__pycache__") && self.is_own(path, about)
        })
    }

    /// Adds them to a listing of `$WALLABY_FOLDER`.
    pub(crate) fn add_to(&self, listing: &mut Listing) {
        listing
            .0
            .extend(self.list().0.into_iter().map(|(path, it)| (format!("{PREFIX}/{path}"), it)));
    }

    /// The name in a listing of a file that a process has open.
    pub(crate) fn name_of(&self, open: &Path) -> Option<String> {
        Some(format!("{PREFIX}/{}", open.strip_prefix(&self.seen_at).ok()?.to_str()?))
    }
}
