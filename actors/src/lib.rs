//! The acting half of Wallaby: a node of the cluster as actors.
//!
//! Every node has a *supervisor*, the root of what runs there: *trainers*, each of which owns a
//! slot, and on the node that leads the *scheduler*. They carry out what core's state machines
//! decide; no handler decides or blocks. [`node`] is a node alone, [`cluster`] one among others. See
//! `ARCHITECTURE.md`.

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
