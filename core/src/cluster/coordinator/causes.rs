//! Diagnoses stalled studies from the coordinator's current state.

use super::Coordinator;
use super::host::Host;
use super::managed_study::ManagedStudy;
use crate::cluster::cause::StallCause;
use crate::cluster::record::{DesiredState, StudyId};
use crate::engine::Engine;
use crate::ids::{Digest, NodeId, PartitionId, SlotId};
use crate::record::Pause;
use crate::study::Phase;
use crate::unit::UnitStep;
use std::collections::{BTreeMap, BTreeSet};

/// No cause is reported this early in a term, because nodes have yet to report.
const TERM_GRACE_MILLIS: u64 = 3_000;

/// The minimum time without progress before a study counts as stalled, however short its units are.
const STALL_MILLIS_MIN: u64 = 3_000;

/// A study counts as stalled after this many typical unit durations without a result.
const STALL_FACTOR: u64 = 3;

/// The number of consecutive losses at which a unit is reported.
const LOSSES_MIN: u32 = 3;

impl Coordinator {
    /// Why a study is stalled, most certain cause first. Empty if it is making progress, has ended,
    /// or was paused by a user.
    pub fn causes(&self, id: StudyId) -> Vec<StallCause> {
        let Some(study) = self.studies.get_live(id) else { return Vec::new() };
        let Some(engine) = study.engine() else { return Vec::new() };
        let is_stopped = study.desired_state != DesiredState::Running
            || matches!(study.study().phase, Phase::Paused(Pause::Requested) | Phase::Ended(_));
        if is_stopped || self.now.millis_since(self.term_started_at) < TERM_GRACE_MILLIS {
            return Vec::new();
        }
        if study.study().awaits_upgrade() && self.has_outdated_nodes {
            return vec![StallCause::OutdatedNodes];
        }
        let compatible: Vec<(NodeId, &Host)> =
            self.hosts.iter().filter(|(_, host)| study.is_compatible(host)).collect();
        if compatible.is_empty() {
            let class = study.class();
            let others = self.hosts.iter().count();
            return vec![StallCause::NoNodeOfClass { class, others }];
        }
        let spec = &study.study().creation.spec;
        if !compatible.iter().any(|(_, host)| host.has_labels_for(spec)) {
            return vec![StallCause::NoLabels {
                selector: spec.selector().cloned().unwrap_or_default(),
            }];
        }
        let compatible: Vec<_> =
            compatible.into_iter().filter(|(_, it)| it.has_labels_for(spec)).collect();
        if !compatible.iter().any(|(_, host)| study.fits_on(host)) {
            return vec![StallCause::NoResources];
        }
        let mut causes = self.lost_data(study);
        let stall_millis = (STALL_FACTOR * engine.unit_millis()).max(STALL_MILLIS_MIN);
        if self.now.millis_since(engine.progressed()) < stall_millis {
            return causes;
        }
        causes.extend(self.data_without_space(study, &compatible));
        causes.extend(self.no_space_cause(engine));
        if causes.is_empty() && engine.running_len() == 0 && !study.quarantined.is_empty() {
            causes.push(StallCause::Quarantined {
                nodes: self.node_names(study.quarantined.iter().copied()),
            });
        }
        if causes.is_empty() && engine.running_len() == 0 {
            causes.extend(self.no_slot_cause(id, study, &compatible));
        }
        let lost = engine.most_lost().filter(|(_, losses)| *losses >= LOSSES_MIN);
        causes.extend(lost.map(|(trial, losses)| StallCause::UnitsLost { trial, losses }));
        if causes.is_empty() {
            causes.extend(self.slow_unit(engine));
        }
        causes
    }

    pub(super) fn node_name(&self, node: NodeId) -> String {
        self.names.get(&node).cloned().unwrap_or_else(|| node.0.to_string())
    }

    fn node_names(&self, nodes: impl IntoIterator<Item = NodeId>) -> Vec<String> {
        nodes.into_iter().map(|node| self.node_name(node)).collect()
    }

    /// Each data blob of a study: its step, digest, size, and the nodes that should hold it.
    fn needed_data(study: &ManagedStudy) -> Vec<(UnitStep, Digest, u64, BTreeSet<NodeId>)> {
        let manifest = &study.study().creation.manifest;
        let none = Vec::new();
        let partitions = (0..study.study().partitions()).map(|index| {
            let holders = study.placement.get(index as usize).unwrap_or(&none);
            (UnitStep::Train(PartitionId(index)), holders.iter().copied().collect::<BTreeSet<_>>())
        });
        let all = study.placement.iter().flatten().copied().collect();
        let steps = partitions.chain([(UnitStep::Validate, all)]);
        let blobs = |(step, holders): (UnitStep, BTreeSet<NodeId>)| {
            manifest
                .blobs_of(step)
                .map(move |blob| (step, blob.digest, blob.bytes, holders.clone()))
        };
        steps.flat_map(blobs).collect()
    }

    /// Whether a study is paused because none of this data's holders can read it. Apparent copies
    /// on other nodes must be corrupt, or they would have been replicated by now.
    fn is_blocked_on(study: &ManagedStudy, step: UnitStep) -> bool {
        let paused = matches!(study.study().phase, Phase::Paused(Pause::DataLost(_)));
        paused && study.engine().is_some_and(|engine| engine.view().holders_len(step) == 0)
    }

    /// Like [`Coordinator::holders`], but empty if a study is paused because no copy is readable.
    pub fn readable_holders(&self, blob: &Digest) -> Vec<NodeId> {
        let is_blocked = |study: &ManagedStudy| {
            if !matches!(study.study().phase, Phase::Paused(Pause::DataLost(_))) {
                return false;
            }
            let mut needed = Self::needed_data(study).into_iter();
            needed.any(|(step, digest, ..)| digest == *blob && Self::is_blocked_on(study, step))
        };
        let is_unreadable =
            self.studies.live().any(|(_, study)| study.has_data(blob) && is_blocked(study));
        if is_unreadable { Vec::new() } else { self.holders(blob) }
    }

    /// Data without a readable copy, grouped by its former holders.
    fn lost_data(&self, study: &ManagedStudy) -> Vec<StallCause> {
        let mut lost: BTreeMap<BTreeSet<NodeId>, Vec<String>> = BTreeMap::new();
        for (step, blob, _, mut holders) in Self::needed_data(study) {
            if self.is_download_pending(&blob) || self.is_restore_pending(&blob) {
                continue;
            }
            let compatible = |(_, host): (NodeId, &Host)| study.is_compatible(host);
            let is_unreadable =
                || Self::is_blocked_on(study, step) && self.hosts.holders(&blob).any(compatible);
            if self.hosts.holders(&blob).next().is_none() || is_unreadable() {
                holders.extend(self.hosts.holders(&blob).map(|(node, _)| node));
                let name = study.manifest().describe(step, |candidate| candidate.digest == blob);
                lost.entry(holders).or_default().push(name);
            }
        }
        let cause = |(holders, data): (BTreeSet<NodeId>, Vec<String>)| {
            let (there, away): (Vec<NodeId>, Vec<NodeId>) =
                holders.into_iter().partition(|node| self.hosts.contains(*node));
            StallCause::DataLost {
                data,
                there: self.node_names(there),
                away: self.node_names(away),
            }
        };
        lost.into_iter().map(cause).collect()
    }

    /// Data that is only on incompatible nodes, and too large for every compatible one.
    fn data_without_space(
        &self,
        study: &ManagedStudy,
        compatible: &[(NodeId, &Host)],
    ) -> Option<StallCause> {
        let free_bytes =
            compatible.iter().map(|(_, host)| host.free_bytes).max().unwrap_or_default();
        let stuck = |blob: &Digest, bytes: u64| {
            let mut holders = self.hosts.holders(blob).peekable();
            bytes > free_bytes
                && holders.peek().is_some()
                && holders.all(|(_, host)| !study.is_compatible(host))
        };
        let mut needed = Self::needed_data(study).into_iter();
        let (step, _, bytes, _) = needed.find(|(_, blob, bytes, _)| stuck(blob, *bytes))?;
        Some(StallCause::NoSpaceForData { data: step.to_string(), bytes, free_bytes })
    }

    fn no_space_cause(&self, engine: &Engine) -> Option<StallCause> {
        let (nodes, said) = engine.full_nodes()?;
        Some(StallCause::NoSpace { nodes: self.node_names(nodes), said: said.to_owned() })
    }

    /// Why nothing is running: no node accepts units, or other studies occupy all slots.
    fn no_slot_cause(
        &self,
        id: StudyId,
        study: &ManagedStudy,
        compatible: &[(NodeId, &Host)],
    ) -> Option<StallCause> {
        let open = |host: &Host| !host.draining && !host.suspected && host.slots > 0;
        let slots: u32 =
            compatible.iter().filter(|(_, host)| open(host)).map(|(_, host)| host.slots).sum();
        if slots == 0 {
            let draining = compatible.iter().filter(|(_, host)| host.draining).map(|(id, _)| *id);
            let silent = compatible.iter().filter(|(_, host)| host.suspected && !host.draining);
            let draining = self.node_names(draining);
            let silent = self.node_names(silent.map(|(id, _)| *id));
            return Some(StallCause::NoOpenNode { draining, silent });
        }
        let mut others: BTreeMap<StudyId, Vec<SlotId>> = BTreeMap::new();
        let mut lacks_resources = false;
        for (node, host) in compatible.iter().filter(|(_, host)| open(host) && study.fits_on(host))
        {
            let occupants = self.occupants(*node, host);
            if self.has_capacity(id, host, &occupants) {
                return None;
            }
            lacks_resources |= occupants.len() < host.slots as usize;
            for (other, slot) in occupants.into_iter().filter(|(other, _)| *other != id) {
                others.entry(other).or_default().extend(slot);
            }
        }
        let name = |id| self.studies.get(id).map(|it| it.study().creation.spec.name.clone());
        let with_priority =
            |other: &StudyId| Some((name(*other)?, self.studies.get(*other)?.priority));
        let wait = |(other, slots): (&StudyId, &Vec<SlotId>)| {
            Some((self.slot_wait(id, *other, slots)?, name(*other)?))
        };
        Some(StallCause::NoFreeSlot {
            study: name(id)?,
            priority: study.priority,
            others: others.keys().filter_map(with_priority).collect(),
            lacks_resources,
            waits: others.iter().filter_map(wait).collect(),
        })
    }

    fn slow_unit(&self, engine: &Engine) -> Option<StallCause> {
        let (attempt, since, usual_millis) = engine.longest()?;
        let millis = self.now.millis_since(since);
        let unit = attempt.unit;
        let node = self.node_name(attempt.slot.node);
        let slow = millis > STALL_FACTOR * usual_millis;
        slow.then_some(StallCause::SlowUnit { unit, node, millis, usual_millis })
    }
}

/// The cause to report if there is no quorum. `voters` lists each voter's name and whether it is
/// reachable.
pub fn no_quorum_cause(voters: &[(String, bool)]) -> Option<StallCause> {
    let missing =
        voters.iter().filter(|(_, is_reachable)| !is_reachable).map(|(name, _)| name.clone());
    let missing: Vec<String> = missing.collect();
    let lacks_quorum = (voters.len() - missing.len()) * 2 <= voters.len();
    (lacks_quorum && !voters.is_empty())
        .then_some(StallCause::NoMajority { voters: voters.len(), missing })
}
