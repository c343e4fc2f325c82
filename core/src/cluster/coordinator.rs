//! The leader's state machine: one engine per study, and the state that the studies share.

mod causes;
mod classes;
mod downloads;
mod drain;
mod event_recorder;
mod events;
mod exclusions;
mod fetch_backoff;
mod full_disks;
mod garbage;
mod health;
mod host;
mod in_place;
mod inventory;
mod managed_study;
mod nodes;
mod repair;
mod replication;
mod requests;
mod sharing;
mod studies;

pub use causes::no_quorum_cause;
pub(super) use classes::CLASS_WAIT_MILLIS;
pub use downloads::FindOrigins;
pub use drain::check_quorum_without;
pub use events::{ClusterCommand, ClusterEvent, CopyPurpose, Ticket};

use super::catalog::Catalog;
use super::label::LabelChange;
use super::placement::{self, Placement};
use super::record::{ClusterRecord, DesiredState, StudyId};
use super::share::UsageTracker;
use crate::deadlines::Deadlines;
use crate::encoding::Format;
use crate::engine::{Command, Event, Start, UnitAttempt};
use crate::ids::{Digest, NodeId, Seq, SlotId, Term, Timestamp};
use crate::invariants::Violation;
use crate::space::Space;
use crate::spec::Spec;
use crate::study::Study;
use crate::unit::{Failure, UnitStep};
use downloads::Downloads;
use event_recorder::EventRecorder;
use fetch_backoff::FetchBackoff;
use full_disks::FullDisks;
use garbage::{Disposal, GarbageCollector, PendingRelease};
use host::Hosts;
use managed_study::ManagedStudy;
use replication::Replication;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use studies::Studies;

/// How long a data holder may be offline before another node replaces it.
const REPLACE_MILLIS: u64 = 10_000;

/// How long data that is being uploaded for a new study is protected from garbage collection.
const RESERVED_MILLIS: u64 = 3_600_000;

/// The minimum interval between full scans of all trials or all data, however many nodes join and
/// leave.
const REVIEW_MILLIS: u64 = 250;

/// The state machine of the cluster's leader, for one term.
pub struct Coordinator {
    term: Term,
    numerics: Digest,
    replicas: u32,
    /// The node that gets a copy of every end-of-epoch checkpoint.
    archive: Option<NodeId>,
    term_started_at: Timestamp,
    now: Timestamp,
    studies: Studies,
    /// The study that occupies each busy slot.
    slots: BTreeMap<SlotId, StudyId>,
    names: BTreeMap<NodeId, String>,
    hosts: Hosts,
    /// Offline data holders, including those not yet seen in this term, and when each is replaced.
    absent: Deadlines<NodeId>,
    /// Nodes that were draining when they were last seen in this term.
    drained: BTreeSet<NodeId>,
    /// For each node with nothing left to hand over, the newest batch when that was first seen.
    handed_over_as_of: BTreeMap<NodeId, Ticket>,
    /// Data that is being uploaded, and until when it is kept.
    reserved: Deadlines<Digest>,
    /// When data placement is next reviewed.
    placement_review_at: Option<Timestamp>,
    /// When the copies that a drain needs are next reviewed.
    handover_review_at: Option<Timestamp>,
    /// The copies that have arrived or were verified during the current drains.
    verified: BTreeSet<(NodeId, Digest)>,
    /// Until when nodes may still report copies of ended studies to this new leader.
    reports_awaited_until: Option<Timestamp>,
    /// The newest format that all nodes read.
    record_format: Format,
    full_disks: FullDisks,
    /// Until when studies wait for a node of their numerics class.
    class_waits: BTreeMap<StudyId, Timestamp>,
    copies: Replication,
    downloads: Downloads,
    fetch_backoff: FetchBackoff,
    garbage: GarbageCollector,
    unflushed_records: Vec<ClusterRecord>,
    event_recorder: EventRecorder,
    /// Each study's recent slot usage, for fair sharing.
    usage: UsageTracker,
    last_ticket: u64,
    /// Batches that are not durable yet, each with the last record of every study in it and the
    /// time it was flushed.
    pending: VecDeque<(Ticket, BTreeMap<StudyId, Seq>, Timestamp)>,
    /// Blobs that are needed until a removal or a rollback is durable, oldest first.
    pending_releases: VecDeque<PendingRelease>,
    commands: VecDeque<ClusterCommand>,
    violation: Option<Violation>,
}

impl Coordinator {
    /// Takes over the cluster described by `catalog` as the leader of `term`. `numerics` is the
    /// leader's own numerics class, and `replicas` the replication factor for data.
    pub fn new(
        catalog: &Catalog,
        term: Term,
        numerics: Digest,
        replicas: u32,
        now: Timestamp,
    ) -> Self {
        let mut coordinator = Self {
            term,
            numerics,
            replicas,
            archive: None,
            term_started_at: now,
            now,
            studies: Studies::default(),
            slots: BTreeMap::new(),
            names: catalog.members().all().map(|(id, member)| (id, member.name.clone())).collect(),
            hosts: Hosts::default(),
            absent: Deadlines::default(),
            drained: BTreeSet::new(),
            handed_over_as_of: BTreeMap::new(),
            reserved: Deadlines::default(),
            placement_review_at: None,
            handover_review_at: None,
            verified: BTreeSet::new(),
            reports_awaited_until: catalog
                .studies()
                .next()
                .map(|_| Timestamp(now.0 + REPLACE_MILLIS)),
            record_format: Format::NEWEST,
            full_disks: FullDisks::default(),
            class_waits: BTreeMap::new(),
            copies: Replication::default(),
            downloads: Downloads::default(),
            fetch_backoff: FetchBackoff::default(),
            garbage: GarbageCollector::default(),
            unflushed_records: Vec::new(),
            event_recorder: EventRecorder::new(catalog.event_log(), now),
            usage: UsageTracker::new(now),
            last_ticket: 0,
            pending: VecDeque::new(),
            pending_releases: VecDeque::new(),
            commands: VecDeque::new(),
            violation: None,
        };
        coordinator.studies.skip_to(catalog.next_study());
        for (id, listed) in catalog.studies() {
            let study = listed.study.clone();
            let placement = listed.placement.clone();
            let mut managed = ManagedStudy::new(study, listed.records, listed.priority, placement);
            managed.label.clone_from(&listed.label);
            coordinator.activate(id, managed);
            coordinator.restore_desired_state(id, listed.wanted);
        }
        coordinator.flush();
        coordinator
    }

    /// Handles an event. Time never runs backwards: an earlier `now` is ignored.
    pub fn handle(&mut self, now: Timestamp, event: ClusterEvent) {
        self.now = self.now.max(now);
        // Charge the elapsed time before the event changes what is running.
        let live = self.studies.live();
        let running = live.filter_map(|(id, study)| Some((id, study.engine()?.slots_held())));
        self.usage.advance(self.now, running);
        let (event, action) = self.unwrap_request(event);
        match event {
            ClusterEvent::NodeReported(report) => self.node_reported(report),
            ClusterEvent::NodeSuspected(node) => self.node_suspected(node, true),
            ClusterEvent::NodeTrusted(node) => self.node_suspected(node, false),
            ClusterEvent::NodeDraining(node) => self.node_draining(node),
            ClusterEvent::NodeLeft { node, boot } => self.node_left(node, boot),
            ClusterEvent::SlotLost(slot) => self.broadcast(&Event::SlotLost(slot)),
            ClusterEvent::Arrived { node, blob, stamp } => {
                if !self.blob_arrived(node, blob, stamp) {
                    return;
                }
            }
            ClusterEvent::Missed { node, blob, why } => {
                self.copies.record_failure(node, blob, self.now);
                self.download_failed(node, blob, why);
            }
            ClusterEvent::Corrupt { node, blob } => self.copy_corrupt(node, blob),
            ClusterEvent::Study { study, event } => self.handle_study_event(study, event),
            ClusterEvent::Created { creation, placement, priority } => {
                let by = action.as_ref().map(|(_, author)| author.user.clone());
                self.create_study(*creation, placement, priority, by);
            }
            ClusterEvent::Prioritised { study, priority } => self.set_priority(study, priority),
            ClusterEvent::Labelled { study, change } => self.change_label(study, change),
            ClusterEvent::Told { study, records, why } => {
                self.record_notification(study, records, why)
            }
            ClusterEvent::UserSet { name, user } => {
                self.unflushed_records.push(ClusterRecord::UserSet { name, user });
            }
            ClusterEvent::Removed(study) => self.remove_study(study),
            ClusterEvent::MembersOrdered(order) => self.change_membership(order),
            ClusterEvent::Reserved(blobs) => self.reserve(blobs),
            ClusterEvent::Voting(voters) => self.log_voter_changes(voters),
            ClusterEvent::Happened(what, by) => {
                // Only logged. The entry for a departed node precedes the handling of its loss.
                self.log_event(what, by);
                return self.flush();
            }
            // Unwrapped above.
            ClusterEvent::Asked { .. } => {}
            ClusterEvent::Durable(ticket) => self.on_durable(ticket),
            ClusterEvent::Ticked => self.tick(),
        }
        self.log_action(action);
        self.review_classes();
        self.share_slots();
        self.watch_full_disks();
        self.replicate();
        self.flush();
    }

    /// The next deadline. The driver sends [`ClusterEvent::Ticked`] then or soon after; an earlier
    /// tick has no effect. `None` if there is no deadline, so an idle cluster sleeps.
    pub fn wake_at(&self) -> Option<Timestamp> {
        let engines = self.studies.live().filter_map(|(_, study)| study.engine()?.wake_at());
        let deadlines = [
            self.absent.next(),
            self.reserved.next(),
            self.placement_review_at,
            self.handover_review_at,
            self.reports_awaited_until,
            self.full_disks.next_deadline(),
            self.next_class_review(),
            self.copies.next_deadline(),
            self.downloads.next_deadline(),
            self.fetch_backoff.next_deadline(),
            self.garbage.next_deadline(),
            self.event_recorder.next_deadline(),
        ];
        engines.chain(deadlines.into_iter().flatten()).min()
    }

    /// Sets the newest format that all nodes read. Records that need a newer one are avoided.
    pub fn set_record_format(&mut self, format: Format) {
        self.record_format = format;
        for id in self.studies.live_ids() {
            if let Some(engine) = self.studies.engine_mut(id) {
                engine.set_record_format(format);
            }
        }
    }

    /// The next command, in order.
    pub fn poll(&mut self) -> Option<ClusterCommand> {
        self.commands.pop_front()
    }

    /// The ticket of the newest batch of records, durable or not.
    pub fn newest_ticket(&self) -> Ticket {
        Ticket(self.last_ticket)
    }

    /// Whether everything decided so far is durable.
    pub fn is_durable(&self) -> bool {
        self.pending.is_empty() && self.unflushed_records.is_empty()
    }

    /// The placement that partitions of these sizes would get now, for a study of built-in models.
    /// Upload each blob to its first holder.
    pub fn plan(&self, sizes: &[u64]) -> Placement {
        let spec = &Spec::new("", Space::default(), 1, 1);
        let class = self.largest_class(spec).unwrap_or(self.numerics);
        placement::place(sizes, &self.storage_capacities(spec, class), self.replicas)
    }

    /// The live nodes that hold a blob, suspected nodes last.
    pub fn holders(&self, blob: &Digest) -> Vec<NodeId> {
        self.hosts.sources(blob)
    }

    /// The id and fingerprint of the study with this name.
    pub fn study_by_name(&self, name: &str) -> Option<(StudyId, Digest)> {
        let mut creations = self.studies.all().map(|(id, study)| (id, &study.study().creation));
        let found = creations.find(|(_, creation)| creation.spec.name == name);
        found.map(|(id, creation)| (id, creation.fingerprint))
    }

    /// Whether a study was removed.
    pub fn is_removed(&self, study: StudyId) -> bool {
        study < self.studies.next_id() && self.studies.get(study).is_none()
    }

    /// Whether the study's label stays within the journal's size limit after this change.
    pub fn accepts_label_change(&self, study: StudyId, change: &LabelChange) -> bool {
        self.studies.get(study).is_none_or(|managed| {
            let mut label = managed.label.clone();
            label.change(change.clone());
            label.fits()
        })
    }

    /// The id of the next study.
    pub fn next_study(&self) -> StudyId {
        self.studies.next_id()
    }

    /// The running units, each with the time it was assigned.
    pub fn running(&self) -> impl Iterator<Item = (StudyId, &UnitAttempt, Timestamp)> {
        let live = self.studies.live().filter_map(|(id, study)| Some((id, study.engine()?)));
        live.flat_map(|(id, engine)| {
            engine.running_since().map(move |(attempt, since)| (id, attempt, since))
        })
    }

    /// The number of blobs removed by garbage collection.
    pub fn collected(&self) -> u64 {
        self.garbage.collected()
    }

    /// The first invariant violation in any engine. It is always a bug, never caused by bad input.
    pub fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// All studies by id, including changes that are not durable yet.
    pub fn studies(&self) -> impl Iterator<Item = (StudyId, &Study)> {
        self.studies.all().map(|(id, study)| (id, study.study()))
    }

    fn activate(&mut self, id: StudyId, study: ManagedStudy) {
        // A study stays in its class while it can: only there are its results bit-identical.
        let class = study.study().numerics.last().copied();
        let class = class.or_else(|| self.largest_class(&study.study().creation.spec));
        let class = class.unwrap_or(self.numerics);
        self.activate_in_class(class, id, study);
    }

    fn activate_in_class(&mut self, class: Digest, id: StudyId, mut study: ManagedStudy) {
        study.activate(self.term, class, self.now);
        if let Some(engine) = study.engine_mut() {
            engine.set_record_format(self.record_format);
            let offline =
                study.placement.iter().flatten().filter(|node| !self.hosts.contains(**node));
            for node in offline.copied().collect::<BTreeSet<_>>() {
                if !self.absent.contains(&node) {
                    self.absent.set(node, Timestamp(self.now.0 + REPLACE_MILLIS));
                }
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

    /// Reactivates an ended study because a user requested more trials or epochs.
    fn reopen(&mut self, id: StudyId) {
        if let Some(mut study) = self.studies.remove(id) {
            study.reopen();
            self.activate(id, study);
            self.queue_data_copies(id);
            self.request_placement_review();
        }
    }

    /// Protects uploads from garbage collection. Data of an existing study needs no reservation.
    fn reserve(&mut self, blobs: Vec<Digest>) {
        let until = Timestamp(self.now.0 + RESERVED_MILLIS);
        for blob in blobs.into_iter().filter(|blob| !self.studies.have_data(blob)) {
            self.reserved.set(blob, until);
        }
    }

    /// Abandons reserved data that no study claimed in time.
    fn expire_reservations(&mut self) {
        while let Some(blob) = self.reserved.pop_due(self.now) {
            self.abandon(blob);
        }
    }

    fn handle_study_event(&mut self, id: StudyId, event: Event) {
        self.replace_unusable_data(id, &event);
        let event = self.classify_failure(id, event);
        if let Some(wanted) = DesiredState::requested_by(&event) {
            return self.set_desired_state(id, wanted, event);
        }
        if let Event::RevisionWanted(revised) = &event {
            return self.revise_study(id, revised.clone());
        }
        if event.may_reopen_study() {
            self.reopen(id);
        }
        let resident = match &event {
            Event::UnitFinished(attempt, output) if output.holds_slot() => Some(*attempt),
            Event::UnitRunning(attempt) if self.is_obsolete(id, attempt) => Some(*attempt),
            _ => None,
        };
        let event = self.require_checkpoint(event);
        let new_checkpoint = event.output_checkpoint();
        self.send_to_engine(id, event);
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
    fn require_checkpoint(&self, event: Event) -> Event {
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
    fn report_existing_copies(&mut self, id: StudyId, state: Digest) {
        let Some(engine) = self.studies.engine(id) else { return };
        let holders = self.hosts.holders(&state).map(|(node, _)| node);
        let unknown = holders.filter(|node| !engine.knows_copy(*node, &state));
        let unknown: Vec<NodeId> = unknown.collect();
        for node in unknown {
            self.send_to_engine(id, Event::StateStored { node, state });
        }
    }

    fn on_durable(&mut self, ticket: Ticket) {
        self.release_durable(ticket);
        while let Some((first, _, _)) = self.pending.front() {
            if *first > ticket {
                break;
            }
            let Some((_, studies, _)) = self.pending.pop_front() else { break };
            for (id, seq) in studies {
                self.send_to_engine(id, Event::Appended(seq));
            }
        }
    }

    /// Handles all expired deadlines.
    fn tick(&mut self) {
        self.expire_reservations();
        self.readmit_nodes();
        self.extend_holder_waits();
        self.broadcast(&Event::Ticked);
        self.review_inventory_if_due();
        self.repair();
        self.resume_if_space();
        self.retry_copies();
        self.collect_garbage();
        self.log_due_entries();
    }

    /// Drains the commands of a study's engine and translates them into cluster commands.
    fn drain_engine(&mut self, id: StudyId) {
        self.sync_slot_owners(id);
        let Some(engine) = self.studies.engine_mut(id) else { return };
        let commands: Vec<Command> = std::iter::from_fn(|| engine.poll()).collect();
        let abandoned = engine.take_abandoned_states();
        if let (None, Some(violation)) = (&self.violation, engine.violation()) {
            self.violation = Some(violation.clone());
        }
        self.log_exclusions(id);
        self.studies.retire(id);
        for command in commands {
            match command {
                Command::Append { entries, .. } => {
                    let records = entries.into_iter();
                    self.unflushed_records
                        .extend(records.map(|entry| ClusterRecord::Study { study: id, entry }));
                }
                Command::StartUnit(start) => self.start_unit(id, start),
                Command::StopUnit(attempt) => {
                    self.commands.push_back(ClusterCommand::Stop { study: id, attempt });
                }
                Command::ReleaseState(state) => self.release(state),
                Command::Rest => {}
            }
        }
        if !abandoned.is_empty() {
            self.release_when_durable(abandoned.into_iter().collect(), Disposal::AfterGracePeriod);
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

    /// Removes a blob from all nodes, unless it is still needed.
    fn release(&mut self, state: Digest) {
        if self.is_needed(&state) {
            return;
        }
        self.fetch_backoff.forget(&state);
        self.copies.forget_failures(&state);
        let holders: Vec<NodeId> = self.hosts.holders(&state).map(|(id, _)| id).collect();
        for node in holders {
            self.remove_from(node, state);
        }
    }

    fn is_needed(&self, blob: &Digest) -> bool {
        self.reserved.contains(blob)
            || self.studies.need(blob)
            || self.pending_releases.iter().any(|pending| pending.blobs.contains(blob))
    }

    fn flush(&mut self) {
        if self.unflushed_records.is_empty() {
            return;
        }
        let records = std::mem::take(&mut self.unflushed_records);
        let mut last = BTreeMap::new();
        for record in &records {
            if let ClusterRecord::Study { study, .. } = record {
                let managed =
                    self.studies.get_mut(*study).expect("records belong to existing studies");
                last.insert(*study, managed.next_seq());
            }
        }
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        self.pending.push_back((ticket, last, self.now));
        // Ordered after all earlier batches, and before any command that depends on this one.
        self.commands.push_back(ClusterCommand::Append { ticket, records });
    }
}

#[cfg(test)]
mod tests;
