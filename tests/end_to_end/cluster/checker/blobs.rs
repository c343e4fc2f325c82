//! Blob invariants: retained checkpoints have two replicas, data is fully replicated, and nothing
//! else remains.

use super::{Evidence, Expected};
use std::collections::BTreeSet;
use wallaby::wallaby_core::ids::Digest;
use wallaby::wallaby_core::study::Study;

/// The required number of replicas of a retained checkpoint.
const COPIES: usize = 2;

/// Checks replication, and returns the number of unreferenced blobs.
pub(super) fn check(
    evidence: &Evidence,
    expected: &Expected<'_>,
    violations: &mut Vec<String>,
) -> usize {
    let nodes = evidence.blobs.len();
    let mut needed: BTreeSet<Digest> = BTreeSet::new();
    let mut require_replicas = |digest: Digest, copies: usize, description: String| {
        needed.insert(digest);
        let copies = copies.min(nodes);
        let holders: Vec<&String> = evidence
            .blobs
            .iter()
            .filter(|(_, held)| held.contains(&digest))
            .map(|(node, _)| node)
            .collect();
        if holders.len() < copies {
            violations.push(format!(
                "{description} ({digest}) lies on {holders:?}, expected {copies} nodes"
            ));
        }
    };
    for (name, entries) in &evidence.studies {
        let Ok(study) = Study::replay(entries) else { continue };
        if let Some((trial, best)) = study.best() {
            require_replicas(best.state, COPIES, format!("{name}: the best state, of {trial},"));
        }
        let manifest = &study.creation.manifest;
        for (number, partition) in manifest.partitions.iter().enumerate() {
            require_replicas(
                partition.digest,
                expected.copies,
                format!("{name}: partition {number}"),
            );
        }
        require_replicas(
            manifest.validation.digest,
            expected.copies,
            format!("{name}: the validation rows"),
        );
    }
    for entries in evidence.studies.values() {
        // Trials would resume from these blobs if the budget were extended.
        let study = Study::replay(entries).ok();
        needed.extend(study.into_iter().flat_map(|study| study.blobs()));
    }
    let unreferenced: Vec<(&String, &Digest)> = evidence
        .blobs
        .iter()
        .flat_map(|(node, held)| held.iter().map(move |blob| (node, blob)))
        .filter(|(_, blob)| !needed.contains(blob))
        .collect();
    if unreferenced.len() > expected.garbage_max {
        let found = unreferenced.len();
        let max = expected.garbage_max;
        let examples: Vec<String> =
            unreferenced.iter().take(5).map(|(node, blob)| format!("{blob} on {node}")).collect();
        let examples = examples.join(", ");
        violations
            .push(format!("{found} blobs are of no use, expected at most {max}: {examples} …"));
    }
    unreferenced.len()
}
