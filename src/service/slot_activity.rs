//! Polls a cluster for the live view's slots and their units in flight, which are not in the
//! journal. Keeps the last values if a poll fails.

use crate::cluster::Client;
use crate::report::progress::{RunningUnit, SlotActivity};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use wallaby_actors::cluster::api_types::{NodeInfo, RunningInfo};
use wallaby_core::ids::{NodeId, SlotId, Timestamp};

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A study's slot activity, updated until all receivers are dropped.
pub(super) fn poll(client: Arc<Client>, name: String) -> SlotActivity {
    let (running, running_receiver) = watch::channel(Vec::new());
    let (slot_names, slot_names_receiver) = watch::channel(Vec::new());
    let (_, pausing) = watch::channel(false);
    tokio::spawn(async move {
        while !running.is_closed() {
            if let (Ok(nodes), Ok(units)) = (client.nodes().await, client.running(&name).await) {
                let (names, units) = arrange(&nodes, &units);
                slot_names.send_replace(names);
                running.send_replace(units);
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    SlotActivity { running: running_receiver, pausing, slot_names: slot_names_receiver }
}

/// The names of all slots, sorted by node name, and the units with their slot's index in that list.
fn arrange(nodes: &[NodeInfo], units: &[RunningInfo]) -> (Vec<String>, Vec<RunningUnit>) {
    let known = nodes.iter().flat_map(|node| {
        (0..node.slots).map(|index| (node.name.clone(), SlotId { node: NodeId(node.id), index }))
    });
    let mut slots: Vec<(String, SlotId)> = known.collect();
    for unit in units {
        if !slots.iter().any(|(_, slot)| *slot == unit.slot) {
            slots.push((unit.node.clone(), unit.slot));
        }
    }
    slots.sort();
    let position = |slot: SlotId| slots.iter().position(|(_, other)| *other == slot);
    let running = units.iter().filter_map(|unit| {
        let index = u32::try_from(position(unit.slot)?).ok()?;
        let slot = SlotId { node: unit.slot.node, index };
        Some(RunningUnit { slot, unit: unit.unit.into(), since: Timestamp(unit.since) })
    });
    let running = running.collect();
    (slots.iter().map(|(name, slot)| format!("{name}.{}", slot.index)).collect(), running)
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_actors::cluster::api_types::{NodeState, Role, UnitInfo};
    use wallaby_core::ids::{Epoch, TrialId};

    fn node(id: u64, name: &str, slots: u32) -> NodeInfo {
        NodeInfo {
            id,
            name: name.to_owned(),
            role: Role::Voter,
            pid: 1,
            slots,
            api: "a:1".to_owned(),
            state: NodeState::Alive,
            incarnation_number: 1,
            version: String::new(),
            commit: None,
            partitions: 0,
            running: 0,
            numerics: String::new(),
            bytes: 0,
            free_bytes: None,
            is_lost: false,
            memory: 0,
            programs: None,
            web: None,
            labels: Default::default(),
            shares_account: false,
            cpus: None,
            gpus: None,
            device: None,
            problems: Vec::new(),
        }
    }

    fn unit(node: u64, name: &str, index: u32) -> RunningInfo {
        let unit = UnitInfo { trial: TrialId(index), epoch: Epoch(1), partition: None };
        let slot = SlotId { node: NodeId(node), index };
        RunningInfo { slot, node: name.to_owned(), unit, since: 5 }
    }

    #[test]
    fn a_node_that_has_not_reported_its_disk_counts_as_full() {
        let free = |reports: [Option<u64>; 2]| {
            let nodes = reports.map(|free_bytes| NodeInfo { free_bytes, ..node(1, "a", 1) });
            crate::service::eligibility::free_bytes(&nodes)
        };
        assert_eq!([[Some(6); 2], [Some(6), None], [None; 2]].map(free), [Some(6), Some(3), None]);
    }

    #[test]
    fn slots_are_sorted_by_node_name_including_those_of_departed_nodes() {
        let nodes = [node(2, "b", 1), node(1, "a", 2)];
        let units = [unit(2, "b", 0), unit(1, "a", 1), unit(9, "c", 3)];
        let (names, running) = arrange(&nodes, &units);
        assert_eq!(names, ["a.0", "a.1", "b.0", "c.3"]);
        let indices: Vec<u32> = running.iter().map(|running| running.slot.index).collect();
        assert_eq!(indices, [2, 1, 3]);
    }
}
