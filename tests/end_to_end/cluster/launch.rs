//! How the process of a node is launched, and where it listens.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::process::Command;

/// A manner of launching nodes. Nodes are numbered from 0.
pub(crate) trait Launch {
    /// Where a node listens; the tests' own process must reach it there too.
    fn address(&self, node: usize) -> SocketAddr;

    /// What becomes this node when `node` and its arguments are added. The process that is
    /// started must turn into the program (`exec`): signals go to it.
    fn command(&self, node: usize, program: &Path) -> Command;
}

/// Every node on the loopback, with a port of its own.
pub(crate) struct Loopback(Vec<SocketAddr>);

impl Loopback {
    /// For so many nodes.
    pub(crate) fn of(nodes: usize) -> Self {
        Self((0..nodes).map(|_| free_address()).collect())
    }
}

impl Launch for Loopback {
    fn address(&self, node: usize) -> SocketAddr {
        self.0[node]
    }

    fn command(&self, _node: usize, program: &Path) -> Command {
        Command::new(program)
    }
}

/// Below the ports that systems give to outgoing connections: a node that is started again finds
/// its port free.
const PORTS: std::ops::Range<u16> = 12_000..31_000;

/// A loopback address that nobody listens on, and that no other test gets while this process lives.
///
/// Nodes use even ports. The process reserves one by listening on the odd port after it, so it stays
/// reserved while its node is down. `python/tests/servers.py` follows the same rule.
pub(crate) fn free_address() -> SocketAddr {
    let address = |port| SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    // Processes start at different ports, so that one is rarely reused right after a test.
    let ports = PORTS.step_by(2);
    let first = std::process::id() as usize * 8 % ports.len();
    for port in ports.clone().skip(first).chain(ports) {
        let Ok(reservation) = TcpListener::bind(address(port + 1)) else { continue };
        if TcpListener::bind(address(port)).is_ok() && UdpSocket::bind(address(port)).is_ok() {
            std::mem::forget(reservation);
            return address(port);
        }
    }
    panic!("no port in {PORTS:?} is free");
}
