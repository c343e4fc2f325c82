//! The mirror of a local run. The run folder notes where it is, so that `resume` and `extend` write it too.

mod cleaning;
mod restoring;

pub(crate) use cleaning::{MirrorCleaning, mirror_of, mirrors_under};
pub(crate) use restoring::restore_runs;

use super::folder::{FolderError, RunFolder, TENSORBOARD, TRIAL_FOLDERS, resume_command};
use super::open::{LOCAL_STUDY, OpenRun};
use crate::error::Error;
use crate::system::stderr::report;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::KEEPS_DELETED;
use wallaby_actors::history::History;
use wallaby_actors::mirror::{LAG_MAX, MirrorSource, Mirroring, OUTAGE_MAX};
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::Catalog;
use wallaby_core::ids::{Digest, Timestamp};
use wallaby_core::record::JournalEntry;
use wallaby_core::study::Phase;
use wallaby_mirror::lease::{Owner, random_id};
use wallaby_mirror::{Location, Mirror, MirrorError, PinnedBlob};

pub(crate) const FILE: &str = "mirror.json";

/// What a run folder has besides its files: what is mirrored otherwise, written again, or of one process.
const NOT_MIRRORED: [&str; 14] = [
    "blobs",
    "best",
    "running",
    "export",
    "run.lock",
    "process.json",
    "report.html",
    "metrics.csv",
    "curves.csv",
    "trials.csv",
    super::inbox::FOLDER,
    TENSORBOARD,
    TRIAL_FOLDERS,
    FILE,
];

#[derive(Serialize, Deserialize)]
struct Settings {
    location: String,
    /// Tells this run folder from one that was restored elsewhere.
    writer: String,
}

impl Settings {
    fn read(folder: &RunFolder) -> Result<Option<Self>, FolderError> {
        let path = folder.join(FILE);
        let Ok(bytes) = std::fs::read(&path) else { return Ok(None) };
        serde_json::from_slice(&bytes)
            .map_err(|error| FolderError::Corrupt { path, why: error.to_string() })
    }

    fn write(&self, folder: &RunFolder) -> Result<(), FolderError> {
        folder.write(FILE, &serde_json::to_vec(self).expect("texts are JSON"))
    }

    fn owner(&self, folder: &RunFolder) -> Owner {
        let host = crate::cluster::config::host_name().unwrap_or_default();
        let description = format!("the run {} on {host}", folder.path().display());
        Owner { id: self.writer.clone(), description, ..Owner::default() }
    }
}

/// The name of a run under `run.mirror`, which many studies may share.
fn name_in_mirror(study: &str, folder: &Path) -> String {
    let name = folder.file_name().unwrap_or_default().display().to_string();
    if name.starts_with(&format!("{study}-")) { name } else { format!("{study}.{name}") }
}

fn failure(location: &Location, why: impl ToString) -> Error {
    FolderError::Mirror { location: location.to_string(), why: why.to_string() }.into()
}

/// Applies `run.mirror` as the study file now has it.
pub(crate) fn configure(run: &OpenRun, root: Option<&Location>) -> Result<(), Error> {
    let known = Settings::read(&run.folder).ok().flatten();
    let Some(root) = root else {
        if std::fs::remove_file(run.folder.join(FILE)).is_ok() {
            report("the study no longer sets run.mirror, so its mirror is not updated any more");
        }
        return Ok(());
    };
    let location = root.join(&name_in_mirror(&run.file.name, run.folder.path()));
    let folder = std::path::absolute(run.folder.path()).unwrap_or_default();
    if matches!(&location, Location::Folder(path) if path.starts_with(&folder)) {
        return Err(failure(&location, "expected a place outside the run folder"));
    }
    if location.shares_disk_with(&folder) {
        report(&format!(
            "warning: the mirror {location} is on the disk of the run folder, and would be lost with it; \
             if it is meant to be on another volume, that is not mounted"
        ));
    }
    Ok(Settings {
        location: location.to_string(),
        writer: known.map_or_else(random_id, |it| it.writer),
    }
    .write(&run.folder)?)
}

struct LocalSource {
    owner: Owner,
    root: Location,
    folder: PathBuf,
    blobs: Arc<BlobStore>,
    history: History,
    /// The files that were listed last.
    names: Option<BTreeSet<String>>,
}

impl MirrorSource for LocalSource {
    fn owner(&self) -> Owner {
        self.owner.clone()
    }

    fn root(&self) -> &Location {
        &self.root
    }

    fn has_notice(&self) -> bool {
        crate::system::signals::is_terminating()
    }

    /// The number of records, and the time of the last. A study without any result may start over.
    fn mark(&self, catalog: &Catalog, newest: Timestamp) -> String {
        let listed = catalog
            .study(LOCAL_STUDY)
            .filter(|it| it.study.has_values() || !matches!(it.study.phase, Phase::Ended(_)));
        listed.map_or(String::new(), |it| format!("{} {}", it.records, newest.0))
    }

    fn accepts(&self, mark: &str) -> bool {
        let is_ours = || {
            let (records, at) = mark.split_once(' ')?;
            let entries =
                self.history.entries(LOCAL_STUDY, records.parse::<u64>().ok()?.checked_sub(1)?, 0);
            Some(JournalEntry::decode(entries.first()?).ok()?.at.0.to_string() == at)
        };
        is_ours() == Some(true)
    }

    fn pin(&mut self, blob: Digest) -> Option<PinnedBlob> {
        PinnedBlob::open(&self.blobs, blob)
    }

    fn pinned_bytes_max(&self) -> u64 {
        self.blobs.free_space() / 2
    }

    fn is_external(&self, blob: Digest) -> bool {
        self.blobs.target(&blob).is_some()
    }

    fn files(&mut self, _: &Mirror) -> Vec<(String, PathBuf)> {
        let (mut files, mut folders) = (Vec::new(), vec![String::new()]);
        while let Some(prefix) = folders.pop() {
            for entry in
                std::fs::read_dir(self.folder.join(&prefix)).into_iter().flatten().flatten()
            {
                let name = format!("{prefix}{}", entry.file_name().display());
                match entry.file_type() {
                    _ if NOT_MIRRORED.contains(&&*name)
                        || name.starts_with("journal.")
                        || name.starts_with('.')
                        || name.ends_with(".new") => {}
                    Ok(kind) if kind.is_dir() => folders.push(name + "/"),
                    Ok(kind) if kind.is_file() => files.push((name, entry.path())),
                    _ => {}
                }
            }
        }
        self.names = Some(files.iter().map(|(name, _)| name.clone()).collect());
        files
    }

    fn keeps_file(&self, name: &str, _: &Catalog) -> bool {
        self.names.as_ref().is_none_or(|all| all.contains(name))
    }
}

/// Writes the mirror of an open run.
#[derive(Clone)]
pub(crate) struct RunMirror {
    task: Mirroring,
    folder: RunFolder,
}

impl RunMirror {
    /// `None` if the run has no mirror.
    pub(crate) async fn start(run: &OpenRun) -> Result<Option<Self>, Error> {
        let Some(settings) = Settings::read(&run.folder)? else { return Ok(None) };
        let corrupt = || FolderError::Corrupt {
            path: run.folder.join(FILE),
            why: Location::EXPECTED.to_owned(),
        };
        let location = Location::parse(&settings.location, "".as_ref()).ok_or_else(corrupt)?;
        // The node replays the same journal, and reports its errors.
        let history = History::follow(run.journal.clone(), drop);
        let applied = *run.journal.applied().borrow();
        history.wait_for(applied).await;
        let source = LocalSource {
            owner: settings.owner(&run.folder),
            root: match &location {
                Location::Folder(path) => Location::Folder(path.with_file_name("")),
                bucket => bucket.clone(),
            },
            folder: run.folder.path().to_owned(),
            blobs: Arc::clone(&run.blobs),
            history: history.clone(),
            names: None,
        };
        Ok(Some(Self {
            task: Mirroring::start(location, run.journal.clone(), history, source),
            folder: run.folder.clone(),
        }))
    }

    /// Warns while the mirror fails or lags. Returns once it turns out to belong to another writer.
    pub(crate) async fn watch(&self, warn: impl Fn(&str)) {
        let (mut warned_at, mut has_versions) = (None::<Instant>, false);
        loop {
            tokio::time::sleep(Duration::from_millis(250)).await;
            let status = self.task.status();
            if status.is_rejected() {
                return;
            }
            if self.task.info().keeps_deleted && !std::mem::replace(&mut has_versions, true) {
                warn(&format!("warning: the mirror {}: {KEEPS_DELETED}", self.task.location));
            }
            let is_behind = status.error.is_some() || self.task.lag() > LAG_MAX;
            if is_behind && warned_at.is_none_or(|at| at.elapsed() > LAG_MAX) {
                warned_at = Some(Instant::now());
                warn(&format!("warning: {}; training goes on", self.task.info()));
            } else if !is_behind && warned_at.take().is_some() {
                warn(&format!("the mirror {} has caught up", self.task.location));
            }
        }
    }

    /// Brings the mirror up to date, or warns that it is behind.
    ///
    /// # Errors
    /// It belongs to another writer.
    pub(crate) async fn finish(self) -> Result<(), Error> {
        let (location, started) = (&self.task.location, Instant::now());
        let mut status = self.task.status();
        let mut notice =
            Some(format!("waiting for the mirror {location}; Ctrl-C leaves it behind"));
        while !status.is_rejected() {
            let mut flush = std::pin::pin!(self.task.flush(true));
            status = match tokio::time::timeout_at(
                (started + Duration::from_secs(3)).into(),
                &mut flush,
            )
            .await
            {
                Ok(status) => status,
                Err(_) => {
                    notice.take().inspect(|notice| report(notice));
                    flush.await
                }
            };
            if status.error.is_none() || started.elapsed() > OUTAGE_MAX {
                break;
            }
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        let path = self.folder.path();
        match status.error.as_deref() {
            Some(why @ (MirrorError::OtherHistory | MirrorError::TakenOver)) => {
                let advice = "to keep this run instead, set another run.mirror";
                return Err(failure(
                    location,
                    format!(
                        "{why}; to continue from it, move {} away and repeat the command; {advice}",
                        path.display()
                    ),
                ));
            }
            Some(why) if status.is_rejected() => return Err(failure(location, why)),
            Some(_) => report(&format!(
                "warning: {}; `{}` updates it",
                self.task.info(),
                resume_command(path)
            )),
            None if status.missing > 0 => report(&format!("warning: {}", self.task.info())),
            None => report(&format!("the mirror {location} is up to date")),
        }
        Ok(())
    }
}
