//! The leader's state machine: one engine per study, and the state that the studies share.

mod batches;
mod best_copies;
mod cached;
mod causes;
mod classes;
mod cleaning;
mod downloads;
mod drain;
mod engines;
mod event_recorder;
mod events;
mod exclusions;
mod fetch_backoff;
mod full_disks;
mod garbage;
mod groups;
mod health;
mod host;
mod in_place;
mod inventory;
mod managed_study;
mod nodes;
mod preemption;
mod repair;
mod replication;
mod requests;
mod restores;
mod sharing;
mod studies;

pub use causes::no_quorum_cause;
pub(super) use classes::CLASS_WAIT_MILLIS;
pub use cleaning::Housekeeping;
pub use downloads::FindOrigins;
pub use drain::check_quorum_without;
pub use events::{ClusterCommand, ClusterEvent, CopyPurpose, Ticket};

use super::catalog::Catalog;
use super::label::LabelChange;
use super::placement::{self, Placement};
use super::record::{ClusterRecord, StudyId};
use super::share::UsageTracker;
use crate::engine::{Event, UnitAttempt};
use crate::ids::{Digest, NodeId, SlotId, Term, Timestamp};
use crate::invariants::Violation;
use crate::space::Space;
use crate::spec::Spec;
use crate::study::Study;
use batches::Batches;
use best_copies::HeldResults;
use classes::Classes;
use cleaning::Cleaning;
use downloads::Downloads;
use drain::Drains;
use event_recorder::EventRecorder;
use fetch_backoff::FetchBackoff;
use full_disks::FullDisks;
use garbage::GarbageCollector;
use host::Hosts;
use managed_study::ManagedStudy;
use preemption::Preemptions;
use repair::Repairs;
use replication::Replication;
use restores::Restores;
use std::collections::{BTreeMap, VecDeque};
use studies::Studies;

/// How long a data holder may be offline before another node replaces it.
const REPLACE_MILLIS: u64 = 10_000;

/// The minimum interval between full scans of all trials or all data, however many nodes join and
/// leave.
const REVIEW_MILLIS: u64 = 250;

/// The state machine of the cluster's leader, for one term.
pub struct Coordinator {
    term: Term,
    term_started_at: Timestamp,
    now: Timestamp,
    batches: Batches,
    /// Some node runs the previous release, as is assumed until the nodes are known.
    has_outdated_nodes: bool,
    event_recorder: EventRecorder,
    commands: VecDeque<ClusterCommand>,
    violation: Option<Violation>,

    // The studies.
    studies: Studies,
    /// The study that occupies each busy slot.
    slots: BTreeMap<SlotId, StudyId>,
    /// Each study's recent slot usage, for fair sharing.
    usage: UsageTracker,
    preemptions: Preemptions,
    cleaning: Cleaning,
    classes: Classes,

    // The nodes.
    names: BTreeMap<NodeId, String>,
    hosts: Hosts,
    drains: Drains,
    full_disks: FullDisks,

    // Their blobs.
    replicas: u32,
    /// The node that gets a copy of every end-of-epoch checkpoint.
    archive: Option<NodeId>,
    repairs: Repairs,
    copies: Replication,
    held_results: HeldResults,
    downloads: Downloads,
    restores: Restores,
    fetch_backoff: FetchBackoff,
    garbage: GarbageCollector,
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
            replicas,
            archive: None,
            term_started_at: now,
            now,
            studies: Studies::default(),
            slots: BTreeMap::new(),
            names: catalog.members().all().map(|(id, member)| (id, member.name.clone())).collect(),
            hosts: Hosts::default(),
            drains: Drains::default(),
            repairs: Repairs::new(catalog.studies().next().is_some(), now),
            has_outdated_nodes: true,
            full_disks: FullDisks::default(),
            classes: Classes::new(numerics),
            copies: Replication::default(),
            held_results: HeldResults::default(),
            downloads: Downloads::default(),
            restores: Restores::default(),
            fetch_backoff: FetchBackoff::default(),
            garbage: GarbageCollector::default(),
            batches: Batches::default(),
            event_recorder: EventRecorder::new(catalog.event_log(), now),
            usage: UsageTracker::new(now),
            preemptions: Preemptions::default(),
            cleaning: Cleaning::default(),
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
            ClusterEvent::NodeLeft { node, incarnation_number } => {
                self.node_left(node, incarnation_number)
            }
            ClusterEvent::SlotLost(slot) => self.broadcast(&Event::SlotLost(slot)),
            ClusterEvent::Arrived { node, blob, stamp } => {
                if !self.blob_arrived(node, blob, stamp) {
                    return;
                }
            }
            ClusterEvent::Missed { node, blob, why } => {
                self.copies.record_failure(node, blob, self.now);
                self.restore_failed(node, blob, &why);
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
            ClusterEvent::Notified { study, records, why } => {
                self.record_notification(study, records, why)
            }
            ClusterEvent::UserSet { name, user } => {
                self.batches.push(ClusterRecord::UserSet { name, user });
            }
            ClusterEvent::Removed(study) => self.remove_study(study),
            ClusterEvent::Cleaned(study) => self.clean_study(study),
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
        while self.review_best_copies() {
            self.share_slots();
        }
        self.watch_full_disks();
        self.replicate();
        self.flush();
    }

    /// The next deadline. The driver sends [`ClusterEvent::Ticked`] then or soon after; an earlier
    /// tick has no effect. `None` if there is no deadline, so an idle cluster sleeps.
    pub fn wake_at(&self) -> Option<Timestamp> {
        let engines = self.studies.live().filter_map(|(_, study)| study.engine()?.wake_at());
        let deadlines = [
            self.repairs.next_deadline(),
            self.drains.next_deadline(),
            self.full_disks.next_deadline(),
            self.classes.next_deadline(self.now),
            self.copies.next_deadline(),
            self.downloads.next_deadline(),
            self.fetch_backoff.next_deadline(),
            self.studies.live().filter_map(|(_, study)| study.bars.next_deadline()).min(),
            self.garbage.next_deadline(),
            self.cleaning.next_deadline(),
            self.event_recorder.next_deadline(),
        ];
        engines.chain(deadlines.into_iter().flatten()).min()
    }

    /// Sets whether some node runs the previous release. Converted studies wait until none does.
    pub fn set_outdated_nodes(&mut self, now: Timestamp, has_outdated_nodes: bool) {
        if std::mem::replace(&mut self.has_outdated_nodes, has_outdated_nodes) == has_outdated_nodes
        {
            return;
        }
        for id in self.studies.live_ids() {
            let Some(engine) = self.studies.engine_mut(id) else { continue };
            engine.set_outdated_nodes(has_outdated_nodes);
            if engine.study().awaits_upgrade() {
                self.handle(now, ClusterEvent::Study { study: id, event: Event::Ticked });
            }
        }
    }

    /// The next command, in order.
    pub fn poll(&mut self) -> Option<ClusterCommand> {
        self.commands.pop_front()
    }

    /// The ticket of the newest batch of records, durable or not.
    pub fn newest_ticket(&self) -> Ticket {
        self.batches.newest()
    }

    /// Whether everything decided so far is durable.
    pub fn is_durable(&self) -> bool {
        self.batches.is_durable(self.batches.newest()) && !self.batches.has_unflushed()
    }

    /// The placement that partitions of these sizes would get now, for a study of built-in models.
    /// Upload each blob to its first holder.
    pub fn plan(&self, sizes: &[u64]) -> Placement {
        let spec = &Spec::new("", Space::default(), 1, 1);
        let class = self.first_class(spec);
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

    fn on_durable(&mut self, ticket: Ticket) {
        self.release_durable(ticket);
        while let Some(studies) = self.batches.pop_durable(ticket) {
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
        self.clean_due_studies();
        self.collect_garbage();
        self.log_due_entries();
    }

    fn flush(&mut self) {
        let next_seq =
            |id| self.studies.get_mut(id).expect("records belong to existing studies").next_seq();
        // Ordered after all earlier batches, and before any command that depends on this one.
        self.commands.extend(self.batches.flush(self.now, next_seq));
    }
}

#[cfg(test)]
mod tests;
