//! Wallaby: fault-tolerant hyper-parameter optimisation by model hopper parallelism.
//!
//! The library behind the `wallaby` command. It connects the crates for scheduling, actors,
//! training and data loading.
//!
//! # Bring your own model
//! Implement [`wallaby_train::Architecture`] for a burn module (or [`wallaby_train::Family`] for
//! anything else that learns), register it, and hand the registry to the command line:
//! ```no_run
//! use std::{process::ExitCode, sync::Arc};
//!
//! fn command_line_with(family: Arc<dyn wallaby::Family>) -> ExitCode {
//!     let mut registry = wallaby::Registry::built_in();
//!     registry.register(family).expect("the name is new");
//!     wallaby::cli::main(registry)
//! }
//! ```
//! The binary understands every command of `wallaby`, and `[model] family = "…"` finds yours.
//! `examples/own_model.rs` is a whole one.

mod api;
pub mod cli;
mod cluster;
mod format;
mod node;
mod report;
mod run;
mod service;
#[doc(hidden)]
pub mod study_file;
mod system;
mod trackers;
mod web;

use api::error;
#[doc(hidden)]
pub use study_file::fuzzing;
pub use wallaby_train::{Family, Registry};
pub use {wallaby_core, wallaby_data, wallaby_train};

#[cfg(doctest)]
#[doc = include_str!("../tests/released/doc_examples.md")]
struct ReleasedExamples;
