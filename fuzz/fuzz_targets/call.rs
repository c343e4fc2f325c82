//! Raft RPCs between the members of the journal.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| wallaby_actors::fuzzing::call(bytes));
