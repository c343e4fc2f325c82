//! Handles node events: reports, suspicion, draining, departure and blob arrivals.

use super::host::Host;
use super::{ClusterRecord, Coordinator, REPLACE_MILLIS};
use crate::cluster::diary::Happening;
use crate::cluster::letter::Report;
use crate::cluster::members::MemberOrder;
use crate::cluster::record::StudyId;
use crate::engine::Event;
use crate::ids::{Digest, Moment, NodeId, Stamp};
use crate::membership::Offer;

impl Coordinator {
    pub(super) fn node_reported(&mut self, report: Report) {
        let Report {
            node,
            boot,
            name,
            slots,
            numerics,
            room,
            mut held,
            draining,
            told,
            capacity,
            device,
        } = report;
        let known_boot = self.hosts.get(node).map(|host| host.boot);
        if known_boot.is_some_and(|known| known > boot) {
            return;
        }
        if known_boot.is_some_and(|known| known < boot) {
            self.copies.forget_node(node);
            self.downloads.forget_node(node);
        }
        // Studies of its former class will not see the new incarnation, so tell them that the old
        // one ended.
        if let Some(former) = self.hosts.get(node).filter(|host| host.numerics != numerics) {
            self.node_left(node, former.boot);
        }
        self.garbage.meet(node, boot);
        self.end_earlier_lives(node, boot, &name);
        // A draining node may have been removed in the meantime, so do not record its name again.
        let leaves = draining || self.hosts.get(node).is_some_and(|host| host.draining);
        if !leaves && self.names.get(&node) != Some(&name) {
            self.names.retain(|_, known| *known != name);
            self.names.insert(node, name.clone());
            let name = name.clone();
            let at = self.now;
            self.decided.push(ClusterRecord::NodeNamed { node, name, at });
        }
        self.note(Happening::NodeJoined { node, boot, name }, None);
        self.absent.remove(&node);
        self.drained.remove(&node);
        let mut host = Host::new(boot, slots, numerics, room, draining);
        (host.capacity, host.device) = (capacity, device);
        let same = self.hosts.meet(node, host);
        self.hosts.leave_news(node, &mut held);
        held.retain(|(blob, stamp)| {
            !self.garbage.is_released(node, blob, *stamp, self.now)
                && self.hosts.add_blob(node, *blob, *stamp)
        });
        self.garbage.reported(node, self.now);
        self.copies.end(node, |blob| self.hosts.hold(node, blob));
        for (blob, _) in held.iter() {
            self.copies.forget_failures(blob);
        }
        // The submitter may have uploaded it again because no copy was intact.
        let is_data = |blob| self.studies.live().any(|(_, study)| study.has_data(blob));
        let brings_data = same && held.iter().any(|(blob, _)| is_data(blob));
        for id in self.studies.live_ids() {
            self.introduce(id, node, &held);
            let told = told.iter().filter(|(study, _)| *study == id);
            for (_, event) in told {
                self.tell(id, event.clone());
            }
        }
        for (blob, _) in held {
            if !self.is_needed(&blob) {
                self.garbage.find(node, blob, self.now);
            }
        }
        self.review_placements();
        if !same || brings_data {
            self.copies.ask_for_review(self.now);
        }
    }

    /// Tells a study about a node and the checkpoints that it has newly reported.
    fn introduce(&mut self, id: StudyId, node: NodeId, news: &[(Digest, Stamp)]) {
        self.offer_anew(id, node);
        let Some(engine) = self.studies.engine(id) else { return };
        let news = news.iter().map(|(blob, _)| *blob);
        let news = news.filter(|state| !engine.knows_copy(node, state));
        let kept = news.filter(|state| engine.keeps(state));
        let kept: Vec<Digest> = kept.collect();
        for state in kept {
            self.tell(id, Event::StateStored { node, state });
        }
    }

    /// A node that has lost its disk returns with the same name and a new id. Its earlier
    /// incarnation has ended, even if that went undetected.
    fn end_earlier_lives(&mut self, node: NodeId, boot: u64, name: &str) {
        let named = self.hosts.iter().filter(|(id, host)| *id != node && host.boot < boot);
        let named = named.filter(|(id, _)| self.names.get(id).is_some_and(|known| known == name));
        let earlier: Vec<(NodeId, u64)> = named.map(|(id, host)| (id, host.boot)).collect();
        for (id, boot) in earlier {
            self.node_left(id, boot);
        }
    }

    pub(super) fn node_suspected(&mut self, node: NodeId, suspected: bool) {
        if let Some(host) = self.hosts.get_mut(node) {
            host.suspected = suspected;
            let event = if suspected { Event::NodeSuspected } else { Event::NodeTrusted };
            self.tell_all(&event(node));
            self.copies.ask_for_review(self.now);
        }
    }

    /// Records a membership change. A removed node's name is recorded again if it returns.
    pub(super) fn members_ordered(&mut self, order: MemberOrder) {
        if let MemberOrder::Removed(node) = order {
            self.names.remove(&node);
        }
        self.decided.push(ClusterRecord::MembersOrdered(order));
    }

    pub(super) fn node_draining(&mut self, node: NodeId) {
        if let Some(host) = self.hosts.get_mut(node) {
            host.draining = true;
            self.tell_all(&Event::NodeDraining(node));
            self.copies.ask_for_review(self.now);
            self.review_placements();
        }
    }

    pub(super) fn node_left(&mut self, node: NodeId, boot: u64) {
        if let Some(host) = self.hosts.get(node).filter(|host| host.boot == boot) {
            self.drained.extend(host.draining.then_some(node));
            self.hosts.remove(node);
            self.copies.forget_node(node);
            self.downloads.forget_node(node);
            self.garbage.lose(node);
            self.absent.set(node, Moment(self.now.0 + REPLACE_MILLIS));
            self.tell_all(&Event::NodeLeft { node, boot });
            self.copies.ask_for_review(self.now);
            self.review_placements();
        }
    }

    /// Records that a node holds a blob. Returns whether that may require further action.
    pub(super) fn arrived(&mut self, node: NodeId, blob: Digest, stamp: Stamp) -> bool {
        if self.garbage.is_released(node, &blob, stamp, self.now) {
            return false;
        }
        let awaited = self.copies.arrived(node, blob);
        if !self.hosts.add_blob(node, blob, stamp) {
            return awaited;
        }
        let mut needed = false;
        for id in self.studies.live_ids() {
            let Some(study) = self.studies.get(id) else { continue };
            if study.keeps(&blob) {
                needed = true;
                self.tell(id, Event::StateStored { node, state: blob });
            } else if let Some(bytes) = study.bytes_of_data(&blob) {
                // An estimate until the node's next report.
                if !needed && let Some(host) = self.hosts.get_mut(node) {
                    host.room = host.room.saturating_sub(bytes);
                }
                needed = true;
                self.offer_anew(id, node);
                self.review_placements();
                if !awaited {
                    // The submitter uploaded it, perhaps because no copy was intact.
                    self.copies.forget_failures(&blob);
                    self.want_data(id);
                }
            }
        }
        if !needed && !self.is_needed(&blob) {
            // Usually the output of a unit whose result arrives next.
            self.garbage.suspect(node, blob, self.now);
        }
        needed || awaited
    }

    /// Sends a study the node's current offer of slots and data.
    pub(super) fn offer_anew(&mut self, id: StudyId, node: NodeId) {
        let (Some(study), Some(host)) = (self.studies.get(id), self.hosts.get(node)) else {
            return;
        };
        let draining = host.draining;
        let suspected = host.suspected;
        let class = host.numerics;
        let is_archive = self.archive == Some(node);
        // Its copies count whatever its numerics class is.
        let offer = Offer { slots: 0, partitions: Default::default(), validation: false };
        let of_archive = is_archive.then_some(Event::NodeJoined { node, boot: host.boot, offer });
        if let Some(event) = study.joined(node, host).or(of_archive) {
            if let Some(engine) = self.studies.engine_mut(id) {
                engine.set_class(node, class);
                if is_archive {
                    engine.archive_on(node);
                }
            }
            self.tell(id, event);
            if suspected {
                self.tell(id, Event::NodeSuspected(node));
            }
            if draining {
                self.tell(id, Event::NodeDraining(node));
            }
        }
    }
}
