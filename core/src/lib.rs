//! Wallaby's decision logic: a study as pure state machines.
//!
//! Nothing here reads a clock, draws randomness, touches a file or runs a task. Time and events
//! come in as arguments, commands and journal records come out, and replay is a fold over records.
//! See `ARCHITECTURE.md` for the map. Only the names in `docs/rust.md` and its example are stable.

pub mod cluster;
pub mod constraint;
pub mod curve;
mod deadlines;
pub mod encoding;
pub mod engine;
pub mod hop;
pub mod ids;
mod invariants;
pub mod membership;
pub mod memory;
pub mod models;
pub mod parameter;
pub mod policy;
pub mod program;
pub mod random;
pub mod record;
pub mod replay;
pub mod resources;
pub mod search;
pub mod seed;
pub mod simulation;
pub mod space;
pub mod spec;
mod statistics;
pub mod stored;
pub mod study;
#[cfg(test)]
mod testing;
pub mod trial;
pub mod trouble;
pub mod unit;
pub mod value;
pub mod visit;
pub mod workload;
