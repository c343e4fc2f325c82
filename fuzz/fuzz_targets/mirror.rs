//! A page of a mirror's index, restored.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| wallaby_actors::fuzzing::mirror(bytes));
