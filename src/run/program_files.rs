//! The files of a command or function on their way to the user: copies of its checkpoints, the
//! winner's command, and the folders that interrupted trials have left in the run folder.

use crate::error::Error;
use crate::run::folder::{RunFolder, TRIAL_FOLDERS};
use crate::run::results::{CODE, FILES, FINAL};
use crate::system::atomic_file::write_to;
use std::fs::{self, File};
use std::io::{self, Read};
use std::os::unix::fs::symlink;
use std::path::{Component, Path, PathBuf};
use wallaby_core::program::Resume;
use wallaby_core::record::TrialEnd;
use wallaby_core::seed::Seed;
use wallaby_core::study::{Phase, Study};
use wallaby_core::trial::Trial;
use wallaby_programs::SET_ASIDE;
use wallaby_programs::checkpoint::{Archive, Link, SavedFile};
use wallaby_programs::template::{self, ShownCommand};

/// The filled configuration files of the winner's command.
pub(crate) const COMMAND_FILES: &str = "best/command";

/// From this size on a file appears only when it is whole, and is compared to save its space.
const LARGE_BYTES_MIN: u64 = 1 << 20;
const PATHS_SHOWN_MAX: usize = 3;
const LINK_CHAIN_MAX: usize = 4;

/// Makes a new file with `create`, in place of any other. `made` is the folder that was created last.
fn replace<T>(
    path: &Path,
    made: &mut PathBuf,
    create: impl Fn() -> io::Result<T>,
) -> io::Result<T> {
    if let Some(parent) = path.parent().filter(|parent| parent != made) {
        fs::create_dir_all(parent)?;
        *made = parent.to_owned();
    }
    create().or_else(|error| match error.kind() {
        // It may be a link, whose target must stay as it is.
        io::ErrorKind::AlreadyExists => fs::remove_file(path).and_then(|()| create()),
        _ => Err(error),
    })
}

/// Copies the regular files that a program has saved, and its links to them, to a folder. The caller syncs it.
pub(crate) fn write_files(archive: Archive<impl Read>, folder: &Path) -> Result<(), Error> {
    let large: Vec<String> = large_files(&archive.files).map(|file| file.path.clone()).collect();
    let (mut path, mut made) = (folder.to_owned(), PathBuf::new());
    let mut links = archive.header.layout.links.clone();
    let written = archive.unpack(|name, content| {
        path = folder.join(name);
        let mut file = replace(&path, &mut made, || File::create_new(&path))?;
        match large.iter().any(|it| it == name) {
            true => fs::remove_file(&path).and_then(|()| write_to(&path, content)),
            false => io::copy(content, &mut file).map(drop),
        }
    });
    // A link may lead to another one.
    for _ in 0..LINK_CHAIN_MAX {
        links.retain(|name, link| write_link(folder, name, link).is_none());
    }
    written.map_err(|source| Error::file(&path, source))
}

/// Makes a relative link, unless it would lead nowhere or out of the folder.
fn write_link(folder: &Path, name: &str, link: &Link) -> Option<()> {
    let root = folder.canonicalize().ok()?;
    let inside = |path: &Path| Some(path.canonicalize().ok()?.strip_prefix(&root).ok()?.to_owned());
    let is_plain = Path::new(name).components().all(|it| matches!(it, Component::Normal(_)));
    let path = is_plain.then(|| root.join(name))?;
    let parent = path.parent().filter(|parent| fs::create_dir_all(parent).is_ok())?;
    let target = inside(&match link {
        Link::Verbatim(target) => parent.join(target),
        Link::InFolder(target) => root.join(target),
    })?;
    let mut relative: PathBuf = inside(parent)?.components().map(|_| "..").collect();
    relative.push(Some(&*target).filter(|it| *it != Path::new("")).unwrap_or(Path::new(".")));
    replace(&path, &mut PathBuf::new(), || symlink(&relative, &path)).ok()
}

fn large_files(files: &[SavedFile]) -> impl Iterator<Item = &SavedFile> {
    files.iter().filter(|file| file.bytes >= LARGE_BYTES_MIN)
}

/// Like [`write_files`], but a file that the folder `twin` has too becomes a hard link to that one.
/// `known` lists the files of `twin`, if they are from the same checkpoint.
pub(crate) fn write_files_beside(
    mut archive: Archive<impl Read>,
    folder: &Path,
    (twin, known): (&Path, Option<&[SavedFile]>),
) -> Result<(), Error> {
    let mut made = PathBuf::new();
    let mut link = |name: &str| {
        let path = folder.join(name);
        replace(&path, &mut made, || fs::hard_link(twin.join(name), &path)).is_ok()
    };
    let is_known = |file: &SavedFile| {
        let known = known.unwrap_or_default();
        known.binary_search_by(|it| it.path.cmp(&file.path)).is_ok_and(|at| known[at] == *file)
    };
    // Not every file system has hard links.
    archive.files.retain(|file| !(is_known(file) && link(&file.path)));
    let large: Vec<SavedFile> = large_files(&archive.files).cloned().collect();
    write_files(archive, folder)?;
    for SavedFile { path, bytes, .. } in large {
        let (ours, theirs) = (folder.join(&path), twin.join(&path));
        let hash = |path: &Path| {
            Some(blake3::Hasher::new().update_reader(File::open(path).ok()?).ok()?.finalize())
        };
        if theirs.metadata().is_ok_and(|it| it.len() == bytes)
            && hash(&ours).is_some_and(|it| Some(it) == hash(&theirs))
        {
            let temporary = wallaby_util::atomic_file::temporary_path(&ours);
            // If this fails, the copy stays.
            let _ = fs::hard_link(&theirs, &temporary).and_then(|()| fs::rename(&temporary, &ours));
        }
    }
    Ok(())
}

fn has_entries(folder: &Path) -> bool {
    fs::read_dir(folder).is_ok_and(|mut entries| entries.next().is_some())
}

/// The folder with the winner's files: those of the epoch that ranks it, unless it saved only later.
pub(crate) fn best_files(folder: &RunFolder, study: &Study) -> Option<PathBuf> {
    let is_late = study.trial(study.best()?.0)?.has_saved_only_after_best();
    let names = [FILES, FINAL].into_iter().skip(usize::from(is_late));
    names.map(|name| folder.join(name)).find(|path| has_entries(path))
}

/// The winner's command, filled in. Its templates are read from `project`, if that is given.
pub(crate) fn best_command(
    folder: &RunFolder,
    study: &Study,
    project: Option<&Path>,
) -> Option<ShownCommand> {
    command_of(study, study.trial(study.best()?.0)?, Some(folder), project)
}

/// The same for any trial. Only the winner's templates are copied, and only into a run folder.
pub(crate) fn command_of(
    study: &Study,
    trial: &Trial,
    folder: Option<&RunFolder>,
    project: Option<&Path>,
) -> Option<ShownCommand> {
    let revision = trial.best_result().map_or(trial.revision, |result| result.revision);
    let spec = &study.definition(revision).unwrap_or(&study.creation).spec;
    let parameters: Vec<String> = spec.search.space.domains.keys().cloned().collect();
    let copies = match folder.filter(|_| study.best().is_some_and(|(id, _)| id == trial.id)) {
        Some(folder) => std::path::absolute(folder.join(COMMAND_FILES)).ok()?,
        None => PathBuf::from("FILLED"),
    };
    let seed = Seed::of_trial(spec.seed, trial.id);
    template::shown((&trial.config, &parameters), (trial.id.0, seed), project, &copies)
}

/// Writes the files that the winner's command refers to.
pub(crate) fn write_command_files(folder: &RunFolder, study: &Study) -> Result<(), Error> {
    let (definition, target) = (study.best_definition(), folder.join(COMMAND_FILES));
    let project = match definition.manifest.code {
        Some(_) => folder.join(CODE),
        None => folder.join(&super::code::originals(definition)),
    };
    for (name, text) in
        best_command(folder, study, Some(&project)).into_iter().flat_map(|it| it.files)
    {
        let path = target.join(name);
        let written = fs::create_dir_all(&target).and_then(|()| fs::write(&path, text));
        written.map_err(|source| Error::file(&path, source))?;
    }
    Ok(())
}

/// Removes the folders that have no files, or whose trial has completed without them.
pub(crate) fn remove_superseded_folders(folder: &RunFolder, study: &Study) {
    let parent = folder.join(TRIAL_FOLDERS);
    for path in fs::read_dir(&parent).into_iter().flatten().flatten().map(|entry| entry.path()) {
        let number =
            path.file_name().and_then(|it| it.to_str()?.strip_prefix("trial-")?.parse().ok());
        let end = number.and_then(|it: usize| study.trials.get(it)?.end.as_ref());
        if end == Some(&TrialEnd::Completed) || !has_entries(&path.join("files")) {
            let _ = fs::remove_dir_all(path);
        }
    }
    let _ = fs::remove_dir(parent);
}

/// Says where the files of interrupted trials are, unless a restart continues from them.
pub(crate) fn kept_folders(folder: &RunFolder, study: &Study) -> Option<String> {
    let resumes = study.creation.spec.models.0.iter().any(|it| Resume::of(it) != Resume::Never);
    let has_ended = matches!(study.phase, Phase::Ended(_));
    let entries = fs::read_dir(folder.join(TRIAL_FOLDERS)).ok()?.flatten();
    let is_unused = |name: &str| has_ended || !resumes || name.ends_with(SET_ASIDE);
    let unused = entries.filter(|entry| entry.file_name().to_str().is_some_and(is_unused));
    let mut paths: Vec<PathBuf> =
        unused.map(|it| it.path().join("files")).filter(|it| has_entries(it)).collect();
    paths.sort();
    let more = paths.len().checked_sub(PATHS_SHOWN_MAX).filter(|more| *more > 0);
    let shown = paths.iter().take(PATHS_SHOWN_MAX).map(|path| path.display().to_string());
    let shown: Vec<String> = shown.chain(more.map(|more| format!("and {more} more"))).collect();
    let advice = match resumes || has_ended {
        true => "",
        false => {
            "; such a trial starts again with an empty folder, but with \
             model.resumes = \"latest\" it would find its folder as it left it"
        }
    };
    (!shown.is_empty())
        .then(|| format!("interrupted trials have left files in {}{advice}", shown.join(", ")))
}
