//! Committed units and failed attempts in columnar form, downsampled if a figure cannot show all.

use super::numbers::{delta_encode, round_significant};
use super::timeline::{CommittedUnit, FailedAttempt, Timeline};
use super::viewport::Viewport;
use schemars::JsonSchema;
use serde::Serialize;
use std::collections::BTreeMap;
use wallaby_core::ids::SlotId;
use wallaby_core::unit::{Unit, UnitStep};

/// The committed units in order of their start, and the failed attempts in the journal's order.
#[derive(Debug, Default, Serialize, JsonSchema)]
pub(super) struct Units {
    /// Names of the slots in order: their numbers on a single node, `NODE.INDEX` on several.
    slots: Vec<String>,
    /// How many units there are in all.
    count: usize,
    /// The number of time buckets per slot if only the longest unit of each bucket is included,
    /// else 0.
    cells: usize,
    slot: Vec<usize>,
    trial: Vec<u32>,
    epoch: Vec<u32>,
    /// −1 is the validation.
    partition: Vec<i64>,
    /// Running time in milliseconds, delta-encoded.
    start: Vec<i64>,
    millis: Vec<u64>,
    loss: Vec<Option<f64>>,
    /// Delta-encoded.
    term: Vec<i64>,
    /// The number of the assignment within its term, delta-encoded.
    attempt: Vec<i64>,
    /// The number of attempts of each retried unit, by its index.
    retried: BTreeMap<usize, u32>,
    failed: Vec<FailedTry>,
}

/// A failed attempt.
#[derive(Debug, PartialEq, Eq, Serialize, JsonSchema)]
struct FailedTry {
    slot: usize,
    trial: u32,
    epoch: u32,
    partition: i64,
    /// Running time in milliseconds at which it failed.
    at: u64,
    why: String,
}

impl Units {
    /// The units of a study that `view` shows.
    pub(super) fn of(timeline: &Timeline, view: &Viewport) -> Self {
        let slots: Vec<SlotId> = timeline.slots.iter().copied().collect();
        let slot_index = |slot: &SlotId| slots.binary_search(slot).unwrap_or(0);
        let mut done: Vec<&CommittedUnit> = timeline.committed.iter().collect();
        let cells = view.downsample_units(&mut done, &slots, timeline);
        done.sort_by_key(|done| done.started);
        let failed = |FailedAttempt { unit, slot, at, reason: why }: &FailedAttempt| FailedTry {
            slot: slot_index(slot),
            trial: unit.trial.0,
            epoch: unit.epoch.0,
            partition: partition(unit),
            at: timeline.time.at(*at),
            why: why.clone(),
        };
        let retried = done.iter().enumerate().filter(|(_, done)| done.attempts > 1);
        Self {
            slots: slot_names(&slots),
            count: timeline.committed.len(),
            cells,
            slot: done.iter().map(|done| slot_index(&done.slot)).collect(),
            trial: done.iter().map(|done| done.unit.trial.0).collect(),
            epoch: done.iter().map(|done| done.unit.epoch.0).collect(),
            partition: done.iter().map(|done| partition(&done.unit)).collect(),
            start: delta_encode(done.iter().map(|done| timeline.time.at(done.started))),
            millis: done.iter().map(|done| done.millis).collect(),
            loss: done.iter().map(|done| done.loss.and_then(round_significant)).collect(),
            term: delta_encode(done.iter().map(|done| done.fence.term.0)),
            attempt: delta_encode(done.iter().map(|done| done.fence.attempt)),
            retried: retried.map(|(index, done)| (index, done.attempts)).collect(),
            failed: timeline.failed.iter().map(failed).collect(),
        }
    }

    pub(super) fn slots(&self) -> &[String] {
        &self.slots
    }
}

/// Slot names. On a single node they match the live view's.
fn slot_names(slots: &[SlotId]) -> Vec<String> {
    let one_node = slots.windows(2).all(|pair| pair[0].node == pair[1].node);
    let name = |slot: &SlotId| match one_node {
        true => slot.index.to_string(),
        false => format!("{}.{}", slot.node.0, slot.index),
    };
    slots.iter().map(name).collect()
}

fn partition(unit: &Unit) -> i64 {
    match unit.step {
        UnitStep::Train(partition) => i64::from(partition.0),
        UnitStep::Validate => -1,
    }
}
