//! The leader's state machine: one engine per study, and the state that the studies share.

mod causes;
mod classes;
mod copies;
mod downloads;
mod drain;
mod events;
mod exclusions;
mod garbage;
mod host;
mod in_place;
mod led_study;
mod left_out;
mod nodes;
mod notes;
mod repair;
mod requests;
mod sharing;
mod studies;

pub use causes::want_of_majority;
pub(super) use classes::CLASS_WAIT_MILLIS;
pub use downloads::FindOrigins;
pub use events::{ClusterCommand, ClusterEvent, Purpose, Ticket};

use super::catalog::Catalog;
use super::label::LabelChange;
use super::placement::{self, Placement};
use super::record::{ClusterRecord, StudyId, Wanted};
use super::share::Account;
use crate::deadlines::Deadlines;
use crate::engine::{Command, Event, Start, Try};
use crate::ids::{Digest, Moment, NodeId, Seq, SlotId, Term};
use crate::invariants::Violation;
use crate::space::Space;
use crate::spec::Spec;
use crate::study::Study;
use copies::Copies;
use downloads::Downloads;
use garbage::Garbage;
use host::Hosts;
use led_study::LedStudy;
use left_out::LeftOut;
use notes::Notes;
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
    began: Moment,
    now: Moment,
    studies: Studies,
    /// The study that occupies each busy slot.
    slots: BTreeMap<SlotId, StudyId>,
    names: BTreeMap<NodeId, String>,
    hosts: Hosts,
    /// Offline data holders, including those not yet seen in this term, and when each is replaced.
    absent: Deadlines<NodeId>,
    /// Nodes that were draining when they were last seen in this term.
    drained: BTreeSet<NodeId>,
    /// Data that is being uploaded, and until when it is kept.
    reserved: Deadlines<Digest>,
    /// When data placement is next reviewed.
    placements_at: Option<Moment>,
    /// Until when studies wait for a node of their numerics class.
    class_waits: BTreeMap<StudyId, Moment>,
    copies: Copies,
    downloads: Downloads,
    left_out: LeftOut,
    garbage: Garbage,
    decided: Vec<ClusterRecord>,
    notes: Notes,
    /// Each study's recent slot usage, for fair sharing.
    account: Account,
    tickets: u64,
    /// Batches that are not durable yet, each with the last record of every study in it and the
    /// time it was flushed.
    pending: VecDeque<(Ticket, BTreeMap<StudyId, Seq>, Moment)>,
    /// The blobs of removed studies, each set with the batch that records the removal.
    leaving: Vec<(Ticket, BTreeSet<Digest>)>,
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
        now: Moment,
    ) -> Self {
        let mut coordinator = Self {
            term,
            numerics,
            replicas,
            archive: None,
            began: now,
            now,
            studies: Studies::default(),
            slots: BTreeMap::new(),
            names: catalog.members().all().map(|(id, named)| (id, named.name.clone())).collect(),
            hosts: Hosts::default(),
            absent: Deadlines::default(),
            drained: BTreeSet::new(),
            reserved: Deadlines::default(),
            placements_at: None,
            class_waits: BTreeMap::new(),
            copies: Copies::default(),
            downloads: Downloads::default(),
            left_out: LeftOut::default(),
            garbage: Garbage::default(),
            decided: Vec::new(),
            notes: Notes::new(catalog.diary(), now),
            account: Account::since(now),
            tickets: 0,
            pending: VecDeque::new(),
            leaving: Vec::new(),
            commands: VecDeque::new(),
            violation: None,
        };
        coordinator.studies.skip_to(catalog.next_study());
        for (id, listed) in catalog.studies() {
            let study = listed.study.clone();
            let placement = listed.placement.clone();
            let mut led = LedStudy::new(study, listed.records, listed.priority, placement);
            led.label.clone_from(&listed.label);
            coordinator.lead(id, led);
            coordinator.want(id, listed.wanted);
        }
        coordinator.flush();
        coordinator
    }

    /// Handles an event. Time never runs backwards: an earlier `now` is ignored.
    pub fn handle(&mut self, now: Moment, event: ClusterEvent) {
        self.now = self.now.max(now);
        // Charge the elapsed time before the event changes what is running.
        let live = self.studies.live();
        let running = live.filter_map(|(id, study)| Some((id, study.engine()?.slots_held())));
        self.account.pass(self.now, running);
        let (event, deed) = self.split(event);
        match event {
            ClusterEvent::NodeReported(report) => self.node_reported(report),
            ClusterEvent::NodeSuspected(node) => self.node_suspected(node, true),
            ClusterEvent::NodeTrusted(node) => self.node_suspected(node, false),
            ClusterEvent::NodeDraining(node) => self.node_draining(node),
            ClusterEvent::NodeLeft { node, boot } => self.node_left(node, boot),
            ClusterEvent::SlotLost(slot) => self.tell_all(&Event::SlotLost(slot)),
            ClusterEvent::Arrived { node, blob, stamp } => {
                if !self.arrived(node, blob, stamp) {
                    return;
                }
            }
            ClusterEvent::Missed { node, blob, why } => {
                self.copies.missed(node, blob, self.now);
                self.download_failed(node, blob, why);
            }
            ClusterEvent::Study { study, event } => self.study_told(study, event),
            ClusterEvent::Created { creation, placement, priority } => {
                let by = deed.as_ref().map(|(_, author)| author.user.clone());
                self.created(*creation, placement, priority, by);
            }
            ClusterEvent::Prioritised { study, priority } => self.prioritised(study, priority),
            ClusterEvent::Labelled { study, change } => self.labelled(study, change),
            ClusterEvent::Told { study, records, why } => self.told(study, records, why),
            ClusterEvent::UserSet { name, user } => {
                self.decided.push(ClusterRecord::UserSet { name, user });
            }
            ClusterEvent::Removed(study) => self.removed(study),
            ClusterEvent::MembersOrdered(order) => self.members_ordered(order),
            ClusterEvent::Reserved(blobs) => self.reserve(blobs),
            ClusterEvent::Voting(voters) => self.note_voters(voters),
            ClusterEvent::Happened(what, by) => {
                // Only logged. The entry for a departed node precedes the handling of its loss.
                self.note(what, by);
                return self.flush();
            }
            // Unwrapped above.
            ClusterEvent::Asked { .. } => {}
            ClusterEvent::Durable(ticket) => self.durable(ticket),
            ClusterEvent::Ticked => self.tick(),
        }
        self.note_deed(deed);
        self.review_classes();
        self.share_slots();
        self.make_copies();
        self.flush();
    }

    /// The next deadline. The driver sends [`ClusterEvent::Ticked`] then or soon after; an earlier
    /// tick has no effect. `None` if there is no deadline, so an idle cluster sleeps.
    pub fn wake_at(&self) -> Option<Moment> {
        let engines = self.studies.live().filter_map(|(_, study)| study.engine()?.wake_at());
        let own = [
            self.absent.next(),
            self.reserved.next(),
            self.placements_at,
            self.next_class_review(),
            self.copies.next(),
            self.downloads.next(),
            self.left_out.next(),
            self.garbage.next(),
            self.notes.next(),
        ];
        engines.chain(own.into_iter().flatten()).min()
    }

    /// The next command, in order.
    pub fn poll(&mut self) -> Option<ClusterCommand> {
        self.commands.pop_front()
    }

    /// The ticket of the newest batch of records, durable or not.
    pub fn newest_ticket(&self) -> Ticket {
        Ticket(self.tickets)
    }

    /// Whether everything decided so far is durable.
    pub fn is_durable(&self) -> bool {
        self.pending.is_empty() && self.decided.is_empty()
    }

    /// The placement that partitions of these sizes would get now, for a study of built-in models.
    /// Upload each blob to its first holder.
    pub fn plan(&self, sizes: &[u64]) -> Placement {
        let spec = &Spec::new("", Space::default(), 1, 1);
        let class = self.largest_class(spec).unwrap_or(self.numerics);
        placement::place(sizes, &self.rooms(spec, class), self.replicas)
    }

    /// The live nodes that hold a blob, suspected nodes last.
    pub fn holders(&self, blob: &Digest) -> Vec<NodeId> {
        self.hosts.sources(blob)
    }

    /// The id and fingerprint of the study with this name.
    pub fn named(&self, name: &str) -> Option<(StudyId, Digest)> {
        let mut there = self.studies.all().map(|(id, study)| (id, &study.study().creation));
        let found = there.find(|(_, creation)| creation.spec.name == name);
        found.map(|(id, creation)| (id, creation.fingerprint))
    }

    /// Whether a study was removed.
    pub fn is_removed(&self, study: StudyId) -> bool {
        study < self.studies.next() && self.studies.get(study).is_none()
    }

    /// Whether the study's label stays within the journal's size limit after this change.
    pub fn takes_label(&self, study: StudyId, change: &LabelChange) -> bool {
        self.studies.get(study).is_none_or(|led| {
            let mut label = led.label.clone();
            label.change(change.clone());
            label.fits()
        })
    }

    /// The id of the next study.
    pub fn next_study(&self) -> StudyId {
        self.studies.next()
    }

    /// The running units, each with the time it was assigned.
    pub fn running(&self) -> impl Iterator<Item = (StudyId, &Try, Moment)> {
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

    fn lead(&mut self, id: StudyId, study: LedStudy) {
        // A study stays in its class while it can: only there are its results bit-identical.
        let class = study.study().numerics.last().copied();
        let class = class.or_else(|| self.largest_class(&study.study().creation.spec));
        let class = class.unwrap_or(self.numerics);
        self.lead_in(class, id, study);
    }

    fn lead_in(&mut self, class: Digest, id: StudyId, mut study: LedStudy) {
        study.lead(self.term, class, self.now);
        if study.engine().is_some() {
            let away = study.placement.iter().flatten().filter(|node| !self.hosts.contains(**node));
            for node in away.copied().collect::<BTreeSet<_>>() {
                if !self.absent.contains(&node) {
                    self.absent.set(node, Moment(self.now.0 + REPLACE_MILLIS));
                }
            }
        }
        self.studies.insert(id, study);
        self.tell_taken_slots(id);
        for node in self.hosts.nodes().collect::<Vec<_>>() {
            self.offer_anew(id, node);
        }
        let kept = self.studies.live_one(id).map(LedStudy::kept).unwrap_or_default();
        for state in kept {
            self.tell_of_copies(id, state);
        }
        self.collect(id);
    }

    /// Reactivates an ended study because a user requested more trials or epochs.
    fn reopen(&mut self, id: StudyId) {
        if let Some(mut study) = self.studies.remove(id) {
            study.reopen();
            self.lead(id, study);
            self.want_data(id);
            self.review_placements();
        }
    }

    /// Releases the blobs of studies whose removal is durable as of `ticket`.
    fn let_go(&mut self, ticket: Ticket) {
        let leaving = std::mem::take(&mut self.leaving);
        let (due, rest): (Vec<_>, Vec<_>) = leaving.into_iter().partition(|(t, _)| *t <= ticket);
        self.leaving = rest;
        for blob in due.into_iter().flat_map(|(_, blobs)| blobs) {
            self.release(blob);
        }
    }

    /// Protects uploads from garbage collection. Data of an existing study needs no reservation.
    fn reserve(&mut self, blobs: Vec<Digest>) {
        let until = Moment(self.now.0 + RESERVED_MILLIS);
        for blob in blobs.into_iter().filter(|blob| !self.studies.have_data(blob)) {
            self.reserved.set(blob, until);
        }
    }

    /// Abandons reserved data that no study claimed in time.
    fn end_reservations(&mut self) {
        while let Some(blob) = self.reserved.pop_due(self.now) {
            self.abandon(blob);
        }
    }

    fn study_told(&mut self, id: StudyId, event: Event) {
        self.replace_unusable_data(id, &event);
        let event = self.judge_failure(id, event);
        if let Some(wanted) = Wanted::by(&event) {
            return self.want_anew(id, wanted, event);
        }
        if event.wants_more() {
            self.reopen(id);
        }
        let made = event.made();
        let resident = match &event {
            Event::UnitFinished(attempt, output) if output.holds_slot() => Some(*attempt),
            Event::UnitRunning(attempt) if self.is_obsolete(id, attempt) => Some(*attempt),
            _ => None,
        };
        self.tell(id, event);
        // Nodes repeat their last results, so a process whose eviction was lost is found here.
        if let Some(attempt) = resident.filter(|it| self.slots.get(&it.slot) != Some(&id)) {
            self.commands.push_back(ClusterCommand::Stop { study: id, attempt });
        }
        if let Some(state) = made.filter(|state| self.is_needed(state)) {
            self.garbage.acquit(state);
            self.tell_of_copies(id, state);
        }
    }

    /// Whether a running unit's study is deleted, or its trial is a program that has ended
    /// elsewhere. Such a unit can take hours.
    fn is_obsolete(&self, id: StudyId, attempt: &Try) -> bool {
        self.studies.get(id).map(LedStudy::study).is_none_or(|study| {
            study.creation.spec.workload().keeps_slots()
                && study.trial(attempt.unit.trial).is_some_and(|it| it.end.is_some())
        })
    }

    /// Tells the engine about copies of a checkpoint that existed before the study needed it.
    fn tell_of_copies(&mut self, id: StudyId, state: Digest) {
        let Some(engine) = self.studies.engine(id) else { return };
        let holders = self.hosts.holders(&state).map(|(node, _)| node);
        let unknown = holders.filter(|node| !engine.knows_copy(*node, &state));
        let unknown: Vec<NodeId> = unknown.collect();
        for node in unknown {
            self.tell(id, Event::StateStored { node, state });
        }
    }

    fn durable(&mut self, ticket: Ticket) {
        self.let_go(ticket);
        while let Some((first, _, _)) = self.pending.front() {
            if *first > ticket {
                break;
            }
            let Some((_, studies, _)) = self.pending.pop_front() else { break };
            for (id, seq) in studies {
                self.tell(id, Event::Appended(seq));
            }
        }
    }

    /// Handles all expired deadlines.
    fn tick(&mut self) {
        self.end_reservations();
        self.let_in();
        self.tell_all(&Event::Ticked);
        self.repair();
        self.retry_copies();
        self.collect_garbage();
        self.note_repetitions();
    }

    /// Drains the commands of a study's engine and translates them into cluster commands.
    fn collect(&mut self, id: StudyId) {
        self.note_slots(id);
        let Some(engine) = self.studies.engine_mut(id) else { return };
        let commands: Vec<Command> = std::iter::from_fn(|| engine.poll()).collect();
        let abandoned = engine.take_abandoned_states();
        if let (None, Some(violation)) = (&self.violation, engine.violation()) {
            self.violation = Some(violation.clone());
        }
        self.note_exclusions(id);
        self.studies.retire(id);
        for command in commands {
            match command {
                Command::Append { entries, .. } => {
                    let records = entries.into_iter();
                    self.decided
                        .extend(records.map(|entry| ClusterRecord::Study { study: id, entry }));
                }
                Command::StartUnit(start) => self.start(id, start),
                Command::StopUnit(attempt) => {
                    self.commands.push_back(ClusterCommand::Stop { study: id, attempt });
                }
                Command::ReleaseState(state) => self.release(state),
                Command::Rest => {}
            }
        }
        for state in abandoned {
            self.abandon(state);
        }
    }

    fn start(&mut self, study: StudyId, start: Start) {
        let node = start.attempt.slot.node;
        let input = start.attempt.input;
        if let Some(state) = input.filter(|state| !self.hosts.hold(node, state)) {
            self.copies.under_way(node, state, self.now);
        }
        let mut sources = input.map_or(Vec::new(), |state| self.hosts.sources(&state));
        if sources.is_empty() {
            // No node has reported a copy, so try the node that produced it.
            sources.extend(start.source);
        }
        let engine = self.studies.engine(study);
        let patience_millis = engine.map_or(0, |engine| engine.patience_millis(&start.attempt));
        let start = ClusterCommand::Start { study, start, sources, patience_millis };
        self.commands.push_back(start);
    }

    /// Removes a blob from all nodes, unless it is still needed.
    fn release(&mut self, state: Digest) {
        if self.is_needed(&state) {
            return;
        }
        self.left_out.forget(&state);
        self.copies.forget_failures(&state);
        let holders: Vec<NodeId> = self.hosts.holders(&state).map(|(id, _)| id).collect();
        for node in holders {
            self.remove_from(node, state);
        }
    }

    fn is_needed(&self, blob: &Digest) -> bool {
        self.reserved.contains(blob) || self.studies.need(blob)
    }

    fn flush(&mut self) {
        if self.decided.is_empty() {
            return;
        }
        let records = std::mem::take(&mut self.decided);
        let mut last = BTreeMap::new();
        for record in &records {
            if let ClusterRecord::Study { study, .. } = record {
                let led = self.studies.get_mut(*study).expect("records belong to existing studies");
                last.insert(*study, led.number_next());
            }
        }
        self.tickets += 1;
        let ticket = Ticket(self.tickets);
        self.pending.push_back((ticket, last, self.now));
        // Ordered after all earlier batches, and before any command that depends on this one.
        self.commands.push_back(ClusterCommand::Append { ticket, records });
    }
}

#[cfg(test)]
mod tests;
