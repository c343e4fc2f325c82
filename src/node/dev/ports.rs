//! Finds free local ports. Another process may take one before it is used, in which case the node
//! reports the error.

use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};

/// Attempts to find a port that is free for both TCP and UDP.
const MAX_ATTEMPTS: usize = 100;

/// Distinct loopback addresses whose ports are currently free for TCP and UDP.
///
/// # Errors
/// No port is available.
pub(super) fn free_addresses(count: usize) -> io::Result<Vec<SocketAddr>> {
    // Keep all sockets bound until the end, so that no port is chosen twice.
    let held: Vec<(TcpListener, UdpSocket)> =
        (0..count).map(|_| bind_free_port()).collect::<io::Result<_>>()?;
    held.iter().map(|(listener, _)| listener.local_addr()).collect()
}

fn bind_free_port() -> io::Result<(TcpListener, UdpSocket)> {
    let mut last_error = io::Error::from(io::ErrorKind::AddrInUse);
    for _ in 0..MAX_ATTEMPTS {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        match UdpSocket::bind(listener.local_addr()?) {
            Ok(socket) => return Ok((listener, socket)),
            Err(error) => last_error = error,
        }
    }
    Err(last_error)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn no_port_is_chosen_twice_and_each_is_free() {
        let ports = free_addresses(8).unwrap();
        assert_eq!(ports.iter().collect::<BTreeSet<_>>().len(), 8);
        assert!(ports.iter().all(|address| address.ip().is_loopback() && address.port() > 0));
    }
}
