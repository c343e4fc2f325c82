//! Network partitions: the minority commits nothing, the majority continues, and all nodes converge
//! after the partition heals.

use super::harness::{Cluster, ClusterLayout};
use super::measure::{await_progress, print_duration};
use super::network::Network;
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::time::Instant;
use wallaby::wallaby_core::record::JournalEntry;
use wallaby_actors::cluster::api_types::{Hello, NodeState, Role, StudyPhase};

/// A study that outlasts the whole scenario.
fn long_study() -> TestStudy {
    TestStudy { trials: 8, epochs: 4, ..TestStudy::default() }
}

/// The records on an isolated node, once it has stopped forwarding requests. Nodes serve only
/// committed records.
#[track_caller]
fn records_of(cluster: &Cluster, name: &str, study: &str) -> Vec<JournalEntry> {
    poll_until(&format!("{name} answers for itself"), DEADLINE, || {
        cluster.api.records(cluster.node(name).address, study)
    })
}

/// Asserts that the majority commits units while the isolated node commits nothing, even when sent
/// a command. Call it only once no entry from before the partition can still be committed there.
#[track_caller]
fn assert_records_nothing(cluster: &Cluster, isolated: &str, test_study: &TestStudy, cut: Instant) {
    let address = cluster.node(isolated).address;
    let before = cluster.study(test_study.name).unwrap().units_done;
    await_progress(cluster, test_study.name, before + 3, cut);
    let stuck = records_of(cluster, isolated, test_study.name);
    let before = cluster.study(test_study.name).unwrap().units_done;
    let error = cluster.api.pause(address, test_study.name).unwrap_err();
    print_duration("the minority has refused a command", cut.elapsed());
    // An isolated leader cannot know whether an entry that it appended will be committed.
    let statuses = ["503 Service Unavailable", "504 Gateway Timeout"];
    assert!(statuses.iter().any(|status| error.contains(status)), "{error}");
    cluster.await_units(test_study.name, before + 20);

    let now = records_of(cluster, isolated, test_study.name);
    assert_eq!(now.len(), stuck.len(), "the minority has recorded something");
    let stale = cluster.api.study(address, test_study.name).unwrap();
    assert_eq!(stale.records, stuck.len() as u64, "it says what it has, no more: {stale:?}");
    let all = cluster.query(|api, node| api.records(node, test_study.name)).unwrap();
    assert!(all.len() >= stuck.len() + 20 && all.starts_with(&stuck), "the majority has forgotten");
}

/// Heals the partition, waits until all nodes agree on the leader, and asserts that the command
/// rejected by the minority was not applied.
#[track_caller]
fn heal_and_converge(
    cluster: &mut Cluster,
    network: &Network,
    isolated: &str,
    test_study: &TestStudy,
) {
    let healed = Instant::now();
    network.heal();
    cluster.set_trusted(isolated, true);
    poll_until(&format!("{isolated} follows whom the others follow"), DEADLINE, || {
        let hellos = cluster.nodes().iter().map(|node| cluster.api.hello(node.address));
        let hellos: Vec<Hello> = hellos.collect::<Result<_, _>>()?;
        let leader_and_term = |hello: &Hello| (hello.leader, hello.term);
        let same = hellos.iter().all(|hello| leader_and_term(hello) == leader_and_term(&hellos[0]));
        ensure(same && hellos[0].leader.is_some(), || format!("{hellos:?}"))
    });
    print_duration("the node that was alone follows", healed.elapsed());
    let study = cluster.study(test_study.name).unwrap();
    assert_ne!(study.phase, StudyPhase::Paused, "what the minority refused was done: {study:?}");
}

/// Three voters in the middle of a study.
fn busy_cluster() -> Option<(Cluster, Network, TestStudy)> {
    let (cluster, network) = ClusterLayout::voters(3, "delay:300").start_in_namespaces()?;
    let test_study = long_study();
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, 10);
    Some((cluster, network, test_study))
}

#[test]
fn isolated_leader_commits_nothing_and_then_follows_the_new_leader() {
    let Some((mut cluster, network, test_study)) = busy_cluster() else { return };
    let isolated = cluster.leader();
    let cut = Instant::now();
    network.isolate(&isolated);
    cluster.set_trusted(&isolated, false);
    let next = cluster.await_leader_except(&[&isolated]);
    print_duration("the majority has another leader", cut.elapsed());
    assert_records_nothing(&cluster, &isolated, &test_study, cut);
    heal_and_converge(&mut cluster, &network, &isolated, &test_study);
    let back = cluster.await_state(&next, &isolated, &[NodeState::Alive]);
    assert_eq!(back.role, Role::Voter, "{back:?}");
    let checked = cluster.finish_and_check(&test_study);
    assert!(checked.terms >= 2, "{checked:?}");
}

#[test]
fn isolated_follower_commits_nothing_and_then_catches_up() {
    let Some((mut cluster, network, test_study)) = busy_cluster() else { return };
    let leader = cluster.leader();
    let isolated = cluster.followers().remove(0);
    let cut = Instant::now();
    network.isolate(&isolated);
    cluster.set_trusted(&isolated, false);
    cluster.await_state(&leader, &isolated, &[NodeState::Suspected, NodeState::Left]);
    print_duration("a node is known to be gone", cut.elapsed());
    assert_records_nothing(&cluster, &isolated, &test_study, cut);
    assert_eq!(cluster.leader(), leader, "no other node was elected");
    heal_and_converge(&mut cluster, &network, &isolated, &test_study);
    cluster.finish_and_check(&test_study);
}
