//! File and retry helpers that several crates share. Depends on no other crate of Wallaby, and on
//! no async runtime.

pub mod atomic_file;
pub mod backoff;
pub mod gpus;
pub mod jitter;
pub mod local_path;
pub mod parallel;
pub mod private;
pub mod scratch;
pub mod test_disk;
