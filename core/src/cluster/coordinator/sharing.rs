//! Shares the slots among studies: how many units each may start, and which study occupies each
//! slot.

use super::Coordinator;
use super::host::Host;
use super::managed_study::ManagedStudy;
use crate::cluster::record::StudyId;
use crate::cluster::share::{Claim, shares};
use crate::engine::{Bounds, Engine, Event};
use crate::ids::{NodeId, SlotId};
use std::collections::{BTreeMap, BTreeSet};

impl Coordinator {
    /// Allocates slots in two passes. First each study fills its fair share, starting with those
    /// furthest below it. Then the remaining slots go to any study that can use them.
    pub(super) fn share_slots(&mut self) {
        let live = self.studies.live_ids();
        if let [only] = live[..] {
            self.offer_slots(only, Bounds::default(), None);
            return self.review_preemptions(BTreeMap::new());
        }
        let running = |id| self.studies.engine(id).map_or(0, |engine| engine.slots_held());
        let mut claims: BTreeMap<StudyId, Claim> = BTreeMap::new();
        for (id, study) in self.studies.live() {
            let demand = study.engine().map_or(0, |engine| engine.demand());
            let had = self.usage.usage_of(id);
            claims.insert(id, Claim { demand, weight: study.priority, usage: had });
        }
        let shares = shares(&claims, self.hosts.slots_len());
        let wants_more = |id: &StudyId| claims[id].demand > running(*id);
        let backlogged: BTreeSet<StudyId> = live.iter().copied().filter(wants_more).collect();
        let mut order = live.clone();
        let usage = |id: &StudyId| self.studies.get(*id)?.request().map(|_| claims[id].usage);
        let reservation = self.preemptions.reservation.filter(|(id, _)| claims.contains_key(id));
        order.sort_by_key(|id| {
            let has_reservation = reservation.is_some_and(|(own, _)| own == *id);
            (!has_reservation, running(*id) * 1000 / shares[id].max(1), usage(id), *id)
        });
        let mut starved = order.iter().filter(|id| running(**id) == 0 && shares[*id] > 0);
        let reservation =
            reservation.or_else(|| starved.find_map(|id| Some((*id, self.node_to_reserve(*id)?))));
        for id in &order {
            let contended = backlogged.iter().any(|other| other != id);
            let bounds = Bounds { units_max: shares[id], contended, ..Bounds::default() };
            self.offer_slots(*id, bounds, reservation);
        }
        // A process would keep a slot that a study below its share needs in a moment.
        let is_owed = |id: &StudyId| {
            self.studies
                .engine(*id)
                .is_some_and(|it| it.is_about_to_queue() && it.slots_held() < shares[id])
        };
        let owed: Vec<StudyId> = live.into_iter().filter(is_owed).collect();
        for id in order {
            let keeps_slots = self
                .studies
                .get(id)
                .is_some_and(|it| it.study().creation.spec.workload().keeps_slots());
            if !keeps_slots || owed.iter().all(|other| *other == id) {
                self.offer_slots(id, Bounds::default(), reservation);
            }
        }
        self.review_preemptions(shares);
    }

    /// If other studies' trials leave no node with enough resources for this one, picks a node on
    /// which they must start no more. Otherwise small requests would starve a large one.
    fn node_to_reserve(&self, id: StudyId) -> Option<NodeId> {
        let study = self.studies.get(id)?;
        let (request, mut first) = (study.request()?, None);
        let is_open = |host: &Host| !host.draining && host.slots > 0 && study.fits_on(host);
        for (node, host) in self.hosts.iter().filter(|(_, host)| is_open(host)) {
            let Some(capacity) = host.capacity.filter(|capacity| capacity.fits(&request, &[]) > 0)
            else {
                continue;
            };
            let owners =
                (0..host.slots).filter_map(|index| self.slots.get(&SlotId { node, index }));
            let others: Vec<_> =
                owners.filter_map(|owner| self.studies.get(*owner)?.request()).collect();
            if capacity.fits(&request, &others) > 0 {
                return None;
            }
            first.get_or_insert(node);
        }
        first
    }

    fn offer_slots(
        &mut self,
        id: StudyId,
        mut bounds: Bounds,
        reservation: Option<(StudyId, NodeId)>,
    ) {
        // Only one suspect unit runs at a time across all studies, or one could be blamed for
        // another's crash.
        let runs_suspect = |study: &ManagedStudy| study.engine().is_some_and(Engine::runs_suspect);
        bounds.suspects =
            !self.studies.live().any(|(other, study)| other != id && runs_suspect(study));
        self.limit_by_resources(id, reservation);
        let Some(engine) = self.studies.engine_mut(id) else { return };
        engine.set_bounds(bounds);
        engine.reconsider(self.now);
        self.drain_engine(id);
    }

    /// Leaves a study only as many idle slots of each node as the free resources allow.
    fn limit_by_resources(&mut self, id: StudyId, reservation: Option<(StudyId, NodeId)>) {
        let Some(request) = self.studies.get(id).and_then(ManagedStudy::request) else { return };
        for (node, host) in self.hosts.iter() {
            let Some(capacity) = host.capacity else { continue };
            if capacity.fits(&request, &[]) == u32::MAX {
                continue;
            }
            let slots = (0..host.slots).map(|index| SlotId { node, index });
            let owners = slots.clone().filter_map(|slot| self.slots.get(&slot).copied());
            let (own, mut others): (Vec<_>, Vec<_>) = owners.partition(|owner| *owner == id);
            others.extend(
                reservation
                    .filter(|(study, reserved_node)| *study != id && *reserved_node == node)
                    .map(|(study, _)| study),
            );
            let others: Vec<_> =
                others.iter().filter_map(|owner| self.studies.get(*owner)?.request()).collect();
            let available = (capacity.fits(&request, &others) as usize).saturating_sub(own.len());
            let Some(engine) = self.studies.engine_mut(id) else { return };
            for (rank, slot) in slots.filter(|slot| !self.slots.contains_key(slot)).enumerate() {
                engine.slot_taken(slot, rank >= available, self.now);
            }
        }
    }

    pub(super) fn broadcast(&mut self, event: &Event) {
        for id in self.studies.live_ids() {
            self.send_to_engine(id, event.clone());
        }
    }

    /// Passes an event to a study's engine. New units start only later, when the slots are shared.
    pub(super) fn send_to_engine(&mut self, id: StudyId, mut event: Event) {
        // Do not adopt a unit that is queued behind another study's unit. Its result still counts.
        if let Event::UnitRunning(attempt) = &event
            && self.slots.get(&attempt.slot).is_some_and(|other| *other != id)
        {
            return;
        }
        if let Event::UnitFinished(attempt, output) = &mut event
            && let Some(program) = &mut output.program
        {
            program.holds_slot &= self.slots.get(&attempt.slot).is_none_or(|owner| *owner == id);
        }
        let Some(engine) = self.studies.engine_mut(id) else { return };
        engine.set_bounds(Bounds { units_max: 0, ..Bounds::default() });
        engine.handle(self.now, event);
        self.drain_engine(id);
    }

    /// Tells the other studies which slots this one has taken or freed.
    pub(super) fn sync_slot_owners(&mut self, id: StudyId) {
        let Some(engine) = self.studies.engine_mut(id) else { return };
        for slot in engine.take_changed_slots() {
            let taken = self.studies.engine(id).is_some_and(|engine| engine.holds(slot));
            if taken {
                self.slots.insert(slot, id);
            } else if self.slots.get(&slot) == Some(&id) {
                self.slots.remove(&slot);
            }
            for other in self.studies.live_ids().into_iter().filter(|other| *other != id) {
                let engine = self.studies.engine_mut(other);
                if let Some(engine) = engine {
                    engine.slot_taken(slot, taken, self.now);
                }
            }
        }
    }

    /// Tells a newly activated study which slots the others occupy.
    pub(super) fn announce_taken_slots(&mut self, id: StudyId) {
        let Some(engine) = self.studies.engine_mut(id) else { return };
        for slot in self.slots.keys() {
            engine.slot_taken(*slot, true, self.now);
        }
    }

    /// Whether nothing runs on a node any more.
    pub fn is_idle(&self, node: NodeId) -> bool {
        let slots = SlotId { node, index: 0 }..=SlotId { node, index: u32::MAX };
        self.slots.range(slots).next().is_none()
    }
}
