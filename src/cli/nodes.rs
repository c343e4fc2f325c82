//! `wallaby nodes`.

use super::{CommandResult, connect, show};
use crate::cluster::{ClusterArgs, LEADERLESS};
use crate::error::Code;
use crate::format::json;
use crate::format::table::aligned;
use crate::format::text::bytes_text;
use crate::service::labels_text;
use crate::system::version;
use clap::Args;
use wallaby_actors::cluster::api_types::{NodeInfo, Role};
use wallaby_train::Registry;

/// List a cluster's nodes
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby nodes --cluster my-cluster
  wallaby nodes --json | jq -r '.[] | select(.role == \"leader\").name'

A node is alive, suspected (not responding), draining (finishing its work before it leaves), \
full (no disk space for checkpoints) or left.")]
pub(super) struct NodesArgs {
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Print a JSON array of objects: id, name, role, pid, slots, api, state, partitions and more
    #[arg(long)]
    json: bool,
}

pub(super) fn nodes(args: &NodesArgs, registry: &Registry) -> CommandResult {
    let nodes = connect(&args.cluster, registry)?.nodes()?;
    show(&if args.json { json::text(&nodes) } else { table(&nodes) });
    Ok(Code::Done)
}

fn table(nodes: &[NodeInfo]) -> String {
    let head = [
        "node",
        "role",
        "state",
        "slots",
        "running",
        "partitions",
        "stored",
        "memory",
        "address",
        "pid",
        "numerics",
        "version",
        "gpus",
        "labels",
        "programs",
    ];
    let row = |node: &NodeInfo| {
        vec![
            node.name.clone(),
            node.role.to_string(),
            if node.is_lost { "lost".to_owned() } else { node.state.to_string() },
            node.slots.to_string(),
            node.running.to_string(),
            node.partitions.to_string(),
            bytes_text(node.bytes),
            bytes_text(node.memory),
            node.api.clone(),
            node.pid.to_string(),
            node.numerics.chars().take(8).collect(),
            version::describe(&node.version, node.commit.as_deref()),
            node.gpus.map_or("-".to_owned(), |gpus| gpus.to_string()),
            labels_text(node).unwrap_or_else(|| "-".to_owned()),
            node.programs.clone().unwrap_or_else(|| "-".to_owned()),
        ]
    };
    let head = head.map(str::to_owned).to_vec();
    let table = aligned(&std::iter::once(head).chain(nodes.iter().map(row)).collect::<Vec<_>>());
    let table = table + &problem_lines(nodes);
    let has_leader = nodes.iter().any(|node| node.role == Role::Leader);
    if has_leader { table } else { table + LEADERLESS }
}

/// One line for each problem of a node.
pub(super) fn problem_lines(nodes: &[NodeInfo]) -> String {
    nodes.iter().flat_map(|node| &node.problems).map(|problem| format!("{problem}\n")).collect()
}
