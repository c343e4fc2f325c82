//! The records of run and cluster journals, and applying them to a catalog.
#![no_main]

use wallaby_core::cluster::{Catalog, ClusterRecord, StudyId};
use wallaby_core::record::JournalEntry;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    // Compared as bytes, because NaN differs from itself.
    if let Ok(entry) = JournalEntry::decode(bytes) {
        let again = entry.encode();
        assert_eq!(
            JournalEntry::decode(&again).expect("a record survives its bytes").encode(),
            again
        );
        let mut catalog = Catalog::default();
        let _ = catalog.apply(&ClusterRecord::Study { study: StudyId(0), entry });
    }
    if let Ok(record) = ClusterRecord::decode(bytes) {
        let again = record.encode();
        let decoded = ClusterRecord::decode(&again).expect("a record survives its bytes");
        assert_eq!(decoded.encode(), again);
        let _ = Catalog::default().apply(&record);
    }
});
