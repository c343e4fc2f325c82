//! Warns the submitter of a study about nodes that will not run it, and says why.

use crate::error::Error;
use crate::format::text::truncated_list;
use crate::study_file::StudyFile;
use std::collections::BTreeMap;
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState, Role, StudyInfo, StudyPhase};
use wallaby_train::DeviceKind;

/// The nodes that have the labels of `resources.labels`. Fails if none that trains has them.
pub(super) fn selected_nodes(
    file: &StudyFile,
    nodes: Vec<NodeInfo>,
) -> Result<Vec<NodeInfo>, Error> {
    let Some(selector) = &file.run.selector else { return Ok(nodes) };
    let workers = nodes.iter().filter(|node| node.slots > 0 && node.state != NodeState::Left);
    if workers.clone().next().is_some()
        && !workers.clone().any(|node| selector.matches(&node.labels))
    {
        let found = workers.map(|node| {
            format!("{} has {}", node.name, labels_text(node).as_deref().unwrap_or("none"))
        });
        return Err(Error::Unfit(format!(
            "resources.labels: no node has {selector}; {}. Select other labels, or start a node with these \
             `node.labels`",
            truncated_list(found)
        )));
    }
    Ok(nodes.into_iter().filter(|node| selector.matches(&node.labels)).collect())
}

/// A node's labels for people, if it has any.
pub(crate) fn labels_text(node: &NodeInfo) -> Option<String> {
    node.labels
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .reduce(|all, next| format!("{all} {next}"))
}

/// The device that a study of built-in models requires of its nodes, if any. Fails if no node has
/// it.
pub(super) fn check_nodes(
    file: &StudyFile,
    nodes: &[NodeInfo],
    warn: &dyn Fn(&str),
) -> Result<Option<DeviceKind>, Error> {
    let is_worker = |node: &&NodeInfo| {
        node.slots > 0 && !matches!(node.state, NodeState::Left | NodeState::Draining)
    };
    let mut workers: Vec<&NodeInfo> = nodes.iter().filter(is_worker).collect();
    let mut device = file.required_device();
    if file.workload().is_user_code() {
        return Ok(None);
    }
    if workers.is_empty() {
        warn("no live node has a slot: the study waits until one joins");
        return Ok(device);
    }
    if let Some(required) = device {
        let has_device = |node: &&NodeInfo| {
            node.device.as_ref().is_none_or(|name| *name == required.to_string())
        };
        if workers.iter().any(has_device) {
            workers.retain(has_device);
        } else if required == DeviceKind::Cpu {
            // Exported and cloned studies state the default.
            warn("run.device is cpu, but all nodes train on GPUs: the study runs on those");
            device = None;
        } else {
            let describe = |node: &&NodeInfo| {
                format!("{} has {}", node.name, node.device.as_deref().unwrap_or("?"))
            };
            let found: Vec<String> = workers.iter().map(describe).collect();
            return Err(Error::Unfit(format!(
                "run.device: no node has {required} ({}); start one with `--device {required}`, or submit \
                 with `--set run.device=auto`",
                found.join(", ")
            )));
        }
    }
    let wastes_gpus = |node: &&&NodeInfo| {
        node.gpus.is_some_and(|gpus| gpus > 0) && node.device.as_deref() == Some("cpu")
    };
    if file.trains_networks()
        && device != Some(DeviceKind::Cpu)
        && let Some(node) = workers.iter().find(wastes_gpus)
    {
        warn(&format!(
            "{} has a GPU, but trains built-in models on its CPU: its log, or `wallaby devices` on \
             its host, says why",
            node.name
        ));
    }
    match (outside_largest_class(&workers, nodes), file.run.mixed_numerics) {
        (None, _) => {}
        (Some(_), true) => warn(
            "run.numerics is mixed, and the nodes' CPUs or devices differ: the results depend on which \
             node runs which unit, and are not bit-reproducible",
        ),
        (Some(others), false) => warn(&format!(
            "{others} will not run this study: it stays in the numerics class with the most slots, to be \
             bit-reproducible; `--set run.numerics=mixed` uses all nodes instead"
        )),
    }
    Ok(device)
}

/// The names of the workers outside the numerics class that the leader will choose, if any.
fn outside_largest_class(workers: &[&NodeInfo], nodes: &[NodeInfo]) -> Option<String> {
    let mut slots: BTreeMap<&str, u32> = BTreeMap::new();
    for node in workers.iter() {
        *slots.entry(&node.numerics).or_default() += node.slots;
    }
    let leads =
        |class| nodes.iter().any(|node| node.role == Role::Leader && node.numerics == class);
    let (largest, _) = slots.into_iter().max_by_key(|(class, slots)| (*slots, leads(*class)))?;
    let others = workers.iter().filter(|node| node.numerics != largest);
    let names: Vec<&str> = others.map(|node| node.name.as_str()).collect();
    (!names.is_empty()).then(|| names.join(", "))
}

/// The slots that can take new units.
pub(super) fn live_slots(nodes: &[NodeInfo]) -> u32 {
    nodes.iter().filter(|node| node.state == NodeState::Alive).map(|node| node.slots).sum()
}

/// The disk space for checkpoints on the nodes that train, each of which is stored twice. A node that has not
/// reported its own counts as full. `None` if none has.
pub(super) fn free_bytes(nodes: &[NodeInfo]) -> Option<u64> {
    let trainers = nodes.iter().filter(|node| node.state == NodeState::Alive && node.slots > 0);
    let free = trainers.clone().filter_map(|node| node.free_bytes).reduce(u64::saturating_add)?;
    Some(free / trainers.count().min(2) as u64)
}

/// A warning if a running study's lag leaves slots of these nodes idle.
pub(crate) fn idle_slots(study: &StudyInfo, nodes: &[NodeInfo]) -> Option<String> {
    let limit = study.lag_limit.filter(|_| study.phase == StudyPhase::Running);
    let remaining = study.trials_max.saturating_sub(study.trials_done);
    crate::report::idle_slots::advice(limit, remaining, live_slots(nodes), &study.name)
}
