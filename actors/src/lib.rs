//! The side of Wallaby that performs I/O: a cluster node, as actors.
//!
//! Every node has a *supervisor*, the root of its actor tree. Below it are the *trainers*, one per
//! slot, and on the leader the *scheduler*. They execute what core's state machines decide; no
//! handler decides or blocks. [`node`] is a standalone node, and [`cluster`] a member of a cluster.
//! See `ARCHITECTURE.md`.

mod assembly;
pub mod clock;
pub mod cluster;
mod counters;
mod debug_log;
mod directory;
pub mod fault;
#[doc(hidden)]
pub mod fuzzing;
pub mod history;
mod lead;
mod leading;
mod logs;
mod mail;
pub mod memory;
pub mod node;
pub mod origins;
pub mod pieces;
mod scheduler;
mod supervisor;
pub mod trainer;
mod unit_notes;
pub mod workbench;
mod workbenches;

pub use lead::Unanswered;
pub use workbenches::MakeBench;
