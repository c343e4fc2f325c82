//! Firewalls on one node that drop one protocol in one direction. The node stays half alive, and the
//! others must neither stop with it nor hide the fault.

#![allow(clippy::print_stdout, reason = "prints its measurements")]

use super::api::Api;
use super::harness::{Cluster, ClusterLayout};
use super::network::{Firewall, Network};
use super::reference::TestStudy;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::time::{Duration, UNIX_EPOCH};
use wallaby_actors::cluster::api_types::{NodeState, Role};
use wallaby_core::record::Record;

/// Three voters and the trainer `node4`, in the middle of a study that does not end.
fn busy_cluster() -> Option<(Cluster, Network, &'static str)> {
    let layout = ClusterLayout { nodes: 4, ..ClusterLayout::voters(3, "delay:300") };
    let (cluster, network) = layout.start_in_namespaces()?;
    let test_study = TestStudy { trials: 200, epochs: 2, ..TestStudy::default() };
    cluster.submit(&test_study, &[]);
    cluster.await_units(test_study.name, 10);
    Some((cluster, network, test_study.name))
}

/// Waits until a problem of `node` contains `text`.
#[track_caller]
fn await_problem(cluster: &Cluster, node: &str, text: &str) {
    poll_until(&format!("{node} has the problem {text:?}"), DEADLINE, || {
        let nodes = cluster.query(Api::nodes)?;
        let mut problems = nodes.iter().filter(|info| info.name == node).flat_map(|n| &n.problems);
        ensure(problems.any(|problem| problem.contains(text)), || format!("{nodes:#?}"))
    });
}

#[track_caller]
fn await_more_units(cluster: &Cluster, study: &str) {
    let before = poll_until("a node responds", DEADLINE, || cluster.study(study)).units_done;
    cluster.await_units(study, before + 8);
}

#[test]
fn leader_without_udp_keeps_its_nodes_and_the_fault_is_shown() {
    let Some((cluster, network, study)) = busy_cluster() else { return };
    let leader = cluster.leader();
    network.block(&leader, Firewall::UdpIn);
    network.block(&leader, Firewall::UdpOut);
    await_problem(&cluster, &leader, &format!("cannot reach {leader} at"));
    await_problem(&cluster, &leader, &format!("{leader} cannot reach"));
    cluster.await_state(&leader, "node4", &[NodeState::Alive]);
    cluster.await_state("node4", &leader, &[NodeState::Alive]);
    await_more_units(&cluster, study);
    let unheard = format!("wallaby_udp_unheard{{peer=\"{leader}\"}}");
    poll_until(&unheard, DEADLINE, || cluster.api.metric(cluster.node("node4").address, &unheard));
}

#[test]
fn leader_with_a_closed_tcp_port_yields_and_gets_no_work_until_it_opens() {
    let Some((mut cluster, network, study)) = busy_cluster() else { return };
    let closed = cluster.leader();
    network.block(&closed, Firewall::TcpIn);
    cluster.set_trusted(&closed, false);
    cluster.await_leader_except(&[&closed]);
    await_problem(&cluster, &closed, "gets no work");
    await_more_units(&cluster, study);
    let no_work = format!("{closed} gets no work");
    for command in ["status", "nodes"] {
        poll_until(&format!("`{command}` says why"), DEADLINE, || {
            let out = cluster.run_ok(&[command]);
            ensure(out.contains(&no_work), || out)
        });
    }
    network.unblock(&closed);
    cluster.await_unit_on(study, &closed);
}

/// How long each fault of the matrix lasts, and how long work may pause during it.
const FAULT_DURATION: Duration = Duration::from_secs(25);
const PAUSE_MAX: Duration = Duration::from_secs(15);

/// Waits out a fault. Returns the longest time without a commit, and the number of commits. Those of
/// a leader that was replaced do not count, so the pause includes the whole takeover.
///
/// The times come from the journal. Polling would add its own delay, since a request that is
/// forwarded to a blocked leader hangs for seconds after another has taken over.
fn longest_pause(cluster: &Cluster, observer: &str, study: &str) -> (Duration, usize) {
    let start = UNIX_EPOCH.elapsed().unwrap();
    let end = start + FAULT_DURATION;
    std::thread::sleep(FAULT_DURATION);
    let mut commits = Vec::new();
    for entry in cluster.api.records(cluster.node(observer).address, study).unwrap() {
        let at = Duration::from_millis(entry.at.0);
        match entry.record {
            Record::TermBegan { .. } if at < end => commits.clear(),
            Record::UnitCommitted(_) if (start..end).contains(&at) => commits.push(at),
            _ => {}
        }
    }
    let times = [&[start], &commits[..], &[end]].concat();
    let longest = times.windows(2).map(|pair| pair[1].saturating_sub(pair[0])).max().unwrap();
    (longest, commits.len())
}

/// Applies firewalls to a node with this role, and prints a row of the table. Returns the longest
/// pause.
fn measure(role: Role, firewalls: &[Firewall]) -> Option<Duration> {
    let (cluster, network, study) = busy_cluster()?;
    let leader = cluster.leader();
    let voters = cluster.followers();
    let victim = match role {
        Role::Leader => leader.as_str(),
        Role::Voter => voters[0].as_str(),
        _ => "node4",
    };
    let observer = &voters[1];
    for firewall in firewalls {
        network.block(victim, *firewall);
    }
    let (pause, units) = longest_pause(&cluster, observer, study);
    let nodes = cluster.seen_by(observer).unwrap();
    let keeps_lead = nodes.iter().any(|node| node.role == Role::Leader && node.name == leader);
    let lead = if keeps_lead { "same" } else { "new" };
    let failed = cluster.api.study(cluster.node(observer).address, study).unwrap().trials_failed;
    let seconds = pause.as_secs_f64();
    println!("| {role} | {firewalls:?} | {seconds:.1} s | {units} | {failed} | {lead} |");
    assert_eq!(failed, 0, "a network fault was charged to a trial");
    Some(pause)
}

#[test]
#[ignore = "takes a quarter of an hour, and an idle machine"]
fn work_continues_within_15_s_of_any_firewall_on_one_node() {
    use Firewall::*;
    let faults: [&[Firewall]; 8] = [
        &[UdpIn],
        &[UdpOut],
        &[TcpIn],
        &[TcpOut],
        &[UdpIn, TcpIn],
        &[UdpOut, TcpOut],
        &[UdpIn, TcpOut],
        &[UdpOut, TcpIn],
    ];
    println!("| node | dropped | longest pause | units | failed trials | leader |");
    println!("|---|---|---|---|---|---|");
    let mut longest = Duration::ZERO;
    for firewalls in faults {
        for role in [Role::Leader, Role::Voter, Role::Trainer] {
            let Some(pause) = measure(role, firewalls) else { return };
            longest = longest.max(pause);
        }
    }
    assert!(longest <= PAUSE_MAX, "work paused for {longest:?}");
}
