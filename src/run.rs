//! A study on this machine: preparing its data and code, its run folder, reading its journal, and
//! using its trained models.

pub(crate) mod advice;
pub(crate) mod baseline;
pub(crate) mod best_checkpoint;
pub(crate) mod best_model;
pub(crate) mod changes;
pub(crate) mod choose;
pub(crate) mod class_winner;
pub(crate) mod clean;
pub(crate) mod code;
pub(crate) mod confusion;
pub(crate) mod device;
pub(crate) mod folder;
pub(crate) mod inbox;
pub(crate) mod launch;
pub(crate) mod memory_check;
pub(crate) mod mirror;
pub(crate) mod next_step;
pub(crate) mod notice;
pub(crate) mod open;
pub(crate) mod overview;
pub(crate) mod predict;
pub(crate) mod program_files;
pub(crate) mod recorded;
pub(crate) mod results;
pub(crate) mod revision;
pub(crate) mod same_study;
pub(crate) mod shards;
pub(crate) mod tail;
pub(crate) mod verify;
pub(crate) mod warm_start;
