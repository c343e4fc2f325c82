//! Reports the nodes that a study stops or resumes using.

use super::Coordinator;
use crate::cluster::event_log::EventKind;
use crate::cluster::record::StudyId;
use crate::ids::NodeId;
use std::collections::BTreeSet;

impl Coordinator {
    /// The nodes that a study excludes for being slow: their names and slowdown factors.
    pub fn slow_nodes(&self, id: StudyId) -> Vec<(String, f64)> {
        let slow = self.studies.engine(id).into_iter().flat_map(|engine| engine.slow_nodes());
        slow.map(|(node, slowness)| (self.node_name(node), slowness)).collect()
    }

    pub(super) fn log_exclusions(&mut self, id: StudyId) {
        let Some(managed) = self.studies.get_live(id) else { return };
        let study = || managed.study().creation.spec.name.clone();
        let mut quarantined = BTreeSet::new();
        let mut events = Vec::new();
        for (node, error) in managed.study().health.quarantined() {
            quarantined.insert(node);
            if !managed.quarantined.contains(&node) {
                let name = self.node_name(node);
                let error = error.to_owned();
                events.push(EventKind::NodeQuarantined { study: study(), name, error });
            }
        }
        for node in managed.quarantined.difference(&quarantined) {
            events.push(EventKind::NodeReadmitted { study: study(), name: self.node_name(*node) });
        }
        let slow = managed.engine().into_iter().flat_map(|engine| engine.slow_nodes());
        let slow: Vec<(NodeId, f64)> =
            slow.filter(|(node, _)| !managed.slow.contains(node)).collect();
        for (node, slowness) in &slow {
            let name = self.node_name(*node);
            let times = slowness.round() as u32;
            events.push(EventKind::NodeSlow { study: study(), name, times });
        }
        if let Some(managed) = self.studies.get_mut(id) {
            managed.quarantined = quarantined;
            managed.slow.extend(slow.into_iter().map(|(node, _)| node));
        }
        for event in events {
            self.log_event(event, None);
        }
    }
}
