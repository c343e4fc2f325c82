//! Clusters of real processes that are killed, frozen, wiped, filled up and drained. After each
//! the checker says from the journals, the blobs and an undisturbed run of one process whether
//! anything was lost or done twice.
//!
//! What takes longer than a few seconds is ignored unless it is asked for:
//! `cargo test --release --test end_to_end cluster:: -- --ignored --nocapture`

mod api;
mod backups;
mod causes;
mod checker;
mod clocks;
mod comings;
#[cfg(target_os = "linux")]
mod cuts;
mod data;
mod deletions;
#[cfg(feature = "wgpu")]
mod devices;
mod diary;
mod disks;
mod evidence;
mod freezes;
pub(crate) mod harness;
mod hostile;
mod kills;
mod lag;
pub(crate) mod launch;
mod measure;
mod members;
mod memory;
#[cfg(target_os = "linux")]
mod minorities;
#[cfg(target_os = "linux")]
mod network;
mod node;
pub(crate) mod permit;
mod poison;
mod prometheus;
pub(crate) mod reference;
mod secrets;
mod shares;
mod slow_links;
mod slowness;
mod undisturbed;
mod unequal;
mod upgrades;
pub(crate) mod waiting;
