//! End-to-end tests of the real binary, with users' commands and injected faults: studies are run,
//! killed, paused, corrupted and resumed. One claim per test; every wait has a timeout.
//!
//! Unix only. Tests that need more, such as a disk to fill, print a notice when they are skipped.

#![cfg(unix)]
#![allow(clippy::unwrap_used, reason = "a test that cannot continue has failed")]

mod browser;
mod clean;
mod cluster;
mod continuation;
mod corrupt_blobs;
mod corrupt_journals;
mod crashes;
mod debug_log;
mod default_search;
mod dev_cluster;
mod devices;
mod diagnostics;
mod digits;
mod docker_build;
mod examples;
mod export;
mod faults;
mod file_faults;
mod folds;
mod full_disk;
mod invalid_input;
mod large_run;
mod layers;
mod limits;
mod listing;
mod live_view;
mod node_logs;
mod numerics;
mod odd_studies;
mod output;
mod own_model;
mod pages;
mod pauses;
mod predict;
mod private_files;
mod process;
mod programs;
mod pruning;
mod rare_options;
mod raw_data;
mod remote_studies;
mod repeats;
mod report;
mod reproducibility;
mod run_folders;
mod run_record;
mod sandbox;
mod searches;
mod small_disk;
#[cfg(target_os = "linux")]
mod steering;
mod stored;
#[cfg(target_os = "linux")]
mod suspension;
mod table_scores;
mod verification;
mod wall_clock;
