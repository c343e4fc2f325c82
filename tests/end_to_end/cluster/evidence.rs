//! Runs a cluster of local processes to completion and passes its final state to the checker.

use super::api::Api;
use super::checker::{CheckSummary, Evidence, Expected, check, check_blobs};
use super::harness::Cluster;
use super::node::Node;
use super::reference::TestStudy;
use super::waiting::{DEADLINE, poll_until};
use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::Duration;
use wallaby::wallaby_core::ids::Digest;
use wallaby::wallaby_core::study::Study;
use wallaby_actors::cluster::api_types::StudyPhase;
use wallaby_journal::{Record, read_journal};

/// The timeout for a study to end.
const END_TIMEOUT: Duration = Duration::from_secs(120);

/// The garbage that a kill may leave. Outputs of units in flight on a killed node, and replicas
/// that arrive after their checkpoint was released, are retained for a minute in case they are
/// needed.
const GARBAGE_AFTER_KILL: usize = 24;

/// The timeout for immediate replication and garbage collection; shorter than that minute.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(45);

/// The permitted deviations from a fault-free run.
#[derive(Debug, Clone)]
pub(crate) struct Tolerances {
    /// Trials that may have failed.
    pub(crate) failing: BTreeSet<u32>,
    /// The maximum number of unreferenced blobs.
    pub(crate) garbage_max: usize,
    /// How long replication and garbage collection may take.
    pub(crate) cleanup_timeout: Duration,
    /// Overrides the number of replicas of the data required at the end. The data of an ended study
    /// is not re-replicated when its holders die.
    pub(crate) copies: Option<usize>,
}

impl Default for Tolerances {
    /// The tolerances after a kill.
    fn default() -> Self {
        let failing = BTreeSet::new();
        let garbage_max = GARBAGE_AFTER_KILL;
        Self { failing, garbage_max, cleanup_timeout: CLEANUP_TIMEOUT, copies: None }
    }
}

impl Cluster {
    /// Waits for a study to end, stops the cluster, and checks all invariants.
    #[track_caller]
    pub(crate) fn finish_and_check(&mut self, test_study: &TestStudy) -> CheckSummary {
        self.finish_and_check_with(&[test_study], &Tolerances::default())
    }

    /// Like [`Cluster::finish_and_check`], for several studies. They must be all of the cluster's studies.
    #[track_caller]
    pub(crate) fn finish_and_check_with(
        &mut self,
        test_studies: &[&TestStudy],
        tolerances: &Tolerances,
    ) -> CheckSummary {
        let baselines: BTreeMap<String, Study> = test_studies
            .iter()
            .map(|test_study| (test_study.name.to_owned(), test_study.baseline()))
            .collect();
        // Only the data of an unfinished study gets new replicas, and a study may end before that.
        let gone = self.nodes().iter().filter(|node| !node.has_process()).count() + self.wiped;
        let expected = Expected {
            baselines: baselines.iter().map(|(name, s)| (name.clone(), s)).collect(),
            failing: tolerances.failing.clone(),
            copies: tolerances.copies.unwrap_or(self.replicas.saturating_sub(gone).max(1)),
            garbage_max: tolerances.garbage_max,
        };
        let mut evidence = Evidence {
            studies: BTreeMap::new(),
            journals: BTreeMap::new(),
            terms: Vec::new(),
            blobs: BTreeMap::new(),
        };
        for test_study in test_studies {
            self.await_phase(test_study.name, StudyPhase::Ended, END_TIMEOUT);
            let entries = self.await_agreed_records(test_study.name);
            evidence.studies.insert(test_study.name.to_owned(), entries);
        }
        poll_until("the blobs come right", tolerances.cleanup_timeout, || {
            let running_nodes = self.nodes().iter().filter(|node| node.has_process());
            evidence.blobs =
                running_nodes.map(|node| (node.name.clone(), blobs_of(node))).collect();
            check_blobs(&evidence, &expected).map_err(|violations| violations.join("\n"))
        });
        self.stop_all();
        for node in self.nodes() {
            evidence.journals.extend(journal_of(node).map(|records| (node.name.clone(), records)));
            evidence.terms.extend(terms_of(node));
        }
        match check(&evidence, &expected) {
            Ok(checked) => checked,
            Err(violations) => panic!("the cluster broke its promises:\n{}", violations.join("\n")),
        }
    }

    /// Waits until all running nodes serve the same records of an ended study, and returns them.
    #[track_caller]
    fn await_agreed_records(
        &self,
        study: &str,
    ) -> Vec<wallaby::wallaby_core::record::JournalEntry> {
        poll_until(&format!("all nodes tell the same of {study}"), DEADLINE, || {
            let mut agreed: Option<(String, Vec<_>)> = None;
            for node in self.nodes().iter().filter(|node| node.has_process()) {
                let entries = Api::records(&self.api, node.address, study)
                    .map_err(|error| format!("{}: {error}", node.name))?;
                if let Some((first, previous)) = &agreed
                    && *previous != entries
                {
                    let (first, second) = (previous.len(), (first, &node.name, entries.len()));
                    return Err(format!("{first} records, and others: {second:?}"));
                }
                agreed = Some((node.name.clone(), entries));
            }
            agreed.map(|(_, entries)| entries).ok_or_else(|| "no node is there".to_owned())
        })
    }
}

/// The digests in a node's blob store. The node may be running.
pub(crate) fn blobs_of(node: &Node) -> BTreeSet<Digest> {
    let names = |folder: &Path| {
        let entries = fs::read_dir(folder).into_iter().flatten().flatten();
        entries.filter_map(|e| e.file_name().into_string().ok()).collect::<Vec<_>>()
    };
    let store = node.data().join("blobs");
    let all = names(&store).into_iter().filter(|folder| folder.len() == 2).flat_map(|first| {
        let rest = names(&store.join(&first));
        rest.into_iter().filter_map(move |rest| Digest::from_hex(&format!("{first}{rest}")))
    });
    all.collect()
}

/// The records of a node's journal, if it has one. The node must have exited.
fn journal_of(node: &Node) -> Option<Vec<Record>> {
    let path = node.data().join("journal.redb");
    if !path.exists() {
        return None;
    }
    let (records, _) = read_journal(&path).unwrap_or_else(|error| panic!("{}: {error}", node.name));
    Some(records)
}

/// The terms in which a node logged that it is the leader, over all its incarnations.
fn terms_of(node: &Node) -> Vec<(String, u64)> {
    let log = node.log();
    let lines = log.lines().filter(|line| line.contains("this node is the leader term="));
    let term = |line: &str| line.rsplit_once("term=")?.1.trim().parse().ok();
    lines.filter_map(term).map(|term| (node.name.clone(), term)).collect()
}
