//! `wallaby members`: who belongs to a cluster and who votes, and how to change that.

use super::{Outcome, report, show};
use crate::cluster::{Client, ClusterArgs, block_on};
use crate::error::{Code, Error};
use crate::json;
use crate::moment;
use crate::table::aligned;
use clap::{Args, Subcommand};
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{MemberInfo, MembersInfo, NodeState, Role};
use wallaby_core::ids::Moment;

/// How long a command waits until what it asked for is so.
const DONE: Duration = Duration::from_secs(60);

/// How often it looks.
const LOOK: Duration = Duration::from_millis(200);

/// Show or change a cluster's members and voters
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Example:
  wallaby members
  wallaby members target 5
  wallaby members remove node3

The cluster needs a quorum: more than half of the voters. A voter that has been down for 10 \
minutes (replace_after) is replaced by a live node; `remove` does so immediately."
)]
pub(super) struct MembersArgs {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Print a JSON object: cluster, voters, members (id, name, role, state, since, behind, silent_seconds, demoted)
    #[arg(long)]
    json: bool,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Set the number of voters: 1, 3, 5 or 7
    #[command(after_help = "Example:\n  wallaby members target 5")]
    Target {
        /// The number of voters
        #[arg(value_name = "N")]
        voters: u32,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
    /// Make a node a voter, replacing another if necessary
    #[command(after_help = "Example:\n  wallaby members promote node4")]
    Promote(Node),
    /// Replace this voter with another node
    #[command(after_help = "Example:\n  wallaby members demote node1")]
    Demote(Node),
    /// Remove a node from the cluster, even a dead one
    #[command(after_help = "\
Example:
  wallaby members remove node3

A live node first finishes its units and hands over its data. It rejoins if it is restarted.")]
    Remove(Node),
}

#[derive(Debug, Args)]
struct Node {
    /// The node's name or ID
    #[arg(value_name = "NODE")]
    node: String,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn members(args: &MembersArgs) -> Outcome {
    match &args.action {
        None => {
            let client = args.cluster.client()?;
            let members = block_on(async { Ok(client.members().await?) })?;
            show(&if args.json { json::text(&members) } else { table(&members) });
        }
        Some(Action::Target { voters, cluster }) => {
            let client = cluster.client()?;
            block_on(async {
                client.set_voters(*voters).await?;
                wait(&client, |now| voting(now).count() == *voters as usize).await
            })?;
        }
        Some(Action::Promote(it)) => {
            change(it, "promote", |now| votes(now, &it.node) == Some(true))?
        }
        Some(Action::Demote(it)) => change(it, "demote", |now| votes(now, &it.node) != Some(true))?,
        Some(Action::Remove(it)) => change(it, "remove", |now| votes(now, &it.node).is_none())?,
    }
    Ok(Code::Done)
}

fn change(node: &Node, command: &str, done: impl Fn(&MembersInfo) -> bool) -> Result<(), Error> {
    let client = node.cluster.client()?;
    block_on(async {
        client.change_member(&node.node, command).await?;
        wait(&client, done).await
    })
}

/// Waits until the change has taken place, and shows the members. It is recorded already: what takes
/// longer happens as soon as it can.
async fn wait(client: &Client, done: impl Fn(&MembersInfo) -> bool) -> Result<(), Error> {
    let began = Instant::now();
    loop {
        let members = client.members().await?;
        let is_done = done(&members);
        if is_done || began.elapsed() > DONE {
            show(&table(&members));
            if !is_done {
                report("recorded, and done as soon as enough nodes are there and have caught up");
            }
            return Ok(());
        }
        tokio::time::sleep(LOOK).await;
    }
}

fn voting(now: &MembersInfo) -> impl Iterator<Item = &MemberInfo> {
    now.members.iter().filter(|member| matches!(member.role, Role::Leader | Role::Voter))
}

/// Whether a node votes; `None` if it does not belong to the cluster.
fn votes(now: &MembersInfo, node: &str) -> Option<bool> {
    let is_it = |member: &&MemberInfo| member.name == node || member.id.to_string() == node;
    let found = now.members.iter().find(is_it)?;
    Some(voting(now).any(|member| member.id == found.id))
}

fn table(now: &MembersInfo) -> String {
    let head = ["node", "number", "role", "state", "here since", "behind", "last heard"];
    let row = |member: &MemberInfo| {
        let text = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
        vec![
            member.name.clone(),
            member.id.to_string(),
            member.role.to_string(),
            member.state.to_string(),
            text(member.since.map(|at| moment::minute(Moment(at)))),
            text(member.behind.map(|entries| entries.to_string())),
            match member.silent_seconds {
                Some(seconds) => format!("{seconds} s ago"),
                None if member.state == NodeState::Left => "-".to_owned(),
                None => "now".to_owned(),
            },
        ]
    };
    let head = head.map(str::to_owned).to_vec();
    let rows: Vec<_> = std::iter::once(head).chain(now.members.iter().map(row)).collect();
    let there = voting(now).filter(|it| it.state != NodeState::Left).count();
    let (voters, wanted) = (voting(now).count(), now.voters);
    let more = match voters < wanted as usize {
        true => format!("; {wanted} are wanted, as soon as more nodes are there"),
        false => String::new(),
    };
    let needed = voters / 2 + 1;
    format!(
        "{}cluster {}: {there} of {voters} voters are there, {needed} are needed{more}\n",
        aligned(&rows),
        now.cluster
    )
}
