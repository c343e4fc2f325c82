//! The public handle of a cluster node: start, watch, drain and stop it.

pub mod forced_recovery;
mod gossip_service;
mod inbox;
pub(super) mod journal_manager;
mod known_members;
mod link_monitor;
mod links;
mod locked_folder;
mod mirror_contents;
pub(super) mod mirror_restore;
mod mirror_uploads;
pub mod mirror_watch;
mod mirroring;
pub(super) mod node_folder;
mod rejoining;
mod seeds;
mod voters;

use super::api::{ApiContext, metrics};
use super::bootstrap;
use super::identity::IdentityError;
use super::sessions::{Sessions, SessionsError};
use crate::assembly::{Assembly, AssemblyArgs, ClusterSettings, Worker, WorkerArgs};
use crate::crash_markers::CrashMarkers;
use crate::directory::keys;
use crate::executors::MakeExecutor;
use crate::memory::MemoryRecorder;
use crate::node::exit_cause::ExitCause;
use crate::origins::ShardReader;
use crate::supervisor::{Activity, StopReason, SupervisorMsg};
use gossip_service::GossipService;
use journal_manager::JournalManager;
use links::Links;
use node_folder::NodeFolder;
use ractor::ActorRef;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use thiserror::Error;
use tokio::sync::{mpsc, watch};
use wallaby_blobs::BlobError;
use wallaby_core::cluster::Housekeeping;
use wallaby_core::cluster::node::{NodeEvent, NodeProperties};
use wallaby_core::cluster::{ClusterId, Incarnation};
use wallaby_core::ids::{Digest, NodeId};
use wallaby_core::memory::Shares;
use wallaby_core::resources::{Capacity, Labels};
use wallaby_journal::{Journal, JournalError};
use wallaby_links::gossip::GossipError;
use wallaby_links::port::{Port, PortError};
use wallaby_links::secret::Secret;
use wallaby_links::tls::TlsError;

/// The capacity of the channel for fatal errors. The first one is enough.
const FAILURES_MAX: usize = 4;

/// How many blobs one message may list. With their stamps they take at most 42 bytes each.
const BLOBS_PER_MESSAGE: usize = 16_384;

/// How long a leaving node waits for its last messages to be delivered.
const FLUSH_DELAY: Duration = Duration::from_millis(300);

/// How long a leaving node waits to be replaced as a voter and, below, how often it checks.
const VOTE_TRANSFER_TIMEOUT: Duration = Duration::from_secs(4);
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A draining node gives up after this long without a leader. It is long enough for an election.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(2);

/// The configuration of a node.
pub struct ClusterNodeArgs {
    /// Its name, unique in the cluster; `{n}` in it stands for the number of its folder.
    pub name: String,
    /// The folder of its journal, blobs and identity; `{n}` in it stands for the first number whose
    /// folder is free.
    pub data: PathBuf,
    /// Where it listens, TCP and UDP.
    pub listen: std::net::SocketAddr,
    /// How others reach it, `host:port`.
    pub advertise: String,
    /// The seed nodes, as `host:port`.
    pub seeds: Vec<String>,
    /// Where else members may be.
    pub known_members: Vec<String>,
    /// Where the leader keeps a copy of all studies.
    pub mirror: Option<wallaby_mirror::Location>,
    /// After this long without a quorum, the survivors continue from the mirror.
    pub recover_after: Option<Duration>,
    /// The number of voters, if this node takes part in bootstrapping a cluster.
    pub voters: u32,
    /// A voter that has been offline this long is replaced.
    pub replace_after: Duration,
    /// How many nodes hold each partition.
    pub replicas: u32,
    /// While it leads, it keeps a copy of every checkpoint that trials would continue from.
    pub is_archive: bool,
    /// What it does to studies unasked while it leads.
    pub housekeeping: Housekeeping,
    /// What studies can select it by.
    pub labels: Labels,
    /// Whether it runs all users' code under its own account.
    pub shares_account: bool,
    /// Units that run here at the same time.
    pub slots: u32,
    /// Its numerics class.
    pub numerics: Digest,
    /// The kind of its device, as in `run.device`.
    pub device: String,
    /// The cluster's secret.
    pub secret: Secret,
    /// Where to serve `GET /metrics` without encryption, if anywhere.
    pub metrics: Option<std::net::SocketAddr>,
    /// The program's version.
    pub version: String,
    /// The commit that the program was built from.
    pub commit: String,
    /// Creates the executor of a study's units.
    pub make_executor: Arc<MakeExecutor>,
    /// The folders and S3 prefixes whose shards studies may use.
    pub data_roots: Arc<dyn ShardReader>,
    /// What it offers to users' programs; `None` if it runs none.
    pub capacity: Option<Capacity>,
    /// The environment for users' programs, such as `Python 3.11.2, torch 2.9.0`; `None` if it runs
    /// none.
    pub programs: Option<String>,
    /// The URL of its dashboard; `None` if it has none.
    pub web: Option<String>,
    /// Its memory budget.
    pub memory: Shares,
}

/// Why a node cannot start, or ended.
#[derive(Debug, Error)]
pub enum ClusterNodeError {
    /// Its identity cannot be read or written.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The journal cannot be opened, or takes no more records.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The blobs cannot be used.
    #[error(transparent)]
    Blobs(#[from] BlobError),
    /// Its certificate cannot be made.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// It cannot listen.
    #[error(transparent)]
    Port(#[from] PortError),
    /// It cannot gossip.
    #[error(transparent)]
    Gossip(#[from] GossipError),
    /// A seed rejects this node permanently.
    #[error("{0}")]
    Rejected(String),
    /// The mirror has another writer, or cannot be restored.
    #[error("{0}")]
    Mirror(String),
    /// Another live node has its name.
    #[error(
        "the name {name:?} is taken by the running node at {address}; choose another one (--name)"
    )]
    NameTaken {
        name: String,
        /// The other node's address.
        address: String,
    },
    /// Its data folder is a copy of another node's.
    #[error(
        "the node {name:?} at {address} runs with a copy of this data folder: move this folder away, and \
         this node joins as a new one"
    )]
    Copied {
        /// The other node's name.
        name: String,
        /// The other node's address.
        address: String,
    },
    /// Its process must restart, with a new identity and the same blobs.
    #[error("{0}")]
    MustRestart(String),
    /// It cannot have sessions with others.
    #[error(transparent)]
    Sessions(#[from] SessionsError),
    /// The data folder cannot be used.
    #[error("{path}: {source}", path = path.display())]
    Folder { path: PathBuf, source: std::io::Error },
    /// Another process uses the data folder.
    #[error(
        "{path} is in use by another process, expected a separate data folder for each node",
        path = path.display()
    )]
    InUse { path: PathBuf },
    /// Too many units have hung. Only a restart frees their threads.
    #[error("more units have hung than there are slots: the node must restart")]
    TooManyHungUnits,
    /// Part of the node died.
    #[error("the node cannot continue: {0}")]
    Died(String),
}

/// A running node of a cluster.
pub struct ClusterNode {
    id: NodeId,
    supervisor: ActorRef<SupervisorMsg>,
    activity: watch::Receiver<Activity>,
    exit_cause: ExitCause,
    api: ApiContext,
    failed: mpsc::Receiver<ClusterNodeError>,
    gossiping: GossipService,
    port: Port,
    _sessions: Arc<Sessions>,
    _process: MemoryRecorder,
    folder: Arc<NodeFolder>,
}

impl ClusterNode {
    /// Starts a node. Returns once it belongs to an established cluster, which may mean waiting for
    /// enough nodes to bootstrap one.
    ///
    /// # Errors
    /// A [`ClusterNodeError`] for problems that waiting would not fix.
    pub async fn start(args: ClusterNodeArgs) -> Result<Self, ClusterNodeError> {
        let (fail, mut failed) = mpsc::channel(FAILURES_MAX);
        let mut node = tokio::select! {
            node = Self::start_components(args, fail) => node?,
            Some(error) = failed.recv() => return Err(error),
        };
        node.failed = failed;
        Ok(node)
    }

    async fn start_components(
        args: ClusterNodeArgs,
        fail: mpsc::Sender<ClusterNodeError>,
    ) -> Result<Self, ClusterNodeError> {
        let incarnation_number = new_incarnation_number();
        let folder = Arc::new(NodeFolder::open(&args, incarnation_number)?);
        let process = register_process(folder.path())?;
        let (mut links, messages) = Links::open(&args, incarnation_number, &folder, &fail).await?;
        if let Some(address) = args.metrics {
            metrics::listen(address, links.api.clone()).await?;
        }
        let keeper = keeper(&args, &folder, &mut links, &fail);
        if let Some(location) = args.mirror.clone() {
            tokio::spawn(mirror_watch::run(Arc::clone(&keeper), location));
        }
        let cluster = find_cluster(&keeper, &links, &args).await?;
        tokio::spawn(known_members::keep(
            folder.path().to_owned(),
            links.directory.clone(),
            links.gossip.publisher(),
        ));
        keeper.folder.set_cluster(cluster, false)?;
        links.directory.set_cluster(cluster);
        links.gossip.set(keys::CLUSTER, cluster.to_string());
        links.gossip.set(keys::BOOTSTRAPPED, keys::YES.to_owned());
        tokio::spawn(Arc::clone(&keeper).follow_successor(cluster));

        let worker = worker_args(&args, incarnation_number, &folder, &links)?;
        let Worker { supervisor, activity, executors } =
            keeper.assembly.start_worker(worker).await.map_err(died)?;
        let exit_cause = ExitCause::watch(supervisor.get_cell()).await.map_err(died)?;
        links.gossip.publish_activity(activity.clone(), executors, Arc::clone(&links.blobs));
        let transport = Arc::clone(&links.transport);
        let lead = links.lead.subscribe();
        tokio::spawn(inbox::dispatch_messages(messages, supervisor.clone(), transport, lead));
        Ok(Self {
            id: folder.identity().node(),
            supervisor,
            activity,
            exit_cause,
            api: links.api,
            failed: mpsc::channel(1).1,
            gossiping: links.gossip,
            port: links.port,
            _sessions: links.sessions,
            _process: process,
            folder,
        })
    }

    /// Its node id.
    pub fn id(&self) -> NodeId {
        self.id
    }

    /// Whether it votes.
    pub fn votes(&self) -> bool {
        self.api.leadership().is_some_and(|now| now.voters.contains(&self.id))
    }

    /// Its name.
    pub fn name(&self) -> &str {
        self.api.name()
    }

    /// Its data folder.
    pub fn folder(&self) -> &std::path::Path {
        self.folder.path()
    }

    /// Where it listens.
    pub fn address(&self) -> std::net::SocketAddr {
        self.port.local_addr()
    }

    /// Waits until the cluster has a leader that this node knows of.
    ///
    /// # Errors
    /// The cluster rejects this node, or one of its components has failed.
    pub async fn ready(&mut self) -> Result<(), ClusterNodeError> {
        let api = self.api.clone();
        tokio::select! {
            () = api.wait_for_leader() => Ok(()),
            ended = self.ended() => ended,
        }
    }

    /// Drains the node: running units finish, and its blobs are copied to other nodes. Returns
    /// whether that completed. Gives up after `limit`, or if there is no leader.
    pub async fn hand_over(&mut self, limit: Duration) -> bool {
        // A supervisor that has ended has nothing to hand over.
        let _ = self.supervisor.cast(SupervisorMsg::Event(NodeEvent::DrainRequested));
        let api = self.api.clone();
        tokio::select! {
            ended = self.ended() => ended.is_ok(),
            () = api.wait_until_leaderless(LEADERLESS_TIMEOUT) => false,
            () = tokio::time::sleep(limit) => false,
        }
    }

    /// Brings the cluster's mirror up to date within `limit`, and says how it stands.
    pub async fn flush_mirror(&self, limit: Duration) -> String {
        match tokio::time::timeout(limit, mirroring::flush(&self.api, limit)).await {
            Ok(Ok(info)) => info.to_string(),
            Ok(Err(why)) => format!("the mirror may be behind: {why}"),
            Err(_) => format!("the mirror is still behind after {} s", limit.as_secs()),
        }
    }

    /// Waits until the leader dismisses the node, or it fails.
    ///
    /// # Errors
    /// The fatal error.
    pub async fn ended(&mut self) -> Result<(), ClusterNodeError> {
        tokio::select! {
            Some(error) = self.failed.recv() => Err(error),
            end = self.exit_cause.wait_for_stop(self.activity.clone()) => match end {
                StopReason::Dismissed => {
                    self.gossiping.set(keys::HANDED_OVER, keys::YES.to_owned());
                    Ok(())
                }
                StopReason::TooManyHungUnits => Err(ClusterNodeError::TooManyHungUnits),
                StopReason::Broken(why) => {
                    // Actors crash when the journal fails.
                    let failure = self.api.journal().and_then(Journal::failure);
                    Err(failure.map_or(ClusterNodeError::Died(why), ClusterNodeError::Journal))
                }
            }
        }
    }

    /// Waits until another node has replaced this one as a voter, if one can.
    async fn wait_for_vote_transfer(&self) {
        let passed = async {
            while self.votes() && self.api.is_replaceable() {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        };
        // The leader replaces it later if it does not come back.
        let _ = tokio::time::timeout(VOTE_TRANSFER_TIMEOUT, passed).await;
    }

    /// Announces that the node is leaving, and shuts it down. Its running units are reassigned.
    pub async fn stop(self) {
        self.supervisor.stop(None);
        if self.activity.borrow().draining {
            self.wait_for_vote_transfer().await;
        }
        let journal = self.api.journal().cloned();
        if let Some(journal) = &journal {
            journal.retire().await;
        }
        self.gossiping.leave().await;
        tokio::time::sleep(FLUSH_DELAY).await;
        self.port.close().await;
        if let Some(journal) = journal
            && let Err(error) = journal.close().await
        {
            tracing::warn!(%error, "the journal was not closed cleanly");
        }
    }
}

/// Registers this process in the folder, and warns if the previous one did not shut down cleanly.
fn register_process(folder: &Path) -> Result<MemoryRecorder, ClusterNodeError> {
    let (process, last) = MemoryRecorder::start(folder)
        .map_err(|source| ClusterNodeError::Folder { path: folder.to_owned(), source })?;
    if let Some(last) = last {
        tracing::warn!("{last}");
    }
    Ok(process)
}

/// Creates the component that manages this node's journal, if it gets one.
fn keeper(
    args: &ClusterNodeArgs,
    folder: &Arc<NodeFolder>,
    links: &mut Links,
    fail: &mpsc::Sender<ClusterNodeError>,
) -> Arc<JournalManager> {
    let deaths = links.deaths.take();
    let assembly = Assembly::new(AssemblyArgs {
        name: folder.identity().name,
        numerics: args.numerics,
        mail: Arc::clone(&links.transport),
        directory: links.directory.clone(),
        lead: links.lead.subscribe(),
        cluster: Some(ClusterSettings {
            peers: links.peers.clone(),
            replicas: args.replicas,
            is_archive: args.is_archive,
            housekeeping: args.housekeeping,
            data_roots: args.data_roots.clone(),
            mirror: links.api.mirror_access().cloned(),
        }),
    });
    Arc::new(JournalManager {
        assembly,
        folder: Arc::clone(folder),
        peers: links.peers.clone(),
        directory: links.directory.clone(),
        known_entries: links.known_entries,
        gossip: links.gossip.publisher(),
        api: links.api.clone(),
        lead: links.lead.subscribe(),
        voters: args.voters,
        replace_after: args.replace_after,
        mirror: args.mirror.clone(),
        mirror_view: watch::Sender::default(),
        recover_after: args.recover_after,
        deaths: Mutex::new(deaths),
        fail: fail.clone(),
    })
}

/// This node's cluster: the stored one, or one that it joins or bootstraps.
async fn find_cluster(
    keeper: &Arc<JournalManager>,
    links: &Links,
    args: &ClusterNodeArgs,
) -> Result<ClusterId, ClusterNodeError> {
    let me = keeper.folder.identity();
    if let Some(cluster) = me.cluster {
        mirror_restore::leave_if_replaced(keeper, cluster).await?;
        if me.journal {
            keeper.open(cluster).await?;
        }
    }
    tokio::spawn(Arc::clone(keeper).accept_invitation());
    match me.cluster {
        Some(cluster) if !me.journal => Ok(cluster),
        _ => {
            // An only voter is started before the others, and they have no journal without it.
            let is_first = args.voters == 1
                && args.seeds.first() == Some(&args.advertise)
                && args.known_members.is_empty();
            // The lease of a mirror that has a cluster shows whether that still runs.
            let is_restore = || keeper.mirror_view.borrow().has_cluster;
            let objection = || match args.seeds.is_empty() || is_restore() {
                true => keeper.mirror_view.borrow().objection(),
                false if is_first => None,
                false => {
                    links.seeds.objection(args.seeds.len(), links.api.uptime(), &links.directory)
                }
            };
            bootstrap::join_or_bootstrap(
                keeper,
                || is_restore() || links.seeds.are_known(&links.directory),
                objection,
            )
            .await
        }
    }
}

fn worker_args(
    args: &ClusterNodeArgs,
    incarnation_number: u64,
    folder: &NodeFolder,
    links: &Links,
) -> Result<WorkerArgs, ClusterNodeError> {
    let notes = CrashMarkers::open(&folder.running())
        .map_err(|source| ClusterNodeError::Folder { path: folder.running(), source })?;
    let properties = NodeProperties {
        node: folder.identity().node(),
        incarnation: Incarnation::new(&folder.identity().name, incarnation_number),
        slots: args.slots,
        numerics: args.numerics,
        capacity: args.capacity,
        device: Some(args.device.clone()),
        blobs_per_message: BLOBS_PER_MESSAGE,
        labels: args.labels.clone(),
    };
    Ok(WorkerArgs {
        about: properties,
        blobs: Arc::clone(&links.blobs),
        make_bench: Arc::clone(&args.make_executor),
        notes,
        lead: links.lead.clone(),
    })
}

/// A new incarnation number: the current time in nanoseconds since the epoch.
pub(super) fn new_incarnation_number() -> u64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    now.as_nanos() as u64
}

fn died(error: impl std::fmt::Display) -> ClusterNodeError {
    ClusterNodeError::Died(error.to_string())
}
