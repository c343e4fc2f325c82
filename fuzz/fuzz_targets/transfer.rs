//! Blob paths, ranges, and response headers.
#![no_main]

libfuzzer_sys::fuzz_target!(|text: &str| wallaby_actors::fuzzing::transfer(text));
