//! Warns when a cluster of several nodes would stop with the loss of one.

use super::{Service, voters};
use crate::api::roles::Operation;
use crate::cluster::block_on;
use std::time::Duration;
use wallaby_actors::cluster::api_types::{MemberInfo, MembersInfo, NodeState};
use wallaby_actors::cluster::operations;

/// Only a leader lists the members, and a warning is not worth waiting for an election.
const TIMEOUT: Duration = Duration::from_secs(2);

impl Service {
    /// Why the cluster would not survive the loss of a node, and the remedy. `None` if it would, if
    /// it is a single node, or if it has no leader.
    pub(crate) fn quorum_warning(&self) -> Option<String> {
        let request = self.client(Operation::ListMembers).ok()?.call(operations::list_members());
        let members = block_on(async { tokio::time::timeout(TIMEOUT, request).await });
        warning(&members.ok()?.ok()?)
    }
}

fn warning(members: &MembersInfo) -> Option<String> {
    let is_up =
        |member: &&MemberInfo| !matches!(member.state, NodeState::Left | NodeState::Suspected);
    let nodes_up = members.members.iter().filter(is_up).count();
    let (up, down): (Vec<_>, Vec<_>) = voters(members).partition(is_up);
    let total = up.len() + down.len();
    let quorum = total / 2 + 1;
    // An archive node is the only voter by design: it outlasts all the others.
    let is_archive = total == 1 && voters(members).all(|voter| voter.archive);
    if nodes_up < 2 || up.len() > quorum || is_archive {
        return None;
    }
    let names = |members: &[&MemberInfo]| {
        members.iter().map(|member| member.name.as_str()).collect::<Vec<_>>().join(" or ")
    };
    let reason = match total {
        1 => "its only voter, which has the only copy of the journal".to_owned(),
        _ => format!("as {} of {total} voters are up and it needs {quorum}", up.len()),
    };
    let remedy = match (members.voters < 3, nodes_up < 3) {
        _ if !down.is_empty() => format!("restart or replace {}", names(&down)),
        (true, true) => "start a third node, and run `wallaby members target 3`".to_owned(),
        (true, false) => "run `wallaby members target 3`".to_owned(),
        (false, true) => "start a third node".to_owned(),
        (false, false) => "`wallaby members` shows the nodes that are becoming voters".to_owned(),
    };
    Some(format!("the cluster would not survive the loss of {}, {reason}; {remedy}", names(&up)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_actors::cluster::api_types::Role;

    /// `V` is a voter, `A` an archive and `T` a trainer; in lower case, the node is down.
    fn warning_for(target: u32, nodes: &str) -> Option<String> {
        let member = |(id, kind): (u64, char)| MemberInfo {
            id,
            name: format!("n{id}"),
            role: if kind.eq_ignore_ascii_case(&'t') { Role::Trainer } else { Role::Voter },
            state: if kind.is_uppercase() { NodeState::Alive } else { NodeState::Left },
            since: None,
            behind: None,
            silent_seconds: None,
            demoted: false,
            archive: kind == 'A',
        };
        let members = (1..).zip(nodes.chars()).map(member).collect();
        warning(&MembersInfo { cluster: String::new(), voters: target, members })
    }

    #[test]
    fn a_single_node_an_archive_or_a_spare_voter_gives_no_warning() {
        for (target, nodes) in
            [(1, "V"), (1, "Vt"), (1, "ATT"), (3, "VVV"), (3, "VVVt"), (5, "VVVVv")]
        {
            assert_eq!(warning_for(target, nodes), None, "{nodes}");
        }
    }

    #[test]
    fn the_remedy_fits_the_cause() {
        for (target, nodes, end) in [
            (1, "VTT", "journal; run `wallaby members target 3`"),
            (1, "VT", "; start a third node, and run `wallaby members target 3`"),
            (3, "VV", "n1 or n2, as 2 of 2 voters are up and it needs 2; start a third node"),
            (3, "VVvT", "2 of 3 voters are up and it needs 2; restart or replace n3"),
            (5, "VVVvv", "3 of 5 voters are up and it needs 3; restart or replace n4 or n5"),
        ] {
            let warning = warning_for(target, nodes).unwrap();
            assert!(warning.ends_with(end), "{warning}");
        }
    }
}
