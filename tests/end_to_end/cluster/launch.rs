//! How the process of a node is launched, and where it listens.

use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::path::Path;
use std::process::Command;

/// A way to launch nodes. Nodes are numbered from 0.
pub(crate) trait Launch {
    /// Where a node listens; the tests' own process must reach it there too.
    fn address(&self, node: usize) -> SocketAddr;

    /// The command that starts this node once `node` and its arguments are appended. A wrapper must
    /// `exec` the program, so that signals reach it.
    fn command(&self, node: usize, program: &Path) -> Command;
}

/// Every node on the loopback interface, with its own port.
pub(crate) struct Loopback(Vec<SocketAddr>);

impl Loopback {
    pub(crate) fn new(nodes: usize) -> Self {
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

/// Below the ephemeral port range, so that a restarted node finds its port free.
const PORTS: std::ops::Range<u16> = 12_000..31_000;

/// An unused loopback address, reserved against other tests until this process exits.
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
