//! Debian and Ubuntu resolve a host's own name to 127.0.1.1, at which no other host reaches it.

use crate::cluster::config::NodeConfig;
use std::net::{IpAddr, SocketAddr, ToSocketAddrs, UdpSocket};

/// Selects the default route. It is reserved for documentation, and nothing is sent to it.
const ANYWHERE: &str = "192.0.2.1:9";

/// Replaces a name that means loopback here, if the node has peers elsewhere. Returns what to tell
/// the operator.
pub(crate) fn correct(config: &mut NodeConfig) -> Option<String> {
    let given = config.advertise.clone();
    let own = loopback(&given)?;
    let seeds = config.cluster.seeds.iter().map(String::as_str);
    let is_deliberate =
        |address: &str| address.parse::<SocketAddr>().is_ok() || address.contains("localhost:");
    let listen = loopback(&config.listen);
    if is_deliberate(&given) || listen.is_some() && is_deliberate(&config.listen) {
        let (seed, ip) = seeds.into_iter().find_map(|seed| Some((seed, towards(seed)?)))?;
        return Some(format!(
            "{given} is a loopback address, at which the seed {seed} cannot reach this node: set \
             node.listen to {}, and leave out node.advertise",
            SocketAddr::new(ip, own.port())
        ));
    }
    let bound = config.listen.parse::<SocketAddr>().ok().map(|it| it.ip());
    let ip = bound.filter(|ip| !ip.is_unspecified());
    let ip = ip.or_else(|| seeds.chain(listen.is_none().then_some(ANYWHERE)).find_map(towards))?;
    config.advertise = SocketAddr::new(ip, own.port()).to_string();
    if let Some(listen) = listen {
        config.listen = SocketAddr::new(ip, listen.port()).to_string();
    }
    for seed in config.cluster.seeds.iter_mut().filter(|seed| **seed == given) {
        seed.clone_from(&config.advertise);
    }
    Some(format!("{given} means {own} on this host, so the node advertises {}", config.advertise))
}

fn loopback(address: &str) -> Option<SocketAddr> {
    address.to_socket_addrs().ok()?.next().filter(|address| address.ip().is_loopback())
}

/// This host's address on the route to `peer`, unless that is loopback.
pub(super) fn towards(peer: &str) -> Option<IpAddr> {
    let peer = peer.to_socket_addrs().ok()?.find(|peer| !peer.ip().is_loopback())?;
    let socket = UdpSocket::bind(if peer.is_ipv4() { "0.0.0.0:0" } else { "[::]:0" }).ok()?;
    socket.connect(peer).and_then(|()| socket.local_addr()).ok().map(|local| local.ip())
}
