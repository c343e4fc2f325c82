//! Writes the event log. Repeated events are rate-limited and counted, so that they do not evict
//! everything else from the log.

use super::{ClusterEvent, Coordinator};
use crate::cluster::diary::{Absence, Author, Diary, Entry, Happening, MemberChange};
use crate::cluster::record::{ClusterRecord, StudyId};
use crate::deadlines::Deadlines;
use crate::engine::Event;
use crate::ids::{Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Within this window, only the first [`NOTED_MAX`] events of a topic get their own entries.
const WINDOW_MILLIS: u64 = 600_000;
const NOTED_MAX: u32 = 3;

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
}

impl Topic {
    fn of(what: &Happening) -> Option<Self> {
        match what {
            Happening::NodeJoined { node, .. } => Some(Topic::Joined(*node)),
            Happening::NodeLeft { node, .. } => Some(Topic::Left(*node)),
            Happening::LeaderElected { .. } => Some(Topic::Elected),
            Happening::DataMoved { study } => Some(Topic::Data(checksum(&[study]))),
            Happening::NodeQuarantined { study, name, .. }
            | Happening::NodeReadmitted { study, name }
            | Happening::NodeSlow { study, name, .. } => {
                Some(Topic::Excluded(checksum(&[study, name, what.kind()])))
            }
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
struct Lately {
    since: Moment,
    noted: u32,
    /// The number of suppressed events and, below, the last of them.
    held: u32,
    last: Option<(Moment, Happening)>,
}

/// The state needed to write the event log.
#[derive(Debug, Default)]
pub(super) struct Notes {
    next: u64,
    /// The nodes that are present according to the event log, with incarnation and name.
    present: BTreeMap<NodeId, (u64, String)>,
    topics: BTreeMap<Topic, Lately>,
    /// When each topic's summary of suppressed events is due.
    due: Deadlines<Topic>,
    /// The last known set of voters.
    voters: Option<BTreeSet<NodeId>>,
    /// When nodes that have not reported to this leader are logged as gone.
    missing_at: Option<Moment>,
}

impl Notes {
    /// Continues the event log of an earlier leader.
    pub(super) fn new(diary: &Diary, now: Moment) -> Self {
        let present = diary.present().clone();
        let missing_at = (!present.is_empty()).then_some(Moment(now.0 + REPORT_MILLIS));
        let mut notes = Self { next: diary.next_number(), present, missing_at, ..Self::default() };
        let lately = diary.entries_from(0).rev();
        for entry in lately.take_while(|entry| now.millis_since(entry.at) < WINDOW_MILLIS) {
            if let Some(topic) = Topic::of(&entry.what) {
                let lately = notes.topics.entry(topic).or_default();
                (lately.since, lately.noted) = (entry.at, lately.noted + 1);
            }
        }
        notes
    }

    /// When the next time-triggered entry is due.
    pub(super) fn next(&self) -> Option<Moment> {
        [self.due.next(), self.missing_at].into_iter().flatten().min()
    }

    /// The entry for an event, or `None` if it is suppressed.
    fn note(&mut self, now: Moment, what: Happening, by: Option<Author>) -> Option<Entry> {
        if let Some(topic) = Topic::of(&what) {
            if self.topics.len() > TOPICS_MAX {
                let recent = |it: &Lately| now.millis_since(it.since) < WINDOW_MILLIS;
                self.topics.retain(|_, lately| lately.held > 0 || recent(lately));
            }
            let lately = self.topics.entry(topic).or_default();
            if lately.held == 0 && now.millis_since(lately.since) >= WINDOW_MILLIS {
                *lately = Lately { since: now, ..Lately::default() };
            }
            if lately.noted >= NOTED_MAX {
                lately.held += 1;
                lately.last = Some((now, what));
                self.due.set(topic, Moment(lately.since.0 + WINDOW_MILLIS));
                return None;
            }
            lately.noted += 1;
        }
        Some(self.entry(now, what, by, 0))
    }

    fn entry(&mut self, at: Moment, what: Happening, by: Option<Author>, repeats: u32) -> Entry {
        self.next += 1;
        Entry { number: self.next - 1, at, what, by, repeats }
    }

    /// The next due entry that summarises suppressed events.
    fn next_repetition(&mut self, now: Moment) -> Option<Entry> {
        let topic = self.due.pop_due(now)?;
        let lately = self.topics.get_mut(&topic)?;
        let held = lately.held;
        let last = lately.last.take();
        // Assume that the repetition continues, so the next window gets only a summary.
        *lately = Lately { since: now, noted: NOTED_MAX, held: 0, last: None };
        let (at, what) = last?;
        Some(self.entry(at, what, None, held - 1))
    }
}

/// A user's action and its author.
pub(super) type Deed = Option<(Happening, Author)>;

impl Coordinator {
    /// Unwraps a user's request into the inner event and the action to log.
    pub(super) fn split(&self, event: ClusterEvent) -> (ClusterEvent, Deed) {
        match event {
            ClusterEvent::Asked { by, event } => {
                let deed = self.deed(&event).map(|deed| (deed, by));
                (*event, deed)
            }
            event => (event, None),
        }
    }

    fn deed(&self, event: &ClusterEvent) -> Option<Happening> {
        let name = |id: &StudyId| Some(self.studies.get(*id)?.study().creation.spec.name.clone());
        Some(match event {
            ClusterEvent::Created { creation, .. } => {
                Happening::StudySubmitted { study: creation.spec.name.clone() }
            }
            ClusterEvent::Study { study, event } => {
                let study = name(study)?;
                match event.bare() {
                    Event::PauseRequested => Happening::StudyPaused { study },
                    Event::ResumeRequested => Happening::StudyResumed { study },
                    Event::CancelRequested => Happening::StudyCancelled { study },
                    Event::ConfigWanted(..) | Event::RetryWanted(_) => {
                        Happening::StudyEnqueued { study }
                    }
                    Event::BudgetWanted(..) => Happening::StudyExtended { study },
                    _ => return None,
                }
            }
            ClusterEvent::Prioritised { study, priority } => {
                Happening::StudyPrioritised { study: name(study)?, priority: *priority }
            }
            ClusterEvent::Labelled { study, .. } => {
                Happening::StudyLabelled { study: name(study)? }
            }
            ClusterEvent::UserSet { name, user } => {
                Happening::UserChanged { name: name.clone(), rights: user.map(|user| user.rights) }
            }
            ClusterEvent::Removed(study) => Happening::StudyDeleted { study: name(study)? },
            _ => return None,
        })
    }

    /// Logs a user's action, if it had an effect.
    pub(super) fn note_deed(&mut self, deed: Deed) {
        if let Some((what, by)) = deed.filter(|_| !self.decided.is_empty()) {
            self.note(what, Some(by));
        }
    }

    /// Logs promotions and demotions of voters.
    pub(super) fn note_voters(&mut self, voters: BTreeSet<NodeId>) {
        let before = self.notes.voters.replace(voters.clone()).unwrap_or_else(|| voters.clone());
        let promoted = voters.difference(&before).map(|node| (*node, MemberChange::Promoted));
        let demoted = before.difference(&voters).map(|node| (*node, MemberChange::Demoted));
        for (node, change) in promoted.chain(demoted) {
            let name = self.names.get(&node).cloned().unwrap_or_else(|| node.0.to_string());
            self.note(Happening::MemberChanged { name, change }, None);
        }
    }

    /// Logs an event, unless it is a duplicate or rate-limited.
    pub(super) fn note(&mut self, mut what: Happening, by: Option<Author>) {
        match &mut what {
            Happening::NodeJoined { node, boot, name } => {
                let here = (*boot, name.clone());
                if self.notes.present.get(node) == Some(&here) {
                    return;
                }
                self.notes.present.insert(*node, here);
            }
            Happening::NodeLeft { node, boot, why, .. } => {
                if self.notes.present.get(node).is_none_or(|(known, _)| known != boot) {
                    return;
                }
                self.notes.present.remove(node);
                if self.hosts.get(*node).is_some_and(|host| host.draining) {
                    *why = Absence::Drained;
                }
            }
            _ => {}
        }
        let entry = self.notes.note(self.now, what, by);
        self.decided.extend(entry.map(ClusterRecord::Noted));
    }

    /// Records that a study's webhook was notified, and logs a failed delivery.
    pub(super) fn told(&mut self, study: StudyId, records: u64, why: Option<String>) {
        let Some(name) = self.studies.get(study).map(|it| it.study().creation.spec.name.clone())
        else {
            return;
        };
        self.decided.push(ClusterRecord::Told { study, records });
        if let Some(why) = why {
            self.note(Happening::StudyNotTold { study: name, why }, None);
        }
    }

    /// Logs summaries of suppressed events, and the nodes that left while there was no leader.
    pub(super) fn note_repetitions(&mut self) {
        if self.notes.missing_at.take_if(|at| *at <= self.now).is_some() {
            let mut missing = self.notes.present.clone();
            missing.retain(|node, _| !self.hosts.contains(*node));
            for (node, (boot, name)) in missing {
                self.note(Happening::NodeLeft { node, boot, name, why: Absence::Silent }, None);
            }
        }
        while let Some(entry) = self.notes.next_repetition(self.now) {
            self.decided.push(ClusterRecord::Noted(entry));
        }
    }
}
