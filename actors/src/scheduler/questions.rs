//! Client requests to the leader, and their replies.

use super::SchedulerState;
use crate::cluster::api_types::WebhookTold;
use crate::directory::{Listing, Presence};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::oneshot;
use wallaby_core::cluster::diary::{Author, Happening};
use wallaby_core::cluster::label::LabelChange;
use wallaby_core::cluster::user::User;
use wallaby_core::cluster::{Cause, ClusterEvent, MemberOrder, Moved, Placement, StudyId};
use wallaby_core::engine::{Event, Try};
use wallaby_core::ids::{Digest, Moment, NodeId, Stamp};
use wallaby_core::record::{Conclusion, Creation};
use wallaby_core::study::Phase;

/// How long a new leader defers data placement while it waits for all nodes to report.
const REPORTS_WAIT: Duration = Duration::from_secs(5);

/// The channel for a request's reply.
pub(super) type Answered<T> = oneshot::Sender<T>;

/// A node that holds a blob, and the blob's stamp there.
pub(crate) type Found = (NodeId, Digest, Stamp);

/// A request to the leader.
pub(crate) enum Question {
    /// A request with its author, for the event log.
    By(Author, Box<Question>),
    /// Plan the placement of blobs with these digests and sizes. They are reserved for an hour.
    Plan { blobs: Vec<(Digest, u64)>, answer: Answered<Planned> },
    /// Start a study whose data is on the nodes in `held`.
    Submit { creation: Box<Creation>, priority: u32, held: Vec<Found>, answer: Answered<Submitted> },
    /// Pause, resume, cancel or extend a study.
    Tell { study: StudyId, event: Event, answer: Answered<bool> },
    /// What draining a node would do to running studies.
    DrainWarnings { node: NodeId, answer: Answered<Vec<String>> },
    /// Set a study's priority.
    Prioritise { study: StudyId, priority: u32, answer: Answered<()> },
    /// Change a study's label.
    Label { study: StudyId, change: LabelChange, answer: Answered<bool> },
    /// Record that a study's webhook was notified.
    Told { study: StudyId, told: WebhookTold, answer: Answered<()> },
    /// Remove a study; replies `false` if it has not ended.
    Remove { study: StudyId, answer: Answered<bool> },
    /// Record an operator's membership change.
    OrderMembers { order: MemberOrder, answer: Answered<()> },
    /// Add, replace or remove a dashboard user.
    SetUser { name: String, user: Option<User>, answer: Answered<()> },
    /// Drain a node.
    Drain { node: NodeId, answer: Answered<bool> },
    /// The running units.
    Running(Answered<Vec<(StudyId, Try, Moment)>>),
    /// How many replicas of each study's data are missing.
    Lacking(Answered<BTreeMap<StudyId, Lacking>>),
    /// Why studies are blocked; omits those that are not.
    Causes(Answered<BTreeMap<StudyId, Vec<Cause>>>),
    /// The nodes that each study excludes as stragglers, with their slowdown factors.
    SlowNodes(Answered<BTreeMap<StudyId, Vec<(String, f64)>>>),
    /// Reply once everything decided so far is durable and its commands are sent.
    Settle(Answered<()>),
    /// The bytes transferred, by study.
    Traffic(Answered<BTreeMap<StudyId, Moved>>),
}

impl Question {
    /// Whether the reply depends on which blobs the nodes hold.
    fn places_data(&self) -> bool {
        match self {
            Question::By(_, question) => question.places_data(),
            question => matches!(question, Question::Plan { .. } | Question::Submit { .. }),
        }
    }
}

/// How far a study's data is from full replication.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Lacking {
    /// Replicas that are still to be made.
    pub(crate) copies: u64,
    /// Additional nodes needed to reach the desired number of replicas.
    pub(crate) nodes: u64,
}

/// The planned placement of some blobs.
pub(crate) struct Planned {
    /// The holders of each blob.
    pub(crate) placement: Placement,
    /// The nodes that hold each blob now.
    pub(crate) held: Vec<Vec<NodeId>>,
}

/// The result of a submission.
pub(crate) enum Submitted {
    /// The study was created, and its record is durable.
    Begun(StudyId),
    /// The same study already exists under this name.
    Known(StudyId),
    /// A different study has this name.
    NameTaken,
    /// This many parts of its data are on no node.
    DataMissing(usize),
}

impl SchedulerState {
    pub(super) fn asked(&mut self, question: Question) {
        // Placing data too early would ignore the nodes that have not reported their blobs yet.
        if question.places_data() && self.is_early() {
            self.early.push(question);
            return;
        }
        match question {
            Question::By(author, question) => {
                self.author = Some(author);
                self.asked(*question);
                self.author = None;
            }
            Question::Plan { blobs, answer } => {
                let sizes: Vec<u64> = blobs.iter().map(|(_, bytes)| *bytes).collect();
                let placement = self.leader.coordinator().plan(&sizes);
                let digests: Vec<Digest> = blobs.into_iter().map(|(digest, _)| digest).collect();
                let held =
                    digests.iter().map(|blob| self.leader.coordinator().readers(blob)).collect();
                self.take(ClusterEvent::Reserved(digests));
                let _ = answer.send(Planned { placement, held });
            }
            Question::Submit { creation, priority, held, answer } => {
                self.submit(creation, priority, held, answer);
            }
            Question::Tell { study, event, answer } => self.tell(study, event, answer),
            Question::Prioritise { study, priority, answer } => {
                self.take(ClusterEvent::Prioritised { study, priority });
                self.when_durable(move || answer.send(()).unwrap_or_default());
            }
            Question::Label { study, change, answer } => {
                let is_taken = self.leader.coordinator().takes_label(study, &change);
                if is_taken {
                    self.take(ClusterEvent::Labelled { study, change });
                }
                self.when_durable(move || answer.send(is_taken).unwrap_or_default());
            }
            Question::Told { study, told: WebhookTold { records, why }, answer } => {
                self.take(ClusterEvent::Told { study, records, why });
                self.when_durable(move || answer.send(()).unwrap_or_default());
            }
            Question::Remove { study, answer } => {
                self.take(ClusterEvent::Removed(study));
                let removed = self.leader.coordinator().is_removed(study);
                self.when_durable(move || answer.send(removed).unwrap_or_default());
            }
            Question::OrderMembers { order, answer } => {
                self.take(ClusterEvent::MembersOrdered(order));
                self.when_durable(move || answer.send(()).unwrap_or_default());
            }
            Question::SetUser { name, user, answer } => {
                self.take(ClusterEvent::UserSet { name, user });
                self.when_durable(move || answer.send(()).unwrap_or_default());
            }
            Question::DrainWarnings { node, answer } => {
                let _ = answer.send(self.leader.coordinator().drain_warnings(node));
            }
            Question::Drain { node, answer } => {
                let _ = answer.send(self.drain(node));
            }
            Question::Running(answer) => {
                let running = self.leader.coordinator().running();
                let _ = answer.send(running.map(|(id, attempt, at)| (id, *attempt, at)).collect());
            }
            Question::Lacking(answer) => {
                let ids = self.leader.coordinator().studies().map(|(id, _)| id);
                let lacking = ids.map(|id| {
                    let coordinator = self.leader.coordinator();
                    let copies = coordinator.data_lacking(id);
                    let nodes = coordinator.nodes_lacking(id);
                    (id, Lacking { copies: copies as u64, nodes: nodes as u64 })
                });
                let _ = answer.send(lacking.collect());
            }
            Question::Causes(answer) => {
                let coordinator = self.leader.coordinator();
                let causes = coordinator.studies().map(|(id, _)| (id, coordinator.causes(id)));
                let _ = answer.send(causes.filter(|(_, causes)| !causes.is_empty()).collect());
            }
            Question::SlowNodes(answer) => {
                let coordinator = self.leader.coordinator();
                let slow = coordinator.studies().map(|(id, _)| (id, coordinator.slow_nodes(id)));
                let _ = answer.send(slow.filter(|(_, nodes)| !nodes.is_empty()).collect());
            }
            Question::Settle(answer) => {
                self.when_durable(move || answer.send(()).unwrap_or_default());
            }
            Question::Traffic(answer) => drop(answer.send(self.leader.moved().clone())),
        }
    }

    fn submit(
        &mut self,
        creation: Box<Creation>,
        priority: u32,
        held: Vec<Found>,
        answer: Answered<Submitted>,
    ) {
        if let Some((study, fingerprint)) = self.leader.coordinator().named(&creation.spec.name) {
            let same = fingerprint == creation.fingerprint;
            // Its data may have been lost, and the submitter has uploaded it again.
            let held = if same { held } else { Vec::new() };
            for (node, blob, stamp) in held {
                self.take(ClusterEvent::Arrived { node, blob, stamp });
            }
            // The existing study may not be durable yet.
            let known = if same { Submitted::Known(study) } else { Submitted::NameTaken };
            return self.when_durable(move || drop(answer.send(known)));
        }
        for (node, blob, stamp) in held {
            self.take(ClusterEvent::Arrived { node, blob, stamp });
        }
        let manifest = &creation.manifest;
        let missing = self.leader.coordinator().data_missing(manifest);
        if missing > 0 {
            let _ = answer.send(Submitted::DataMissing(missing));
            return;
        }
        let placement = self.leader.coordinator().plan_study(&creation);
        let study = self.leader.coordinator().next_study();
        self.take(ClusterEvent::Created { creation, placement, priority });
        self.when_durable(move || drop(answer.send(Submitted::Begun(study))));
    }

    /// Starts draining a node. Returns `false` if there is no such node.
    fn drain(&mut self, node: NodeId) -> bool {
        let now = self.clock.now();
        let life = self.leader.reachability().life(node);
        let name = life.map(|life| life.name.to_string()).unwrap_or_default();
        let known = self.leader.drain(now, node);
        if known {
            let drained = Happening::NodeDrained { name };
            self.handle(now, ClusterEvent::Happened(drained, self.author.clone()));
        }
        known
    }

    /// Handles the deferred requests, if all nodes have reported by now.
    pub(super) fn answer_early_questions(&mut self) {
        if !self.early.is_empty() && !self.is_early() {
            for question in std::mem::take(&mut self.early) {
                self.asked(question);
            }
        }
    }

    /// Whether a live node has yet to report to this new leader. After [`REPORTS_WAIT`] such a node
    /// is assumed to be unreachable.
    fn is_early(&self) -> bool {
        let known = |id: NodeId| self.leader.reachability().life(id).is_some();
        let alive = |listing: &Listing| listing.presence == Presence::Alive;
        let silent = |listing: &Listing| listing.id().is_some_and(|id| !known(id));
        let young = self.began.elapsed() < REPORTS_WAIT;
        young && self.directory.all().iter().any(|listing| alive(listing) && silent(listing))
    }

    /// Passes an event to a study. Replies `false` if the study has ended and cannot take it.
    fn tell(&mut self, study: StudyId, event: Event, answer: Answered<bool>) {
        let mut studies = self.leader.coordinator().studies();
        let known = studies.find(|(id, _)| *id == study);
        let open = known.is_some_and(|(_, study)| match study.phase {
            Phase::Ended(Conclusion::Cancelled) => false,
            Phase::Ended(_) => event.wants_more(),
            Phase::Running | Phase::Paused(_) => true,
        });
        drop(studies);
        if open {
            self.take(ClusterEvent::Study { study, event });
        }
        self.when_durable(move || {
            let _ = answer.send(open);
        });
    }

    /// Calls `answer` as soon as everything decided so far is durable.
    fn when_durable(&mut self, answer: impl FnOnce() + Send + 'static) {
        let ticket = self.leader.coordinator().newest_ticket();
        if self.leader.coordinator().is_durable() {
            answer();
        } else {
            self.waiting.push((ticket, Box::new(answer)));
        }
    }
}
