//! Malformed network input on every port of a busy cluster. It must be rejected at little cost in
//! memory and log lines, without affecting the running study.

mod datagrams;
mod insider;
mod malformed;
mod process;
mod unauthenticated;
mod wire;

use super::evidence::Tolerances;
use super::harness::{Cluster, ClusterLayout};
use super::reference::TestStudy;
use super::waiting::DEADLINE;
use insider::Insider;
use process::{UsageBaseline, udp_ports};
use std::net::Ipv4Addr;
use std::time::Duration;
use wallaby_actors::cluster::api_types::{NodeInfo, StudyPhase};
use wire::RawClient;

const MIB: u64 = 1 << 20;

/// A warm-up study, so that the nodes reach their working memory before it is measured.
const WARM_UP: TestStudy = TestStudy { name: "before", trials: 4, epochs: 2, partitions: 6 };

/// A study that runs about as long as the bad input is sent.
const STUDY: TestStudy = TestStudy { name: "digits", trials: 10, epochs: 3, partitions: 6 };

/// Starts a cluster running that study. Also returns the number of units committed so far.
fn busy_cluster() -> (Cluster, u64) {
    let mut cluster = ClusterLayout::voters(3, "delay:150").set_up();
    // These tests check that the default filter keeps unauthenticated peers from flooding the log.
    cluster.use_default_log_filter();
    cluster.start_all();
    cluster.submit(&WARM_UP, &[]);
    cluster.await_phase(WARM_UP.name, StudyPhase::Ended, DEADLINE);
    cluster.submit(&STUDY, &[]);
    let info = cluster.await_units(STUDY.name, 2);
    (cluster, info.units_done)
}

/// Asserts that no node has exited and that the study has made progress.
#[track_caller]
fn assert_still_busy(cluster: &mut Cluster, before: u64) {
    for name in ["node1", "node2", "node3"] {
        assert!(cluster.node_mut(name).try_wait().is_none(), "{name} has ended");
    }
    let info = cluster.study(STUDY.name).unwrap();
    assert!(info.units_done > before, "nothing was computed meanwhile: {info:?}");
    let is_healthy = matches!(info.phase, StudyPhase::Running | StudyPhase::Ended);
    assert!(is_healthy && info.cause.as_deref() != Some("a user cancelled it"), "{info:?}");
}

/// The nodes as `node1` sees them.
fn infos(cluster: &Cluster) -> Vec<NodeInfo> {
    cluster.seen_by("node1").unwrap()
}

#[test]
fn unauthenticated_tcp_connections_are_rejected_and_do_not_block_peers() {
    let (mut cluster, before) = busy_cluster();
    let watched = UsageBaseline::all(&cluster);
    let mut held = Vec::new();
    for node in cluster.nodes() {
        held.extend(unauthenticated::silent(node.address, 400));
        held.extend(unauthenticated::stalled_handshakes(node.address, 20));
        // An authenticated peer must be served while all those connections are open.
        RawClient::of(&cluster).hello(node.address).unwrap();
        unauthenticated::garbage(node.address);
        unauthenticated::certificates(node.address);
    }
    unauthenticated::drip(&mut held, Duration::from_secs(4));
    unauthenticated::assert_all_closed(held);
    assert_still_busy(&mut cluster, before);
    for node in cluster.nodes() {
        let output = node.current_log();
        assert!(output.contains("rejected a connection from 127.0.0.1"), "{output}");
    }
    for node in watched.iter() {
        node.assert_growth_at_most(&cluster, 128 * MIB, 4);
    }
    cluster.finish_and_check_with(&[&WARM_UP, &STUDY], &Tolerances::default());
}

#[test]
fn unauthenticated_and_replayed_datagrams_are_rejected_on_every_udp_port() {
    let (mut cluster, before) = busy_cluster();
    let watched = UsageBaseline::all(&cluster);
    let initial = infos(&cluster);
    for node in cluster.nodes() {
        let ports = udp_ports(node.pid().unwrap());
        assert!(ports.contains(&node.address.port()), "{ports:?}");
        // The gossip codec has two more sockets on the loopback interface.
        assert_eq!(ports.len(), 3, "a node listens on undocumented ports: {ports:?}");
        for port in ports {
            datagrams::garbage((Ipv4Addr::LOCALHOST, port).into(), 3000);
        }
    }
    datagrams::forged_and_repeated(&cluster);
    assert_still_busy(&mut cluster, before);
    for node in cluster.nodes() {
        let output = node.current_log();
        assert!(output.contains("rejected datagrams from 127.0.0.1"), "{output}");
        // The codec's sockets accept only each other's datagrams, and do not log others.
        assert!(!output.contains("chitchat"), "{output}");
    }
    let after = infos(&cluster);
    let names =
        |nodes: &[NodeInfo]| nodes.iter().map(|n| (n.id, n.incarnation_number)).collect::<Vec<_>>();
    assert_eq!(names(&initial), names(&after), "no node joined or left");
    // One log line per source port.
    for node in watched.iter() {
        node.assert_growth_at_most(&cluster, 128 * MIB, 12);
    }
    cluster.finish_and_check_with(&[&WARM_UP, &STUDY], &Tolerances::default());
}

#[test]
fn malformed_requests_from_authenticated_peer_are_rejected_on_every_route() {
    let (mut cluster, before) = busy_cluster();
    let watched = UsageBaseline::all(&cluster);
    let wire = RawClient::of(&cluster);
    for info in infos(&cluster) {
        let node = cluster.node(&info.name);
        malformed::bad_heads(&wire, node.address);
        malformed::bad_paths(&wire, node.address);
        let cluster_id = cluster.api.hello(node.address).unwrap().cluster.unwrap();
        let member = format!("to={}&cluster={cluster_id}", info.id);
        malformed::bad_requests(&wire, node.address, &member);
        malformed::bad_studies(&wire, node.address);
        malformed::oversized_bodies(&wire, node.address, &member);
        let _half_open = wire.half_open(node.address, 50);
        wire.hello(node.address).unwrap();
    }
    assert_still_busy(&mut cluster, before);
    let output = wire.request(cluster.node("node1").address, "GET /v1/studies", b"").text;
    assert_eq!(output.matches("\"trials_max\"").count(), 2, "a study came from nonsense: {output}");
    // Several bodies of up to 64 MiB were in flight.
    for node in watched.iter() {
        node.assert_growth_at_most(&cluster, 320 * MIB, 4);
    }
    cluster.finish_and_check_with(&[&WARM_UP, &STUDY], &Tolerances::default());
}

#[test]
fn malformed_authenticated_sessions_are_closed_with_rate_limited_logging() {
    let (mut cluster, before) = busy_cluster();
    let watched = UsageBaseline::all(&cluster);
    let insider = Insider::of(&cluster);
    let nodes = infos(&cluster);
    for info in &nodes {
        let address = cluster.node(&info.name).address;
        insider.send_garbage_frames(address);
        insider.send_oversized_frames(address);
        insider.open_stalled_sessions(address, 40);
        insider.send_undecodable_messages(info, 2000);
    }
    assert_still_busy(&mut cluster, before);
    for node in cluster.nodes() {
        let output = node.current_log();
        let count = |text: &str| output.lines().filter(|line| line.contains(text)).count();
        // Twice if it took longer than a minute.
        let few = 1..=2;
        assert!(few.contains(&count("closed an actor connection from 127.0.0.1")), "{output}");
        assert!(few.contains(&count("received an undecodable message")), "{output}");
    }
    for node in watched.iter() {
        node.assert_growth_at_most(&cluster, 256 * MIB, 8);
    }
    drop(insider);
    cluster.finish_and_check_with(&[&WARM_UP, &STUDY], &Tolerances::default());
}
