//! A study on this machine: preparing its data and code, its run folder, reading its journal, and
//! using its trained models.

pub(crate) mod advice;
pub(crate) mod best_model;
pub(crate) mod best_state;
pub(crate) mod changes;
pub(crate) mod clean;
pub(crate) mod code;
pub mod folder;
pub(crate) mod known;
pub(crate) mod launch;
pub(crate) mod open;
pub(crate) mod orders;
pub(crate) mod overview;
pub(crate) mod predict;
pub(crate) mod recorded;
pub(crate) mod results;
pub(crate) mod same_study;
pub(crate) mod shards;
pub(crate) mod tail;
pub(crate) mod too_large;
pub(crate) mod verify;
