//! Checks safety invariants at every step of the simulation: on each command of a leader, and on
//! its effects.

use super::study::StudyPlan;
use super::world::World;
use crate::cluster::{Catalog, Coordinator, LeaderCommand, LeaderMessage, Message, StudyId};
use crate::ids::{Digest, SlotId, Term, TrialId};
use crate::record::Record;
use crate::study::Study;
use crate::trial::Trial;
use crate::unit::UnitStep;
use std::collections::BTreeMap;

impl World {
    /// Checks that a leader's command is valid according to the leader's own knowledge.
    pub(super) fn audit_command(&mut self, term: Term, command: &LeaderCommand) {
        let LeaderCommand::Send(to, Message::FromLeader(_, order)) = command else { return };
        self.observe_command(term, to, order);
        let Some(process) = self.leaders.get(&term) else { return };
        let coordinator = process.leader.coordinator();
        let violation = match order {
            LeaderMessage::Report
            | LeaderMessage::Stop(..)
            | LeaderMessage::Suspend(..)
            | LeaderMessage::EndSuspended(..)
            | LeaderMessage::Drain
            | LeaderMessage::Leave => None,
            LeaderMessage::Shorten(study, attempt) => {
                let is_allowed = |it: &StudyPlan| {
                    it.preemptible.is_some()
                        || self.scenario.studies.iter().any(|other| other.preempts_all)
                };
                let plan = self.plan_of(*study).filter(|it| it.program.is_some());
                plan.is_some_and(|it| it.snapshots == 0 || !is_allowed(it))
                    .then(|| format!("{study} {} is preempted, and must not be", attempt.unit))
            }
            LeaderMessage::Start { study, start, sources, .. } => {
                let attempt = &start.attempt;
                let manifest = coordinator.studies().find(|(id, _)| id == study);
                let manifest = manifest.map(|(_, study)| &study.creation.manifest);
                let data = manifest.and_then(|manifest| match attempt.unit.step {
                    UnitStep::Train(partition) => manifest.partitions.get(partition.0 as usize),
                    UnitStep::Validate => Some(&manifest.validation),
                });
                let node = attempt.slot.node;
                let holds =
                    data.is_some_and(|blob| coordinator.holders(&blob.digest).contains(&node));
                let is_odd = self.machines.iter().any(|it| it.id == node && it.index % 2 == 1);
                if is_odd && self.plan_of(*study).is_some_and(|it| it.selects_zone) {
                    Some(format!(
                        "{study} {} starts on {node}, which lacks its label",
                        attempt.unit
                    ))
                } else if !holds {
                    Some(format!("{study} {} starts on {node}, which lacks its data", attempt.unit))
                } else if let Some(state) = &attempt.input {
                    let holders = coordinator.holders(state);
                    let named = sources.iter().any(|source| holders.contains(source));
                    // If no node has reported a copy, the node that produced it is the source.
                    let is_producer =
                        start.source.is_some_and(|is_producer| *sources == [is_producer]);
                    (!named && !is_producer).then(|| {
                        format!("{study} {} starts from {state} of {sources:?}", attempt.unit)
                    })
                } else {
                    None
                }
            }
            LeaderMessage::Copy { blob, sources, .. } => {
                if self.machines.iter().any(|it| it.disk.contains(blob) && it.incarnation() == *to)
                {
                    self.verified.insert(*blob);
                }
                let holders = coordinator.holders(blob);
                let named = sources.iter().any(|source| holders.contains(source));
                (!named).then(|| format!("{to} is to fetch {blob} from {sources:?}"))
            }
            LeaderMessage::Release(blob, _) => {
                self.released_at.entry(*blob).or_insert(self.now);
                let was_full = self.machines.iter().any(|machine| machine.full_until.0 > 0);
                if was_full && may_evict(coordinator, blob) {
                    self.evicted.insert(*blob);
                }
                // A corrupt copy may be removed while other nodes hold the blob.
                let last = coordinator.holders(blob).is_empty();
                let mut studies = coordinator.studies().filter(|_| last);
                let needing = studies.find(|(_, study)| needs(study, blob));
                // A deposed leader's trials are stale: its successor has trained them further.
                let unreplicated = if term < self.term {
                    let studies = self.catalog.studies().map(|(id, listed)| (id, &listed.study));
                    self.trial_left_unreplicated(coordinator, studies, blob)
                } else {
                    self.trial_left_unreplicated(coordinator, coordinator.studies(), blob)
                };
                let unreplicated = unreplicated.map(|(id, trial)| {
                    format!("{blob} is released on {to}, nothing of {trial} of {id} lies twice")
                });
                let needing =
                    needing.map(|(id, _)| format!("{blob} is released on {to}, {id} needs it"));
                needing.or(unreplicated)
            }
        };
        if let Some(violation) = violation {
            self.report_violation(|| format!("{term}: {violation}"));
        }
    }

    /// After a leader's step, checks the engines' invariants, and that no slot runs two units.
    pub(super) fn audit_leader(&mut self, term: Term) {
        let Some(process) = self.leaders.get(&term) else { return };
        let coordinator = process.leader.coordinator();
        let mut violation = coordinator.violation().map(ToString::to_string);
        let mut slots: BTreeMap<SlotId, StudyId> = BTreeMap::new();
        for (study, attempt, _) in coordinator.running() {
            if let Some(other) = slots.insert(attempt.slot, study) {
                violation = Some(format!("{} runs units of {other} and of {study}", attempt.slot));
            }
        }
        if let Some(violation) = violation {
            self.report_violation(|| format!("{term}: {violation}"));
        }
    }

    /// Checks that a release command did not remove the last copy of a needed blob.
    pub(super) fn audit_removal(&mut self, machine_index: usize, blob: Digest) {
        let elsewhere = self.machines.iter().any(|machine| machine.disk.contains(&blob));
        // Steering may have made it needed while the command was on its way. It is then trained again.
        let relies = |id, study: &Study| {
            (study.stored_best() == Some(blob) || may_resume_from(study, &blob))
                && !(self.evicted.contains(&blob) && self.was_released_before_steering(id, &blob))
        };
        let relying = self.catalog.studies().find(|(id, listed)| relies(*id, &listed.study));
        if let Some(study) = relying.map(|(id, _)| id)
            && !elsewhere
        {
            self.report_violation(|| {
                format!("machine {machine_index} removes {blob}, the last one; {study} needs it")
            });
        }
    }

    /// Whether a user has steered a study since a blob was released.
    pub(super) fn was_released_before_steering(&self, id: StudyId, blob: &Digest) -> bool {
        let Some(released) = self.released_at.get(blob) else { return false };
        let mut journal = self.journals.get(&id).into_iter().flatten();
        journal.any(|entry| {
            entry.at >= *released && matches!(entry.record, Record::TrialSteered { .. })
        })
    }

    /// A live trial that has `blob` as a checkpoint and has no replicated checkpoint, either in the
    /// leader's view or in reality. Copies lost to faults do not count against the leader, nor do
    /// studies that were placed on a single node.
    fn trial_left_unreplicated<'a>(
        &self,
        coordinator: &Coordinator,
        studies: impl Iterator<Item = (StudyId, &'a Study)>,
        blob: &Digest,
    ) -> Option<(StudyId, TrialId)> {
        let is_replicated = |state: &Digest| {
            let disks = self.machines.iter().filter(|machine| machine.disk.contains(state));
            disks.count() >= 2 || coordinator.holders(state).len() >= 2
        };
        let studies = studies.filter(|(id, _)| !self.single_node_studies.contains(id));
        let live = studies.flat_map(|(id, study)| study.active().map(move |trial| (id, trial)));
        let states = |trial: &Trial| {
            let states = trial.checkpoints.iter().map(|checkpoint| checkpoint.state);
            states.collect::<Vec<_>>()
        };
        let mut owners = live.filter(|(_, trial)| states(trial).contains(blob));
        // If two trials share the checkpoint, the one that released it first is not affected.
        let (Some((id, trial)), None) = (owners.next(), owners.next()) else { return None };
        let states = states(trial);
        let fallbacks = trial.earlier_epochs.iter().map(|checkpoint| &checkpoint.state);
        // Copies that the leader has released may still be on disk, so only its view counts.
        let mut earlier_units = trial.earlier_units.iter();
        let is_excused = states.iter().any(|state| self.degraded.contains(state))
            || earlier_units.any(|checkpoint| coordinator.holders(&checkpoint.state).len() >= 2)
            || states.iter().chain(fallbacks).any(is_replicated);
        (!is_excused).then_some((id, trial.id))
    }
}

/// Whether this is the study's best checkpoint, was so before an exclusion, or is one that a trial
/// may resume from.
fn needs(study: &Study, state: &Digest) -> bool {
    study.best().is_some_and(|(_, best)| best.state == *state)
        || study.trials.iter().any(|trial| trial.kept_for_undo == Some(*state))
        || may_resume_from(study, state)
}

/// Whether a leader may delete this checkpoint to free space: only a larger budget would need it.
fn may_evict(coordinator: &Coordinator, state: &Digest) -> bool {
    let studies = || coordinator.studies().map(|(_, study)| study);
    let trials = || studies().flat_map(|study| &study.trials);
    trials().flat_map(Trial::lasting).any(|checkpoint| checkpoint.state == *state)
        && trials().filter_map(|trial| trial.kept_best).all(|best| best.state != *state)
        && !studies().any(|study| needs(study, state))
}

/// Whether a trial may resume from this checkpoint within the current budget.
fn may_resume_from(study: &Study, state: &Digest) -> bool {
    let pinned = study.trials.iter().flat_map(|trial| &trial.pinned);
    let mut kept = study.active().flat_map(|trial| trial.needed()).chain(pinned);
    kept.any(|checkpoint| checkpoint.state == *state)
}

/// Whether a study in the journal needs this checkpoint, or would with a larger budget.
pub(super) fn is_retained(catalog: &Catalog, state: &Digest) -> bool {
    let trials = catalog.studies().flat_map(|(_, listed)| &listed.study.trials);
    let mut lasting = trials.flat_map(Trial::lasting);
    catalog.studies().any(|(_, listed)| needs(&listed.study, state))
        || lasting.any(|checkpoint| checkpoint.state == *state)
}
