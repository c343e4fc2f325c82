//! Handles node events: reports, suspicion, draining, departure and blob arrivals.

use super::host::Host;
use super::{ClusterRecord, Coordinator};
use crate::cluster::event_log::EventKind;
use crate::cluster::members::MembershipCommand;
use crate::cluster::message::NodeReport;
use crate::cluster::record::StudyId;
use crate::engine::Event;
use crate::ids::{Digest, NodeId, Stamp};
use crate::membership::Offer;

impl Coordinator {
    pub(super) fn node_reported(&mut self, report: NodeReport) {
        let NodeReport { node, incarnation_number: incarnation, free_bytes, draining, .. } = report;
        let known_incarnation = self.hosts.get(node).map(|host| host.incarnation);
        if known_incarnation.is_some_and(|known| known > incarnation) {
            return;
        }
        let is_unchanged = self.admit_host(&report);
        let NodeReport { mut held, told, elapsed, .. } = report;
        self.hosts.retain_new_blobs(node, &mut held);
        held.retain(|(blob, stamp)| {
            !self.garbage.is_released(node, blob, *stamp, self.now)
                && self.hosts.add_blob(node, *blob, *stamp)
        });
        self.garbage.reported(node, self.now);
        if known_incarnation.is_none() {
            // A copy that an earlier leader ordered may still arrive, and its notice may be lost.
            self.garbage.schedule_report(node, self.now);
        }
        self.copies.finish_matching(node, |blob| self.hosts.node_holds(node, blob));
        for (blob, _) in held.iter() {
            self.copies.forget_failures(blob);
        }
        // The submitter may have uploaded it again because no copy was intact.
        let is_data = |blob| self.studies.live().any(|(_, study)| study.has_data(blob));
        let brings_data = is_unchanged && held.iter().any(|(blob, _)| is_data(blob));
        let brings_copies = is_unchanged && held.iter().any(|(blob, _)| self.studies.retain(blob));
        for (id, attempt, millis) in elapsed.into_iter().flatten() {
            if let Some(engine) = self.studies.engine_mut(id).filter(|_| attempt.slot.node == node)
            {
                engine.note_elapsed(attempt, millis, self.now);
            }
        }
        for id in self.studies.live_ids() {
            self.announce_node(id, node, &held);
            let study_events = told.iter().filter(|(study, _)| *study == id);
            for (_, event) in study_events {
                let event = self.require_checkpoint(event.clone());
                if !self.hold_result(id, &event) {
                    self.send_to_engine(id, event);
                }
            }
        }
        for (blob, _) in held {
            if !self.is_needed(&blob) {
                self.garbage.mark_if_new(node, blob, self.now);
            }
        }
        self.repairs.request_review(self.now);
        if draining {
            self.drains.schedule_review(self.now);
        }
        self.watch_free_space(node, free_bytes);
        if !is_unchanged || brings_data || brings_copies {
            self.copies.request_review(self.now);
        }
    }

    /// Replaces what is known of a reporting node, except its blobs. Returns whether that is unchanged.
    fn admit_host(&mut self, report: &NodeReport) -> bool {
        let NodeReport {
            node,
            incarnation_number: incarnation,
            slots,
            numerics,
            free_bytes,
            draining,
            ..
        } = *report;
        let name = report.name.clone();
        if self.hosts.get(node).is_some_and(|host| host.incarnation < incarnation) {
            self.copies.forget_node(node);
            self.downloads.forget_node(node);
            self.restores.forget_node(node);
        }
        // Studies of its former class will not see the new incarnation, so tell them that the old
        // one ended.
        if let Some(former) = self.hosts.get(node).filter(|host| host.numerics != numerics) {
            self.node_left(node, former.incarnation);
        }
        self.garbage.observe_incarnation(node, incarnation);
        self.end_earlier_incarnations(node, incarnation, &name);
        // A draining node may have been removed in the meantime, so do not record its name again.
        let is_draining = draining || self.hosts.get(node).is_some_and(|host| host.draining);
        if !is_draining && self.names.get(&node) != Some(&name) {
            self.names.retain(|_, known| *known != name);
            self.names.insert(node, name.clone());
            let name = name.clone();
            let at = self.now;
            self.batches.push(ClusterRecord::NodeNamed { node, name, at });
        }
        self.log_event(EventKind::NodeJoined { node, incarnation_number: incarnation, name }, None);
        self.repairs.node_joined(node);
        self.drains.node_joined(node);
        let mut host = Host::new(incarnation, slots, numerics, free_bytes, draining);
        (host.capacity, host.device) = (report.capacity, report.device.clone());
        host.labels = report.labels.clone().unwrap_or_default();
        self.hosts.upsert(node, host)
    }

    /// Tells a study about a node and the checkpoints that it has newly reported.
    fn announce_node(&mut self, id: StudyId, node: NodeId, new_blobs: &[(Digest, Stamp)]) {
        self.refresh_offer(id, node);
        let Some(engine) = self.studies.engine(id) else { return };
        let digests = new_blobs.iter().map(|(blob, _)| *blob);
        let unknown = digests.filter(|state| !engine.knows_copy(node, state));
        let kept = unknown.filter(|state| engine.keeps(state));
        let kept: Vec<Digest> = kept.collect();
        for state in kept {
            self.send_to_engine(id, Event::StateStored { node, state });
        }
    }

    /// A node that has lost its disk returns with the same name and a new id. Its earlier
    /// incarnation has ended, even if that went undetected.
    fn end_earlier_incarnations(&mut self, node: NodeId, incarnation: u64, name: &str) {
        let named =
            self.hosts.iter().filter(|(id, host)| *id != node && host.incarnation < incarnation);
        let named = named.filter(|(id, _)| self.names.get(id).is_some_and(|known| known == name));
        let earlier: Vec<(NodeId, u64)> = named.map(|(id, host)| (id, host.incarnation)).collect();
        for (id, incarnation) in earlier {
            self.node_left(id, incarnation);
        }
    }

    pub(super) fn node_suspected(&mut self, node: NodeId, suspected: bool) {
        if let Some(host) = self.hosts.get_mut(node) {
            host.suspected = suspected;
            let event = if suspected { Event::NodeSuspected } else { Event::NodeTrusted };
            self.broadcast(&event(node));
            self.copies.request_review(self.now);
        }
    }

    /// Records a membership change. A removed node's name is recorded again if it returns.
    pub(super) fn change_membership(&mut self, order: MembershipCommand) {
        if let MembershipCommand::Removed(node) = order {
            self.names.remove(&node);
        }
        self.batches.push(ClusterRecord::MembersOrdered(order));
    }

    pub(super) fn node_draining(&mut self, node: NodeId) {
        if let Some(host) = self.hosts.get_mut(node) {
            host.draining = true;
            self.broadcast(&Event::NodeDraining(node));
            self.drains.schedule_review(self.now);
            self.copies.request_review(self.now);
            self.repairs.request_review(self.now);
        }
    }

    pub(super) fn node_left(&mut self, node: NodeId, incarnation: u64) {
        if let Some(host) = self.hosts.get(node).filter(|host| host.incarnation == incarnation) {
            self.drains.node_left(node, host.draining);
            self.hosts.remove(node);
            self.copies.forget_node(node);
            self.downloads.forget_node(node);
            self.restores.forget_node(node);
            self.garbage.forget_node(node);
            self.repairs.wait_for(node, self.now);
            self.broadcast(&Event::NodeLeft { node, incarnation_number: incarnation });
            self.copies.request_review(self.now);
            self.repairs.request_review(self.now);
        }
    }

    /// Records that a node holds a blob. Returns whether that may require further action.
    pub(super) fn blob_arrived(&mut self, node: NodeId, blob: Digest, stamp: Stamp) -> bool {
        if self.garbage.is_released(node, &blob, stamp, self.now) {
            return false;
        }
        if self.restores.arrived(node, &blob) {
            self.repairs.request_review(self.now);
        }
        let was_in_flight = self.copies.arrived(node, blob);
        if was_in_flight {
            self.drains.copy_verified(node, blob);
            self.finish_move(node, blob);
        }
        if !self.hosts.add_blob(node, blob, stamp) {
            return was_in_flight;
        }
        let mut needed = false;
        for id in self.studies.live_ids() {
            let Some(study) = self.studies.get(id) else { continue };
            if study.needs_checkpoint(&blob) {
                needed = true;
                self.send_to_engine(id, Event::StateStored { node, state: blob });
            } else if let Some(bytes) = study.bytes_of_data(&blob) {
                // An estimate until the node's next report.
                if !needed && let Some(host) = self.hosts.get_mut(node) {
                    host.free_bytes = host.free_bytes.saturating_sub(bytes);
                }
                needed = true;
                self.refresh_offer(id, node);
                self.repairs.request_review(self.now);
                if !was_in_flight {
                    // The submitter uploaded it, perhaps because no copy was intact.
                    self.copies.forget_failures(&blob);
                    self.queue_data_copies(id);
                }
            }
        }
        if !needed && self.studies.retain(&blob) {
            // An ended study may need a further copy, or this one may be surplus by now.
            self.copies.request_review(self.now);
            self.repairs.request_review(self.now);
        }
        if !needed && !self.is_needed(&blob) {
            // Usually the output of a unit whose result arrives next.
            self.garbage.mark(node, blob, self.now);
        }
        needed || was_in_flight
    }

    /// Sends a study the node's current offer of slots and data.
    pub(super) fn refresh_offer(&mut self, id: StudyId, node: NodeId) {
        let (Some(study), Some(host)) = (self.studies.get(id), self.hosts.get(node)) else {
            return;
        };
        let draining = host.draining;
        let suspected = host.suspected;
        let class = host.numerics;
        let is_archive = self.archive == Some(node);
        let gpus = host.capacity.zip(study.request());
        let slots_differ =
            gpus.is_some_and(|(it, request)| it.gpus > 1 && it.milligpus(&request) > 0);
        // Its copies count whatever its numerics class is.
        let offer = Offer { slots: 0, partitions: Default::default(), validation: false };
        let archive_event = is_archive.then_some(Event::NodeJoined {
            node,
            incarnation_number: host.incarnation,
            offer,
        });
        if let Some(event) = study.join_event(node, host).or(archive_event) {
            if let Some(engine) = self.studies.engine_mut(id) {
                engine.set_class(node, class);
                engine.set_slots_differ(node, slots_differ);
                if is_archive {
                    engine.archive_on(node);
                }
            }
            self.send_to_engine(id, event);
            if suspected {
                self.send_to_engine(id, Event::NodeSuspected(node));
            }
            if draining {
                self.send_to_engine(id, Event::NodeDraining(node));
            }
        }
    }
}
