//! A private network for a test cluster: one network namespace per node, joined by a bridge, with
//! links that can be cut or made lossy. Needs root, `ip` and `iptables`. It is removed on drop, or
//! by the next test process if its owner was killed.

mod leftovers;
mod tools;

use super::harness::{Cluster, ClusterLayout};
use super::launch::Launch;
use leftovers::NetworkId;
use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::sync::{Arc, OnceLock};
use tools::{ip, ip_inside, iptables, run};

/// If this variable is set, tests fail instead of being skipped when namespaces are unavailable.
const REQUIRED: &str = "WALLABY_NETNS_REQUIRED";

/// The port of every node; each has its own IP address.
const PORT: u16 = 7701;

/// A shared handle to a test network.
#[derive(Clone)]
pub(crate) struct Network(Arc<Namespaces>);

struct Namespaces {
    /// The process that relays the frames of slow links.
    relay: Option<Child>,
    number: NetworkId,
    nodes: usize,
}

impl Drop for Namespaces {
    fn drop(&mut self) {
        // Waiting closes its standard input.
        if let Some(relay) = &mut self.relay {
            drop(relay.wait());
        }
    }
}

/// What a firewall on one node drops.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Firewall {
    /// All arriving datagrams, also on loopback.
    UdpIn,
    /// All datagrams that it sends, also on loopback. Sending fails with `EPERM`.
    UdpOut,
    /// Connections to its port, new or established.
    TcpIn,
    /// Its connections to other nodes' ports.
    TcpOut,
}

/// The latency, bandwidth and loss between any two nodes.
#[derive(Clone, Copy)]
pub(crate) struct Link {
    pub(crate) round_trip_millis: u32,
    pub(crate) mbit: u32,
    pub(crate) loss: f64,
}

impl Link {
    /// Starts the relay that emulates this link. Each node's leg to the bridge is half of the path.
    fn relay(self, bridge: &str, nodes: &[String]) -> Child {
        let script = include_str!("network/slow_link.py");
        let figures = [f64::from(self.round_trip_millis) / 4.0, self.mbit.into(), self.loss / 2.0];
        let mut command = Command::new("ip");
        command.args(["netns", "exec", bridge, "python3", "-c", script]);
        command.args(figures.map(|figure| figure.to_string())).args(nodes);
        let mut relay = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(relay.stdout.take().unwrap()).lines();
        assert_eq!(lines.next().unwrap().unwrap(), "ready");
        relay
    }
}

impl ClusterLayout {
    /// Like [`ClusterLayout::start`], with each node in its own network namespace. Returns `None` and
    /// prints a skip notice if namespaces are unavailable.
    #[track_caller]
    pub(crate) fn start_in_namespaces(&self) -> Option<(Cluster, Network)> {
        self.start_with_link(None)
    }

    /// Like [`ClusterLayout::start_in_namespaces`], optionally with slow links between the nodes.
    #[track_caller]
    pub(crate) fn start_with_link(&self, link: Option<Link>) -> Option<(Cluster, Network)> {
        if let Err(reason) = check_available() {
            let required = std::env::var_os(REQUIRED).is_some();
            assert!(!required, "{REQUIRED} is set, and no network can be made: {reason}");
            // Bypass the test's output capture, so that the skip is visible.
            let message =
                format!("SKIPPED: networks that are cut, as none can be made: {reason}\n");
            std::io::stderr().write_all(message.as_bytes()).unwrap();
            return None;
        }
        let network = Network::new(self.nodes, link);
        let mut cluster = self.set_up_with(Box::new(network.clone()));
        cluster.start_all();
        Some((cluster, network))
    }
}

/// Checks whether network namespaces can be created here. The result is cached.
fn check_available() -> Result<(), String> {
    static TRIED: OnceLock<Result<(), String>> = OnceLock::new();
    let probe = || {
        tools::check_usable()?;
        let number = NetworkId::claim();
        let namespace = format!("{}-try", number.name());
        run("ip", &format!("netns add {namespace}"))?;
        run("ip", &format!("netns exec {namespace} iptables -w 10 -n -L INPUT")).map(drop)
    };
    TRIED.get_or_init(probe).clone()
}

impl Network {
    fn new(nodes: usize, link: Option<Link>) -> Self {
        let mut namespaces = Namespaces { relay: None, number: NetworkId::claim(), nodes };
        namespaces.create(link);
        Self(Arc::new(namespaces))
    }

    /// Drops all packets from `from` to `to`. They are dropped on arrival, so the sender gets no
    /// error.
    #[track_caller]
    pub(crate) fn cut_one_way(&self, from: &str, to: &str) {
        let from = self.0.address(number_of(from)).ip();
        self.0.filter(to, &format!("-A INPUT -s {from} -j DROP"));
    }

    /// Drops all packets between two nodes, in both directions.
    #[track_caller]
    pub(crate) fn cut(&self, one: &str, other: &str) {
        self.cut_one_way(one, other);
        self.cut_one_way(other, one);
    }

    /// Cuts a node off from all other nodes. The test process can still reach it.
    #[track_caller]
    pub(crate) fn isolate(&self, node: &str) {
        for other in self.0.others(node).iter() {
            self.cut(node, other);
        }
    }

    /// Drops this fraction of the packets between a node and the others, in both directions.
    #[track_caller]
    pub(crate) fn drop_packets(&self, node: &str, fraction: f64) {
        let lost = |from: &str, to: &str| {
            let from = self.0.address(number_of(from)).ip();
            let at_random = format!("-m statistic --mode random --probability {fraction}");
            self.0.filter(to, &format!("-A INPUT -s {from} {at_random} -j DROP"));
        };
        for other in self.0.others(node) {
            lost(node, &other);
            lost(&other, node);
        }
    }

    /// Adds a firewall rule to a node.
    #[track_caller]
    pub(crate) fn block(&self, node: &str, firewall: Firewall) {
        let packets = match firewall {
            Firewall::UdpIn => "INPUT -p udp".to_owned(),
            Firewall::UdpOut => "OUTPUT -p udp".to_owned(),
            Firewall::TcpIn => format!("INPUT -p tcp --dport {PORT}"),
            Firewall::TcpOut => format!("OUTPUT -p tcp --dport {PORT}"),
        };
        self.0.filter(node, &format!("-A {packets} -j DROP"));
    }

    /// Removes all rules of a node.
    #[track_caller]
    pub(crate) fn unblock(&self, node: &str) {
        self.0.filter(node, "-F");
    }

    /// Removes all faults. Asserts that each dropped at least one packet; otherwise it tested
    /// nothing.
    #[track_caller]
    pub(crate) fn heal(&self) {
        for node in self.0.names() {
            let rules = self.0.filter(&node, "-n -v -x -L INPUT");
            self.0.filter(&node, "-F INPUT");
            let faults = rules.lines().filter(|line| line.contains("DROP"));
            let idle = faults.filter(|line| line.split_whitespace().next() == Some("0"));
            assert_eq!(idle.collect::<Vec<_>>(), [""; 0], "{node} was sent nothing to be lost");
        }
    }
}

impl Launch for Network {
    fn address(&self, node: usize) -> SocketAddr {
        self.0.address(node)
    }

    fn command(&self, node: usize, program: &Path) -> Command {
        let mut command = Command::new("ip");
        command.args(["netns", "exec", &self.0.namespace(&name_of(node))]).arg(program);
        command
    }
}

impl Namespaces {
    /// Creates the network. The bridge has its own namespace too, so that the host's bridge
    /// filters, such as Docker's, do not apply to it.
    #[track_caller]
    fn create(&mut self, link: Option<Link>) {
        let outside = self.number.name();
        let bridge = self.namespace("bridge");
        ip(&format!("netns add {bridge}"));
        ip_inside(&bridge, "link add bridge type bridge");
        ip_inside(&bridge, "link set bridge up");
        ip(&format!("link add name {outside} type veth peer name outside netns {bridge}"));
        ip_inside(&bridge, "link set outside master bridge up");
        ip(&format!("addr add {}/24 dev {outside}", self.host(1)));
        ip(&format!("link set {outside} up"));
        self.relay = link.map(|link| link.relay(&bridge, &self.names()));
        for (number, node) in self.names().iter().enumerate() {
            let namespace = self.namespace(node);
            let address = self.address(number).ip();
            ip(&format!("netns add {namespace}"));
            ip_inside(
                &bridge,
                &match link {
                    Some(_) => format!("link set {node}-far netns {namespace} name eth0"),
                    None => format!("link add {node} type veth peer name eth0 netns {namespace}"),
                },
            );
            ip_inside(&bridge, &format!("link set {node} master bridge up"));
            ip_inside(&namespace, "link set lo up");
            ip_inside(&namespace, &format!("addr add {address}/24 dev eth0"));
            ip_inside(&namespace, "link set eth0 up");
        }
    }

    fn names(&self) -> Vec<String> {
        (0..self.nodes).map(name_of).collect()
    }

    fn others(&self, node: &str) -> Vec<String> {
        self.names().into_iter().filter(|name| name != node).collect()
    }

    /// The namespace of a node.
    fn namespace(&self, node: &str) -> String {
        format!("{}-{node}", self.number.name())
    }

    fn address(&self, node: usize) -> SocketAddr {
        SocketAddr::from((self.host(u8::try_from(11 + node).unwrap()), PORT))
    }

    /// An address in the range reserved for network benchmarks (RFC 2544).
    fn host(&self, host: u8) -> Ipv4Addr {
        Ipv4Addr::new(198, 19, self.number.get(), host)
    }

    #[track_caller]
    fn filter(&self, node: &str, arguments: &str) -> String {
        iptables(&self.namespace(node), arguments)
    }
}

/// The harness's name for a node index.
fn name_of(node: usize) -> String {
    format!("node{}", node + 1)
}

fn number_of(name: &str) -> usize {
    name.strip_prefix("node").and_then(|number| number.parse::<usize>().ok()).expect(name) - 1
}
