//! Downloads a cluster study into a run folder, as `run` would have left it, so that all commands
//! for run folders work on it without the cluster.

use crate::cluster::records::{OUTAGE_MAX, retry_through_outage};
use crate::cluster::remote_blobs::fetch_blobs;
use crate::cluster::{Client, ClusterError, RemoteStudy};
use crate::error::Error;
use crate::report::files::{write_report, write_tables};
use crate::run::best_checkpoint::recorded_best_checkpoints;
use crate::run::best_model::BestModel;
use crate::run::choose::require_same_study;
use crate::run::class_winner;
use crate::run::folder::{FolderError, Lock, RunFolder, RunMetadata};
use crate::run::launch::{THIS_NODE, local_execution};
use crate::run::open::LOCAL_STUDY;
use crate::run::recorded::{RecordedStudy, migrate};
use crate::run::results::{irreplaceable, remove_outdated_best, write_best};
use std::path::Path;
use std::sync::Arc;
use wallaby_actors::history::entries_of;
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::label::{Label, LabelChange};
use wallaby_core::record::JournalEntry;
use wallaby_core::study::Phase;
use wallaby_core::unit::UnitStep;
use wallaby_journal::journal_of;
use wallaby_journal::{Journal, read_journal};
use wallaby_train::Registry;
use wallaby_util::atomic_file::{self, Durability};

/// Records per journal commit.
const BATCH_SIZE: usize = 1000;

/// A summary of a fetch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fetched {
    /// The number of records.
    pub(crate) records: usize,
    /// The bytes of blobs that were downloaded.
    pub(crate) bytes: u64,
    /// Whether the study has ended; if not, there is more to fetch later.
    pub(crate) ended: bool,
}

/// What to fetch besides the records and the best model.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FetchOptions {
    /// Download the partitions, unless they are shards in place. Without them, `verify` reads the
    /// data from its source.
    pub(crate) data: bool,
    /// Compute locally: retrain the best model if no node has it, and score it on the test set.
    pub(crate) computed: bool,
}

/// Fetches a study into a new folder, or into one that holds the same study.
///
/// # Errors
/// No node responds, there is no such study, the folder holds another study, or the disk is full.
pub(crate) async fn fetch(
    client: &Arc<Client>,
    name: &str,
    path: &Path,
    options: FetchOptions,
    registry: &Registry,
    warn: impl Fn(&str),
) -> Result<Fetched, Error> {
    let warn_retry = |error: &ClusterError| {
        warn(&format!("{error}\ntrying again for up to {} s", OUTAGE_MAX.as_secs()));
    };
    retry_through_outage(async || client.nodes().await, warn_retry).await?;
    let remote = RemoteStudy::read(Arc::clone(client), name).await?;
    let folder = RunFolder::at(path);
    let study = &remote.study;
    let lock = claim_folder(&folder, &remote)?;
    remove_outdated_best(&folder, study)?;
    replace_journal(&folder, &remote.entries).await?;
    let store = Arc::new(BlobStore::open(&folder.blobs())?);
    let manifest = &study.creation.manifest;
    let with_data = options.data && !manifest.is_in_place();
    let rows = manifest.data().map(|blob| blob.digest).filter(|_| with_data);
    let validation = manifest.blobs_of(UnitStep::Validate).filter(|_| class_winner::applies(study));
    let test = manifest
        .test_blobs()
        .chain(validation)
        .map(|blob| blob.digest)
        .filter(|_| !with_data && options.computed);
    let best = study.stored_best();
    let others = irreplaceable(study).filter(|digest| Some(*digest) != best);
    let digests = best.into_iter().chain(others).chain(test).chain(rows);
    let fetched = fetch_blobs(client, digests, &store, Some(&warn)).await?;
    store.list()?.iter().try_for_each(|blob| store.make_durable(blob))?;
    if let Some((why, others)) = fetched.missing.split_first() {
        let others = match others.len() {
            0 => String::new(),
            others => format!(", and {others} others are missing too"),
        };
        warn(&format!(
            "{why}{others}; repeat the command once a node has them: submitting the study \
             again restores its data. Without data, `verify` reads it from its source"
        ));
    }
    let ended = matches!(study.phase, Phase::Ended(_));
    let records = remote.entries.len();
    // The rest is local computation, without network access.
    write_results(folder, &lock, registry, options, warn)?;
    Ok(Fetched { records, bytes: fetched.bytes, ended })
}

/// Locks the folder, checks that it can hold this study, and writes its metadata.
fn claim_folder(folder: &RunFolder, remote: &RemoteStudy) -> Result<Lock, Error> {
    let creation = &remote.study.creation;
    let fingerprint = creation.fingerprint.to_string();
    require_same_study(folder, &fingerprint, false)?;
    let lock = folder.lock()?;
    require_same_study(folder, &fingerprint, false)?;
    migrate(folder, &lock)?;
    require_journal_prefix(folder, &remote.entries)?;
    folder.write("study.json", creation.document.as_bytes())?;
    folder.set_metadata(&RunMetadata::new(&creation.spec.name, creation.fingerprint))?;
    // Keep tags and notes that were written locally.
    let Label { note, tags, trials, .. } = remote.info.label.clone();
    if folder.label() == Label::default() {
        folder.change_label(LabelChange {
            note: Some(note),
            tags: Some(tags),
            archived: None,
            trials,
        })?;
    }
    Ok(lock)
}

/// Fails unless the folder's journal is a prefix of `entries`. Otherwise it holds another run of
/// the same study.
fn require_journal_prefix(folder: &RunFolder, entries: &[JournalEntry]) -> Result<(), Error> {
    if !folder.journal().exists() {
        return Ok(());
    }
    let (records, _) = read_journal(&folder.journal())?;
    if entries.starts_with(&entries_of(LOCAL_STUDY, &records)?) {
        return Ok(());
    }
    let why = "holds another run of this study, expected a new folder or one that this study was \
               fetched into";
    Err(Error::Usage(format!("{}: {why}", folder.path().display())))
}

/// Replaces the journal atomically, so that an interrupted fetch leaves the old one.
async fn replace_journal(folder: &RunFolder, entries: &[JournalEntry]) -> Result<(), Error> {
    let temporary = folder.join("journal.redb.new");
    let file_error = |source| FolderError::File { path: temporary.clone(), source };
    match std::fs::remove_file(&temporary) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(file_error(error).into());
        }
        _ => {}
    }
    let (journal, _) = Journal::open(&temporary, THIS_NODE).await?;
    for batch in journal_of(entries, THIS_NODE).chunks(BATCH_SIZE) {
        journal.append(batch.to_vec()).await?;
    }
    journal.close().await?;
    Ok(atomic_file::replace(&temporary, &folder.journal(), Durability::Synced)
        .map_err(file_error)?)
}

fn write_results(
    folder: RunFolder,
    lock: &Lock,
    registry: &Registry,
    options: FetchOptions,
    warn: impl Fn(&str),
) -> Result<(), Error> {
    let recorded = RecordedStudy::read_locked(folder, lock)?;
    let folder = &recorded.folder;
    let study = &recorded.study;
    let facts = recorded.facts()?;
    let ended = matches!(study.phase, Phase::Ended(_));
    write_tables(folder, study, &facts)?;
    let best = study.best().map(|(_, best)| best.state);
    if let Some(best) = best
        && !options.computed
    {
        let blobs = BlobStore::open(&folder.blobs())?;
        match blobs.is_intact(&best)? {
            true => write_best(folder, study, &facts, best, &blobs)?,
            false => warn("the best model is on no node; `wallaby fetch` trains it again"),
        }
    } else if best.is_some() {
        let file = recorded.study_file(registry)?;
        let blobs = Arc::new(BlobStore::open(&folder.blobs())?);
        let execution = local_execution(study, &file, &facts, blobs, registry)?;
        let members = recorded_best_checkpoints(&recorded, &execution, &warn)?;
        let checkpoint = members[0].1;
        if ended {
            let execution = execution.clone().of_best_trial(study)?;
            class_winner::finish(folder, study, &execution, &warn);
            let model = BestModel { study, execution: &execution, members };
            model.save_scores(folder).unwrap_or_else(|error| warn(&error.to_string()));
        }
        write_best(folder, study, &facts, checkpoint, &execution.blobs)?;
    }
    write_report(folder, &recorded.entries, study, &facts)?;
    crate::system::atomic_file::sync_tree(folder.path())?;
    if ended {
        let mut metadata = folder.require()?;
        metadata.ended = true;
        folder.set_metadata(&metadata)?;
    }
    Ok(())
}
