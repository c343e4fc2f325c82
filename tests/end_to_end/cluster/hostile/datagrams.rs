//! Malformed, forged and replayed gossip datagrams.

use super::super::harness::Cluster;
use super::super::launch::free_address;
use super::super::waiting::{DEADLINE, ensure, poll_until};
use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use tokio::runtime::Runtime;
use wallaby_links::gossip::seal::{Seal, Session};
use wallaby_links::gossip::{Gossip, GossipArgs};
use wallaby_links::secret::Secret;

/// How often each datagram is replayed.
const REPEATS: usize = 200;

fn ephemeral_socket() -> UdpSocket {
    UdpSocket::bind("127.0.0.1:0").unwrap()
}

/// Sends random datagrams of many lengths, up to 65,000 bytes. Half have the gossip magic prefix.
pub(super) fn garbage(node: SocketAddr, count: usize) {
    let socket = ephemeral_socket();
    let mut noise = blake3::Hasher::new().finalize_xof();
    for number in 0..count {
        let length = if number % 500 == 0 { 65_000 } else { number % 1400 };
        let mut bytes = vec![0; length];
        noise.fill(&mut bytes);
        if number % 2 == 0 && length >= 3 {
            bytes[..3].copy_from_slice(b"WG\x01");
        }
        // A send can fail with the ICMP error of an earlier datagram.
        let _ = socket.send_to(&bytes, node);
    }
}

/// Sends datagrams sealed with the right key that are not gossip, one sealed with a wrong key, and
/// replays.
pub(super) fn forged_and_repeated(cluster: &Cluster) {
    let secret = Secret::read(&cluster.sandbox.path("cluster.secret")).unwrap();
    let seal = Seal::new(&secret.derive("gossip"));
    let socket = ephemeral_socket();
    let from = socket.local_addr().unwrap();
    for node in cluster.nodes() {
        let datagram = seal.seal([7; 24], Session([9; 16]), 1, b"no gossip").unwrap();
        for _ in 0..REPEATS {
            socket.send_to(&datagram, node.address).unwrap();
        }
        let other = Seal::new(&[3; 32]).seal([8; 24], Session([9; 16]), 2, b"x").unwrap();
        socket.send_to(&other, node.address).unwrap();
        poll_until("the forged datagram is refused", DEADLINE, || {
            let output = node.current_log();
            ensure(output.contains(&format!("rejected datagrams from {from}: ")), || output)
        });
    }
    replay_captured(cluster, &secret);
}

/// Captures the datagrams that a member sends to its seed, and replays them to all nodes.
fn replay_captured(cluster: &Cluster, secret: &Secret) {
    let seed = ephemeral_socket();
    seed.set_read_timeout(Some(DEADLINE)).unwrap();
    let runtime = Runtime::new().unwrap();
    let _member = runtime.block_on(Gossip::start(GossipArgs {
        name: "recorded".to_owned(),
        incarnation_number: 1,
        listen: free_address(),
        advertise: "127.0.0.1:0".to_owned(),
        seeds: vec![seed.local_addr().unwrap().to_string()],
        key: secret.derive("gossip"),
        cluster_id: secret.cluster_id(),
        values: BTreeMap::new(),
    }));
    let socket = ephemeral_socket();
    let mut buffer = vec![0; 65_536];
    for _ in 0..3 {
        let (length, _) = seed.recv_from(&mut buffer).expect("a member greets its seeds");
        assert!(buffer.starts_with(b"WG"), "{:?}", &buffer[..length.min(8)]);
        for node in cluster.nodes() {
            for _ in 0..REPEATS {
                socket.send_to(&buffer[..length], node.address).unwrap();
            }
        }
    }
    let from = socket.local_addr().unwrap();
    for node in cluster.nodes() {
        poll_until("the repeated datagrams are refused", DEADLINE, || {
            let output = node.current_log();
            let text = format!("from {from}: replayed, or delayed");
            ensure(output.contains(&text), || output)
        });
    }
}
