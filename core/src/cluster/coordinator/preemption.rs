//! Enforces the shares: chooses the processes that leave their slots for studies below their share.
//!
//! Each review chooses again, and prefers the processes that have already been asked. A freed slot then goes to
//! the study that is furthest below its share, like any other.
//!
//! Shares count slots. Where a study waits for something scarcer, such as a GPU or a labelled node, a study within
//! its share must make way too, by the same comparison of priorities. What it frees is reserved.

use super::Coordinator;
use super::host::Host;
use crate::cluster::event_log::EventKind;
use crate::cluster::record::StudyId;
use crate::engine::{Engine, SlotWait, Tenant};
use crate::ids::{NodeId, SlotId, Timestamp, TrialId};
use std::collections::{BTreeMap, BTreeSet};

/// The minimum interval between two reviews. The heartbeats of the running units trigger them.
const REVIEW_MILLIS: u64 = 250;

#[derive(Default)]
pub(super) struct Preemptions {
    /// A node on which processes leave for a trial of this study, and others could take their place first.
    pub(super) reservation: Option<(StudyId, NodeId)>,
    /// As of the last review.
    shares: BTreeMap<StudyId, usize>,
    next_review: Timestamp,
}

/// The cluster as it will be once the chosen processes have left.
struct Plan {
    held: BTreeMap<StudyId, usize>,
    /// The processes that leave, and what their restarts cost each study.
    leaving: BTreeMap<StudyId, (BTreeSet<TrialId>, u64)>,
    /// The studies that occupy each node that the plan has changed, with the slots of those that are there now.
    nodes: BTreeMap<NodeId, Vec<(StudyId, Option<SlotId>)>>,
    reservation: Option<(StudyId, NodeId)>,
}

/// How many slots a study keeps for certain. A later variant is tried if the earlier ones free nothing.
#[derive(Clone, Copy, PartialEq)]
enum Floor {
    Share,
    OneSlot,
    Nothing,
}

impl Coordinator {
    /// `shares` is empty if a study has the cluster to itself.
    pub(super) fn review_preemptions(&mut self, shares: BTreeMap<StudyId, usize>) {
        let is_unshared = shares.is_empty() && self.preemptions.shares.is_empty();
        if is_unshared || self.now < self.preemptions.next_review {
            return;
        }
        (self.preemptions.shares, self.preemptions.next_review) =
            (shares, Timestamp(self.now.0 + REVIEW_MILLIS));
        let mut plan = self.plan_preemptions();
        self.preemptions.reservation = plan.reservation;
        for id in self.studies.live_ids() {
            let (trials, _) = plan.leaving.remove(&id).unwrap_or_default();
            let Some(engine) = self.studies.engine_mut(id) else { continue };
            let newly_asked = engine.preempt(&trials, self.now);
            let study = engine.study().creation.spec.name.clone();
            self.drain_engine(id);
            for TrialId(trial) in newly_asked {
                self.log_event(EventKind::TrialPreempted { study: study.clone(), trial }, None);
            }
        }
    }

    fn share_of(&self, id: StudyId) -> usize {
        self.preemptions.shares.get(&id).copied().unwrap_or(usize::MAX)
    }

    fn weight_of(&self, id: StudyId) -> usize {
        self.studies.get(id).map_or(1, |study| study.priority.max(1) as usize)
    }

    fn plan_preemptions(&self) -> Plan {
        let held = |id: &StudyId| (*id, self.studies.engine(*id).map_or(0, Engine::slots_held));
        let held: BTreeMap<_, _> = self.preemptions.shares.keys().map(held).collect();
        let mut claimants: Vec<StudyId> = held.keys().copied().collect();
        claimants.sort_by_key(|id| (held[id] + 1) * 1000 / self.weight_of(*id));
        let mut plan =
            Plan { held, leaving: BTreeMap::new(), nodes: BTreeMap::new(), reservation: None };
        for id in claimants {
            let Some(engine) = self.studies.engine(id) else { continue };
            let mut needed =
                engine.queued_len().min(self.share_of(id).saturating_sub(plan.held[&id]));
            if needed == 0 {
                continue;
            }
            let mut hosts: Vec<_> =
                self.hosts.iter().filter(|(node, _)| engine.could_use(*node)).collect();
            hosts.sort_by_cached_key(|(node, host)| {
                let occupants = self.occupants(*node, host);
                let first = self.candidates(id, &occupants).first().map(|(.., it)| preference(it));
                (!self.has_capacity(id, host, &occupants), first)
            });
            for floor in [Floor::Share, Floor::OneSlot, Floor::Nothing] {
                for &(node, host) in &hosts {
                    while needed > 0 && self.free_capacity(id, (node, host), floor, &mut plan) {
                        needed -= 1;
                    }
                }
            }
        }
        plan
    }

    pub(super) fn occupants(&self, node: NodeId, host: &Host) -> Vec<(StudyId, Option<SlotId>)> {
        let slots = (0..host.slots).map(|index| SlotId { node, index });
        slots.filter_map(|slot| Some((*self.slots.get(&slot)?, Some(slot)))).collect()
    }

    /// Whether a trial of a study has a slot and its resources beside these occupants.
    pub(super) fn has_capacity(
        &self,
        id: StudyId,
        host: &Host,
        occupants: &[(StudyId, Option<SlotId>)],
    ) -> bool {
        let request = |id| self.studies.get(id)?.request();
        let others: Vec<_> = occupants.iter().filter_map(|(other, _)| request(*other)).collect();
        occupants.len() < host.slots as usize
            && request(id).zip(host.capacity).is_none_or(|(own, all)| all.fits(&own, &others) > 0)
    }

    fn tenant(
        &self,
        claimant: StudyId,
        study: StudyId,
        slot: SlotId,
    ) -> Option<Result<Tenant, SlotWait>> {
        let is_ordered = self.studies.get(claimant)?.study().creation.spec.preempts_all();
        self.studies.engine(study).filter(|_| study != claimant)?.tenant(slot, is_ordered)
    }

    /// The occupants that can be preempted, in the order of preference.
    fn candidates(
        &self,
        claimant: StudyId,
        occupants: &[(StudyId, Option<SlotId>)],
    ) -> Vec<(StudyId, SlotId, Tenant)> {
        let candidate =
            |&(study, slot)| Some((study, slot?, self.tenant(claimant, study, slot?)?.ok()?));
        let mut all: Vec<_> = occupants.iter().filter_map(candidate).collect();
        all.sort_by_key(|(.., tenant)| preference(tenant));
        all
    }

    /// Plans one more trial of a study on a node. Returns false, and changes nothing, if too few can leave.
    fn free_capacity(
        &self,
        id: StudyId,
        (node, host): (NodeId, &Host),
        floor: Floor,
        plan: &mut Plan,
    ) -> bool {
        let occupants =
            plan.nodes.get(&node).cloned().unwrap_or_else(|| self.occupants(node, host));
        let without = |chosen: &[(StudyId, SlotId, Tenant)]| {
            let stays = |it: &&(_, _)| chosen.iter().all(|(_, slot, _)| it.1 != Some(*slot));
            occupants.iter().filter(stays).copied().collect::<Vec<_>>()
        };
        let (mut candidates, mut chosen) =
            (self.candidates(id, &occupants).into_iter(), Vec::new());
        while !self.has_capacity(id, host, &without(&chosen)) {
            let has_free_slot = without(&chosen).len() < host.slots as usize;
            let floor = if has_free_slot || self.is_confined(id) { floor } else { Floor::Share };
            match candidates
                .find(|(study, _, it)| self.may_take(id, (*study, it), floor, plan, &chosen))
            {
                Some(next) => chosen.push(next),
                None => return false,
            }
        }
        // An earlier choice may have had none of the scarce resource.
        for index in (0..chosen.len()).rev() {
            let spared = chosen.remove(index);
            if !self.has_capacity(id, host, &without(&chosen)) {
                chosen.insert(index, spared);
            }
        }
        plan.nodes.insert(node, [without(&chosen), vec![(id, None)]].concat());
        plan.held.entry(id).and_modify(|held| *held += 1);
        let is_contested = chosen.len() > 1
            || floor != Floor::Share
            || self.preemptions.reservation == Some((id, node));
        plan.reservation =
            plan.reservation.or((is_contested && !chosen.is_empty()).then_some((id, node)));
        for (study, _, tenant) in chosen {
            plan.held.entry(study).and_modify(|held| *held -= 1);
            let (trials, millis) = plan.leaving.entry(study).or_default();
            trials.insert(tenant.trial);
            *millis += tenant.restart_millis;
        }
        true
    }

    /// Whether a study's labels or resources rule out some of the slots that the shares count.
    fn is_confined(&self, id: StudyId) -> bool {
        let mut hosts = self.hosts.iter().filter(|(_, host)| host.slots > 0);
        self.studies.get(id).is_some_and(|study| hosts.any(|(_, host)| !study.fits_on(host)))
    }

    /// Whether `claimant` has the better claim to the slot of a process of `study`, after those in `chosen`.
    fn may_take(
        &self,
        claimant: StudyId,
        (study, tenant): (StudyId, &Tenant),
        floor: Floor,
        plan: &Plan,
        chosen: &[(StudyId, SlotId, Tenant)],
    ) -> bool {
        let chosen =
            chosen.iter().filter(|(other, ..)| *other == study).map(|(.., it)| it.restart_millis);
        let held = plan.held.get(&study).map_or(0, |held| held - chosen.clone().count());
        let has_spare = held > self.share_of(study)
            || floor != Floor::Share && held > 1
            || floor == Floor::Nothing && plan.held[&claimant] == 0;
        // Slots per weight, compared without division.
        let after = (plan.held[&claimant] + 1) * self.weight_of(study);
        let before = held * self.weight_of(claimant);
        let is_fairer = after < before || plan.held[&claimant] == 0 && held > 1;
        let is_turn = after == before && (tenant.is_asked || tenant.has_had_turn());
        let planned =
            plan.leaving.get(&study).map_or(0, |(_, millis)| *millis) + chosen.sum::<u64>();
        let is_affordable = |engine: &Engine| {
            tenant.is_asked
                || engine.can_afford(planned + tenant.restart_millis, tenant.restart_millis)
        };
        has_spare && (is_fairer || is_turn) && self.studies.engine(study).is_some_and(is_affordable)
    }

    /// Why a study has not given one of these slots to `claimant`.
    pub(super) fn slot_wait(
        &self,
        claimant: StudyId,
        study: StudyId,
        slots: &[SlotId],
    ) -> Option<SlotWait> {
        let engine = self.studies.engine(study)?;
        let wait = |slot: &SlotId| match self.tenant(claimant, study, *slot)? {
            Ok(tenant) if tenant.is_asked => Some(SlotWait::NextSave),
            Ok(Tenant { restart_millis, .. }) => {
                (!engine.can_afford(restart_millis, restart_millis)).then_some(SlotWait::Rest)
            }
            Err(wait) => Some(wait),
        };
        slots.iter().filter_map(wait).min()
    }
}

/// The youngest process has the least to lose.
fn preference(tenant: &Tenant) -> (bool, bool, u64) {
    (!tenant.is_asked, !tenant.is_idle, tenant.age_millis)
}
