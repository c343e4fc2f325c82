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
mod crash_markers;
mod debug_log;
mod directory;
pub mod executor;
mod executors;
pub mod fault;
#[doc(hidden)]
pub mod fuzzing;
pub mod history;
mod leader_task;
mod logs;
pub mod memory;
pub mod mirror;
pub mod node;
pub mod origins;
pub mod pieces;
pub mod restore;
mod scheduler;
mod scheduler_handle;
mod supervisor;
pub mod trainer;
mod transport;

pub use crash_markers::{forget_running_units, running_units};
pub use executors::MakeExecutor;
pub use scheduler_handle::LeaderError;
