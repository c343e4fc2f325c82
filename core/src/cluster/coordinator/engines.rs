//! Starts the studies' engines, passes events to them, and turns their commands into the cluster's.

use super::batches::Disposal;
use super::managed_study::ManagedStudy;
use super::{ClusterCommand, Coordinator};
use crate::cluster::record::{ClusterRecord, DesiredState, StudyId};
use crate::engine::{Command, Event, Start, UnitAttempt};
use crate::ids::{Digest, NodeId};
use crate::unit::{Failure, UnitStep};

impl Coordinator {
    pub(super) fn activate(&mut self, id: StudyId, study: ManagedStudy) {
        // A study stays in its class while it can: only there are its results bit-identical.
        let class = study.study().numerics.last().copied();
        let class = class.unwrap_or_else(|| self.first_class(&study.study().creation.spec));
        self.activate_in_class(class, id, study);
    }

    pub(super) fn activate_in_class(
        &mut self,
        class: Digest,
        id: StudyId,
        mut study: ManagedStudy,
    ) {
        study.activate(self.term, class, self.now);
        if let Some(engine) = study.engine_mut() {
            engine.set_outdated_nodes(self.has_outdated_nodes);
            engine.set_mirrored(self.restores.mirrored().clone());
            let offline =
                study.placement.iter().flatten().filter(|node| !self.hosts.contains(**node));
            for node in offline {
                self.repairs.wait_for(*node, self.now);
            }
        }
        self.studies.insert(id, study);
        self.announce_taken_slots(id);
        for node in self.hosts.nodes().collect::<Vec<_>>() {
            self.refresh_offer(id, node);
        }
        let kept =
            self.studies.get_live(id).map(ManagedStudy::needed_checkpoints).unwrap_or_default();
        for state in kept {
            self.report_existing_copies(id, state);
        }
        self.drain_engine(id);
    }

    /// Unloads and reloads the ended studies that the catalog has. Only a loaded one may get a request.
    pub fn load_like(&mut self, catalog: &crate::cluster::Catalog) {
        for (id, listed) in catalog.studies() {
            if let Some(study) = self.studies.get_mut(id) {
                study.load_like(listed);
            }
        }
    }

    /// Reactivates an ended study because a user requested more trials or epochs.
    pub(super) fn reopen(&mut self, id: StudyId) {
        if let Some(mut study) = self.studies.remove(id) {
            study.reopen();
            self.activate(id, study);
            self.queue_data_copies(id);
            self.repairs.request_review(self.now);
        }
    }

    pub(super) fn handle_study_event(&mut self, id: StudyId, event: Event) {
        self.replace_unusable_data(id, &event);
        let event = self.classify_failure(id, event);
        if let Some(wanted) = DesiredState::requested_by(&event) {
            return self.set_desired_state(id, wanted, event);
        }
        if let Event::RevisionRequested(revised) = &event {
            return self.revise_study(id, revised.clone());
        }
        if event.may_reopen_study() {
            self.reopen(id);
        }
        if let (Event::ProcessSuspended(attempt, _), None) = (&event, self.studies.engine(id)) {
            let attempt = *attempt;
            return self.commands.push_back(ClusterCommand::EndSuspended { study: id, attempt });
        }
        let resident = match &event {
            Event::UnitFinished(attempt, output) if output.holds_slot() => Some(*attempt),
            Event::UnitRunning(attempt) if self.is_obsolete(id, attempt) => Some(*attempt),
            _ => None,
        };
        let event = self.require_checkpoint(event);
        if self.hold_result(id, &event) {
            return;
        }
        let new_checkpoint = event.output_checkpoint();
        let mut failed_reader = None;
        match (&event, self.studies.get_mut(id)) {
            (Event::UnitFinished(attempt, _), Some(study)) => {
                study.bars.note_success(attempt.slot.node)
            }
            (Event::UnitFailed(attempt, _), Some(study)) if study.bars.has(attempt.slot.node) => {
                failed_reader = Some(attempt.slot.node);
            }
            _ => {}
        }
        self.send_to_engine(id, event);
        if let Some(node) = failed_reader {
            self.refresh_offer(id, node);
        }
        // Nodes repeat their last results, so a process whose eviction was lost is found here.
        if let Some(attempt) = resident.filter(|attempt| self.slots.get(&attempt.slot) != Some(&id))
        {
            self.commands.push_back(ClusterCommand::Stop { study: id, attempt });
        }
        if let Some(state) = new_checkpoint.filter(|state| self.is_needed(state)) {
            self.garbage.unmark(state);
            self.report_existing_copies(id, state);
        }
    }

    /// Turns a training result into a stopped attempt if no node has its checkpoint any more. Two
    /// studies can produce the same checkpoint, and one may release it just before the other reports.
    pub(super) fn require_checkpoint(&self, event: Event) -> Event {
        match event {
            Event::UnitFinished(attempt, output)
                if attempt.unit.step != UnitStep::Validate
                    && output.failure().is_none()
                    && self.hosts.holders(&output.state).next().is_none() =>
            {
                Event::UnitFailed(attempt, Failure::Stopped)
            }
            event => event,
        }
    }

    /// Whether a running unit's study is deleted, or its trial is a program that has ended
    /// elsewhere. Such a unit can take hours.
    fn is_obsolete(&self, id: StudyId, attempt: &UnitAttempt) -> bool {
        self.studies.get(id).map(ManagedStudy::study).is_none_or(|study| {
            study.creation.spec.workload().keeps_slots()
                && study.trial(attempt.unit.trial).is_some_and(|trial| trial.end.is_some())
        })
    }

    /// Tells the engine about copies of a checkpoint that existed before the study needed it.
    pub(super) fn report_existing_copies(&mut self, id: StudyId, state: Digest) {
        let Some(engine) = self.studies.engine(id) else { return };
        let holders = self.hosts.holders(&state).map(|(node, _)| node);
        let unknown = holders.filter(|node| !engine.knows_copy(*node, &state));
        let unknown: Vec<NodeId> = unknown.collect();
        for node in unknown {
            self.send_to_engine(id, Event::StateStored { node, state });
        }
    }

    /// Drains the commands of a study's engine and translates them into cluster commands.
    pub(super) fn drain_engine(&mut self, id: StudyId) {
        self.sync_slot_owners(id);
        let Some(engine) = self.studies.engine_mut(id) else { return };
        let commands: Vec<Command> = std::iter::from_fn(|| engine.poll()).collect();
        let abandoned = engine.take_abandoned_states();
        if let (None, Some(violation)) = (&self.violation, engine.violation()) {
            self.violation = Some(violation.clone());
        }
        self.log_exclusions(id);
        self.studies.retire(id);
        if self.studies.get_live(id).is_none() {
            self.cleaning.schedule(id, self.now);
        }
        for command in commands {
            match command {
                Command::Append { entries, .. } => {
                    for entry in entries {
                        self.batches.push(ClusterRecord::Study { study: id, entry });
                    }
                }
                Command::StartUnit(start) => self.start_unit(id, start),
                Command::StopUnit(attempt) => {
                    self.commands.push_back(ClusterCommand::Stop { study: id, attempt });
                }
                Command::ShortenUnit(attempt) => {
                    self.commands.push_back(ClusterCommand::Shorten { study: id, attempt });
                }
                Command::Suspend(attempt) => {
                    self.commands.push_back(ClusterCommand::Suspend { study: id, attempt });
                }
                Command::EndSuspended(attempt) => {
                    self.commands.push_back(ClusterCommand::EndSuspended { study: id, attempt });
                }
                Command::ReleaseState(state) => self.release(state),
                Command::Rest => {}
            }
        }
        if !abandoned.is_empty() {
            self.batches
                .release_when_durable(abandoned.into_iter().collect(), Disposal::AfterGracePeriod);
        }
    }

    fn start_unit(&mut self, study: StudyId, start: Start) {
        let node = start.attempt.slot.node;
        let input = start.attempt.input;
        if let Some(state) = input.filter(|state| !self.hosts.node_holds(node, state)) {
            self.copies.mark_in_flight(node, state, self.now);
        }
        let mut sources = input.map_or(Vec::new(), |state| self.hosts.sources(&state));
        if sources.is_empty() {
            // No node has reported a copy, so try the node that produced it.
            sources.extend(start.source);
        }
        let engine = self.studies.engine(study);
        let timeout_millis = engine.map_or(0, |engine| engine.stall_timeout_millis(&start.attempt));
        let start =
            ClusterCommand::Start { study, start, sources, patience_millis: timeout_millis };
        self.commands.push_back(start);
    }
}
