//! Progress output of a running study, with one implementation per output mode.

mod estimate;
mod events;
mod live;
mod metrics_file;
mod notice;
mod plain;
mod problems;
mod warnings;

pub(crate) use events::{JsonReporter, event_now};
pub(crate) use live::{LiveReporter, SharedTerminal, SlotActivity};
pub(crate) use metrics_file::{MetricsFile, metrics_csv};
pub(crate) use plain::PlainReporter;
pub(crate) use problems::{failure_lines, problem_lines};
pub(crate) use warnings::QuietReporter;

use wallaby_core::ids::{SlotId, Timestamp};
use wallaby_core::record::JournalEntry;
use wallaby_core::study::Study;
use wallaby_core::unit::Unit;

/// A unit in flight.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct RunningUnit {
    pub(crate) slot: SlotId,
    pub(crate) unit: Unit,
    /// Start time on the leader's clock.
    pub(crate) since: Timestamp,
}

/// Receives every record of a study in order, with the study's state after that record.
pub(crate) trait ProgressReporter: Send {
    /// Called when a record has become durable.
    fn on_entry(&mut self, study: &Study, entry: &JournalEntry);
}

/// Forwards each record to several reporters.
pub(crate) struct CompositeReporter(pub(crate) Vec<Box<dyn ProgressReporter>>);

impl ProgressReporter for CompositeReporter {
    fn on_entry(&mut self, study: &Study, entry: &JournalEntry) {
        for progress in &mut self.0 {
            progress.on_entry(study, entry);
        }
    }
}
