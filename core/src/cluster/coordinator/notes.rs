//! What of all that happens becomes an entry of the diary. Something that happens again and again
//! is counted: it must not drive everything else out of the diary.

use super::{ClusterEvent, Coordinator};
use crate::cluster::diary::{Absence, Author, Diary, Entry, Happening, MemberChange};
use crate::cluster::record::{ClusterRecord, StudyId};
use crate::deadlines::Deadlines;
use crate::engine::Event;
use crate::ids::{Moment, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// Of the same thing only the first [`NOTED_MAX`] within this time get entries of their own.
const WINDOW_MILLIS: u64 = 600_000;
const NOTED_MAX: u32 = 3;

/// A node that was there under the last leader may take so long to report to this one.
const REPORT_MILLIS: u64 = 15_000;

/// How many topics are remembered at least.
const TOPICS_MAX: usize = 1_024;

/// What can happen again and again.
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
            // People do not flood a diary, and every one of their orders counts.
            _ => None,
        }
    }
}

/// Two things that share a topic are only noted more rarely.
fn checksum(names: &[&str]) -> u32 {
    let bytes = names.iter().flat_map(|name| name.bytes());
    bytes.fold(0, |sum: u32, byte| sum.wrapping_mul(31).wrapping_add(byte.into()))
}

/// What has happened of a topic in its present window.
#[derive(Debug, Default)]
struct Lately {
    since: Moment,
    noted: u32,
    /// What got no entry: how often, when last, and what that was.
    held: u32,
    last: Option<(Moment, Happening)>,
}

/// What the coordinator needs to know to write a diary.
#[derive(Debug, Default)]
pub(super) struct Notes {
    next: u64,
    /// The nodes that are there as far as the diary tells.
    present: BTreeMap<NodeId, (u64, String)>,
    topics: BTreeMap<Topic, Lately>,
    /// When it is told how often something happened that got no entries.
    due: Deadlines<Topic>,
    /// Who votes, once that is told.
    voters: Option<BTreeSet<NodeId>>,
    /// When nodes count as gone that have never reported to this leader.
    missing_at: Option<Moment>,
}

impl Notes {
    /// Goes on with the diary of an earlier leader.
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

    /// The next moment at which time alone makes an entry.
    pub(super) fn next(&self) -> Option<Moment> {
        [self.due.next(), self.missing_at].into_iter().flatten().min()
    }

    /// The entry that something gets, if it gets one.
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

    /// The next entry that tells how often something happened.
    fn next_repetition(&mut self, now: Moment) -> Option<Entry> {
        let topic = self.due.pop_due(now)?;
        let lately = self.topics.get_mut(&topic)?;
        let (held, last) = (lately.held, lately.last.take());
        // It still goes on, as far as anybody knows: the next window has this one entry.
        *lately = Lately { since: now, noted: NOTED_MAX, held: 0, last: None };
        let (at, what) = last?;
        Some(self.entry(at, what, None, held - 1))
    }
}

/// What somebody asked for, and who.
pub(super) type Deed = Option<(Happening, Author)>;

impl Coordinator {
    /// Takes apart what somebody asks for: the event as such, and what the diary will tell of it.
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

    /// Notes what somebody asked for, if anything came of it.
    pub(super) fn note_deed(&mut self, deed: Deed) {
        if let Some((what, by)) = deed.filter(|_| !self.decided.is_empty()) {
            self.note(what, Some(by));
        }
    }

    /// Notes who votes now and did not before, and the reverse.
    pub(super) fn note_voters(&mut self, voters: BTreeSet<NodeId>) {
        let before = self.notes.voters.replace(voters.clone()).unwrap_or_else(|| voters.clone());
        let promoted = voters.difference(&before).map(|node| (*node, MemberChange::Promoted));
        let demoted = before.difference(&voters).map(|node| (*node, MemberChange::Demoted));
        for (node, change) in promoted.chain(demoted) {
            let name = self.names.get(&node).cloned().unwrap_or_else(|| node.0.to_string());
            self.note(Happening::MemberChanged { name, change }, None);
        }
    }

    /// Something has happened that the diary may tell.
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

    /// The address that a study names was told of it, or could not be.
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

    /// Tells how often something happened that got no entries, and of nodes that went while nobody
    /// led.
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
