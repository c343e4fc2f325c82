//! Simulated training as a hash chain, and checks that a journal's checkpoints form such a chain.

use super::study::StudyPlan;
use crate::hop::{Shuffle, rotation_order};
use crate::ids::{Digest, Epoch, PartitionId, TrialId};
use crate::record::{JournalEntry, Record, Steering, TrialEnd};
use crate::seed::Seed;
use crate::spec::{PartitionOrder, PolicyKind};
use crate::study::Study;
use crate::trial::Trial;
use crate::unit::{Failure, Metrics, Unit, UnitOutput, UnitStep};
use crate::visit::{Pass, VisitOutput};
use std::collections::BTreeMap;

/// Marks a snapshot's digest. The byte after it is its number, and the last 16 identify the input of
/// its epoch.
const SNAPSHOT: &[u8] = b"snap";

/// The number of the snapshot `state` in its epoch; 0 for any other checkpoint.
pub(super) fn snapshot_number(state: Digest) -> u32 {
    state.0.strip_prefix(SNAPSHOT).map_or(0, |rest| rest[0].into())
}

/// The snapshot after `input`. Training on from either gives the same end of the epoch.
pub(super) fn next_snapshot(input: Digest, trial: TrialId) -> Digest {
    let mut state = input;
    state.0[..4].copy_from_slice(SNAPSHOT);
    state.0[4] = snapshot_number(input) as u8 + 1;
    state.0[5..9].copy_from_slice(&trial.0.to_le_bytes());
    state
}

/// What the end of an epoch depends on, for a program with snapshots.
pub(super) fn origin(plan: &StudyPlan, input: Option<Digest>) -> Option<Digest> {
    let mut state = input.unwrap_or(plan.untrained());
    if plan.snapshots > 0 {
        state.0[..16].fill(0);
    }
    Some(state)
}

/// The checkpoint after training on a partition. Like real training, it is a pure function.
fn trained(input: Option<Digest>, trial: TrialId, epoch: Epoch, partition: PartitionId) -> Digest {
    let mut bytes = Seed::of_unit(0, trial, epoch, partition).0.to_vec();
    bytes.extend(input.map_or([0; 32], |state| state.0));
    Digest::of(&bytes)
}

/// The result of a unit on this input.
pub(crate) fn output(unit: Unit, input: Option<Digest>, millis: u64, diverges: bool) -> UnitOutput {
    let state = match unit.step {
        UnitStep::Train(partition) => trained(input, unit.trial, unit.epoch, partition),
        UnitStep::Validate => input.unwrap_or(Digest([0; 32])),
    };
    let loss = if diverges { f64::NAN } else { Seed(state.0).unit_interval() };
    let metrics = Metrics::from([("loss".to_owned(), loss), ("rows".to_owned(), 10.0)]);
    UnitOutput { state, bytes: 1, metrics, millis, program: None }
}

/// Lets a unit go on to these partitions.
pub(super) fn train_onward(output: &mut UnitOutput, unit: Unit, onward: &[PartitionId]) {
    let mut visit = VisitOutput::default();
    visit.time.training = output.millis;
    for partition in onward.iter().copied() {
        let step = UnitStep::Train(partition);
        let next = self::output(Unit { step, ..unit }, Some(output.state), 0, false);
        output.state = next.state;
        visit.onward.push(Pass { partition, metrics: next.metrics });
    }
    output.program.get_or_insert_default().visit = Some(visit);
}

/// Checks that every committed checkpoint follows from the previous one, also across rollbacks. A
/// trial starts untrained, or from another trial's end-of-epoch checkpoint.
pub(super) fn check_checkpoint_chain(
    journal: &[JournalEntry],
    plan: &StudyPlan,
) -> Result<(), String> {
    let mut states: BTreeMap<(TrialId, Epoch, u32, u32), Digest> = BTreeMap::new();
    let mut progress: BTreeMap<TrialId, (Epoch, u32)> = BTreeMap::new();
    let mut validated: BTreeMap<(TrialId, Epoch), Digest> = BTreeMap::new();
    for (index, entry) in journal.iter().enumerate() {
        match &entry.record {
            Record::TrialSteered { trial, steering: Steering::Extend { .. }, .. } => {
                let study =
                    Study::replay(&journal[..=index]).map_err(|(_, why)| why.to_string())?;
                if study.trial(*trial).is_some_and(|trial| trial.last_state.is_none()) {
                    progress.remove(trial);
                    states.retain(|(other, ..), _| other != trial);
                }
            }
            Record::TrialProposed { trial, from: Some(from), .. } => {
                let state = validated.get(from).copied();
                let state = state.ok_or_else(|| format!("{trial} continues from nothing"))?;
                states.insert((*trial, from.1, u32::MAX, 0), state);
            }
            Record::TrialRolledBack { trial, epoch, visited, snapshot, .. } => {
                progress.insert(*trial, (*epoch, *visited));
                states.retain(|(t, e, v, s), _| {
                    t != trial || (*e, *v, *s) <= (*epoch, *visited, snapshot.unwrap_or(0))
                });
            }
            Record::UnitCommitted(commit) => {
                let unit = commit.unit;
                let before = states
                    .range((unit.trial, Epoch(0), 0, 0)..=(unit.trial, Epoch(u32::MAX), 0, 0));
                let before = before.last().map(|(_, state)| *state);
                if unit.step == UnitStep::Validate {
                    if before != Some(commit.output.state) {
                        return Err(format!("{unit} measured another state than the newest"));
                    }
                    validated.insert((unit.trial, unit.epoch), commit.output.state);
                    continue;
                }
                let train =
                    |state, partition| Some(trained(state, unit.trial, unit.epoch, partition));
                let expected = match commit.output.is_snapshot() {
                    true => next_snapshot(before.unwrap_or(plan.untrained()), unit.trial),
                    false => commit
                        .partitions()
                        .fold(origin(plan, before), train)
                        .expect("it has trained"),
                };
                if commit.output.state != expected {
                    return Err(format!("{unit} did not start from the newest state"));
                }
                if commit.output.is_snapshot() {
                    states.insert((unit.trial, unit.epoch, 0, snapshot_number(expected)), expected);
                    continue;
                }
                let (epoch, visited) = progress.entry(unit.trial).or_insert((unit.epoch, 0));
                let before = if *epoch == unit.epoch { *visited } else { 0 };
                *visited = before + commit.partitions().count() as u32;
                *epoch = unit.epoch;
                states.insert((unit.trial, unit.epoch, *visited, 0), commit.output.state);
            }
            _ => {}
        }
    }
    Ok(())
}

/// Checks that a trial ended for a reason that the plan allows and, in `rotation` order, with the
/// checkpoint of a fault-free run.
pub(super) fn check_trial(plan: &StudyPlan, study: &Study, trial: &Trial) -> Result<(), String> {
    let id = trial.id;
    let epochs = trial.last_epoch().0;
    let is_bad = plan.always_panics(id) || plan.kills_its_node(id);
    let expected = match &trial.end {
        Some(TrialEnd::Completed) => epochs == trial.own_epochs.unwrap_or(plan.epochs) && !is_bad,
        Some(TrialEnd::Cancelled) => plan.steerings > 0,
        Some(TrialEnd::Stopped) => {
            plan.policy != PolicyKind::None && trial.origin.is_none() && trial.own_epochs.is_none()
        }
        // The only copy of the checkpoint that it was to inherit may have been lost.
        Some(TrialEnd::Failed(Failure::StateUnusable { .. })) if trial.from.is_some() => true,
        Some(TrialEnd::Failed(_)) => {
            plan.diverges(id) || is_bad || plan.panics > 0.0 || plan.hangs > 0.0
        }
        _ => false,
    };
    if !expected {
        return Err(format!("{id} ended as {:?} after {epochs} epochs", trial.end));
    }
    let succeeded = matches!(trial.end, Some(TrialEnd::Completed | TrialEnd::Stopped));
    let expected = || fault_free_checkpoint(plan, study, trial, trial.last_epoch());
    if succeeded && plan.order == PartitionOrder::Rotation && trial.last_state != expected() {
        return Err(format!("{id} ended with another state than undisturbed"));
    }
    Ok(())
}

/// A trial's checkpoint after epoch `through` in a fault-free run.
fn fault_free_checkpoint(
    plan: &StudyPlan,
    study: &Study,
    trial: &Trial,
    through: Epoch,
) -> Option<Digest> {
    let id = trial.id;
    let first = match trial.from {
        Some((donor, epoch)) => fault_free_checkpoint(plan, study, study.trial(donor)?, epoch),
        None => Some(plan.untrained()),
    };
    let per_epoch = plan.partitions_per_epoch.unwrap_or(plan.partitions) as usize;
    let epochs = (1..=through.0).flat_map(|epoch| std::iter::repeat_n(Epoch(epoch), per_epoch));
    let cycle = std::iter::repeat_with(|| rotation_order(id, plan.partitions)).flatten();
    let order: Vec<PartitionId> = match Shuffle::of(&study.creation) {
        Some(shuffle) => {
            (1..=through.0).flat_map(|epoch| shuffle.order(id, Epoch(epoch))).collect()
        }
        None => cycle.take(per_epoch * through.0 as usize).collect(),
    };
    let visits = epochs.zip(order).filter(|(epoch, _)| *epoch > trial.start_epoch());
    visits.fold(first, |state, (epoch, partition)| {
        Some(trained(origin(plan, state), id, epoch, partition))
    })
}
