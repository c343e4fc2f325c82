//! Finds every existing file that a program's strings may name, whatever its type. Such a file may
//! be configuration, data or an output, so its modification is reported and stops nothing.

use super::import_root::{self, ImportRoot};
use super::rules::non_project_reason;
use super::sources::normalised;
use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Component, Path, PathBuf};

/// Looks `names` up under `roots` and under each folder that they name, since code may join them.
pub(super) fn find<'a>(
    roots: impl Iterator<Item = &'a PathBuf>,
    names: impl Iterator<Item = &'a str>,
) -> BTreeSet<PathBuf> {
    // Strings such as "/" and ".." name every folder above.
    let has_name =
        |name: &&str| Path::new(name).components().any(|part| matches!(part, Component::Normal(_)));
    let (absolute, relative): (Vec<_>, Vec<_>) =
        names.filter(has_name).partition(|name| name.starts_with('/'));
    let relative: Vec<_> =
        relative.into_iter().map(|name| (import_root::key(name), name)).collect();
    let mut paths: Vec<PathBuf> =
        absolute.into_iter().map(PathBuf::from).chain(roots.cloned()).collect();
    let (mut files, mut searched) = (BTreeSet::new(), BTreeSet::new());
    let mut next = 0;
    while let Some(path) = paths.get(next).map(|path| normalised(path)) {
        next += 1;
        let Ok(real) = path.canonicalize() else { continue };
        if ["/dev", "/proc", "/sys"].iter().any(|system| real.starts_with(system)) {
            continue;
        }
        if real.is_file() {
            if path.parent().and_then(non_project_reason).is_none() {
                files.insert(path);
            }
        } else if non_project_reason(&path).is_none() && searched.insert(real) {
            let root = ImportRoot::read(&path);
            let found = relative.iter().filter(|(key, _)| root.may_contain(key.as_deref()));
            paths.extend(found.map(|(_, name)| path.join(name)).filter(|path| path.exists()));
        }
    }
    files
}

/// Goes by the inode's change time, which also moves when an older file is put in its place.
pub(super) fn is_modified_after(path: &Path, unix_millis: u64) -> bool {
    path.metadata().is_ok_and(|metadata| {
        let millis = metadata.ctime().saturating_mul(1000) + metadata.ctime_nsec() / 1_000_000;
        u64::try_from(millis).is_ok_and(|millis| millis > unix_millis)
    })
}
