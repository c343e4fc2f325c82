//! Brings a run folder back from its mirror, so that the command goes on as if its disk had survived.

use super::{OUTAGE_MAX, Settings, failure, name_in_mirror};
use crate::error::Error;
use crate::format::timestamp;
use crate::run::folder::RunFolder;
use crate::run::launch::THIS_NODE;
use crate::study_file::StudyFile;
use crate::system::atomic_file::sync_tree;
use crate::system::scratch::ScratchDir;
use crate::system::stderr::report;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use wallaby_actors::restore::NewJournal;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::{Term, Timestamp};
use wallaby_mirror::lease::random_id;
use wallaby_mirror::{Location, MirrorError, Restore};

/// Restores the study's run if only its mirror has it: the one at `run`, or else the newest for `runs`.
/// For a `new` run, returns a folder whose name the mirror does not have, if the usual one is taken.
pub(crate) fn restore_runs(
    file: &StudyFile,
    run: Option<&Path>,
    runs: &Path,
    new: bool,
) -> Result<Option<PathBuf>, Error> {
    let Some(root) = &file.run.mirror else { return Ok(None) };
    if let Some(folder) = run.map(RunFolder::at) {
        let name = name_in_mirror(&file.name, folder.path());
        if folder.metadata()?.is_none() && list(root)?.contains(&name) {
            if new {
                return Err(failure(
                    &root.join(&name),
                    "it has a run of this name; give --new another --run",
                ));
            }
            restore(&root.join(&name), &folder)?;
        }
        return Ok(None);
    }
    let local = RunFolder::runs_of(runs, &file.name)?
        .into_iter()
        .rev()
        .find_map(|(number, it)| Some((number, it.metadata().ok()??)));
    if !new && local.as_ref().is_some_and(|(_, it)| !it.ended) {
        return Ok(None);
    }
    let number = |name: &String| {
        name.strip_prefix(&file.name)?.strip_prefix('-')?.parse::<u32>().ok().map(u64::from)
    };
    let newest = list(root)?
        .iter()
        .filter_map(number)
        .max()
        .filter(|it| Some(*it) > local.map(|(number, _)| number));
    let Some(newest) = newest else { return Ok(None) };
    let folder = RunFolder::numbered(runs, &file.name, newest + u64::from(new));
    if !new && restore(&root.join(&name_in_mirror(&file.name, folder.path())), &folder)? {
        return Ok(None);
    }
    Ok(Some(folder.path().to_owned()))
}

/// The runs in the mirror; none if it stays unreachable.
fn list(root: &Location) -> Result<Vec<String>, Error> {
    let (started, mut is_said) = (Instant::now(), false);
    loop {
        let ((sender, listed), location) = (std::sync::mpsc::channel(), root.clone());
        // The request itself may hang for minutes.
        std::thread::spawn(move || {
            sender.send(location.require_volume().and_then(|()| location.list()))
        });
        let error = match listed
            .recv_timeout(OUTAGE_MAX / 2)
            .unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()))
        {
            Ok(names) => return Ok(names),
            Err(error)
                if matches!(
                    error.kind(),
                    ErrorKind::NotFound | ErrorKind::PermissionDenied | ErrorKind::NotADirectory
                ) =>
            {
                return Err(failure(root, error));
            }
            Err(error) => error,
        };
        if !std::mem::replace(&mut is_said, true) {
            report(&format!(
                "waiting up to {} s for the mirror {root}: {error}",
                OUTAGE_MAX.as_secs()
            ));
        }
        if started.elapsed() >= OUTAGE_MAX {
            // A missing volume needs the operator, so the run must not start without it.
            root.require_volume().map_err(|error| failure(root, error))?;
            report(
                "warning: the run starts without its mirror; if that turns out to have an earlier run, this one stops",
            );
            return Ok(Vec::new());
        }
        std::thread::sleep(Duration::from_secs(1));
    }
}

/// Fills a temporary folder and renames it. Returns false if the mirror has no study yet.
fn restore(location: &Location, target: &RunFolder) -> Result<bool, Error> {
    let failed = |error: MirrorError| match error {
        MirrorError::Corrupt(_) => failure(
            location,
            format!(
                "{error}; `wallaby resume` on a copy of the run folder repairs its objects, and `--new` starts another run"
            ),
        ),
        _ => failure(location, error),
    };
    let settings = Settings { location: location.to_string(), writer: random_id() };
    report(&format!(
        "restoring {} from {location}, unless it still runs elsewhere",
        target.path().display()
    ));
    let claimed = Restore::claim(location, settings.owner(target), &|mark| mark.contains(' '))
        .map_err(failed)?;
    let mirror = &claimed.snapshot;
    if mirror.state.mark.is_empty() {
        report("warning: the mirror has no complete copy of that run, which starts from scratch");
        claimed.release();
        return Ok(false);
    }
    let records = mirror.records().map_err(failed)?;
    let scratch = ScratchDir::new(&Path::new(".").join(target.path()).with_file_name(""))?;
    let folder = RunFolder::at(&scratch.join("run"));
    drop(folder.lock()?);
    crate::cluster::block_on(async {
        let mut journal = NewJournal::create(folder.journal(), THIS_NODE).await?;
        journal.append(&records).await?;
        journal.install(Term(0)).await
    })?;
    let mut lost =
        mirror.restore_blobs(&Arc::new(BlobStore::open(&folder.blobs())?)).map_err(failed)?;
    lost.extend(mirror.restore_files(folder.path(), |_, _| true).map_err(failed)?);
    for lost in lost {
        report(&format!("warning: {lost} is missing or corrupt in the mirror"));
    }
    // Its results are yet to be written, even if its study has ended.
    let mut metadata =
        folder.require().map_err(|_| failed(MirrorError::Corrupt("run.json".to_owned())))?;
    metadata.ended = false;
    folder.set_metadata(&metadata)?;
    settings.write(&folder)?;
    sync_tree(folder.path())?;
    if target.metadata()?.is_none() && target.lock().is_ok() {
        // It has only what an early crash leaves. If this fails, so does the rename.
        let _ = std::fs::remove_dir_all(target.path());
    }
    std::fs::rename(folder.path(), target.path())
        .map_err(|source| Error::file(target.path(), source))?;
    report(&format!("restored it as of {}", timestamp::iso(Timestamp(mirror.state.at))));
    Ok(true)
}
