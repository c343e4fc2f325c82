//! The journal of a run folder, which holds a single study.

use wallaby_core::cluster::{ClusterRecord, StudyId};
use wallaby_core::ids::NodeId;
use wallaby_core::record::{self, JournalEntry};

/// Encodes the journal records of a single study whose data is on `node`.
pub fn journal_of(entries: &[JournalEntry], node: NodeId) -> Vec<Vec<u8>> {
    let study = StudyId(0);
    let record =
        |entry: &JournalEntry| ClusterRecord::Study { study, entry: entry.clone() }.encode();
    let mut records: Vec<Vec<u8>> = entries.iter().map(record).collect();
    if let Some(record::Record::StudyCreated(creation)) = entries.first().map(|entry| &entry.record)
    {
        let placement = vec![vec![node]; creation.manifest.partitions.len()];
        records.insert(1, ClusterRecord::Placed { study, placement }.encode());
    }
    records
}
