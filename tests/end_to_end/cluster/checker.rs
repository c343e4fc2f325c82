//! Checks a cluster's invariants from its final state: the records of its studies, the journals of
//! its voters and the blobs of its nodes, compared with a fault-free single-process run. Knows
//! nothing about the faults that were injected.

mod blobs;
mod history;
mod journals;
mod results;
mod terms;

use std::collections::{BTreeMap, BTreeSet};
use wallaby::wallaby_core::ids::Digest;
use wallaby::wallaby_core::record::JournalEntry;
use wallaby::wallaby_core::study::Study;
use wallaby_journal::Record;

/// The final state of a cluster.
pub(crate) struct Evidence {
    /// The records of each study, as served by a node.
    pub(crate) studies: BTreeMap<String, Vec<JournalEntry>>,
    /// The journal of each node that has one, read after the node exited.
    pub(crate) journals: BTreeMap<String, Vec<Record>>,
    /// Each claim of leadership, as node name and term.
    pub(crate) terms: Vec<(String, u64)>,
    /// The blobs on each node that was still a member at the end.
    pub(crate) blobs: BTreeMap<String, BTreeSet<Digest>>,
}

/// What is expected of a cluster.
pub(crate) struct Expected<'a> {
    /// The final state of each study in a fault-free single-process run, by its name in the
    /// cluster.
    pub(crate) baselines: BTreeMap<String, &'a Study>,
    /// Trials that are allowed to fail, in any study. Their results are not checked.
    pub(crate) failing: BTreeSet<u32>,
    /// The minimum number of replicas of each partition at the end.
    pub(crate) copies: usize,
    /// The maximum number of unreferenced blobs, summed over all nodes.
    pub(crate) garbage_max: usize,
}

/// Statistics of a cluster that passed the checks.
#[derive(Debug, Default)]
pub(crate) struct CheckSummary {
    /// Results that were committed and rolled back: work that was done twice.
    pub(crate) repeated: usize,
    /// Attempts that failed or were lost.
    pub(crate) failures: usize,
    /// Unreferenced blobs.
    pub(crate) garbage: usize,
    /// Terms that had a leader.
    pub(crate) terms: usize,
}

/// Checks all invariants.
///
/// # Errors
/// One message for each violation.
pub(crate) fn check(
    evidence: &Evidence,
    expected: &Expected<'_>,
) -> Result<CheckSummary, Vec<String>> {
    let mut violations = Vec::new();
    let mut checked = CheckSummary::default();
    for (name, baseline) in &expected.baselines {
        let Some(entries) = evidence.studies.get(name) else {
            violations.push(format!("{name}: no node knows the study"));
            continue;
        };
        let study = match Study::replay(entries) {
            Ok(study) => study,
            Err((at, contradiction)) => {
                violations.push(format!("{name}: record {at} cannot follow: {contradiction}"));
                continue;
            }
        };
        let mut study_violations = Vec::new();
        let counts = history::check(entries, &study, &expected.failing, &mut study_violations);
        checked.repeated += counts.repeated;
        checked.failures += counts.failures;
        terms::check_fences(entries, &mut study_violations);
        results::check(&study, baseline, &expected.failing, &mut study_violations);
        violations.extend(study_violations.into_iter().map(|message| format!("{name}: {message}")));
    }
    checked.terms = terms::check_terms(&evidence.terms, &mut violations);
    journals::check(evidence, &mut violations);
    checked.garbage = blobs::check(evidence, expected, &mut violations);
    if violations.is_empty() { Ok(checked) } else { Err(violations) }
}

/// Checks only the blob invariants, which hold eventually and so can be polled.
pub(crate) fn check_blobs(evidence: &Evidence, expected: &Expected<'_>) -> Result<(), Vec<String>> {
    let mut violations = Vec::new();
    blobs::check(evidence, expected, &mut violations);
    if violations.is_empty() { Ok(()) } else { Err(violations) }
}
