//! Cluster membership by gossip (chitchat), encrypted and authenticated with the cluster's key.
//!
//! Gossip is a hint, never authoritative: a partition between two nodes goes unnoticed while a
//! third relays, and one-way loss is visible from one side only. It has its own thread and runtime,
//! so that a busy process is not taken for a dead one. The pure membership logic is in [`view`],
//! and the datagram format in [`seal`]. Where UDP fails, it can use TCP: see [`TcpFallback`].

mod codec;
mod exchange;
mod fallback;
mod pace;
mod replay;
pub mod seal;
mod seeds;
mod transport;
pub mod view;
mod worker;

use std::{
    collections::BTreeMap,
    io,
    net::{SocketAddr, UdpSocket},
    sync::{Arc, PoisonError, atomic::Ordering},
    thread,
    time::Duration,
};

use tokio::sync::{mpsc, oneshot};
use tracing::warn;

pub use self::exchange::TcpFallback;
use self::worker::{Setup, Shared, WorkerCommand};

/// The maximum length of a value. A 64 kB value would silently block all later updates from its
/// node. With this limit and [`VALUES_MAX`], a node's whole state fits into one datagram.
pub(crate) const VALUE_BYTES_MAX: usize = 1000;
/// The maximum length of a key.
pub(crate) const KEY_BYTES_MAX: usize = 100;
/// How many values a node may have, its address included.
pub const VALUES_MAX: usize = 48;
/// How many node ids fit into one value, separated by commas.
pub const LISTED_IDS_MAX: usize = VALUE_BYTES_MAX / 21;
/// The maximum length of a node name.
pub const NAME_BYTES_MAX: usize = 200;

/// How long [`Gossip::leave`] waits for the thread to end.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3);

/// The configuration of a node's gossip.
pub struct GossipArgs {
    /// The node's name, unique in the cluster.
    pub name: String,
    /// The incarnation number: the process's start time, in nanoseconds since the epoch.
    pub incarnation_number: u64,
    /// The UDP address to listen on. Port 0 picks a free one.
    pub listen: SocketAddr,
    /// How others reach this node, `host:port`. Port 0 stands for the port listened on.
    pub advertise: String,
    /// Seed nodes as `host:port`. May include this node.
    pub seeds: Vec<String>,
    /// The datagram encryption key, derived from the cluster's secret.
    pub key: [u8; 32],
    /// The cluster's name. Gossip from other clusters is rejected.
    pub cluster_id: String,
    /// The initial key-value pairs to gossip; see [`Gossip::set`].
    pub values: BTreeMap<String, String>,
}

/// Why gossip cannot start.
#[derive(Debug, thiserror::Error)]
pub enum GossipError {
    /// The name cannot be used.
    #[error("the node name {0:?} cannot be used: expected 1 to {NAME_BYTES_MAX} bytes")]
    Name(String),
    /// The port is in use, or the address is not of this machine.
    #[error("cannot listen on {address}/udp: {source}")]
    Listen {
        /// The address as given.
        address: SocketAddr,
        source: io::Error,
    },
    /// Others could not reach this node.
    #[error("cannot advertise {advertise:?}: {problem}")]
    Advertise {
        /// The address as given.
        advertise: String,
        /// What is wrong with it.
        problem: String,
    },
    /// A seed that can never be resolved.
    #[error("the seed {0:?} is not an address: expected host:port")]
    Seed(String),
    /// The thread, the runtime or the loopback sockets could not be created.
    #[error("cannot start gossip: {0}")]
    Start(String),
}

/// One incarnation of a node, as known by gossip.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The node's name.
    pub name: String,
    /// The incarnation number: its process's start time, in nanoseconds since the epoch.
    pub incarnation_number: u64,
    /// How to reach it, `host:port`.
    pub address: String,
    /// The key-value pairs that it gossips.
    pub values: BTreeMap<String, String>,
}

/// A member's liveness, as seen by this node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// Its heartbeats arrive.
    Alive,
    /// Its heartbeats are overdue.
    Suspected,
    /// It announced that it is leaving, or was suspected for [`view::LEFT_AFTER`].
    Left,
}

/// A change of membership.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum MembershipChange {
    /// It is alive and was not known, or had left.
    Joined(Member),
    /// Its values or its address changed.
    Updated(Member),
    /// Its heartbeats are overdue.
    Suspected {
        name: String,
        /// Its incarnation number.
        incarnation_number: u64,
    },
    /// It was suspected, and its heartbeats have resumed.
    Trusted {
        name: String,
        /// Its incarnation number.
        incarnation_number: u64,
    },
    /// It announced that it is leaving, was silent for too long, or was replaced by a newer
    /// incarnation.
    Left {
        name: String,
        /// Its incarnation number.
        incarnation_number: u64,
    },
    /// Another member has this node's name: a different node, or an earlier incarnation of this
    /// one.
    NameConflict(Member),
}

/// A handle to the gossip thread. Dropping it looks like a crash to other nodes.
pub struct Gossip {
    commands: mpsc::UnboundedSender<WorkerCommand>,
    shared: Arc<Shared>,
    local_address: SocketAddr,
    ended: oneshot::Receiver<()>,
}

impl Gossip {
    /// Starts listening and contacting the seeds. Seeds that do not respond or resolve are retried
    /// indefinitely, and the advertised name for two minutes.
    ///
    /// # Errors
    /// A [`GossipError`] for problems that retrying would not fix.
    pub async fn start(args: GossipArgs) -> Result<Gossip, GossipError> {
        Self::spawn(args, None).await
    }

    /// Like [`Gossip::start`], and contacts members by TCP while UDP to or from them fails. It
    /// gossips their ids under [`view::NO_UDP_FROM_KEY`].
    ///
    /// # Errors
    /// As for [`Gossip::start`].
    pub async fn start_with_fallback(
        args: GossipArgs,
        fallback: TcpFallback,
    ) -> Result<Gossip, GossipError> {
        Self::spawn(args, Some(fallback)).await
    }

    async fn spawn(args: GossipArgs, tcp: Option<TcpFallback>) -> Result<Gossip, GossipError> {
        if args.name.is_empty() || args.name.len() > NAME_BYTES_MAX {
            return Err(GossipError::Name(args.name));
        }
        if let Some(seed) = args.seeds.iter().find(|seed| !seeds::is_well_formed(seed)) {
            return Err(GossipError::Seed(seed.clone()));
        }
        let listen_error = |source| GossipError::Listen { address: args.listen, source };
        let socket = UdpSocket::bind(args.listen).map_err(listen_error)?;
        socket.set_nonblocking(true).map_err(listen_error)?;
        let local_address = socket.local_addr().map_err(listen_error)?;
        let (advertise, advertised) = resolve_advertised(&args.advertise, local_address).await?;

        let shared = Arc::new(Shared::default());
        let (commands, command_receiver) = mpsc::unbounded_channel();
        let (ready, started) = oneshot::channel();
        let (end, ended) = oneshot::channel();
        let setup = Setup {
            args: GossipArgs { advertise, ..args },
            socket,
            local_address,
            advertised,
            shared: Arc::clone(&shared),
            tcp,
        };
        thread::Builder::new()
            .name("gossip".to_owned())
            .spawn(move || worker::run(setup, command_receiver, ready, end))
            .map_err(|error| GossipError::Start(error.to_string()))?;
        let died = |_| GossipError::Start("its thread exited immediately".to_owned());
        started.await.map_err(died)??;
        Ok(Gossip { commands, shared, local_address, ended })
    }

    /// Gossips `value` under `key`. Rejects and logs a value longer than [`VALUE_BYTES_MAX`], a key
    /// longer than [`KEY_BYTES_MAX`], more than [`VALUES_MAX`] keys, and the reserved key
    /// `address`. Setting `state` to `left` announces that the node is leaving.
    pub fn set(&self, key: &str, value: String) {
        if let Err(problem) = validate_entry(key, &value) {
            warn!(key, "cannot gossip a value: {problem}");
            return;
        }
        let _ = self.commands.send(WorkerCommand::Set(key.to_owned(), value));
    }

    /// Looks for members at these addresses too, as it does where members have left.
    pub fn look_at(&self, addresses: Vec<SocketAddr>) {
        let _ = self.commands.send(WorkerCommand::LookAt(addresses));
    }

    /// All known members by name, including this node, with one incarnation per name. Members that
    /// have left stay listed for up to a minute.
    #[must_use]
    pub fn members(&self) -> Vec<(Member, Liveness)> {
        self.shared.members.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Subscribes to membership changes. The stream starts with `Joined` for each live member,
    /// including this node, and `Joined` then `Suspected` for each suspected one. There is one
    /// subscriber: a later call closes the previous receiver. It also closes when gossip stops.
    pub fn changes(&mut self) -> mpsc::UnboundedReceiver<MembershipChange> {
        let (sender, receiver) = mpsc::unbounded_channel();
        let _ = self.commands.send(WorkerCommand::Subscribe(sender));
        receiver
    }

    /// Where this node listens.
    #[must_use]
    pub fn local_address(&self) -> SocketAddr {
        self.local_address
    }

    /// The number of rejected datagrams: unauthenticated, corrupt or replayed.
    #[must_use]
    pub fn rejected_datagrams(&self) -> u64 {
        self.shared.rejected.load(Ordering::Relaxed)
    }

    /// Announces that the node is leaving, which takes a few hundred milliseconds, then stops and
    /// frees the port.
    pub async fn leave(self) {
        let _ = self.commands.send(WorkerCommand::Leave);
        if tokio::time::timeout(LEAVE_TIMEOUT, self.ended).await.is_err() {
            warn!("gossip did not stop within {} s", LEAVE_TIMEOUT.as_secs());
        }
    }
}

/// Returns `advertise` with its port filled in, and the resolved address to give to chitchat.
async fn resolve_advertised(
    advertise: &str,
    local: SocketAddr,
) -> Result<(String, SocketAddr), GossipError> {
    let invalid =
        |problem: String| GossipError::Advertise { advertise: advertise.to_owned(), problem };
    if !seeds::is_well_formed(advertise) {
        return Err(invalid("expected host:port".to_owned()));
    }
    let advertise = match advertise.strip_suffix(":0") {
        Some(host) => format!("{host}:{}", local.port()),
        None => advertise.to_owned(),
    };
    let addresses = seeds::await_own_name(&advertise, || seeds::resolve_own(&advertise))
        .await
        .map_err(invalid)?;
    let same_family = addresses.iter().find(|address| address.is_ipv4() == local.is_ipv4());
    match same_family.or(addresses.first()) {
        Some(address) if !address.ip().is_unspecified() => Ok((advertise, *address)),
        _ => Err(invalid("expected an address at which others reach this node".to_owned())),
    }
}

/// Checks that `key` and `value` may be gossiped.
fn validate_entry(key: &str, value: &str) -> Result<(), String> {
    if key == view::ADDRESS_KEY {
        return Err("the key is reserved".to_owned());
    }
    if key.is_empty() || key.len() > KEY_BYTES_MAX {
        return Err(format!("the key has {} bytes, expected 1 to {KEY_BYTES_MAX}", key.len()));
    }
    if value.len() > VALUE_BYTES_MAX {
        return Err(format!("it has {} bytes, expected at most {VALUE_BYTES_MAX}", value.len()));
    }
    Ok(())
}

#[cfg(test)]
#[path = "gossip_tests.rs"]
mod gossip_tests;
