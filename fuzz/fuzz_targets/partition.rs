//! Partitions, as they come from other nodes and from disks: whatever parses also round-trips.
#![no_main]

use wallaby_data::Partition;

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    if let Ok(partition) = Partition::from_bytes(bytes) {
        let again = Partition::from_bytes(&partition.to_bytes(None));
        assert_eq!(again.as_ref(), Ok(&partition));
    }
});
