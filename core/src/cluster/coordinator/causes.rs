//! Diagnoses stalled studies from the coordinator's current state.

use super::Coordinator;
use super::host::Host;
use super::led_study::LedStudy;
use crate::cluster::cause::Cause;
use crate::cluster::record::{StudyId, Wanted};
use crate::engine::Engine;
use crate::ids::{Digest, NodeId, PartitionId};
use crate::record::Pause;
use crate::study::Phase;
use crate::unit::Step;
use std::collections::{BTreeMap, BTreeSet};

/// No cause is reported this early in a term, because nodes have yet to report.
const REPORTS_MILLIS: u64 = 3_000;

/// The minimum time without progress before a study counts as stalled, however short its units are.
const PATIENCE_MILLIS_MIN: u64 = 3_000;

/// A study counts as stalled after this many typical unit durations without a result.
const PATIENCE: u64 = 3;

/// The number of consecutive losses at which a unit is reported.
const LOSSES_MIN: u32 = 3;

impl Coordinator {
    /// Why a study is stalled, most certain cause first. Empty if it is making progress, has ended,
    /// or was paused by a user.
    pub fn causes(&self, id: StudyId) -> Vec<Cause> {
        let Some(study) = self.studies.live_one(id) else { return Vec::new() };
        let Some(engine) = study.engine() else { return Vec::new() };
        let rests = study.wanted != Wanted::Running
            || matches!(study.study().phase, Phase::Paused(Pause::Requested) | Phase::Ended(_));
        if rests || self.now.millis_since(self.began) < REPORTS_MILLIS {
            return Vec::new();
        }
        let mates: Vec<(NodeId, &Host)> =
            self.hosts.iter().filter(|(_, host)| study.suits(host)).collect();
        if mates.is_empty() {
            let class = study.class();
            let others = self.hosts.iter().count();
            return vec![Cause::NoNodeOfClass { class, others }];
        }
        if !mates.iter().any(|(_, host)| study.fits_on(host)) {
            return vec![Cause::NoResources];
        }
        let mut causes = self.lost_data(study);
        let patience = (PATIENCE * engine.unit_millis()).max(PATIENCE_MILLIS_MIN);
        if self.now.millis_since(engine.progressed()) < patience {
            return causes;
        }
        causes.extend(self.data_without_room(study, &mates));
        causes.extend(self.want_of_space(engine));
        if causes.is_empty() && engine.running_len() == 0 && !study.quarantined.is_empty() {
            causes.push(Cause::Quarantined {
                nodes: self.names_of(study.quarantined.iter().copied()),
            });
        }
        if causes.is_empty() && engine.running_len() == 0 {
            causes.extend(self.want_of_slots(id, study, &mates));
        }
        let lost = engine.most_lost().filter(|(_, losses)| *losses >= LOSSES_MIN);
        causes.extend(lost.map(|(trial, losses)| Cause::UnitsLost { trial, losses }));
        if causes.is_empty() {
            causes.extend(self.slow_unit(engine));
        }
        causes
    }

    pub(super) fn name(&self, node: NodeId) -> String {
        self.names.get(&node).cloned().unwrap_or_else(|| node.0.to_string())
    }

    fn names_of(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<String> {
        nodes.into_iter().map(|node| self.name(node)).collect()
    }

    /// Each data blob of a study: its step, digest, size, and the nodes that should hold it.
    fn needed_data(study: &LedStudy) -> Vec<(Step, Digest, u64, BTreeSet<NodeId>)> {
        let manifest = &study.study().creation.manifest;
        let none = Vec::new();
        let partitions = (0..study.study().partitions()).map(|at| {
            let holders = study.placement.get(at as usize).unwrap_or(&none);
            (Step::Train(PartitionId(at)), holders.iter().copied().collect::<BTreeSet<_>>())
        });
        let all = study.placement.iter().flatten().copied().collect();
        let steps = partitions.chain([(Step::Validate, all)]);
        let blobs = |(step, holders): (Step, BTreeSet<NodeId>)| {
            manifest.blobs_of(step).map(move |it| (step, it.digest, it.bytes, holders.clone()))
        };
        steps.flat_map(blobs).collect()
    }

    /// Whether a study is paused because none of this data's holders can read it. Apparent copies
    /// on other nodes must be corrupt, or they would have been replicated by now.
    fn waits_for(study: &LedStudy, step: Step) -> bool {
        let paused = matches!(study.study().phase, Phase::Paused(Pause::DataLost(_)));
        paused && study.engine().is_some_and(|engine| engine.view().holders_len(step) == 0)
    }

    /// Like [`Coordinator::holders`], but empty if a study is paused because no copy is readable.
    pub fn readers(&self, blob: &Digest) -> Vec<NodeId> {
        let waits = |study: &LedStudy| {
            if !matches!(study.study().phase, Phase::Paused(Pause::DataLost(_))) {
                return false;
            }
            let mut needed = Self::needed_data(study).into_iter();
            needed.any(|(step, digest, ..)| digest == *blob && Self::waits_for(study, step))
        };
        let in_vain = self.studies.live().any(|(_, study)| study.has_data(blob) && waits(study));
        if in_vain { Vec::new() } else { self.holders(blob) }
    }

    /// Data without a readable copy, grouped by its former holders.
    fn lost_data(&self, study: &LedStudy) -> Vec<Cause> {
        let mut lost: BTreeMap<BTreeSet<NodeId>, Vec<String>> = BTreeMap::new();
        for (step, blob, _, mut holders) in Self::needed_data(study) {
            if self.is_download_pending(&blob) {
                continue;
            }
            let mates = |(_, host): (NodeId, &Host)| study.suits(host);
            let unread = || Self::waits_for(study, step) && self.hosts.holders(&blob).any(mates);
            if self.hosts.holders(&blob).next().is_none() || unread() {
                holders.extend(self.hosts.holders(&blob).map(|(node, _)| node));
                let name = study.manifest().describe(step, |it| it.digest == blob);
                lost.entry(holders).or_default().push(name);
            }
        }
        let cause = |(holders, data): (BTreeSet<NodeId>, Vec<String>)| {
            let (there, away): (Vec<NodeId>, Vec<NodeId>) =
                holders.into_iter().partition(|node| self.hosts.contains(*node));
            Cause::DataLost { data, there: self.names_of(there), away: self.names_of(away) }
        };
        lost.into_iter().map(cause).collect()
    }

    /// Data that is only on incompatible nodes, and too large for every compatible one.
    fn data_without_room(&self, study: &LedStudy, mates: &[(NodeId, &Host)]) -> Option<Cause> {
        let room = mates.iter().map(|(_, host)| host.room).max().unwrap_or_default();
        let stuck = |blob: &Digest, bytes: u64| {
            let mut holders = self.hosts.holders(blob).peekable();
            bytes > room && holders.peek().is_some() && holders.all(|(_, host)| !study.suits(host))
        };
        let mut needed = Self::needed_data(study).into_iter();
        let (step, _, bytes, _) = needed.find(|(_, blob, bytes, _)| stuck(blob, *bytes))?;
        Some(Cause::NoRoomForData { data: step.to_string(), bytes, room })
    }

    fn want_of_space(&self, engine: &Engine) -> Option<Cause> {
        let (nodes, said) = engine.full_nodes()?;
        Some(Cause::NoSpace { nodes: self.names_of(nodes), said: said.to_owned() })
    }

    /// Why nothing is running: no node accepts units, or other studies occupy all slots.
    fn want_of_slots(
        &self,
        id: StudyId,
        study: &LedStudy,
        mates: &[(NodeId, &Host)],
    ) -> Option<Cause> {
        let open = |host: &Host| !host.draining && !host.suspected && host.slots > 0;
        let slots: u32 = mates.iter().filter(|(_, host)| open(host)).map(|(_, it)| it.slots).sum();
        if slots == 0 {
            let draining = mates.iter().filter(|(_, host)| host.draining).map(|(id, _)| *id);
            let silent = mates.iter().filter(|(_, host)| host.suspected && !host.draining);
            let draining = self.names_of(draining);
            let silent = self.names_of(silent.map(|(id, _)| *id));
            return Some(Cause::NoOpenNode { draining, silent });
        }
        let is_mate = |node: NodeId| mates.iter().any(|(id, _)| *id == node);
        let taken = self.slots.iter().filter(|(slot, _)| is_mate(slot.node));
        let taken: Vec<StudyId> = taken.map(|(_, other)| *other).collect();
        if taken.len() < slots as usize {
            return None;
        }
        let others: BTreeSet<StudyId> = taken.into_iter().filter(|other| *other != id).collect();
        let others = others.into_iter().filter_map(|other| self.studies.get(other));
        let told = |study: &LedStudy| (study.study().creation.spec.name.clone(), study.priority);
        let (name, priority) = told(study);
        Some(Cause::NoFreeSlot { study: name, priority, others: others.map(told).collect() })
    }

    fn slow_unit(&self, engine: &Engine) -> Option<Cause> {
        let (attempt, since, usual_millis) = engine.longest()?;
        let millis = self.now.millis_since(since);
        let unit = attempt.unit;
        let node = self.name(attempt.slot.node);
        let slow = millis > PATIENCE * usual_millis;
        slow.then_some(Cause::SlowUnit { unit, node, millis, usual_millis })
    }
}

/// The cause to report if there is no quorum. `voters` lists each voter's name and whether it is
/// reachable.
pub fn want_of_majority(voters: &[(String, bool)]) -> Option<Cause> {
    let missing = voters.iter().filter(|(_, heard)| !heard).map(|(name, _)| name.clone());
    let missing: Vec<String> = missing.collect();
    let lacks = (voters.len() - missing.len()) * 2 <= voters.len();
    (lacks && !voters.is_empty()).then_some(Cause::NoMajority { voters: voters.len(), missing })
}
