//! The trial contract: a program has reported, saved or exited, and [`Contract`] decides what is
//! recorded, kept and resumed. [`folder`] has the rules by which files become such events.
//!
//! Nothing here reads a clock, a file or a process. `wallaby-programs` observes those, and acts.

#![cfg_attr(test, allow(clippy::unwrap_used))]

mod backlog;
mod contract;
mod event;
pub mod folder;
mod header;
mod layout;
#[cfg(test)]
mod simulation;
mod start;
mod terms;

pub use backlog::{Ahead, DENSE_EPOCHS};
pub use contract::Contract;
pub use event::{Action, Ending, Event, Fault, Files, Outcome, Readings, Report, Source, Torn};
pub use header::{Header, Occasion};
pub use layout::{Layout, Link};
pub use start::{Start, StartFolder};
pub use terms::{Terms, Unit};
