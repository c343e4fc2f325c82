//! Reports the nodes that a study stops or resumes using.

use super::Coordinator;
use crate::cluster::diary::Happening;
use crate::cluster::record::StudyId;
use crate::ids::NodeId;
use std::collections::BTreeSet;

impl Coordinator {
    /// The nodes that a study excludes for being slow: their names and slowdown factors.
    pub fn slow_nodes(&self, id: StudyId) -> Vec<(String, f64)> {
        let slow = self.studies.engine(id).into_iter().flat_map(|engine| engine.slow_nodes());
        slow.map(|(node, slowness)| (self.name(node), slowness)).collect()
    }

    pub(super) fn note_exclusions(&mut self, id: StudyId) {
        let Some(led) = self.studies.live_one(id) else { return };
        let study = || led.study().creation.spec.name.clone();
        let mut quarantined = BTreeSet::new();
        let mut news = Vec::new();
        for (node, error) in led.study().health.quarantined() {
            quarantined.insert(node);
            if !led.quarantined.contains(&node) {
                let name = self.name(node);
                let error = error.to_owned();
                news.push(Happening::NodeQuarantined { study: study(), name, error });
            }
        }
        for node in led.quarantined.difference(&quarantined) {
            news.push(Happening::NodeReadmitted { study: study(), name: self.name(*node) });
        }
        let slow = led.engine().into_iter().flat_map(|engine| engine.slow_nodes());
        let slow: Vec<(NodeId, f64)> = slow.filter(|(node, _)| !led.slow.contains(node)).collect();
        for (node, slowness) in &slow {
            let name = self.name(*node);
            let times = slowness.round() as u32;
            news.push(Happening::NodeSlow { study: study(), name, times });
        }
        if let Some(led) = self.studies.get_mut(id) {
            led.quarantined = quarantined;
            led.slow.extend(slow.into_iter().map(|(node, _)| node));
        }
        for what in news {
            self.note(what, None);
        }
    }
}
