//! Progress output of a running study, with one implementation per output mode.

mod events;
mod live;
mod metrics_file;
mod news;
mod pace;
mod plain;
mod problems;
mod warnings;

pub(crate) use events::{Events, event_now};
pub(crate) use live::{Live, Stage, Surroundings};
pub(crate) use metrics_file::{MetricsFile, metrics_csv};
pub(crate) use plain::Plain;
pub(crate) use problems::{failure_lines, problem_lines};
pub(crate) use warnings::Warnings;

use wallaby_core::ids::{Moment, SlotId};
use wallaby_core::record::Entry;
use wallaby_core::study::Study;
use wallaby_core::unit::Unit;

/// A unit in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Running {
    pub(crate) slot: SlotId,
    pub(crate) unit: Unit,
    /// Start time on the leader's clock.
    pub(crate) since: Moment,
}

/// Receives every record of a study in order, with the study's state after that record.
pub(crate) trait Progress: Send {
    /// Called when a record has become durable.
    fn entry(&mut self, study: &Study, entry: &Entry);
}

/// Forwards each record to several reporters.
pub(crate) struct All(pub(crate) Vec<Box<dyn Progress>>);

impl Progress for All {
    fn entry(&mut self, study: &Study, entry: &Entry) {
        for progress in &mut self.0 {
            progress.entry(study, entry);
        }
    }
}
