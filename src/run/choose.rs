//! Chooses the run folder for a study: the unfinished run of the same study, or a new one. If a run
//! of that name differs, it says how.

use crate::error::Error;
use crate::run::changes::changes;
use crate::run::code;
use crate::run::folder::{FolderError, Lock, RunFolder, resume_command};
use crate::run::launch::PreparedStudy;
use crate::run::recorded::RecordedStudy;
use crate::run::revision::{Differences, changed_files};
use crate::run::same_study::{adopt, is_changed_default};
use crate::run::shards;
use std::path::Path;
use wallaby_blobs::BlobStore;
use wallaby_core::record::Creation;
use wallaby_core::study::{Phase, Study};

/// Chooses and locks the run folder: `run` if given, else an unfinished run of the same study in
/// `runs`, else a new one. `warn` is told why a new run starts beside an earlier one.
pub(crate) fn choose_folder(
    prepared: &mut PreparedStudy,
    run: Option<&Path>,
    runs: &Path,
    new: bool,
    warn: &dyn Fn(&str),
) -> Result<(RunFolder, Lock), Error> {
    let name = prepared.creation.spec.name.clone();
    let candidates = candidates(&name, run, runs)?;
    if !new {
        require_one_match(&prepared.creation, &candidates)?;
        for folder in &candidates {
            if is_same_study(prepared, folder, run.is_some()) {
                let lock = folder.lock()?;
                // Another process may have finished it in between.
                if run.is_some() || is_unfinished(folder) {
                    return Ok((folder.clone(), lock));
                }
            }
        }
        if let Some(newest) = candidates.first() {
            explain(prepared, newest, run.is_some(), warn)?;
        }
    }
    let Some(path) = run else { return new_folder(runs, &name) };
    let folder = RunFolder::at(path);
    let fingerprint = prepared.creation.fingerprint.to_string();
    // Check before locking, so that no lock file is created in an unrelated folder. Check again
    // afterwards, because another process may have claimed the folder in between.
    require_same_study(&folder, &fingerprint, new)?;
    let lock = folder.lock()?;
    require_same_study(&folder, &fingerprint, new)?;
    Ok((folder, lock))
}

/// Fails if unfinished runs with different defaults are all this study, unless the newest has today's.
fn require_one_match(new: &Creation, candidates: &[RunFolder]) -> Result<(), Error> {
    let unfinished: Vec<&RunFolder> = candidates.iter().filter(|it| is_unfinished(it)).collect();
    if unfinished.len() < 2 {
        return Ok(());
    }
    let mut matching = unfinished.into_iter().filter_map(|folder| {
        let stored = RecordedStudy::read_snapshot(folder.clone()).ok()?.study.creation;
        let changed = changes(&stored.document, &new.document);
        changed.iter().all(|it| is_changed_default(it, &stored, new)).then_some((folder, stored))
    });
    let Some((newest, first)) = matching.next() else { return Ok(()) };
    let is_todays = (first.fingerprint, &first.stated) == (new.fingerprint, &new.stated);
    match matching.find(|(_, other)| !changes(&other.document, &first.document).is_empty()) {
        Some((other, _)) if !is_todays => {
            let [newest, other] = [newest, other].map(|folder| resume_command(folder.path()));
            let choices = format!(
                "two unfinished runs of this study have different defaults: choose `{newest}` or `{other}`"
            );
            Err(FolderError::Changed { choices }.into())
        }
        _ => Ok(()),
    }
}

/// The folders that may hold a run of the study `name`, newest first.
pub(crate) fn candidates(
    name: &str,
    run: Option<&Path>,
    runs: &Path,
) -> Result<Vec<RunFolder>, Error> {
    Ok(match run {
        Some(path) => vec![RunFolder::at(path)],
        None => {
            RunFolder::runs_of(runs, name)?.into_iter().rev().map(|(_, folder)| folder).collect()
        }
    })
}

/// Whether the folder holds this study, and is unfinished or named by the user. If so, `prepared`
/// gets the stored definition, which may have other defaults or an extended budget. An unreadable or
/// unrelated folder never blocks a new run.
fn is_same_study(prepared: &mut PreparedStudy, folder: &RunFolder, is_named: bool) -> bool {
    let Ok(Some(metadata)) = folder.metadata() else { return false };
    if metadata.ended && !is_named {
        return false;
    }
    // The fingerprint is that of the first revision.
    if metadata.fingerprint == prepared.creation.fingerprint.to_string()
        && !folder.join(code::REVISIONS).exists()
    {
        return true;
    }
    let Ok(RecordedStudy { entries, study, .. }) = RecordedStudy::read_snapshot(folder.clone())
    else {
        return false;
    };
    let snapshot = prepared.creation.manifest.code;
    if snapshot.is_some()
        && changed_files(&study.creation, prepared, stored_snapshot(folder, &study).as_deref())
            .is_empty()
    {
        prepared.creation.manifest.code = study.creation.manifest.code.or(snapshot);
    }
    let is_same = adopt(prepared, &entries, Some(&study));
    if !is_same {
        prepared.creation.manifest.code = snapshot;
    }
    is_same
}

fn stored_snapshot(folder: &RunFolder, study: &Study) -> Option<Vec<u8>> {
    BlobStore::open_read_only(&folder.blobs()).get(&study.creation.manifest.code?.digest).ok()
}

/// Says how the study differs from the run in `folder`. That is an error if the user has named the
/// run or left it unfinished, since a new run is then unlikely to be what they want.
fn explain(
    prepared: &mut PreparedStudy,
    folder: &RunFolder,
    is_named: bool,
    warn: &dyn Fn(&str),
) -> Result<(), Error> {
    let Ok(RecordedStudy { study, in_use, .. }) = RecordedStudy::read_snapshot(folder.clone())
    else {
        return Ok(());
    };
    if study.creation.spec.name != prepared.creation.spec.name {
        return Ok(());
    }
    let path = folder.path().display().to_string();
    let resume = resume_command(folder.path());
    let other = if is_named { "another `--run`" } else { "`--new`" };
    let is_finished = matches!(study.phase, Phase::Ended(_));
    let must_stop = is_named || !is_finished && in_use.is_none();
    let stop = |choices: String| Err(FolderError::Changed { choices }.into());
    if !study.can_rebuild_partitions() {
        let choices = format!(
            "{path} was started in format 1, so its data cannot be compared with this study's\n\
             `{resume}` resumes it with its stored data and settings\n{other} starts a new run"
        );
        return if must_stop { stop(choices) } else { Ok(()) };
    }
    if must_stop
        && let Some(shards) =
            shards::differences(&study.creation.manifest, &prepared.creation.manifest)
    {
        return stop(format!(
            "the shards differ from those that {path} started with ({shards})\nrestore them to resume it; \
             {other} starts a run with these"
        ));
    }
    let differences = Differences::of(&study, prepared, stored_snapshot(folder, &study).as_deref());
    let list = differences.lines().join("\n  ");
    if !must_stop {
        let remedy = differences.remedy(&study, &path, &format!("--run {path} "));
        warn(&match remedy {
            _ if differences.is_empty() => format!(
                "{path} is a finished run of the same study, and this starts another; `wallaby show {path}` \
                 shows that one and `wallaby extend {path} --trials +N` continues it"
            ),
            Some(remedy) => {
                format!("this is a new study, as it differs from {path}:\n  {list}\n{remedy}")
            }
            None => format!("this is a new study, as it differs from {path}:\n  {list}"),
        });
        return Ok(());
    }
    let state = if is_finished { "is finished" } else { "is not finished" };
    let list =
        if differences.is_empty() { "the results in search.known have changed" } else { &list };
    let mut lines = vec![format!("{path} {state}, and its study has changed since:\n  {list}")];
    lines.extend(differences.remedy(&study, &path, ""));
    if !is_finished {
        lines.push(match study.creation.manifest.code {
            Some(_) => format!("`{resume}` resumes it from its snapshot"),
            None if differences.files.is_empty() => format!("`{resume}` resumes it unchanged"),
            None => format!(
                "to resume it unchanged, restore the code from {path}/{}",
                code::originals(&study.creation)
            ),
        });
    }
    lines.push(format!("{other} starts another run, and leaves this one"));
    stop(lines.join("\n"))
}

/// Fails if the folder belongs to another study, or to any study when a `new` run is requested.
pub(crate) fn require_same_study(
    folder: &RunFolder,
    fingerprint: &str,
    new: bool,
) -> Result<(), FolderError> {
    let path = || folder.path().to_owned();
    match folder.metadata()? {
        Some(_) if new => Err(FolderError::Taken { path: path() }),
        Some(metadata) if metadata.fingerprint != fingerprint => {
            Err(FolderError::OtherStudy { path: path(), found: metadata.study })
        }
        _ => Ok(()),
    }
}

fn is_unfinished(folder: &RunFolder) -> bool {
    matches!(folder.metadata(), Ok(Some(metadata)) if !metadata.ended)
}

/// Claims the first unused folder after the study's last run.
fn new_folder(runs: &Path, study: &str) -> Result<(RunFolder, Lock), Error> {
    let mut number = RunFolder::runs_of(runs, study)?.last().map_or(0, |(number, _)| *number);
    loop {
        let used_up = || {
            let path = RunFolder::numbered(runs, study, number).path().to_owned();
            FolderError::NoNumber { path }
        };
        number = number.checked_add(1).ok_or_else(used_up)?;
        let folder = RunFolder::numbered(runs, study, number);
        // Two processes may race for a number; the lock decides.
        match folder.lock() {
            Ok(lock) if folder.metadata()?.is_none() => return Ok((folder, lock)),
            Ok(_) | Err(FolderError::InUse { .. }) => {}
            Err(error) => return Err(error.into()),
        }
    }
}
