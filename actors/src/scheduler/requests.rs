//! Client requests to the leader, and their replies.

use super::SchedulerState;
use crate::cluster::api_types::WebhookNotification;
use crate::directory::{DirectoryEntry, NodeLiveness};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::oneshot;
use wallaby_core::cluster::event_log::{Author, EventKind};
use wallaby_core::cluster::label::LabelChange;
use wallaby_core::cluster::user::User;
use wallaby_core::cluster::{
    ClusterEvent, MembershipCommand, Placement, StallCause, StudyId, TransferredBytes,
};
use wallaby_core::engine::{Event, MirroredBlobs, UnitAttempt};
use wallaby_core::ids::{Digest, NodeId, Stamp, Timestamp};
use wallaby_core::record::{Conclusion, Creation};
use wallaby_core::study::Phase;

/// How long a new leader defers data placement while it waits for all nodes to report.
const REPORTS_WAIT: Duration = Duration::from_secs(5);

/// The channel for a request's reply.
pub(super) type Reply<T> = oneshot::Sender<T>;

/// A node that holds a blob, and the blob's stamp there.
pub(crate) type HeldBlob = (NodeId, Digest, Stamp);

/// A request to the leader.
pub(crate) enum LeaderRequest {
    /// A request with its author, for the event log.
    By(Author, Box<LeaderRequest>),
    /// For each study, the number of idle slots and why it does not use them.
    IdleSlots(Reply<BTreeMap<StudyId, (u32, Vec<String>)>>),
    /// The live nodes that have a blob.
    Holders(Digest, Reply<Vec<NodeId>>),
    /// What the mirror has, and why it fails. The reply is how many of its blobs were found corrupt.
    Mirrored { blobs: Option<MirroredBlobs>, error: Option<String>, reply: Reply<usize> },
    /// Plan the placement of blobs with these digests and sizes. They are reserved for an hour.
    Plan { blobs: Vec<(Digest, u64)>, reply: Reply<PlacementPlan> },
    /// Start a study whose data is on the nodes in `held`.
    Submit { creation: Box<Creation>, priority: u32, held: Vec<HeldBlob>, reply: Reply<Submitted> },
    /// Pause, resume, cancel or extend a study.
    Control { study: StudyId, event: Event, reply: Reply<bool> },
    /// What draining a node would do to running studies.
    DrainWarnings { node: NodeId, reply: Reply<Vec<String>> },
    /// Set a study's priority.
    Prioritise { study: StudyId, priority: u32, reply: Reply<()> },
    /// Change a study's label.
    Label { study: StudyId, change: LabelChange, reply: Reply<bool> },
    /// Record that a study's webhook was notified.
    WebhookNotified { study: StudyId, notification: WebhookNotification, reply: Reply<()> },
    /// Remove a study; replies `false` if it has not ended.
    Remove { study: StudyId, reply: Reply<bool> },
    /// Clean a study; replies `false` if it has not ended.
    Clean { study: StudyId, reply: Reply<bool> },
    /// Record an operator's membership change.
    ChangeMembers { order: MembershipCommand, reply: Reply<()> },
    /// Add, replace or remove a dashboard user.
    SetUser { name: String, user: Option<User>, reply: Reply<()> },
    /// Add an entry to the event log.
    Log(EventKind, Reply<()>),
    /// Drain a node.
    Drain { node: NodeId, reply: Reply<bool> },
    /// The running units.
    Running(Reply<Vec<(StudyId, UnitAttempt, Timestamp)>>),
    /// How many replicas of each study's data are missing.
    MissingReplicas(Reply<BTreeMap<StudyId, ReplicaDeficit>>),
    /// Why studies are blocked; omits those that are not.
    Causes(Reply<BTreeMap<StudyId, Vec<StallCause>>>),
    /// The nodes that each study excludes as stragglers, with their slowdown factors.
    SlowNodes(Reply<BTreeMap<StudyId, Vec<(String, f64)>>>),
    /// Why nodes get no units or cannot leave; omits those without a problem.
    NodeProblems(Reply<BTreeMap<NodeId, Vec<String>>>),
    /// Reply once everything decided so far is durable and its commands are sent.
    Settle(Reply<()>),
    /// The bytes transferred, by study.
    Traffic(Reply<BTreeMap<StudyId, TransferredBytes>>),
}

impl LeaderRequest {
    /// The study that it may reopen.
    pub(super) fn study_to_change(
        &self,
        coordinator: &wallaby_core::cluster::Coordinator,
    ) -> Option<StudyId> {
        match self {
            Self::By(_, request) => request.study_to_change(coordinator),
            Self::Control { study, .. } => Some(*study),
            Self::Submit { creation, .. } => {
                Some(coordinator.study_by_name(&creation.spec.name)?.0)
            }
            _ => None,
        }
    }

    /// Whether the reply depends on which blobs the nodes hold.
    fn places_data(&self) -> bool {
        match self {
            LeaderRequest::By(_, request) => request.places_data(),
            request => matches!(request, LeaderRequest::Plan { .. } | LeaderRequest::Submit { .. }),
        }
    }
}

/// How far a study's data is from full replication.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReplicaDeficit {
    /// Replicas that are still to be made.
    pub(crate) copies: u64,
    /// Additional nodes needed to reach the desired number of replicas.
    pub(crate) nodes: u64,
    /// The fewest intact copies of any blob that should be replicated.
    pub(crate) intact: Option<u64>,
}

/// The planned placement of some blobs.
pub(crate) struct PlacementPlan {
    /// The holders of each blob.
    pub(crate) placement: Placement,
    /// The nodes that hold each blob now.
    pub(crate) held: Vec<Vec<NodeId>>,
}

/// The result of a submission.
pub(crate) enum Submitted {
    /// The study was created, and its record is durable.
    Created(StudyId),
    /// The same study already exists under this name.
    Existing(StudyId),
    /// A different study has this name.
    NameTaken,
    /// It is a revision that does not fit the study, for this reason.
    RevisionRejected(String),
    /// This many parts of its data are on no node.
    DataMissing(usize),
}

impl SchedulerState {
    pub(super) fn handle_request(&mut self, request: LeaderRequest) {
        // Placing data too early would ignore the nodes that have not reported their blobs yet.
        if request.places_data() && self.is_awaiting_reports() {
            self.deferred.push(request);
            return;
        }
        match request {
            LeaderRequest::By(author, request) => {
                self.author = Some(author);
                self.handle_request(*request);
                self.author = None;
            }
            LeaderRequest::Plan { blobs, reply } => {
                let sizes: Vec<u64> = blobs.iter().map(|(_, bytes)| *bytes).collect();
                let placement = self.leader.coordinator().plan(&sizes);
                let digests: Vec<Digest> = blobs.into_iter().map(|(digest, _)| digest).collect();
                let held = digests
                    .iter()
                    .map(|blob| self.leader.coordinator().readable_holders(blob))
                    .collect();
                self.handle_event(ClusterEvent::Reserved(digests));
                let _ = reply.send(PlacementPlan { placement, held });
            }
            LeaderRequest::Submit { creation, priority, held, reply } => {
                self.submit(creation, priority, held, reply);
            }
            LeaderRequest::Control { study, event, reply } => {
                self.control_study(study, event, reply)
            }
            LeaderRequest::Prioritise { study, priority, reply } => {
                self.handle_event(ClusterEvent::Prioritised { study, priority });
                self.when_durable(move || reply.send(()).unwrap_or_default());
            }
            LeaderRequest::Label { study, change, reply } => {
                let is_taken = self.leader.coordinator().accepts_label_change(study, &change);
                if is_taken {
                    self.handle_event(ClusterEvent::Labelled { study, change });
                }
                self.when_durable(move || reply.send(is_taken).unwrap_or_default());
            }
            LeaderRequest::WebhookNotified {
                study,
                notification: WebhookNotification { records, why: reason },
                reply,
            } => {
                self.handle_event(ClusterEvent::Notified { study, records, why: reason });
                self.when_durable(move || reply.send(()).unwrap_or_default());
            }
            LeaderRequest::Remove { study, reply } => {
                self.handle_event(ClusterEvent::Removed(study));
                let removed = self.leader.coordinator().is_removed(study);
                self.when_durable(move || reply.send(removed).unwrap_or_default());
            }
            LeaderRequest::Clean { study, reply } => {
                self.handle_event(ClusterEvent::Cleaned(study));
                let found = self.leader.coordinator().studies().find(|(id, _)| *id == study);
                let is_clean = found.is_some_and(|(_, it)| {
                    matches!(it.phase, Phase::Ended(_)) && it.cleanable().is_empty()
                });
                self.when_durable(move || reply.send(is_clean).unwrap_or_default());
            }
            LeaderRequest::ChangeMembers { order, reply } => {
                self.handle_event(ClusterEvent::MembersOrdered(order));
                self.when_durable(move || reply.send(()).unwrap_or_default());
            }
            LeaderRequest::SetUser { name, user, reply } => {
                self.handle_event(ClusterEvent::UserSet { name, user });
                self.when_durable(move || reply.send(()).unwrap_or_default());
            }
            LeaderRequest::DrainWarnings { node, reply } => {
                let _ = reply.send(self.leader.coordinator().drain_warnings(node));
            }
            LeaderRequest::Drain { node, reply } => {
                let _ = reply.send(self.drain(node));
            }
            LeaderRequest::Running(reply) => {
                let running = self.leader.coordinator().running();
                let _ = reply.send(running.map(|(id, attempt, at)| (id, *attempt, at)).collect());
            }
            LeaderRequest::MissingReplicas(reply) => {
                let ids = self.leader.coordinator().studies().map(|(id, _)| id);
                let lacking = ids.map(|id| {
                    let coordinator = self.leader.coordinator();
                    let copies = coordinator.missing_replicas(id);
                    let nodes = coordinator.missing_nodes(id);
                    let intact = coordinator.intact_copies(id).map(|intact| intact as u64);
                    (id, ReplicaDeficit { copies: copies as u64, nodes: nodes as u64, intact })
                });
                let _ = reply.send(lacking.collect());
            }
            LeaderRequest::IdleSlots(reply) => {
                let coordinator = self.leader.coordinator();
                let _ = reply.send(
                    coordinator.studies().map(|(id, _)| (id, coordinator.idle_slots(id))).collect(),
                );
            }
            LeaderRequest::Holders(blob, reply) => {
                drop(reply.send(self.leader.coordinator().holders(&blob)))
            }
            LeaderRequest::Mirrored { blobs, error, reply } => {
                let _ = reply.send(self.leader.observe_mirror(self.clock.now(), blobs, error));
            }
            LeaderRequest::Causes(reply) => {
                let coordinator = self.leader.coordinator();
                let causes = coordinator.studies().map(|(id, _)| (id, coordinator.causes(id)));
                let _ = reply.send(causes.filter(|(_, causes)| !causes.is_empty()).collect());
            }
            LeaderRequest::SlowNodes(reply) => {
                let coordinator = self.leader.coordinator();
                let slow = coordinator.studies().map(|(id, _)| (id, coordinator.slow_nodes(id)));
                let _ = reply.send(slow.filter(|(_, nodes)| !nodes.is_empty()).collect());
            }
            LeaderRequest::NodeProblems(reply) => {
                let _ = reply.send(self.leader.coordinator().node_problems());
            }
            LeaderRequest::Log(event, reply) => {
                let now = self.clock.now();
                self.handle(now, ClusterEvent::Happened(event, None));
                self.when_durable(move || reply.send(()).unwrap_or_default());
            }
            LeaderRequest::Settle(reply) => {
                self.when_durable(move || reply.send(()).unwrap_or_default());
            }
            LeaderRequest::Traffic(reply) => {
                drop(reply.send(self.leader.transferred_bytes().clone()))
            }
        }
    }

    fn submit(
        &mut self,
        creation: Box<Creation>,
        priority: u32,
        held: Vec<HeldBlob>,
        reply: Reply<Submitted>,
    ) {
        if let Some((study, fingerprint)) =
            self.leader.coordinator().study_by_name(&creation.spec.name)
        {
            let same = fingerprint == creation.fingerprint;
            // Its data may have been lost, and the submitter has uploaded it again.
            let held = if same { held } else { Vec::new() };
            for (node, blob, stamp) in held {
                self.handle_event(ClusterEvent::Arrived { node, blob, stamp });
            }
            let result =
                if same { self.revise_if_new(study, creation) } else { Submitted::NameTaken };
            // The existing study may not be durable yet.
            return self.when_durable(move || drop(reply.send(result)));
        }
        if creation.revision.is_some() {
            let _ = reply.send(Submitted::RevisionRejected("it does not exist".to_owned()));
            return;
        }
        for (node, blob, stamp) in held {
            self.handle_event(ClusterEvent::Arrived { node, blob, stamp });
        }
        let manifest = &creation.manifest;
        let missing = self.leader.coordinator().data_missing(manifest);
        if missing > 0 {
            let _ = reply.send(Submitted::DataMissing(missing));
            return;
        }
        let placement = self.leader.coordinator().plan_study(&creation);
        let study = self.leader.coordinator().next_study();
        self.handle_event(ClusterEvent::Created { creation, placement, priority });
        self.when_durable(move || drop(reply.send(Submitted::Created(study))));
    }

    /// Records `submitted` as the study's next revision, unless it is one that the study has already.
    fn revise_if_new(&mut self, id: StudyId, submitted: Box<Creation>) -> Submitted {
        let coordinator = self.leader.coordinator();
        let Some((_, study)) = coordinator.studies().find(|(other, _)| *other == id) else {
            return Submitted::NameTaken;
        };
        let is_known = study.definition(submitted.revision_number()).is_some_and(|known| {
            (&known.document, &known.manifest) == (&submitted.document, &submitted.manifest)
        });
        if submitted.revision.is_none() || is_known {
            return Submitted::Existing(id);
        }
        if let Err(why) = study.check_revision(&submitted) {
            return Submitted::RevisionRejected(why);
        }
        if submitted.manifest.code.is_some_and(|code| coordinator.holders(&code.digest).is_empty())
        {
            return Submitted::DataMissing(1);
        }
        self.handle_event(ClusterEvent::Study {
            study: id,
            event: Event::RevisionRequested(submitted),
        });
        Submitted::Existing(id)
    }

    /// Starts draining a node. Returns `false` if there is no such node.
    fn drain(&mut self, node: NodeId) -> bool {
        let now = self.clock.now();
        let incarnation = self.leader.reachability().incarnation(node);
        let name = incarnation.map(|incarnation| incarnation.name.to_string()).unwrap_or_default();
        let exists = self.leader.drain(now, node);
        if exists {
            let drained = EventKind::NodeDrained { name };
            self.handle(now, ClusterEvent::Happened(drained, self.author.clone()));
        }
        exists
    }

    /// Handles the deferred requests, if all nodes have reported by now.
    pub(super) fn handle_deferred_requests(&mut self) {
        if !self.deferred.is_empty() && !self.is_awaiting_reports() {
            for request in std::mem::take(&mut self.deferred) {
                self.handle_request(request);
            }
        }
    }

    /// Whether a live node has yet to report to this new leader. After [`REPORTS_WAIT`] such a node
    /// is assumed to be unreachable.
    fn is_awaiting_reports(&self) -> bool {
        let has_reported = |id: NodeId| self.leader.reachability().incarnation(id).is_some();
        let alive = |listing: &DirectoryEntry| listing.liveness == NodeLiveness::Alive;
        let silent = |listing: &DirectoryEntry| listing.id().is_some_and(|id| !has_reported(id));
        let is_new_leader = self.started.elapsed() < REPORTS_WAIT;
        is_new_leader
            && self.directory.all().iter().any(|listing| alive(listing) && silent(listing))
    }

    /// Passes an event to a study. Replies `false` if the study has ended and cannot take it.
    fn control_study(&mut self, study: StudyId, event: Event, reply: Reply<bool>) {
        let mut studies = self.leader.coordinator().studies();
        let found = studies.find(|(id, _)| *id == study);
        let open = found.is_some_and(|(_, study)| match study.phase {
            Phase::Ended(Conclusion::Cancelled) => false,
            Phase::Ended(_) => event.may_reopen_study(),
            Phase::Running | Phase::Paused(_) => true,
        });
        drop(studies);
        if open {
            self.handle_event(ClusterEvent::Study { study, event });
        }
        self.when_durable(move || {
            let _ = reply.send(open);
        });
    }

    /// Calls `reply` as soon as everything decided so far is durable.
    fn when_durable(&mut self, reply: impl FnOnce() + Send + 'static) {
        let ticket = self.leader.coordinator().newest_ticket();
        if self.leader.coordinator().is_durable() {
            reply();
        } else {
            self.pending_replies.push((ticket, Box::new(reply)));
        }
    }
}
