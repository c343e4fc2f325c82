//! Writes the event log. Repeated events are rate-limited and counted, so that they do not evict
//! everything else from the log.

use super::{ClusterEvent, Coordinator};
use crate::cluster::event_log::{
    Author, EventKind, EventLog, EventLogEntry, LeaveReason, MemberChange,
};
use crate::cluster::record::{ClusterRecord, StudyId};
use crate::deadlines::Deadlines;
use crate::engine::Event;
use crate::ids::{NodeId, Timestamp};
use crate::record::Steering;
use std::collections::{BTreeMap, BTreeSet};

/// Within this window, only the first [`ENTRIES_PER_WINDOW_MAX`] events of a topic get their own entries.
const WINDOW_MILLIS: u64 = 600_000;
const ENTRIES_PER_WINDOW_MAX: u32 = 3;

/// How long a node that was present under the previous leader may take to report to this one.
const REPORT_MILLIS: u64 = 15_000;

/// Above this number of topics, stale ones are pruned.
const TOPICS_MAX: usize = 1_024;

/// The key by which repeated events are rate-limited.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Topic {
    Joined(NodeId),
    Left(NodeId),
    Elected,
    Excluded(u32),
    Data(u32),
    Mirror(bool),
    Preempted(u32),
}

impl Topic {
    fn of(event: &EventKind) -> Option<Self> {
        match event {
            EventKind::NodeJoined { node, .. } => Some(Topic::Joined(*node)),
            EventKind::NodeLeft { node, .. } => Some(Topic::Left(*node)),
            EventKind::LeaderElected { .. } => Some(Topic::Elected),
            EventKind::DataMoved { study } => Some(Topic::Data(checksum(&[study]))),
            EventKind::NodeQuarantined { study, name, .. }
            | EventKind::NodeReadmitted { study, name }
            | EventKind::NodeSlow { study, name, .. }
            | EventKind::CopyCorrupt { study, name, .. } => {
                Some(Topic::Excluded(checksum(&[study, name, event.kind()])))
            }
            EventKind::MirrorChanged { problem } => Some(Topic::Mirror(problem.is_some())),
            EventKind::TrialPreempted { study, .. } => Some(Topic::Preempted(checksum(&[study]))),
            // User actions are rare and all matter, so they are never suppressed.
            _ => None,
        }
    }
}

/// A hash collision is harmless: the two topics then share a rate limit.
fn checksum(names: &[&str]) -> u32 {
    let bytes = names.iter().flat_map(|name| name.bytes());
    bytes.fold(0, |sum: u32, byte| sum.wrapping_mul(31).wrapping_add(byte.into()))
}

/// A topic's counters in its current window.
#[derive(Debug, Default)]
struct RateWindow {
    since: Timestamp,
    logged: u32,
    /// The number of suppressed events and, below, the last of them.
    suppressed: u32,
    last_suppressed: Option<(Timestamp, EventKind)>,
}

/// The state needed to write the event log.
#[derive(Debug, Default)]
pub(super) struct EventRecorder {
    next_number: u64,
    /// The nodes that are present according to the event log, with incarnation and name.
    present: BTreeMap<NodeId, (u64, String)>,
    topics: BTreeMap<Topic, RateWindow>,
    /// When each topic's summary of suppressed events is due.
    due: Deadlines<Topic>,
    /// The last known set of voters.
    voters: Option<BTreeSet<NodeId>>,
    /// When nodes that have not reported to this leader are logged as gone.
    missing_at: Option<Timestamp>,
}

impl EventRecorder {
    /// Continues the event log of an earlier leader.
    pub(super) fn new(event_log: &EventLog, now: Timestamp) -> Self {
        let present = event_log.present().clone();
        let missing_at = (!present.is_empty()).then_some(Timestamp(now.0 + REPORT_MILLIS));
        let mut notes =
            Self { next_number: event_log.next_number(), present, missing_at, ..Self::default() };
        let newest_first = event_log.entries_from(0).rev();
        for entry in newest_first.take_while(|entry| now.millis_since(entry.at) < WINDOW_MILLIS) {
            if let Some(topic) = Topic::of(&entry.what) {
                let window = notes.topics.entry(topic).or_default();
                (window.since, window.logged) = (entry.at, window.logged + 1);
            }
        }
        notes
    }

    /// When the next time-triggered entry is due.
    pub(super) fn next_deadline(&self) -> Option<Timestamp> {
        [self.due.next(), self.missing_at].into_iter().flatten().min()
    }

    /// The entry for an event, or `None` if it is suppressed.
    fn record(
        &mut self,
        now: Timestamp,
        what: EventKind,
        by: Option<Author>,
    ) -> Option<EventLogEntry> {
        if let Some(topic) = Topic::of(&what) {
            if self.topics.len() > TOPICS_MAX {
                let recent = |window: &RateWindow| now.millis_since(window.since) < WINDOW_MILLIS;
                self.topics.retain(|_, window| window.suppressed > 0 || recent(window));
            }
            let window = self.topics.entry(topic).or_default();
            if window.suppressed == 0 && now.millis_since(window.since) >= WINDOW_MILLIS {
                *window = RateWindow { since: now, ..RateWindow::default() };
            }
            if window.logged >= ENTRIES_PER_WINDOW_MAX {
                window.suppressed += 1;
                window.last_suppressed = Some((now, what));
                self.due.set(topic, Timestamp(window.since.0 + WINDOW_MILLIS));
                return None;
            }
            window.logged += 1;
        }
        Some(self.entry(now, what, by, 0))
    }

    fn entry(
        &mut self,
        at: Timestamp,
        what: EventKind,
        by: Option<Author>,
        repeats: u32,
    ) -> EventLogEntry {
        self.next_number += 1;
        EventLogEntry { number: self.next_number - 1, at, what, by, repeats }
    }

    /// The next due entry that summarises suppressed events.
    fn next_summary(&mut self, now: Timestamp) -> Option<EventLogEntry> {
        let topic = self.due.pop_due(now)?;
        let window = self.topics.get_mut(&topic)?;
        let suppressed = window.suppressed;
        let last = window.last_suppressed.take();
        // Assume that the repetition continues, so the next window gets only a summary.
        *window = RateWindow {
            since: now,
            logged: ENTRIES_PER_WINDOW_MAX,
            suppressed: 0,
            last_suppressed: None,
        };
        let (at, what) = last?;
        Some(self.entry(at, what, None, suppressed - 1))
    }
}

/// A user's action and its author.
pub(super) type UserAction = Option<(EventKind, Author)>;

impl Coordinator {
    /// Unwraps a user's request into the inner event and the action to log.
    pub(super) fn unwrap_request(&self, event: ClusterEvent) -> (ClusterEvent, UserAction) {
        match event {
            ClusterEvent::Asked { by, event } => {
                let action = self.describe_action(&event).map(|action| (action, by));
                (*event, action)
            }
            event => (event, None),
        }
    }

    fn describe_action(&self, event: &ClusterEvent) -> Option<EventKind> {
        let name = |id: &StudyId| Some(self.studies.get(*id)?.study().creation.spec.name.clone());
        Some(match event {
            ClusterEvent::Created { creation, .. } => {
                EventKind::StudySubmitted { study: creation.spec.name.clone() }
            }
            ClusterEvent::Study { study, event } => {
                let study = name(study)?;
                match event.bare() {
                    Event::PauseRequested => EventKind::StudyPaused { study },
                    Event::ResumeRequested => EventKind::StudyResumed { study },
                    Event::CancelRequested => EventKind::StudyCancelled { study },
                    Event::ConfigRequested(..) | Event::RetryRequested(_) => {
                        EventKind::StudyEnqueued { study }
                    }
                    Event::RevisionRequested(_) => EventKind::StudySubmitted { study },
                    Event::BudgetRequested(..) => EventKind::StudyExtended { study },
                    Event::SteeringRequested(_, Steering::Clone { .. }) => {
                        EventKind::StudyEnqueued { study }
                    }
                    Event::SteeringRequested(_, Steering::Extend { .. }) => {
                        EventKind::StudyExtended { study }
                    }
                    Event::SteeringRequested(..) => EventKind::StudyLabelled { study },
                    _ => return None,
                }
            }
            ClusterEvent::Prioritised { study, priority } => {
                EventKind::StudyPrioritised { study: name(study)?, priority: *priority }
            }
            ClusterEvent::Labelled { study, .. } => {
                EventKind::StudyLabelled { study: name(study)? }
            }
            ClusterEvent::UserSet { name, user } => {
                EventKind::UserChanged { name: name.clone(), role: user.map(|user| user.role) }
            }
            ClusterEvent::Cleaned(study) => EventKind::StudyCleaned { study: name(study)? },
            ClusterEvent::Removed(study) => EventKind::StudyDeleted { study: name(study)? },
            _ => return None,
        })
    }

    /// Logs a user's action, if it had an effect.
    pub(super) fn log_action(&mut self, action: UserAction) {
        if let Some((what, by)) = action
            && self.batches.has_unflushed()
        {
            self.log_event(what, Some(by));
        }
    }

    /// Logs promotions and demotions of voters.
    pub(super) fn log_voter_changes(&mut self, voters: BTreeSet<NodeId>) {
        let before =
            self.event_recorder.voters.replace(voters.clone()).unwrap_or_else(|| voters.clone());
        let promoted = voters.difference(&before).map(|node| (*node, MemberChange::Promoted));
        let demoted = before.difference(&voters).map(|node| (*node, MemberChange::Demoted));
        for (node, change) in promoted.chain(demoted) {
            let name = self.names.get(&node).cloned().unwrap_or_else(|| node.0.to_string());
            self.log_event(EventKind::MemberChanged { name, change }, None);
        }
    }

    /// Whether the event log has this node as joined, and not yet as gone.
    pub(in crate::cluster) fn is_logged_as_present(&self, node: NodeId) -> bool {
        self.event_recorder.present.contains_key(&node)
    }

    /// Logs an event, unless it is a duplicate or rate-limited.
    pub(super) fn log_event(&mut self, event: EventKind, by: Option<Author>) {
        match &event {
            EventKind::NodeJoined { node, incarnation_number: incarnation, name } => {
                let here = (*incarnation, name.clone());
                if self.event_recorder.present.get(node) == Some(&here) {
                    return;
                }
                // After a restore, a name comes back with another identity. Its former one has left before that.
                self.log_silent_nodes(|other, own| other != *node && own == name);
                self.event_recorder.present.insert(*node, here);
            }
            EventKind::NodeLeft { node, incarnation_number: incarnation, .. } => {
                if self
                    .event_recorder
                    .present
                    .get(node)
                    .is_none_or(|(known, _)| known != incarnation)
                {
                    return;
                }
                self.event_recorder.present.remove(node);
            }
            _ => {}
        }
        if let Some(entry) = self.event_recorder.record(self.now, event, by) {
            self.batches.push(ClusterRecord::Logged(entry));
        }
    }

    /// Records that a study's webhook was notified, and logs a failed delivery.
    pub(super) fn record_notification(
        &mut self,
        study: StudyId,
        records: u64,
        why: Option<String>,
    ) {
        let Some(name) =
            self.studies.get(study).map(|managed| managed.study().creation.spec.name.clone())
        else {
            return;
        };
        self.batches.push(ClusterRecord::Notified { study, records });
        if let Some(why) = why {
            self.log_event(EventKind::WebhookFailed { study: name, why }, None);
        }
    }

    /// Logs as gone those of these nodes that the event log has as present, and this leader does not know.
    fn log_silent_nodes(&mut self, is_meant: impl Fn(NodeId, &str) -> bool) {
        let present = self.event_recorder.present.iter();
        let silent =
            present.filter(|(id, (_, name))| is_meant(**id, name) && !self.hosts.contains(**id));
        for (node, (incarnation_number, name)) in
            silent.map(|(id, it)| (*id, it.clone())).collect::<Vec<_>>()
        {
            self.log_event(
                EventKind::NodeLeft { node, incarnation_number, name, why: LeaveReason::Silent },
                None,
            );
        }
    }

    /// Logs summaries of suppressed events, and the nodes that left while there was no leader.
    pub(super) fn log_due_entries(&mut self) {
        if self.event_recorder.missing_at.take_if(|at| *at <= self.now).is_some() {
            self.log_silent_nodes(|_, _| true);
        }
        while let Some(entry) = self.event_recorder.next_summary(self.now) {
            self.batches.push(ClusterRecord::Logged(entry));
        }
    }
}
