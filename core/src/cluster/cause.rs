//! Explains why a study is stalled: what is missing, and how to fix it.

use super::PRIORITIES;
use crate::engine::SlotWait;
use crate::ids::{Digest, TrialId};
use crate::resources::Selector;
use crate::unit::Unit;
use std::collections::BTreeSet;
use std::fmt;

/// A reason why a study makes no progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StallCause {
    /// There is no quorum, so nothing can be recorded.
    NoMajority {
        /// The total number of voters.
        voters: usize,
        /// The names of the unreachable voters.
        missing: Vec<String>,
    },
    /// No node has a readable copy of some data.
    DataLost {
        /// Which data: `partition 3`, `validation`.
        data: Vec<String>,
        /// Live nodes that should have it, but whose copies are corrupt or missing.
        there: Vec<String>,
        /// Offline nodes that should have it.
        away: Vec<String>,
    },
    /// The data exists only on nodes that cannot run the study, and fits on none that can.
    NoSpaceForData {
        data: String,
        bytes: u64,
        /// The most free space, in bytes, on any node that can run the study.
        free_bytes: u64,
    },
    /// No live node has the study's numerics class.
    NoNodeOfClass {
        class: Digest,
        /// The number of live nodes in other classes.
        others: usize,
    },
    /// None of the nodes that could run the study accepts units.
    NoOpenNode {
        draining: Vec<String>,
        /// The nodes that are suspected to have failed.
        silent: Vec<String>,
    },
    /// No node runs programs and has the resources of one trial.
    NoResources,
    /// The remaining work needs a quarantined node.
    Quarantined { nodes: Vec<String> },
    /// Nodes cannot store checkpoints.
    NoSpace {
        nodes: Vec<String>,
        /// The most recent error message.
        said: String,
    },
    /// Other studies occupy all slots.
    NoFreeSlot {
        /// The stalled study's name.
        study: String,
        /// Its priority.
        priority: u32,
        /// The other studies' names and priorities.
        others: Vec<(String, u32)>,
        /// Slots are free, but lack the CPUs, GPUs or memory for one of its trials.
        lacks_resources: bool,
        /// Why they keep their slots, each with the study's name.
        waits: BTreeSet<(SlotWait, String)>,
    },
    /// A unit is repeatedly lost along with its trainer or node.
    UnitsLost {
        trial: TrialId,
        /// The number of consecutive losses.
        losses: u32,
    },
    /// A unit takes much longer than others did.
    SlowUnit {
        unit: Unit,
        node: String,
        /// Its elapsed time.
        millis: u64,
        /// The typical duration of earlier units.
        usual_millis: u64,
    },
    /// No live node has the labels that the study selects.
    NoLabels { selector: Selector },
    /// An earlier release started the study under other rules, which some node would still follow.
    OutdatedNodes,
}

impl StallCause {
    /// A stable, machine-readable identifier.
    pub fn code(&self) -> &'static str {
        match self {
            StallCause::NoMajority { .. } => "no_majority",
            StallCause::DataLost { .. } => "data_lost",
            StallCause::NoSpaceForData { .. } => "no_room_for_data",
            StallCause::NoNodeOfClass { .. } => "no_node_of_class",
            StallCause::NoOpenNode { .. } => "no_open_node",
            StallCause::NoSpace { .. } => "no_space",
            StallCause::Quarantined { .. } => "quarantined",
            StallCause::NoResources => "no_resources",
            StallCause::NoLabels { .. } => "no_labels",
            StallCause::OutdatedNodes => "outdated_nodes",
            StallCause::NoFreeSlot { .. } => "no_free_slot",
            StallCause::UnitsLost { .. } => "units_lost",
            StallCause::SlowUnit { .. } => "slow_unit",
        }
    }

    /// The names of the affected nodes.
    pub fn nodes(&self) -> Vec<String> {
        match self {
            StallCause::NoMajority { missing, .. } => missing.clone(),
            StallCause::DataLost { there, away, .. } => [&there[..], away].concat(),
            StallCause::NoOpenNode { draining, silent } => [&draining[..], silent].concat(),
            StallCause::NoSpace { nodes, .. } | StallCause::Quarantined { nodes } => nodes.clone(),
            StallCause::SlowUnit { node, .. } => vec![node.clone()],
            _ => Vec::new(),
        }
    }

    /// A suggested fix.
    pub fn help(&self) -> String {
        match self {
            // A node that is cut off sees the same, so this must not suggest a forced recovery.
            StallCause::NoMajority { missing, .. } => {
                format!(
                    "start {}, with the existing data. If they run, the node that answered is cut \
                     off: ask one of them. If their data is lost, see \"quorum loss\" in \
                     docs/cluster.md",
                    join_names(missing, "or")
                )
            }
            StallCause::DataLost { away, .. } if !away.is_empty() => format!(
                "start {}, or submit the study again to restore the lost data",
                join_names(away, "and")
            ),
            StallCause::DataLost { .. } => {
                "submit the study again to restore the lost data".to_owned()
            }
            StallCause::NoSpaceForData { .. } => {
                "free some space on a node, or add a node with more".to_owned()
            }
            StallCause::NoNodeOfClass { .. } => format!(
                "start a node of that class (`wallaby nodes` lists them); after {} s the study moves to \
                 another class, if live nodes hold its data: submit it again to restore the data",
                super::coordinator::CLASS_WAIT_MILLIS / 1_000
            ),
            StallCause::NoResources => {
                "start a node with `node.python` and the [resources] of the study".to_owned()
            }
            StallCause::Quarantined { .. } => {
                "fix the error there, then `wallaby resume` the study; or add a node".to_owned()
            }
            StallCause::OutdatedNodes => {
                "upgrade the nodes that `wallaby nodes` shows with an older version, or remove them with \
                 `wallaby members remove`"
                    .to_owned()
            }
            StallCause::NoOpenNode { .. } => "add a node, or restart one".to_owned(),
            StallCause::NoSpace { .. } => {
                "free some space there; the nodes retry automatically, and `wallaby resume` \
                 continues a paused study"
                    .to_owned()
            }
            StallCause::NoLabels { .. } => {
                "start a node with these `node.labels`; `wallaby nodes` lists them".to_owned()
            }
            StallCause::NoFreeSlot { study, priority, waits, .. } => match waits.first() {
                Some((SlotWait::NextSave, _)) => "it starts after that save".to_owned(),
                Some((SlotWait::NotAllowed, other)) => format!(
                    "`wallaby pause {other}` frees its slots, and a study that an operator submits \
                     with --preempt may preempt it; or add a node"
                ),
                Some((SlotWait::Unproven, other)) => format!(
                    "if its program does resume, `wallaby pause {other}` frees its slots; or add a node"
                ),
                Some((SlotWait::CannotResume, _)) => {
                    "it starts when one of those trials ends; or add a node".to_owned()
                }
                _ if priority < PRIORITIES.end() => {
                    format!("`wallaby priority {study} N` gives it a larger share; or add a node")
                }
                _ => "it starts when its turn comes; or add a node".to_owned(),
            },
            StallCause::UnitsLost { .. } => {
                "check the node logs for why they exited; a model that is too large for their \
                 memory crashes them"
                    .to_owned()
            }
            StallCause::SlowUnit { node, .. } => {
                format!(
                    "check what else is running on {node}; a unit that makes no progress is \
                     aborted"
                )
            }
        }
    }
}

impl fmt::Display for StallCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StallCause::OutdatedNodes => f.write_str(
                "an earlier release started it, and it continues once every node is upgraded",
            ),
            StallCause::NoMajority { voters, missing } => {
                let online = voters - missing.len();
                let missing = join_names(missing, "and");
                write!(f, "only {online} of {voters} voters are online, missing {missing}")
            }
            StallCause::DataLost { data, there, away } => {
                write!(f, "no readable copy of {}", join_names(data, "and"))?;
                let write_corrupt = |f: &mut fmt::Formatter<'_>| {
                    write!(f, "the copy on {} is corrupt or missing", join_names(there, "and"))
                };
                match (there.is_empty(), away.is_empty()) {
                    (true, true) => Ok(()),
                    (false, true) => write!(f, ": ").and_then(|()| write_corrupt(f)),
                    (true, false) => write!(f, ": {}", with_state(away, "offline")),
                    (false, false) => write!(f, ": {}, and ", with_state(away, "offline"))
                        .and_then(|()| write_corrupt(f)),
                }
            }
            StallCause::NoSpaceForData { data, bytes, free_bytes } => write!(
                f,
                "{data} has {bytes} bytes, and no node that can run the study has disk space for \
                 more than {free_bytes}"
            ),
            StallCause::NoNodeOfClass { class, others } => {
                let class = &class.to_string()[..8];
                write!(
                    f,
                    "no live node has numerics class {class} (live nodes of other classes: \
                     {others})"
                )
            }
            StallCause::NoOpenNode { draining, silent } => {
                let leaving = (!draining.is_empty()).then(|| with_state(draining, "draining"));
                let silent = (!silent.is_empty()).then(|| with_state(silent, "unresponsive"));
                let why: Vec<String> = leaving.into_iter().chain(silent).collect();
                let why =
                    if why.is_empty() { "none has a slot".to_owned() } else { why.join(", ") };
                write!(f, "no node accepts units: {why}")
            }
            StallCause::Quarantined { nodes } => f.write_str(&with_state(nodes, "quarantined")),
            StallCause::NoResources => f.write_str("no live node has the resources for one trial"),
            StallCause::NoSpace { nodes, said } => {
                write!(f, "no space on {} ({said})", join_names(nodes, "and"))
            }
            StallCause::NoLabels { selector } => {
                write!(f, "no live node has the labels {selector}")
            }
            StallCause::NoFreeSlot { priority, others, waits, lacks_resources, .. } => {
                let what =
                    if *lacks_resources { "the resources that it needs" } else { "all slots" };
                let others =
                    others.iter().map(|(name, weight)| format!("{name} (priority {weight})"));
                let others: Vec<String> = others.collect();
                let others = join_names(&others, "and");
                write!(f, "{what} are used by {others}; this study has priority {priority}")?;
                let mut listed = waits.iter().take(LISTED_NAMES_MAX);
                listed.try_for_each(|(wait, other)| write!(f, "; {other} {}", wait_text(*wait)))
            }
            StallCause::UnitsLost { trial, losses } => {
                write!(
                    f,
                    "a unit of {trial} was lost {losses} times in a row along with its trainer \
                     or node"
                )
            }
            StallCause::SlowUnit { unit, node, millis, usual_millis } => {
                let seconds = |millis: &u64| *millis as f64 / 1000.0;
                let elapsed = seconds(millis);
                let usual = seconds(usual_millis);
                write!(f, "{unit} has run on {node} for {elapsed:.0} s, others took {usual:.1} s")
            }
        }
    }
}

/// What follows the name of the study that keeps a slot.
fn wait_text(wait: SlotWait) -> &'static str {
    match wait {
        SlotWait::NextSave => "is preempted at its next save",
        SlotWait::Rest => "is preempted later, so that restarts take little of its time",
        SlotWait::Unproven => "is not preempted, since its program has not been seen to resume",
        SlotWait::CannotResume => {
            "is not preempted, since its program cannot resume (see model.resumes) or has not yet reported with a save"
        }
        SlotWait::NotAllowed => "is not preempted, since its run.preemptible is false",
    }
}

/// The maximum number of names in a list. The rest are only counted.
const LISTED_NAMES_MAX: usize = 8;

/// `a`, `a and b`, `a, b and c`.
fn join_names(names: &[String], word: &str) -> String {
    let mut named: Vec<String> = names.iter().take(LISTED_NAMES_MAX).cloned().collect();
    if names.len() > LISTED_NAMES_MAX {
        named.push(format!("{} others", names.len() - LISTED_NAMES_MAX));
    }
    match named.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, first)) => format!("{} {word} {last}", first.join(", ")),
        None => "no node".to_owned(),
    }
}

/// `a is WHAT`, `a and b are WHAT`.
fn with_state(names: &[String], what: &str) -> String {
    let verb = if names.len() == 1 { "is" } else { "are" };
    format!("{} {verb} {what}", join_names(names, "and"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn data_lost_message_names_former_holders() {
        let lost = |there: &[&str], away: &[&str]| {
            let data = names(&["partition 3"]);
            let there = names(there);
            let away = names(away);
            StallCause::DataLost { data, there, away }.to_string()
        };
        assert_eq!(
            lost(&["a", "b"], &[]),
            "no readable copy of partition 3: the copy on a and b is corrupt or missing"
        );
        assert_eq!(lost(&[], &["a"]), "no readable copy of partition 3: a is offline");
        assert_eq!(
            lost(&["c"], &["a", "b"]),
            "no readable copy of partition 3: a and b are offline, and the copy on c is corrupt or \
             missing"
        );
    }

    #[test]
    fn long_name_lists_are_truncated() {
        let many: Vec<String> = (0..10).map(|n| n.to_string()).collect();
        assert_eq!(join_names(&many, "and"), "0, 1, 2, 3, 4, 5, 6, 7 and 2 others");
    }
}
