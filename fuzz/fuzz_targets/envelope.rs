//! The transport envelopes that nodes exchange.
#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| wallaby_actors::fuzzing::envelope(bytes));
