//! Everything that reads format 1: migrates run folders and node folders to the current format.
//!
//! Only the journal and one JSON file are rewritten. Blobs keep their bytes and digests, because a
//! node holds only some of them: checkpoints are unchanged, and partitions are decoded when read.
//!
//! A crash at any step leaves a folder that migrates on the next attempt:
//! 1. the journal is converted into a temporary file;
//! 2. the original is copied to `format-1/`, with hard links for the blobs;
//! 3. the converted journal replaces the old one, by rename;
//! 4. the JSON file that identifies the folder as format 1 is replaced, by rename.

mod creation;
mod file;
mod records;

use super::JournalError;
use file::JournalKind;
use serde_json::{Value as Json, json};
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use wallaby_core::cluster::ClusterId;
use wallaby_util::atomic_file::{self, Access, Durability};
use wallaby_util::private;

/// The subfolder that keeps the original, which the old release can still open.
pub const ORIGINAL: &str = "format-1";

const JOURNAL: &str = "journal.redb";
const BLOBS: &str = "blobs";
const RUN: &str = "study.json";
const NODE: &str = "node.json";
/// The rest of the original: files that later commands rewrite.
const COPIED: [&str; 8] =
    [JOURNAL, RUN, NODE, "run.json", "best", "trials.csv", "metrics.csv", "report.html"];

/// Format 1 had no cluster ids, and all nodes must choose the same one independently. Clusters are
/// still told apart by their secrets.
const CLUSTER: ClusterId = ClusterId(1);

/// Migrates a run folder if it has format 1, and then returns where the original is kept. The caller
/// holds the folder's lock.
///
/// # Errors
/// A corrupt journal, or a folder that cannot be written. Nothing is lost.
pub fn migrate_run(folder: &Path) -> Result<Option<PathBuf>, JournalError> {
    match read_json(&folder.join(RUN)) {
        // Format 1 always wrote this key, and no later format does.
        Some(study) if study["data"]["standardize"].is_boolean() => {
            let original = migrate(folder, JournalKind::Run)?;
            replace(&folder.join(RUN), &creation::document(study))?;
            Ok(original)
        }
        Some(_) => Ok(None),
        // Only the journal can tell. Opening it reports any error.
        None => Ok(migrate(folder, JournalKind::Run).unwrap_or_default()),
    }
}

/// As [`migrate_run`], for the data folder of a node.
pub fn migrate_node(folder: &Path) -> Result<Option<PathBuf>, JournalError> {
    let Some(node) = read_json(&folder.join(NODE)).filter(|node| node["format"] == 1) else {
        return Ok(None);
    };
    if !folder.join(JOURNAL).exists() {
        keep_original(folder).map_err(|error| JournalError::from_storage(folder, error))?;
    }
    migrate(folder, JournalKind::Node)?;
    replace(&folder.join(NODE), &identity(&node))?;
    Ok(Some(folder.join(ORIGINAL)))
}

/// Converts a disposable copy of a run's journal in place, for readers that leave the folder alone.
///
/// # Errors
/// A corrupt journal.
pub fn convert_copy(journal: &Path) -> Result<(), JournalError> {
    file::convert(journal, JournalKind::Run).map(drop)
}

/// A `node.json` of format 1 as format 2.
pub fn identity(old: &Json) -> Json {
    json!({
        "format": 2, "id": old["id"], "name": old["name"], "secret": old["cluster"],
        "cluster": CLUSTER, "journal": old["votes"],
    })
}

fn migrate(folder: &Path, kind: JournalKind) -> Result<Option<PathBuf>, JournalError> {
    let journal = folder.join(JOURNAL);
    let temporary = folder.join("journal.redb.new-0");
    if !journal.exists() {
        return Ok(None);
    }
    let failed = |error| JournalError::from_storage(&journal, error);
    let migrate = || {
        // Merely opening a journal writes to it, so the original is never opened.
        copy(&journal, &temporary).map_err(failed)?;
        if !file::convert(&temporary, kind)? {
            return Ok(None);
        }
        keep_original(folder).map_err(failed)?;
        atomic_file::replace(&temporary, &journal, Durability::Synced).map_err(failed)?;
        Ok(Some(folder.join(ORIGINAL)))
    };
    let migrated = migrate();
    let _ = fs::remove_file(&temporary);
    migrated.map_err(|error| match error {
        JournalError::Corrupt { place, found, .. } => {
            JournalError::Corrupt { path: journal, place, found }
        }
        error => error,
    })
}

fn keep_original(folder: &Path) -> io::Result<()> {
    let original = folder.join(ORIGINAL);
    private::create_folder(&original)?;
    for name in COPIED {
        mirror(&folder.join(name), &original.join(name), copy)?;
    }
    mirror(&folder.join(BLOBS), &original.join(BLOBS), link)?;
    sync(&original)?;
    sync(folder)
}

fn mirror(from: &Path, to: &Path, file: fn(&Path, &Path) -> io::Result<()>) -> io::Result<()> {
    if !from.is_dir() {
        return if from.is_file() { file(from, to) } else { Ok(()) };
    }
    private::create_folder(to)?;
    for entry in fs::read_dir(from)? {
        let name = entry?.file_name();
        mirror(&from.join(&name), &to.join(&name), file)?;
    }
    sync(to)
}

fn copy(from: &Path, to: &Path) -> io::Result<()> {
    let mut target = private::create(to)?;
    io::copy(&mut File::open(from)?, &mut target)?;
    target.sync_all()
}

/// Blobs are immutable, so a hard link is as good as a copy.
fn link(from: &Path, to: &Path) -> io::Result<()> {
    // Copying onto the link of an interrupted attempt would truncate the blob itself.
    if to.exists() {
        fs::remove_file(to)?;
    }
    fs::hard_link(from, to).or_else(|_| copy(from, to))
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn read_json(path: &Path) -> Option<Json> {
    serde_json::from_slice(&fs::read(path).ok()?).ok()
}

fn replace(path: &Path, content: &Json) -> Result<(), JournalError> {
    atomic_file::write(path, format!("{content:#}").as_bytes(), Access::Private)
        .map_err(|error| JournalError::from_storage(path, error))
}
