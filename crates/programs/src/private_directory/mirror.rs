//! A view without a mount: the project's folders, copies of its smallest files, and links to the rest.
//! `wallaby/_hooks/mirror.py` replaces a link before Python writes through it.

use super::outputs::link_tree;
use super::own_files::PARENTS;
use super::{MLFLOW_DATABASE, Plan, root};
use crate::listing::entry_of;
use std::collections::VecDeque;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::time::Instant;
use wallaby_contract::folder::{Entry, Listing, is_log};

const COPIED_BYTES_MAX: u64 = 32 << 20;

/// A folder with more entries is data, and none of its files is copied. So are all folders beyond the total.
const FOLDER_ENTRIES_MAX: usize = 500;
const ENTRIES_MAX: usize = 5000;

/// Fills the view around the files that it has, and adds to `copied` what is not the trial's own. A folder of data
/// stands for its files there. Returns the files that are linked.
pub(super) fn create(plan: &Plan<'_>, copied: &mut Listing) -> io::Result<Listing> {
    let (project, root) = (plan.project, root(plan.view));
    link_parents(&root, project);
    for name in plan.shared.iter().filter(|it| root.join(it).symlink_metadata().is_err()) {
        // The hook replaces only the links that are spelled without the dot.
        symlink(project.join(".").join(name), root.join(name))?;
    }
    let (mut files, mut links, mut linked) = (Vec::new(), Vec::new(), Listing::default());
    let mut entries_left = ENTRIES_MAX;
    let mut folders = VecDeque::from([PathBuf::new()]);
    while let Some(folder) = folders.pop_front() {
        let (original, exists) = (project.join(&folder), root.join(&folder).exists());
        let is_run = original.join("run.json").exists() && original.join("blobs").exists();
        if original == plan.view || is_run && !exists && plan.view.starts_with(&original) {
            continue;
        }
        let is_system = original.parent() == Some(Path::new("/")) && !exists;
        let Some(entries) =
            entries(&original, usize::MAX).filter(|_| exists || !is_run && !is_system)
        else {
            links.extend((!exists).then_some(folder));
            continue;
        };
        fs::create_dir_all(root.join(&folder))?;
        let is_flat = entries.iter().all(|it| it.file_type().is_ok_and(|kind| kind.is_file()));
        if is_flat && !folder.is_empty() && entries.len() > FOLDER_ENTRIES_MAX.min(entries_left) {
            for entry in &entries {
                let name = folder.join(entry.file_name());
                let text = name.display().to_string();
                // Linking fails if the trial has that file itself.
                if !plan.hidden.contains(&text) && link(&entry.path(), &root.join(&name)).is_ok() {
                    linked.0.extend(entry.metadata().map(|it| (text, entry_of(&it))));
                }
            }
            // An unchanged folder is not searched for the trial's own files, and an existing one may have some.
            if !exists {
                File::open(root.join(&folder))?.set_modified(original.metadata()?.modified()?)?;
            }
            let about = entry_of(&root.join(&folder).metadata()?);
            copied.0.insert(
                folder.display().to_string(),
                Entry { bytes: about.bytes + u64::from(exists), ..about },
            );
            continue;
        }
        entries_left = entries_left.saturating_sub(entries.len());
        for entry in entries {
            let name = folder.join(entry.file_name());
            let own = root.join(&name).symlink_metadata().ok();
            match entry.metadata() {
                _ if plan.hidden.contains(&*name.to_string_lossy()) => {}
                Ok(it) if it.is_dir() && own.as_ref().is_none_or(fs::Metadata::is_dir) => {
                    folders.push_back(name);
                }
                _ if own.is_some() => {}
                Ok(it) if it.is_file() && name != Path::new(MLFLOW_DATABASE) => {
                    files.push((name, entry_of(&it)))
                }
                // Such as `latest -> out/last.pt`, which must lead to the trial's own file.
                Ok(it) if it.is_symlink() => {
                    let target =
                        entry.path().canonicalize().or_else(|_| fs::read_link(entry.path()))?;
                    let target =
                        target.strip_prefix(project).map_or(target.clone(), |it| root.join(it));
                    symlink(target, root.join(&name))?;
                    let about = root.join(&name).symlink_metadata()?;
                    copied.0.insert(name.display().to_string(), entry_of(&about));
                }
                _ => links.push(name),
            }
        }
    }
    files.sort_by_key(|(_, entry)| entry.bytes);
    let mut total = 0;
    for (name, entry) in files {
        total += entry.bytes;
        let copy =
            (total <= COPIED_BYTES_MAX).then(|| copy(&project.join(&name), &root.join(&name)));
        match copy {
            Some(Ok(about)) => drop(copied.0.insert(name.display().to_string(), entry_of(&about))),
            _ => {
                link(&project.join(&name), &root.join(&name))?;
                linked.0.insert(name.display().to_string(), entry);
                copied.0.insert(name.display().to_string(), entry);
            }
        }
    }
    links.iter().try_for_each(|name| symlink(project.join(name), root.join(name)))?;
    Ok(linked)
}

/// A hard link looks like a file to every program, but needs one file system and the owner's rights.
fn link(original: &Path, target: &Path) -> io::Result<()> {
    fs::hard_link(original, target).or_else(|_| symlink(original, target))
}

/// The linked files, as they were at the start.
#[derive(Debug)]
pub(super) struct Links {
    files: Listing,
    next_check: Instant,
}

impl Links {
    pub(super) fn new(files: Listing) -> Self {
        Self { files, next_check: Instant::now() }
    }

    pub(super) fn add(&mut self, files: Listing) {
        self.files.0.extend(files.0);
    }

    /// One that has been written to, as native code does without the hook's knowledge. Unless this `is_last`,
    /// checking takes little of the time.
    pub(super) fn changed(&mut self, project: &Path, is_last: bool) -> Option<&String> {
        let began = Instant::now();
        if began < self.next_check && !is_last {
            return None;
        }
        let mut saves = self.files.0.iter().filter(|(path, _)| !is_log(path));
        let changed = saves.find(|(path, then)| {
            project.join(path).metadata().is_ok_and(|now| entry_of(&now) != **then)
        });
        self.next_check = began + began.elapsed() * 20;
        changed.map(|(path, _)| path)
    }
}

/// Keeps the modification time, by which `make` and caches judge a file.
pub(super) fn copy(original: &Path, target: &Path) -> io::Result<fs::Metadata> {
    let copied = fs::copy(original, target).and_then(|_| {
        let file = File::open(target)?;
        file.set_modified(original.metadata()?.modified()?).and_then(|()| file.metadata())
    });
    copied.inspect_err(|_| drop(fs::remove_file(target)))
}

/// `None` if the folder cannot be read, or has more than `limit`.
fn entries(folder: &Path, limit: usize) -> Option<Vec<fs::DirEntry>> {
    let all: Vec<_> = fs::read_dir(folder).ok()?.flatten().take(limit.saturating_add(1)).collect();
    (all.len() <= limit).then_some(all)
}

/// The mirror's parents, each with the project's parent that it stands for.
fn parents<'a>(root: &'a Path, project: &'a Path) -> impl Iterator<Item = (&'a Path, &'a Path)> {
    root.ancestors().zip(project.ancestors()).skip(1).take(PARENTS)
}

fn link_parents(root: &Path, project: &Path) {
    for (own, original) in parents(root, project) {
        for entry in entries(original, ENTRIES_MAX).into_iter().flatten() {
            let is_project = entry.path() == project;
            let target = if is_project { root.to_owned() } else { entry.path() };
            // An earlier process of the trial may have left it.
            let _ = symlink(target, own.join(entry.file_name()));
        }
    }
}

/// What a trial has created beside the project, such as `../data`, belongs there.
pub(super) fn publish_parents(root: &Path, project: &Path) {
    for (own, original) in parents(root, project) {
        for entry in entries(own, usize::MAX).into_iter().flatten() {
            if !entry.path().is_symlink() && !root.starts_with(entry.path()) {
                let _ = link_tree(&entry.path(), &original.join(entry.file_name()));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::workspace::write;

    #[test]
    fn small_files_are_copied_and_data_is_linked() {
        let folder = tempfile::tempdir().unwrap();
        let (project, view) = (folder.path().join("a/b/project"), folder.path().join("view"));
        for name in ["out/checkpoint.json", "out/kept", "out/0/model", "../shared.txt"] {
            write(&project.join(name), b"old").unwrap();
        }
        for image in 0..=FOLDER_ENTRIES_MAX {
            write(&project.join(format!("images/{image}")), b"image").unwrap();
        }
        File::create(project.join("large")).unwrap().set_len(COPIED_BYTES_MAX + 1).unwrap();
        let path = root(&view);
        write(&path.join("out/kept"), b"own").unwrap();

        let (shared, hidden) = (Default::default(), ["out/0".to_owned()].into());
        let mut copied = Listing::default();
        let linked = create(
            &Plan { project: &project, view: &view, shared, hidden, has_mlflow: false },
            &mut copied,
        );
        let mut linked = Links::new(linked.unwrap());
        assert_eq!(Vec::from_iter(copied.0.keys()), ["images", "large", "out/checkpoint.json"]);
        assert_eq!(crate::listing::list(&path.join("images")).0.len(), FOLDER_ENTRIES_MAX + 1);
        assert!(!path.join("out/0").exists());
        assert_eq!(fs::read(path.join("images/7")).unwrap(), b"image");
        assert_eq!(fs::read(path.join("out/kept")).unwrap(), b"own");
        assert_eq!(fs::read(path.join("../shared.txt")).unwrap(), b"old");
        fs::write(path.join("out/checkpoint.json"), "new").unwrap();
        assert_eq!(fs::read(project.join("out/checkpoint.json")).unwrap(), b"old");

        assert_eq!(linked.changed(&project, true), None);
        for name in ["large", "images/7"] {
            fs::write(path.join(name), "through the link").unwrap();
            assert_eq!(linked.changed(&project, true).unwrap(), name);
        }
        write(&path.join("../data/rows"), b"rows").unwrap();
        publish_parents(&path, &project);
        assert_eq!(fs::read(project.join("../data/rows")).unwrap(), b"rows");
    }
}
