//! Fault injection on clusters of real processes: nodes are killed, frozen, wiped, drained and run
//! out of disk space. After each test the checker compares the journals and blobs with a fault-free
//! single-process run, to detect lost or duplicated work.
//!
//! Benchmarks, and tests that take minutes or need an idle machine, are ignored: `.ci/full slow`
//! runs them.

mod api;
mod backups;
mod causes;
mod checker;
mod clocks;
#[cfg(target_os = "linux")]
mod cuts;
mod data;
mod deletions;
#[cfg(feature = "wgpu")]
mod devices;
mod disks;
mod event_log;
mod evidence;
mod fault_free;
#[cfg(target_os = "linux")]
mod firewalls;
mod first_steps;
mod freezes;
pub(crate) mod harness;
mod heterogeneous;
mod hostile;
mod joins;
mod kills;
mod lag;
pub(crate) mod launch;
mod maintenance;
mod measure;
mod members;
mod memory;
#[cfg(target_os = "linux")]
mod minorities;
#[cfg(target_os = "linux")]
mod network;
mod node;
mod poison;
mod prometheus;
pub(crate) mod reference;
mod secrets;
mod shares;
#[cfg(target_os = "linux")]
mod slow_links;
mod stragglers;
mod upgrades;
pub(crate) mod waiting;
