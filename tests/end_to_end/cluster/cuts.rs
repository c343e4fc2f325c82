//! Partial network partitions: links cut in one or both directions, and packet loss. Gossip routes
//! around a single cut link, so no node is declared dead; sessions and leases detect the silence
//! instead.

use super::api::Api;
use super::harness::{Cluster, ClusterLayout};
use super::measure::{await_progress, await_rerun, print_duration};
use super::network::Network;
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::time::Instant;
use wallaby::wallaby_core::ids::{NodeId, SlotId};
use wallaby::wallaby_core::record::Record;
use wallaby::wallaby_core::unit::Unit;
use wallaby_actors::cluster::api_types::RunningInfo;

/// A study that is still running after a lease has expired and the link has healed.
fn long_study() -> TestStudy {
    TestStudy { trials: 8, epochs: 4, ..TestStudy::default() }
}

/// Three voters and one non-voter.
fn four_nodes() -> ClusterLayout {
    ClusterLayout { nodes: 4, ..ClusterLayout::voters(3, "delay:300") }
}

/// Any voter other than the leader.
fn voter(cluster: &Cluster) -> String {
    let mut followers = cluster.followers().into_iter();
    followers.rfind(|name| name != "node4").unwrap()
}

fn node_id(cluster: &Cluster, name: &str) -> Result<NodeId, String> {
    let known = cluster.query(Api::nodes)?.into_iter().find(|node| node.name == name);
    known.map(|node| NodeId(node.id)).ok_or_else(|| format!("no node knows {name}"))
}

/// Returns the number of a node's committed units, and its failed or lost units.
fn commits_and_losses(
    cluster: &Cluster,
    study: &str,
    name: &str,
) -> Result<(usize, Vec<Unit>), String> {
    let node = node_id(cluster, name)?;
    let entries = cluster.query(|api, observer| api.records(observer, study))?;
    let mut results = 0;
    let mut lost = Vec::new();
    for entry in entries {
        match entry.record {
            Record::UnitCommitted(commit) if commit.slot.node == node => results += 1,
            Record::UnitFailed { unit, slot, .. } if slot.node == node => lost.push(unit),
            _ => {}
        }
    }
    Ok((results, lost))
}

/// Waits until a node contributes to a study again.
#[track_caller]
fn await_contribution(cluster: &Cluster, study: &str, name: &str, since: Instant) {
    let (before, _) = commits_and_losses(cluster, study, name).unwrap();
    poll_until(&format!("{name} contributes again"), DEADLINE, || {
        let (now, _) = commits_and_losses(cluster, study, name)?;
        ensure(now > before, || format!("{before} results of {name} count"))
    });
    print_duration("the node contributes again", since.elapsed());
}

/// Waits until one of the node's units is recorded as lost.
#[track_caller]
fn await_loss(cluster: &Cluster, study: &str, name: &str, since: Instant) -> RunningInfo {
    let lost = poll_until(&format!("{name} loses its unit"), DEADLINE, || {
        let (_, lost) = commits_and_losses(cluster, study, name)?;
        lost.first().copied().ok_or_else(|| "nothing was given up".to_owned())
    });
    print_duration("the unit of the node is given up", since.elapsed());
    let slot = SlotId { node: node_id(cluster, name).unwrap(), index: 0 };
    RunningInfo { slot, node: name.to_owned(), unit: lost.into(), since: 0 }
}

/// Cuts the link between the leader and a node. Asserts that the node's unit is reassigned, that
/// the study makes progress, and that the node contributes again after the link heals.
fn cut_from_the_leader(victim: impl Fn(&Cluster) -> String, cut: impl Fn(&Network, &str, &str)) {
    let Some((mut cluster, network)) = four_nodes().start_in_namespaces() else { return };
    let test_study = long_study();
    cluster.submit(&test_study, &[]);
    let before = cluster.await_units(test_study.name, 10).units_done;
    let leader = cluster.leader();
    let victim = victim(&cluster);
    let cut_at = Instant::now();
    cut(&network, &leader, &victim);
    cluster.set_trusted(&victim, false);
    await_progress(&cluster, test_study.name, before + 4, cut_at);
    let lost = await_loss(&cluster, test_study.name, &victim, cut_at);
    await_rerun(&cluster, test_study.name, &lost, cut_at);
    let before = cluster.study(test_study.name).unwrap().units_done;
    poll_until("the others go on without the node", DEADLINE, || {
        let assigned =
            cluster.running(test_study.name)?.into_iter().find(|unit| unit.node == victim);
        assert!(assigned.is_none(), "{leader} cannot reach {victim}, and gave it {assigned:?}");
        let now = cluster.study(test_study.name)?.units_done;
        ensure(now >= before + 20, || format!("{now} units"))
    });
    let (_, lost) = commits_and_losses(&cluster, test_study.name, &victim).unwrap();
    assert_eq!(lost.len(), 1, "{victim} has one slot, and was out of reach once: {lost:?}");
    assert_eq!(cluster.leader(), leader, "no other node was elected");
    let healed = Instant::now();
    network.heal();
    cluster.set_trusted(&victim, true);
    await_contribution(&cluster, test_study.name, &victim, healed);
    cluster.finish_and_check(&test_study);
}

#[test]
fn voter_cut_from_leader_loses_its_unit_and_recovers() {
    cut_from_the_leader(voter, |network, leader, voter| network.cut(leader, voter));
}

#[test]
#[ignore = "takes half a minute"]
fn trainer_cut_from_leader_loses_its_unit_and_recovers() {
    cut_from_the_leader(|_| "node4".to_owned(), Network::cut);
}

#[test]
fn voter_that_cannot_send_to_leader_loses_its_unit_and_recovers() {
    cut_from_the_leader(voter, |network, leader, voter| network.cut_one_way(voter, leader));
}

#[test]
fn voter_that_cannot_receive_from_leader_loses_its_unit_and_recovers() {
    cut_from_the_leader(voter, |network, leader, voter| network.cut_one_way(leader, voter));
}

/// Drops 20% of a node's packets in both directions while 60 units are committed.
fn lose_packets_of(victim: impl Fn(&Cluster) -> String) {
    let Some((mut cluster, network)) = four_nodes().start_in_namespaces() else { return };
    let test_study = long_study();
    cluster.submit(&test_study, &[]);
    let before = cluster.await_units(test_study.name, 10).units_done;
    let victim = victim(&cluster);
    let started = Instant::now();
    network.drop_packets(&victim, 0.2);
    await_progress(&cluster, test_study.name, before + 60, started);
    let healed = Instant::now();
    network.heal();
    await_contribution(&cluster, test_study.name, &victim, healed);
    cluster.finish_and_check(&test_study);
}

#[test]
fn packet_loss_on_leader_does_not_affect_results() {
    lose_packets_of(Cluster::leader);
}

#[test]
#[ignore = "takes half a minute"]
fn packet_loss_on_trainer_does_not_affect_results() {
    lose_packets_of(|_| "node4".to_owned());
}
