//! Explains why a study is stalled: what is missing, and how to fix it.

use crate::ids::{Digest, TrialId};
use crate::unit::Unit;
use std::fmt;

/// A reason why a study makes no progress.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cause {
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
    NoRoomForData {
        data: String,
        bytes: u64,
        /// The most free space, in bytes, on any node that can run the study.
        room: u64,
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
}

impl Cause {
    /// A stable, machine-readable identifier.
    pub fn word(&self) -> &'static str {
        match self {
            Cause::NoMajority { .. } => "no_majority",
            Cause::DataLost { .. } => "data_lost",
            Cause::NoRoomForData { .. } => "no_room_for_data",
            Cause::NoNodeOfClass { .. } => "no_node_of_class",
            Cause::NoOpenNode { .. } => "no_open_node",
            Cause::NoSpace { .. } => "no_space",
            Cause::Quarantined { .. } => "quarantined",
            Cause::NoResources => "no_resources",
            Cause::NoFreeSlot { .. } => "no_free_slot",
            Cause::UnitsLost { .. } => "units_lost",
            Cause::SlowUnit { .. } => "slow_unit",
        }
    }

    /// The names of the affected nodes.
    pub fn nodes(&self) -> Vec<String> {
        match self {
            Cause::NoMajority { missing, .. } => missing.clone(),
            Cause::DataLost { there, away, .. } => [&there[..], away].concat(),
            Cause::NoOpenNode { draining, silent } => [&draining[..], silent].concat(),
            Cause::NoSpace { nodes, .. } | Cause::Quarantined { nodes } => nodes.clone(),
            Cause::SlowUnit { node, .. } => vec![node.clone()],
            _ => Vec::new(),
        }
    }

    /// A suggested fix.
    pub fn help(&self) -> String {
        match self {
            Cause::NoMajority { missing, .. } => {
                format!(
                    "start {}, with the existing data; if that is permanently lost, `wallaby \
                     recover --help` explains how to continue without it",
                    together(missing, "or")
                )
            }
            Cause::DataLost { away, .. } if !away.is_empty() => format!(
                "start {}, or submit the study again to restore the lost data",
                together(away, "and")
            ),
            Cause::DataLost { .. } => "submit the study again to restore the lost data".to_owned(),
            Cause::NoRoomForData { .. } => {
                "free some space on a node, or add a node with more".to_owned()
            }
            Cause::NoNodeOfClass { .. } => format!(
                "start a node of that class (`wallaby nodes` lists them); after {} s the study moves to \
                 another class, if live nodes hold its data: submit it again to restore the data",
                super::coordinator::CLASS_WAIT_MILLIS / 1_000
            ),
            Cause::NoResources => {
                "start a node with `node.python` and the [resources] of the study".to_owned()
            }
            Cause::Quarantined { .. } => {
                "fix the error there, then `wallaby resume` the study; or add a node".to_owned()
            }
            Cause::NoOpenNode { .. } => "add a node, or restart one".to_owned(),
            Cause::NoSpace { .. } => {
                "free some space there; the nodes retry automatically, and `wallaby resume` \
                 continues a paused study"
                    .to_owned()
            }
            Cause::NoFreeSlot { study, .. } => {
                format!("`wallaby priority {study} N` gives it a larger share; or add a node")
            }
            Cause::UnitsLost { .. } => {
                "check the node logs for why they exited; a model that is too large for their \
                 memory crashes them"
                    .to_owned()
            }
            Cause::SlowUnit { node, .. } => {
                format!(
                    "check what else is running on {node}; a unit that makes no progress is \
                     aborted"
                )
            }
        }
    }
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::NoMajority { voters, missing } => {
                let there = voters - missing.len();
                let missing = together(missing, "and");
                write!(f, "only {there} of {voters} voters are online, missing {missing}")
            }
            Cause::DataLost { data, there, away } => {
                write!(f, "no readable copy of {}", together(data, "and"))?;
                let damaged = |f: &mut fmt::Formatter<'_>| {
                    write!(f, "the copy on {} is corrupt or missing", together(there, "and"))
                };
                match (there.is_empty(), away.is_empty()) {
                    (true, true) => Ok(()),
                    (false, true) => write!(f, ": ").and_then(|()| damaged(f)),
                    (true, false) => write!(f, ": {}", are(away, "offline")),
                    (false, false) => {
                        write!(f, ": {}, and ", are(away, "offline")).and_then(|()| damaged(f))
                    }
                }
            }
            Cause::NoRoomForData { data, bytes, room } => write!(
                f,
                "{data} has {bytes} bytes, and no node that can run the study has disk space for \
                 more than {room}"
            ),
            Cause::NoNodeOfClass { class, others } => {
                let class = &class.to_string()[..8];
                write!(
                    f,
                    "no live node has numerics class {class} (live nodes of other classes: \
                     {others})"
                )
            }
            Cause::NoOpenNode { draining, silent } => {
                let leaving = (!draining.is_empty()).then(|| are(draining, "draining"));
                let silent = (!silent.is_empty()).then(|| are(silent, "unresponsive"));
                let why: Vec<String> = leaving.into_iter().chain(silent).collect();
                let why =
                    if why.is_empty() { "none has a slot".to_owned() } else { why.join(", ") };
                write!(f, "no node accepts units: {why}")
            }
            Cause::Quarantined { nodes } => f.write_str(&are(nodes, "quarantined")),
            Cause::NoResources => f.write_str("no live node has the resources for one trial"),
            Cause::NoSpace { nodes, said } => {
                write!(f, "no space on {} ({said})", together(nodes, "and"))
            }
            Cause::NoFreeSlot { priority, others, .. } => {
                let others =
                    others.iter().map(|(name, weight)| format!("{name} (priority {weight})"));
                let others: Vec<String> = others.collect();
                let others = together(&others, "and");
                write!(f, "all slots are used by {others}; this study has priority {priority}")
            }
            Cause::UnitsLost { trial, losses } => {
                write!(
                    f,
                    "a unit of {trial} was lost {losses} times in a row along with its trainer \
                     or node"
                )
            }
            Cause::SlowUnit { unit, node, millis, usual_millis } => {
                let seconds = |millis: &u64| *millis as f64 / 1000.0;
                let elapsed = seconds(millis);
                let usual = seconds(usual_millis);
                write!(f, "{unit} has run on {node} for {elapsed:.0} s, others took {usual:.1} s")
            }
        }
    }
}

/// The maximum number of names in a list. The rest are only counted.
const NAMED_MAX: usize = 8;

/// `a`, `a and b`, `a, b and c`.
fn together(names: &[String], word: &str) -> String {
    let mut named: Vec<String> = names.iter().take(NAMED_MAX).cloned().collect();
    if names.len() > NAMED_MAX {
        named.push(format!("{} others", names.len() - NAMED_MAX));
    }
    match named.split_last() {
        Some((last, [])) => last.clone(),
        Some((last, first)) => format!("{} {word} {last}", first.join(", ")),
        None => "no node".to_owned(),
    }
}

/// `a is WHAT`, `a and b are WHAT`.
fn are(names: &[String], what: &str) -> String {
    let verb = if names.len() == 1 { "is" } else { "are" };
    format!("{} {verb} {what}", together(names, "and"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn names(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn lost_data_is_told_with_those_who_had_it() {
        let lost = |there: &[&str], away: &[&str]| {
            let data = names(&["partition 3"]);
            let there = names(there);
            let away = names(away);
            Cause::DataLost { data, there, away }.to_string()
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
    fn many_names_are_counted() {
        let many: Vec<String> = (0..10).map(|n| n.to_string()).collect();
        assert_eq!(together(&many, "and"), "0, 1, 2, 3, 4, 5, 6, 7 and 2 others");
    }
}
