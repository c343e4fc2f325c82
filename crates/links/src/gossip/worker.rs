//! The gossip thread: runs chitchat's server, polls its state and handles commands.

mod over_tcp;

use std::{
    collections::{BTreeSet, VecDeque},
    net::{self, SocketAddr},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use chitchat::{
    Chitchat, ChitchatConfig, ChitchatHandle, ChitchatId, FailureDetectorConfig, NodeState,
    ProtocolVersion, spawn_chitchat,
};
use tokio::{
    runtime,
    sync::{mpsc, oneshot},
    task::JoinSet,
    time::{MissedTickBehavior, interval},
};
use tracing::{error, warn};

use super::{
    GossipArgs, GossipError, Liveness, Member, MembershipChange, VALUES_MAX,
    exchange::TcpFallback,
    fallback::{Fallback, OwnState},
    seeds::Seeds,
    transport::{SealedTransport, Throttle, Unanswered},
    validate_entry,
    view::{ADDRESS_KEY, LEFT, MembershipView, Observation, STATE_KEY},
};

/// How often a node gossips. Also the failure detector's initial estimate of the heartbeat
/// interval.
const GOSSIP_INTERVAL: Duration = Duration::from_millis(200);
/// Longer heartbeat intervals are ignored as outliers.
const INTERVAL_MAX: Duration = Duration::from_secs(1);
/// How many intervals the failure detector averages over.
const SAMPLES: usize = 200;
/// The phi accrual threshold: a node is suspected after this many mean intervals.
const PHI: f64 = 8.0;
/// How long dead nodes are remembered. For half of that, every message lists them.
const GRACE: Duration = Duration::from_secs(60);
/// How many addresses of former members are tried after that and, below, for how long each in turn.
const FORMER_MAX: usize = 32;
const FORMER_TURN: Duration = Duration::from_secs(2);

/// A longer delay of a poll means that this process stalled, not the others.
const STALL_THRESHOLD: Duration = Duration::from_millis(400);
/// How often seeds that are not live members are contacted.
const SEED_CONTACT_INTERVAL: Duration = Duration::from_millis(500);
/// How long the node is alone before the first warning and, below, between later ones.
const ALONE_FIRST: Duration = Duration::from_secs(10);
const ALONE_AGAIN: Duration = Duration::from_secs(60);
/// How often, and how far apart, others are told that the node leaves.
const LEAVING_TIMES: usize = 3;
const LEAVING_INTERVAL: Duration = Duration::from_millis(100);

/// A command from the handle to the thread.
pub(crate) enum WorkerCommand {
    /// Gossip a key-value pair.
    Set(String, String),
    /// Look for members at these addresses.
    LookAt(Vec<SocketAddr>),
    /// Send membership changes to this channel from now on.
    Subscribe(mpsc::UnboundedSender<MembershipChange>),
    /// Announce that the node is leaving, and stop.
    Leave,
    /// Block, like a stopped process, until the sender is dropped.
    #[cfg(test)]
    Freeze(std::sync::mpsc::Receiver<()>),
}

/// The state that the thread shares with the handle.
#[derive(Default)]
pub(crate) struct Shared {
    pub(crate) members: Mutex<Vec<(Member, Liveness)>>,
    pub(crate) rejected: Arc<AtomicU64>,
    /// How often this thread has stalled.
    pub(crate) stalls: AtomicU64,
}

/// The inputs of the thread.
pub(crate) struct Setup {
    pub(crate) args: GossipArgs,
    pub(crate) socket: net::UdpSocket,
    pub(crate) local_address: SocketAddr,
    pub(crate) advertised: SocketAddr,
    pub(crate) shared: Arc<Shared>,
    pub(crate) tcp: Option<TcpFallback>,
}

/// The thread's main function. Runs until the handle is dropped or asks it to leave. `_end` is
/// dropped last, after the socket is closed.
pub(crate) fn run(
    setup: Setup,
    commands: mpsc::UnboundedReceiver<WorkerCommand>,
    ready: oneshot::Sender<Result<(), GossipError>>,
    _end: oneshot::Sender<()>,
) {
    let runtime = match runtime::Builder::new_current_thread().enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => {
            let _ = ready.send(Err(GossipError::Start(error.to_string())));
            return;
        }
    };
    runtime.block_on(async {
        match Worker::start(setup).await {
            Ok(worker) => {
                let _ = ready.send(Ok(()));
                worker.run(commands).await;
            }
            Err(error) => {
                let _ = ready.send(Err(error));
            }
        }
    });
    // A hanging DNS lookup must not delay shutdown.
    runtime.shutdown_background();
}

struct Worker {
    chitchat: ChitchatHandle,
    view: MembershipView,
    seeds: Seeds,
    seed_names: Vec<String>,
    advertised: SocketAddr,
    shared: Arc<Shared>,
    changes: Option<mpsc::UnboundedSender<MembershipChange>>,
    polled_at: Instant,
    warn_alone_at: Instant,
    tcp: Option<TcpFallback>,
    fallback: Fallback,
    unanswered: Unanswered,
    /// The exchanges in flight, each with its address.
    exchanges: JoinSet<(String, Option<OwnState>)>,
    /// The seeds that are not live members according to UDP.
    silent_seeds: BTreeSet<String>,
    throttle: Arc<Mutex<Throttle>>,
    /// Where members have been, oldest first. A partition may outlast [`GRACE`], and the seeds.
    former: VecDeque<SocketAddr>,
    started_at: Instant,
}

impl Worker {
    async fn start(setup: Setup) -> Result<Worker, GossipError> {
        let Setup { args, socket, local_address, advertised, shared, tcp } = setup;
        let mut own = Member {
            name: args.name,
            incarnation_number: args.incarnation_number,
            address: args.advertise,
            values: args.values,
        };
        own.values.retain(|key, value| {
            let problem = validate_entry(key, value);
            if let Err(problem) = &problem {
                warn!(key, "cannot gossip a value: {problem}");
            }
            problem.is_ok()
        });
        let transport = SealedTransport::new(socket, args.key, Arc::clone(&shared.rejected));
        let id = ChitchatId::new(own.name.as_str(), own.incarnation_number, advertised);
        while own.values.len() >= VALUES_MAX
            && let Some((key, _)) = own.values.pop_last()
        {
            warn!(key, "cannot gossip a value: expected fewer than {VALUES_MAX} values");
        }
        let mut initial = vec![(ADDRESS_KEY.to_owned(), own.address.clone())];
        initial.extend(own.values.clone());
        let config = config(id, args.cluster_id, local_address);
        let chitchat = spawn_chitchat(config, initial, &transport)
            .await
            .map_err(|error| GossipError::Start(format!("{error:#}")))?;
        let now = Instant::now();
        let mut worker = Worker {
            chitchat,
            view: MembershipView::new(own),
            seeds: Seeds::look_up(&args.seeds),
            seed_names: args.seeds,
            advertised,
            shared,
            changes: None,
            polled_at: now,
            warn_alone_at: now + ALONE_FIRST,
            tcp,
            fallback: Fallback::default(),
            unanswered: transport.unanswered.clone(),
            exchanges: JoinSet::new(),
            silent_seeds: BTreeSet::new(),
            throttle: Arc::clone(&transport.throttle),
            former: VecDeque::new(),
            started_at: now,
        };
        worker.poll().await;
        Ok(worker)
    }

    async fn run(mut self, mut commands: mpsc::UnboundedReceiver<WorkerCommand>) {
        let mut next_tick = tokio::time::Instant::now();
        let mut contacts = interval(SEED_CONTACT_INTERVAL);
        contacts.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let seeds_changed = self.seeds.changed();
        let ended = self.chitchat.termination_watcher();
        tokio::pin!(ended);
        loop {
            tokio::select! {
                command = commands.recv() => match command {
                    Some(WorkerCommand::Leave) => break self.announce_leave().await,
                    Some(command) => self.apply(command).await,
                    None => break,
                },
                () = tokio::time::sleep_until(next_tick) => {
                    self.poll().await;
                    self.contact_by_tcp().await;
                    next_tick = tokio::time::Instant::now() + self.fallback.pace.tick();
                    continue;
                }
                _ = contacts.tick() => {
                    self.contact_seeds().await;
                    continue;
                }
                // Contact a seed as soon as its name resolves, without waiting for the next round.
                () = seeds_changed.notified() => self.contact_seeds().await,
                Some(request) = over_tcp::next_request(&mut self.tcp) => self.respond(request).await,
                Some(Ok((address, state))) = self.exchanges.join_next() => {
                    self.exchange_ended(&address, state);
                    continue;
                }
                result = &mut ended => {
                    error!(
                        ?result,
                        "gossip stopped unexpectedly: this node no longer sees other nodes"
                    );
                    break;
                }
            }
            self.poll().await;
        }
        let _ = self.chitchat.shutdown().await;
    }

    async fn apply(&mut self, command: WorkerCommand) {
        match command {
            WorkerCommand::Set(key, value) => self.set(&key, value).await,
            WorkerCommand::Subscribe(changes) => {
                for (member, liveness) in self.view.members() {
                    let name = member.name.clone();
                    let incarnation_number = member.incarnation_number;
                    if liveness != Liveness::Left {
                        let _ = changes.send(MembershipChange::Joined(member));
                    }
                    if liveness == Liveness::Suspected {
                        let _ =
                            changes.send(MembershipChange::Suspected { name, incarnation_number });
                    }
                }
                for conflict in self.view.name_conflicts.values().cloned() {
                    let _ = changes.send(MembershipChange::NameConflict(conflict));
                }
                self.changes = Some(changes);
            }
            WorkerCommand::LookAt(addresses) => {
                self.former.extend(addresses);
                self.contact_seeds().await;
            }
            WorkerCommand::Leave => {}
            #[cfg(test)]
            WorkerCommand::Freeze(thaw) => {
                let _ = thaw.recv();
            }
        }
    }

    async fn set(&self, key: &str, value: String) {
        let chitchat = self.chitchat.chitchat();
        let mut chitchat = chitchat.lock().await;
        let own = chitchat.self_node_state();
        if own.contains_key(key) || own.num_key_values() < VALUES_MAX {
            own.set(key, value);
        } else {
            warn!(key, "cannot gossip a value: the limit of {VALUES_MAX} is reached");
        }
    }

    /// Polls chitchat's state, and publishes the changes.
    async fn poll(&mut self) {
        let now = Instant::now();
        let gap = now - self.polled_at;
        self.polled_at = now;
        if gap > STALL_THRESHOLD + self.fallback.pace.tick() {
            warn!(
                gap_ms = gap.as_millis(),
                "this process was stalled: failure detection is suspended for now"
            );
            self.shared.stalls.fetch_add(1, Ordering::Relaxed);
            self.view.suspend_failure_detection(now);
        }
        let mut observations = {
            let chitchat = self.chitchat.chitchat();
            let chitchat = chitchat.lock().await;
            observe_all(&chitchat, &self.view)
        };
        self.fallback.merge(now, &mut observations, &self.view);
        let changes = self.view.update(now, observations);
        let mut members = self.shared.members.lock().unwrap_or_else(PoisonError::into_inner);
        if !changes.is_empty() || members.is_empty() {
            *members = self.view.members();
        }
        drop(members);
        for change in changes {
            if self.changes.as_ref().is_some_and(|sender| sender.send(change).is_err()) {
                self.changes = None;
            }
        }
    }

    /// Contacts the seeds that are not live members.
    async fn contact_seeds(&mut self) {
        let known: BTreeSet<SocketAddr> = {
            let chitchat = self.chitchat.chitchat();
            let chitchat = chitchat.lock().await;
            let alive = chitchat
                .dead_nodes()
                .filter(|id| self.view.is_alive(&id.node_id, id.generation_id));
            chitchat.live_nodes().chain(alive).map(|id| id.gossip_advertise_addr).collect()
        };
        let mut unknown = self.seeds.addresses();
        self.track_addresses(&known);
        let age = self.started_at.elapsed();
        if self.view.has_live_peers() && age > ALONE_FIRST {
            let turn = (age.as_secs() / FORMER_TURN.as_secs()) as usize;
            unknown.extend(self.former.get(turn % self.former.len().max(1)));
        } else {
            unknown.extend(&self.former);
        }
        unknown.retain(|address| !known.contains(address) && *address != self.advertised);
        for address in &unknown {
            let _ = self.chitchat.gossip(*address);
        }
        self.silent_seeds = unknown.iter().map(ToString::to_string).collect();
        let now = Instant::now();
        if self.view.has_live_peers() || self.seed_names.is_empty() {
            self.warn_alone_at = now + ALONE_FIRST;
        } else if now >= self.warn_alone_at && !unknown.is_empty() {
            self.warn_alone_at = now + ALONE_AGAIN;
            warn!(seeds = ?self.seed_names, "no seed responds: are nodes running there, and do they \
                hold the same cluster secret?");
        }
    }

    fn track_addresses(&mut self, live: &BTreeSet<SocketAddr>) {
        let mut throttle = self.throttle.lock().unwrap_or_else(PoisonError::into_inner);
        throttle.gap = self.fallback.pace.gap();
        self.former.extend(std::mem::replace(&mut throttle.live, live.clone()));
        let mut seen = live.clone();
        self.former.retain(|address| seen.insert(*address));
        self.former.drain(..self.former.len().saturating_sub(FORMER_MAX));
    }

    /// Announces the leave to every live member, several times because datagrams get lost.
    async fn announce_leave(&mut self) {
        self.throttle.lock().unwrap_or_else(PoisonError::into_inner).gap = Duration::ZERO;
        for _ in 0..LEAVING_TIMES {
            let others: Vec<SocketAddr> = {
                let chitchat = self.chitchat.chitchat();
                let mut chitchat = chitchat.lock().await;
                chitchat.self_node_state().set(STATE_KEY, LEFT);
                let others = chitchat.live_nodes().filter(|id| *id != chitchat.self_chitchat_id());
                others.map(|id| id.gossip_advertise_addr).collect()
            };
            for other in others {
                let _ = self.chitchat.gossip(other);
            }
            self.announce_by_tcp().await;
            tokio::time::sleep(LEAVING_INTERVAL).await;
        }
    }
}

fn config(id: ChitchatId, cluster_id: String, listen: SocketAddr) -> ChitchatConfig {
    ChitchatConfig {
        chitchat_id: id,
        cluster_id,
        gossip_interval: GOSSIP_INTERVAL,
        listen_addr: listen,
        // Seeds are contacted by this worker, because chitchat re-resolves a name only once a
        // minute.
        seed_nodes: Vec::new(),
        failure_detector_config: FailureDetectorConfig::new(
            PHI,
            SAMPLES,
            INTERVAL_MAX,
            GOSSIP_INTERVAL,
            GRACE,
        ),
        marked_for_deletion_grace_period: GRACE,
        catchup_callback: None,
        extra_liveness_predicate: None,
        protocol_version: ProtocolVersion::V1,
    }
}

/// An observation of every node that chitchat knows. Values are included only if `view` lacks them.
fn observe_all(chitchat: &Chitchat, view: &MembershipView) -> Vec<Observation> {
    let live: BTreeSet<&ChitchatId> = chitchat.live_nodes().collect();
    let nodes = chitchat.node_states().iter();
    nodes.map(|(id, state)| observe(id, state, live.contains(id), view)).collect()
}

fn observe(id: &ChitchatId, state: &NodeState, live: bool, view: &MembershipView) -> Observation {
    let version = state.max_version();
    let known = view.version(&id.node_id, id.generation_id) == Some(version);
    let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    Observation {
        name: id.node_id.to_string(),
        incarnation_number: id.generation_id,
        live,
        heartbeat: state.heartbeat().into(),
        version,
        values: (!known).then(|| state.key_values().map(owned).collect()),
    }
}
