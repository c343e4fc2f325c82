//! Collects a container cluster's final state for the checker shared with the cluster tests.

use crate::compose::{ComposeCluster, VOTERS, data_folder, wait_until};
use crate::reference::baseline_study;
use crate::shared::checker::{CheckSummary, Evidence, Expected, check, check_blobs};
use crate::watch::Observations;
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::Duration;
use tempfile::TempDir;
use wallaby::wallaby_core::ids::Digest;
use wallaby_journal::{Record, read_journal};

/// The timeout for replication and garbage collection at the end. Unreferenced blobs are retained
/// for a minute.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(90);

/// How many unreferenced blobs may remain after that.
const GARBAGE_MAX: usize = 24;

/// Checks an ended study on a fully recovered cluster.
///
/// # Errors
/// One message for each violation.
pub(crate) fn check_all(
    cluster: &ComposeCluster,
    observed: &Observations,
    study: &str,
    settings: &[String],
) -> Result<CheckSummary, Vec<String>> {
    let reference = baseline_study(settings);
    let expected = Expected {
        baselines: BTreeMap::from([(study.to_owned(), &*reference)]),
        failing: BTreeSet::new(),
        copies: 2,
        garbage_max: GARBAGE_MAX,
    };
    let claims = observed.leader_views.iter().filter(|(_, observer, _, leader)| observer == leader);
    let terms: BTreeSet<(String, u64)> =
        claims.map(|(_, _, term, leader)| (observed.label(*leader), *term)).collect();
    let mut evidence = Evidence {
        studies: BTreeMap::from([(study.to_owned(), observed.entries.clone())]),
        journals: BTreeMap::new(),
        terms: terms.into_iter().collect(),
        blobs: BTreeMap::new(),
    };
    // On timeout, the check below reports what is wrong.
    wait_until(CLEANUP_TIMEOUT, || {
        let running = cluster.containers().into_iter().filter(|container| container.pid != 0);
        evidence.blobs =
            running.map(|container| (container.node.clone(), blobs(container.pid))).collect();
        check_blobs(&evidence, &expected).is_ok()
    });
    // The latest applied entries reach the file only when the node shuts down gracefully.
    cluster.stop();
    evidence.journals = journals(cluster);
    let found = evidence.journals.len();
    let checked = check(&evidence, &expected);
    // Former voters also have a journal.
    if found >= VOTERS as usize {
        return checked;
    }
    let mut violations = checked.err().unwrap_or_default();
    violations.push(format!("{found} journals could be read, expected {VOTERS} at least"));
    Err(violations)
}

/// The digests in the blob store of the node with this process id.
fn blobs(pid: u32) -> BTreeSet<Digest> {
    let names = |folder: &Path| {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        entries.filter_map(|entry| entry.file_name().into_string().ok()).collect::<Vec<_>>()
    };
    let Some(store) = data_folder(pid).map(|folder| folder.join("blobs")) else {
        return BTreeSet::new();
    };
    let mut all = BTreeSet::new();
    for first in names(&store).into_iter().filter(|name| name.len() == 2) {
        let rest = names(&store.join(&first)).into_iter();
        all.extend(rest.filter_map(|rest| Digest::from_hex(&format!("{first}{rest}"))));
    }
    all
}

/// The records of each journal.
fn journals(cluster: &ComposeCluster) -> BTreeMap<String, Vec<Record>> {
    let folder = TempDir::with_prefix("wallaby-journals-").unwrap();
    let read = cluster.data_folders().into_iter().filter_map(|(node, data)| {
        // Read a copy: opening the journal may roll back an unfinished transaction.
        let path = folder.path().join(&node);
        fs::copy(data.join("journal.redb"), &path).ok()?;
        let (records, _) = read_journal(&path).unwrap_or_else(|e| panic!("{node}: {e}"));
        Some((node, records))
    });
    read.collect()
}
