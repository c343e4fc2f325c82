//! A node's data folder, protected by a lock file so that only one process uses it.

use super::ClusterNodeError;
use crate::cluster::identity::{Identity, IdentityError};
use std::fs::{File, TryLockError};
use std::path::{Path, PathBuf};
use wallaby_journal::format1;
use wallaby_util::private;
use wallaby_util::private::cannot_lock;

/// The placeholder for a number, in a path that many nodes share.
const NUMBER: &str = "{n}";

/// The highest number that is tried for the placeholder.
const FOLDERS_MAX: u32 = 1_024;

/// A folder that no other process uses.
#[derive(Debug)]
pub(super) struct LockedFolder {
    pub(super) path: PathBuf,
    /// The value of `{n}` in its path.
    pub(super) number: u32,
    _lock: File,
}

impl LockedFolder {
    /// Locks the folder of the node `name`. In a path with `{n}`, the node takes the number that it
    /// had before, or else the first free one. So nodes that are recreated under new names find
    /// their predecessors' data.
    pub(super) fn take(path: &Path, name: &str, secret: &str) -> Result<Self, ClusterNodeError> {
        let Some(text) = path.to_str().filter(|text| text.contains(NUMBER)) else {
            return Self::lock(path, 1);
        };
        let numbered = |n: u32| PathBuf::from(text.replace(NUMBER, &n.to_string()));
        let owner = |path: &PathBuf| Identity::read(path, secret);
        let owned = |path: &PathBuf| matches!(owner(path), Ok(Some(owner)) if owner.name == name);
        let usable = |path: &PathBuf| match owner(path) {
            // An I/O error is reported when the folder is locked.
            Ok(_) | Err(IdentityError::File { .. }) => true,
            Err(error) => {
                tracing::warn!(%error, "skipping a data folder");
                false
            }
        };
        if let Some(own) = (1..=FOLDERS_MAX).find(|n| owned(&numbered(*n))) {
            return Self::lock(&numbered(own), own);
        }
        let usable = (1..=FOLDERS_MAX).filter(|n| usable(&numbered(*n)));
        let mut taken = usable.map(|n| Self::lock(&numbered(n), n));
        let free =
            |result: &Result<Self, _>| !matches!(result, Err(ClusterNodeError::InUse { .. }));
        let in_use = || Err(ClusterNodeError::InUse { path: path.to_owned() });
        taken.find(free).unwrap_or_else(in_use)
    }

    fn lock(folder: &Path, number: u32) -> Result<Self, ClusterNodeError> {
        let path = folder.join("node.lock");
        let fail = |source| ClusterNodeError::Folder { path: path.clone(), source };
        private::create_folder(folder).map_err(fail)?;
        let open = private::options().truncate(false).open(&path);
        let lock = open.map_err(fail)?;
        match lock.try_lock() {
            Ok(()) => {
                if let Some(original) = format1::migrate_node(folder)? {
                    tracing::info!(original = %original.display(), "migrated from format 1");
                }
                Ok(Self { path: folder.to_owned(), number, _lock: lock })
            }
            Err(TryLockError::WouldBlock) => {
                Err(ClusterNodeError::InUse { path: folder.to_owned() })
            }
            Err(TryLockError::Error(source)) => Err(fail(cannot_lock(&source, "--data"))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_is_used_by_one_process() {
        let folder = tempfile::tempdir().unwrap();
        let first = LockedFolder::take(folder.path(), "a", "c").unwrap();
        assert_eq!(first.path, folder.path());
        let second = LockedFolder::take(folder.path(), "b", "c").unwrap_err();
        assert!(matches!(second, ClusterNodeError::InUse { .. }), "{second}");
        drop(first);
        LockedFolder::take(folder.path(), "b", "c").unwrap();
    }

    #[test]
    fn nodes_with_one_path_take_folders_of_their_own_and_find_them_again() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("{n}");
        let take = |name: &str| {
            let folder = LockedFolder::take(&path, name, "c").unwrap();
            Identity::new(name, 0, "c").write(&folder.path).unwrap();
            let number = folder.path.file_name().unwrap().to_str().unwrap().to_owned();
            (folder, number)
        };
        let a = take("a");
        let b = take("b");
        assert_eq!((a.1.as_str(), b.1.as_str()), ("1", "2"));
        assert!(LockedFolder::take(&path, "a", "c").is_err(), "two nodes of one name");
        drop((a, b));
        // In another order.
        let b = take("b");
        let a = take("a");
        assert_eq!((b.1.as_str(), a.1.as_str()), ("2", "1"));
        drop((a, b));
        // Recreated under new names.
        let successors = (take("x"), take("y"), take("z"));
        assert_eq!((successors.0.1, successors.1.1, successors.2.1), {
            ("1".to_owned(), "2".to_owned(), "3".to_owned())
        });
    }

    #[test]
    fn folder_of_a_cluster_with_another_secret_is_skipped() {
        let root = tempfile::tempdir().unwrap();
        Identity::new("t", 0, "d").write(&root.path().join("1")).unwrap();
        let taken = LockedFolder::take(&root.path().join("{n}"), "t", "c").unwrap();
        assert_eq!((taken.path, taken.number), (root.path().join("2"), 2));
    }
}
