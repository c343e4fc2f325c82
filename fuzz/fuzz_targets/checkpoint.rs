//! Checkpoints, as they come from other nodes and from disks. The digest does not block the fuzzer:
//! it is only checked after everything else has been parsed.
#![no_main]

use wallaby_train::{exported, kept_files};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    assert_eq!(kept_files(bytes), kept_files(bytes));
    if let Ok(model) = exported(bytes) {
        assert_eq!(exported(bytes).expect("as before"), model);
    }
});
