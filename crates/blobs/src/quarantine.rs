//! Keeps the bytes of evicted copies for a while, in case no intact copy exists. The folder
//! `corrupt/DIGEST` holds a blob's file or its chunks, as hard links that are numbered in order.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;
use wallaby_core::ids::Digest;
use wallaby_util::private;

#[derive(Debug)]
pub(super) struct Quarantine {
    folder: PathBuf,
}

impl Quarantine {
    pub(super) fn at(root: &Path) -> Self {
        Self { folder: root.join("corrupt") }
    }

    /// Best effort: a copy is evicted even if its bytes cannot be kept.
    pub(super) fn keep<'a>(&self, digest: &Digest, files: impl Iterator<Item = &'a Path>) {
        let folder = self.folder.join(digest.to_string());
        let _ = fs::remove_dir_all(&folder);
        let _ = private::create_folder(&folder);
        for (index, file) in files.enumerate() {
            let _ = fs::hard_link(file, folder.join(format!("{index:07}")));
        }
    }

    /// Removes the copies that are older than `retention`, or for which `is_replaced` holds.
    pub(super) fn expire(&self, retention: Duration, is_replaced: impl Fn(&Digest) -> bool) {
        for entry in fs::read_dir(&self.folder).into_iter().flatten().flatten() {
            let kept_at = entry.metadata().and_then(|metadata| metadata.modified());
            let is_old = kept_at.is_ok_and(|at| at.elapsed().is_ok_and(|age| age >= retention));
            let digest = entry.file_name().to_str().and_then(Digest::from_hex);
            if is_old || digest.is_some_and(|digest| is_replaced(&digest)) {
                let _ = fs::remove_dir_all(entry.path());
            }
        }
    }

    /// Removes all copies. Returns whether there were any.
    pub(super) fn clear(&self) -> bool {
        let has_copies = fs::read_dir(&self.folder).is_ok_and(|mut all| all.next().is_some());
        has_copies && fs::remove_dir_all(&self.folder).is_ok()
    }
}
