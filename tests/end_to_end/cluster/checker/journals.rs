//! Log matching: all journals agree, although some may be only a prefix, and they match the records
//! that the nodes served.

use super::Evidence;
use std::collections::BTreeMap;
use wallaby::wallaby_core::cluster::{Catalog, ClusterRecord};
use wallaby::wallaby_core::ids::Seq;
use wallaby::wallaby_core::record::JournalEntry;
use wallaby_journal::Record;

pub(super) fn check(evidence: &Evidence, violations: &mut Vec<String>) {
    let end = |records: &[Record]| records.last().map(|(seq, _)| *seq);
    let longest = evidence.journals.iter().max_by_key(|(_, records)| end(records));
    let Some((reference_node, longest)) = longest else {
        violations.push("no voter has a journal".to_owned());
        return;
    };
    for (node, records) in &evidence.journals {
        // Compaction may have removed obsolete records from one journal but not yet from the other.
        let mut both = records.iter().filter_map(|(seq, theirs)| {
            let at = longest.binary_search_by_key(seq, |(seq, _)| *seq).ok()?;
            Some((seq.0, theirs, &longest[at].1))
        });
        if let Some((at, theirs, others)) = both.find(|(_, a, b)| a != b) {
            let theirs = describe(theirs);
            let others = describe(others);
            violations.push(format!(
                "the journals of {node} and {reference_node} part at record {at}: {theirs} and {others}"
            ));
        }
    }
    let journaled = match records_by_study(longest) {
        Ok(journaled) => journaled,
        Err(message) => {
            violations.push(format!("the journal of {reference_node}: {message}"));
            return;
        }
    };
    for (name, entries) in &evidence.studies {
        let recorded = journaled.get(name).map_or(&[][..], Vec::as_slice);
        if let Some(at) = entries.iter().zip(recorded).position(|(a, b)| a != b) {
            violations.push(format!(
                "{name}: record {at} was told as {:?}, and {reference_node} has {:?}",
                entries[at].record, recorded[at].record
            ));
        } else if entries.len() != recorded.len() {
            let served = entries.len();
            let found = recorded.len();
            violations
                .push(format!("{name}: {served} records were told, {reference_node} has {found}"));
        }
    }
}

/// Replays a journal and groups its records by study name.
fn records_by_study(records: &[Record]) -> Result<BTreeMap<String, Vec<JournalEntry>>, String> {
    let mut catalog = Catalog::default();
    let mut entries: BTreeMap<_, Vec<JournalEntry>> = BTreeMap::new();
    for (Seq(at), bytes) in records {
        let record = ClusterRecord::decode(bytes).map_err(|e| format!("record {at}: {e}"))?;
        catalog.apply(&record).map_err(|error| format!("record {at}: {error}"))?;
        if let ClusterRecord::Study { study, entry } = record {
            entries.entry(study).or_default().push(entry);
        }
    }
    let named = catalog.studies().map(|(id, listed)| {
        (listed.study.creation.spec.name.clone(), entries.remove(&id).unwrap_or_default())
    });
    Ok(named.collect())
}

fn describe(bytes: &[u8]) -> String {
    match ClusterRecord::decode(bytes) {
        Ok(record) => format!("{record:?}").chars().take(200).collect(),
        Err(error) => error.to_string(),
    }
}
