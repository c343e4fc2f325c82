//! Queries for the health view: how many copies a study has, and why a live node gets no work.

use super::Coordinator;
use super::full_disks::MARGIN_BYTES;
use super::host::Host;
use super::managed_study::ManagedStudy;
use crate::cluster::record::StudyId;
use crate::ids::{NodeId, SlotId};
use crate::study::Phase;
use std::collections::BTreeMap;

impl Coordinator {
    /// The fewest copies that live nodes have of any of a study's data, code and best checkpoints.
    /// A copy counts until it is found corrupt. `None` while a new leader waits for reports.
    pub fn intact_copies(&self, id: StudyId) -> Option<usize> {
        let is_missing = |node: &NodeId| !self.hosts.contains(*node);
        if self.repairs.awaits_reports() && self.names.keys().any(is_missing) {
            return None;
        }
        let study = self.studies.get(id)?;
        let blobs = study.data().copied().chain(study.replicated_blobs());
        blobs.map(|blob| self.copies_of(&blob)).min()
    }

    /// The number of slots that no study holds, and why this one does not take them.
    pub fn idle_slots(&self, id: StudyId) -> (u32, Vec<String>) {
        let idle_on = |(node, host): (NodeId, &Host)| {
            (0..host.slots)
                .filter(|index| !self.slots.contains_key(&SlotId { node, index: *index }))
                .count() as u32
        };
        let Some(engine) = self.studies.get(id).and_then(ManagedStudy::engine) else {
            return Default::default();
        };
        let idle = self.hosts.iter().filter(|(_, host)| !host.draining).map(idle_on).sum();
        (idle, if idle > 0 { engine.idle_reasons() } else { Vec::new() })
    }

    /// For each node that has one, the reasons why it gets no units or cannot leave.
    pub fn node_problems(&self) -> BTreeMap<NodeId, Vec<String>> {
        let problems_of = |node, host: &Host| {
            if host.draining {
                return self.drain_obstacles(node);
            }
            if host.free_bytes < MARGIN_BYTES {
                return vec!["has no free disk space".to_owned()];
            }
            let running = self.studies.live().filter(|(_, s)| s.study().phase == Phase::Running);
            let problem = |(_, study): (StudyId, &ManagedStudy)| {
                let reason = self.why_unused(node, host, study)?;
                Some(format!("gets no units of {}: {reason}", study.study().creation.spec.name))
            };
            running.filter(|_| host.slots > 0).filter_map(problem).collect()
        };
        let all = self.hosts.iter().map(|(node, host)| (node, problems_of(node, host)));
        all.filter(|(_, problems)| !problems.is_empty()).collect()
    }

    fn why_unused(&self, node: NodeId, host: &Host, study: &ManagedStudy) -> Option<String> {
        let engine = study.engine()?;
        let mut quarantined = study.study().health.quarantined();
        if let Some((_, error)) = quarantined.find(|(id, _)| *id == node) {
            return Some(format!("it is quarantined after: {error}"));
        }
        if let Some((_, times)) = engine.slow_nodes().find(|(id, _)| *id == node) {
            return Some(format!("it is about {times:.0} times slower than others"));
        }
        let has_data =
            || engine.view().node(node).is_some_and(|n| n.offer.steps().next().is_some());
        let reason = if host.suspected {
            "it does not respond to the leader"
        } else if !study.is_compatible(host) {
            "it has another device or numerics class"
        } else if !host.has_labels_for(&study.study().creation.spec) {
            "it lacks a label that `resources.labels` names"
        } else if !study.fits_on(host) && host.capacity.is_none() {
            "it runs no user code without `node.python`"
        } else if !study.fits_on(host) {
            "it lacks the GPUs, CPUs or memory for one trial"
        } else if engine.full_nodes().is_some_and(|(full, _)| full.contains(&node)) {
            "it cannot store checkpoints"
        } else if !has_data() {
            "it has none of its data or code yet"
        } else {
            return None;
        };
        Some(reason.to_owned())
    }
}
