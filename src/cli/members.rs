//! `wallaby members`: shows and changes a cluster's membership and voters.

use super::{CommandResult, connect, show};
use crate::cluster::ClusterArgs;
use crate::error::Code;
use crate::format::table::aligned;
use crate::format::{json, timestamp};
use crate::service::{MemberChange, voters};
use clap::{Args, Subcommand};
use wallaby_actors::cluster::api_types::{MemberInfo, MembersInfo, NodeState};
use wallaby_core::ids::Timestamp;
use wallaby_train::Registry;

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
seconds (replace_after) is replaced by a live node; `remove` does so immediately."
)]
pub(super) struct MembersArgs {
    #[command(subcommand)]
    action: Option<Action>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Print a JSON object: cluster, voters, members (id, name, role, state, since, behind, silent_seconds, demoted, archive)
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

pub(super) fn members(args: &MembersArgs, registry: &Registry) -> CommandResult {
    let (cluster, change) = match &args.action {
        None => (&args.cluster, None),
        Some(Action::Target { voters, cluster }) => (cluster, Some(MemberChange::Voters(*voters))),
        Some(Action::Promote(target)) => {
            (&target.cluster, Some(MemberChange::Promote(&target.node)))
        }
        Some(Action::Demote(target)) => (&target.cluster, Some(MemberChange::Demote(&target.node))),
        Some(Action::Remove(target)) => (&target.cluster, Some(MemberChange::Remove(&target.node))),
    };
    let service = connect(cluster, registry)?;
    let members =
        change.map_or_else(|| service.members(), |change| service.change_members(change))?;
    show(&if args.json { json::text(&members) } else { table(&members) });
    Ok(Code::Done)
}

fn table(info: &MembersInfo) -> String {
    let head = ["node", "number", "role", "state", "joined", "behind", "last heard"];
    let row = |member: &MemberInfo| {
        let text = |value: Option<String>| value.unwrap_or_else(|| "-".to_owned());
        vec![
            member.name.clone(),
            member.id.to_string(),
            member.role.to_string(),
            member.state.to_string(),
            text(member.since.map(|at| timestamp::minute(Timestamp(at)))),
            text(member.behind.map(|entries| entries.to_string())),
            match member.silent_seconds {
                Some(seconds) => format!("{seconds} s ago"),
                None if member.state == NodeState::Left => "-".to_owned(),
                None => "now".to_owned(),
            },
        ]
    };
    let head = head.map(str::to_owned).to_vec();
    let rows: Vec<_> = std::iter::once(head).chain(info.members.iter().map(row)).collect();
    let online = voters(info).filter(|voter| voter.state != NodeState::Left).count();
    let voters = voters(info).count();
    let target = info.voters;
    let more = match voters < target as usize {
        true => format!("; the target is {target}, once more nodes join"),
        false => String::new(),
    };
    let quorum = voters / 2 + 1;
    format!(
        "{}cluster {}: {online} of {voters} voters are online, quorum is {quorum}{more}\n",
        aligned(&rows),
        info.cluster
    )
}
