//! Sets up a node's networking: its port, gossip, sessions and messaging.

use super::gossip_service::{Death, GossipService};
use super::link_monitor::LinkMonitor;
use super::node_folder::NodeFolder;
use super::rejoining;
use super::seeds::{SeedProber, Seeds};
use super::{ClusterNodeArgs, ClusterNodeError, died};
use crate::cluster::api::{self, ApiContext, DataRoots};
use crate::cluster::identity::Identity;
use crate::cluster::messenger::Messenger;
use crate::cluster::sessions::{Sessions, SessionsArgs};
use crate::directory::own_protocols;
use crate::directory::{Directory, keys};
use crate::scheduler_handle::SchedulerHandle;
use crate::transport::MessageTransport;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::{Incarnation, LeaderMessage, Message};
use wallaby_links::gossip::{Gossip, GossipArgs, TcpFallback};
use wallaby_links::peers::Peers;
use wallaby_links::port::Port;
use wallaby_links::tls;

/// The capacity of the inbox.
const INBOX_MAX: usize = 1_024;

/// How many authenticated connections may wait for their session.
const STREAMS_MAX: usize = 64;

/// The capacity of the channel for process exits.
const DEATHS_MAX: usize = 16;

/// Incoming messages, each with its sender's incarnation.
pub(super) type Inbox = mpsc::Receiver<(String, Vec<u8>)>;

/// A node's network components.
pub(super) struct Links {
    pub(super) port: Port,
    pub(super) peers: Peers,
    pub(super) directory: Directory,
    pub(super) gossip: GossipService,
    pub(super) transport: Arc<dyn MessageTransport>,
    pub(super) api: ApiContext,
    pub(super) blobs: Arc<BlobStore>,
    /// The scheduler, while this node leads.
    pub(super) lead: watch::Sender<SchedulerHandle>,
    pub(super) sessions: Arc<Sessions>,
    /// Nodes whose processes have exited, for the journal manager.
    pub(super) deaths: Option<mpsc::Receiver<Death>>,
    /// Whether all seeds have answered.
    pub(super) seeds: Seeds,
    /// How many journal entries the seeds know this node to have stored.
    pub(super) known_entries: u64,
}

impl Links {
    /// Opens them for incarnation `incarnation_number`, and also returns the inbox.
    pub(super) async fn open(
        args: &ClusterNodeArgs,
        incarnation_number: u64,
        folder: &NodeFolder,
        fail: &mpsc::Sender<ClusterNodeError>,
    ) -> Result<(Self, Inbox), ClusterNodeError> {
        let identity = Arc::new(tls::Identity::new(&args.secret)?);
        let peers = Peers::new(Arc::clone(&identity));
        let directory = Directory::default();
        if let Some(cluster) = folder.identity().cluster {
            directory.set_cluster(cluster);
        }
        let blobs = BlobStore::open(&folder.blobs())?
            .with_chunk_cache()
            .with_neighbour(args.data_roots.clone());
        let blobs = Arc::new(blobs.with_buffers(args.memory.transfers));
        let me = folder.identity();
        let id = me.node();
        let name = me.name.clone();
        let belongs = me.cluster.is_some();
        let context = ApiContext::new(
            id,
            (name.clone(), incarnation_number, args.version.clone()),
            (peers.clone(), directory.clone(), Arc::clone(&blobs)),
            DataRoots::new(args.data_roots.clone()),
            args.secret.clone(),
            args.mirror.clone(),
        );
        // Bind before starting gossip, because the OS may choose the port that must be advertised.
        let (streams, streamed) = mpsc::channel(STREAMS_MAX);
        let (fallback, gossip_route) = TcpFallback::new(Arc::clone(&identity));
        let router = api::router(context.clone()).merge(gossip_route);
        let port = Port::bind(args.listen, identity, router, streams)?;
        let known =
            [super::known_members::read(folder.path()), args.known_members.clone()].concat();
        let known_entries = match me.cluster {
            Some(cluster) => {
                rejoining::check(
                    &peers,
                    &[&args.seeds[..], &known].concat(),
                    cluster,
                    id,
                    incarnation_number,
                )
                .await?
            }
            None => 0,
        };
        let gossip_args = gossip_args(args, incarnation_number, &me, port.local_addr());
        let me = gossip_args.advertise.clone();
        let prober = SeedProber {
            me: id,
            directory: directory.clone(),
            peers: peers.clone(),
            was_member: belongs,
            fail: fail.clone(),
        };
        let seeds = Seeds::probe_all(&prober, &me, &args.seeds);
        let gossip = Gossip::start_with_fallback(gossip_args, fallback).await?;

        let incarnation = Incarnation::new(&name, incarnation_number);
        let me = incarnation.to_string();
        let sessions = Sessions::start(SessionsArgs {
            name: me.clone(),
            hostname: me.clone(),
            cookie: hex(&args.secret.derive("actors")),
            peers: peers.clone(),
            streams: streamed,
        });
        let sessions = Arc::new(sessions.await?);
        let (inbox, messages) = mpsc::channel(INBOX_MAX);
        let transport = Arc::new(SessionTransport(
            Messenger::start(&me, inbox).await.map_err(died)?,
            directory.clone(),
        ));
        let (lead, lead_watch) = watch::channel(SchedulerHandle::default());
        let (found_dead, deaths) = mpsc::channel(DEATHS_MAX);
        let context_for_gossip = (incarnation, id, peers.clone(), lead_watch);
        let gossip_service = GossipService::start(
            gossip,
            directory.clone(),
            Arc::clone(&sessions),
            context_for_gossip,
            (found_dead, fail.clone()),
        );
        gossip_service.publisher().look_at(known);
        tokio::spawn(LinkMonitor::new(context.clone(), gossip_service.publisher()).run());
        let links = Self {
            port,
            peers,
            directory,
            gossip: gossip_service,
            transport,
            api: context,
            blobs,
            lead,
            sessions,
            deaths: Some(deaths),
            seeds,
            known_entries,
        };
        Ok((links, messages))
    }
}

/// The node's gossip configuration and initial values.
fn gossip_args(
    args: &ClusterNodeArgs,
    incarnation_number: u64,
    me: &Identity,
    listen: std::net::SocketAddr,
) -> GossipArgs {
    let mut values = BTreeMap::from([
        (keys::ID.to_owned(), me.id.to_string()),
        (keys::PID.to_owned(), std::process::id().to_string()),
        (keys::SLOTS.to_owned(), args.slots.to_string()),
        (keys::VERSION.to_owned(), args.version.clone()),
        (keys::COMMIT.to_owned(), args.commit.clone()),
        (keys::NUMERICS.to_owned(), args.numerics.to_string()),
        (keys::DEVICE.to_owned(), args.device.clone()),
        (keys::VOTERS.to_owned(), args.voters.to_string()),
        (keys::MEMORY.to_owned(), args.memory.memory.to_string()),
    ]);
    values.extend(own_protocols());
    if args.is_archive {
        values.insert(keys::ARCHIVE.to_owned(), true.to_string());
    }
    if !args.labels.is_empty() {
        values.insert(keys::LABELS.to_owned(), serde_json::json!(args.labels).to_string());
    }
    if args.shares_account {
        values.insert(keys::SHARES_ACCOUNT.to_owned(), true.to_string());
    }
    if let Some(millis) = args.housekeeping.clean_after_millis {
        values.insert(keys::CLEAN_AFTER.to_owned(), millis.to_string());
    }
    if args.mirror.is_some() {
        values.insert(keys::MIRROR.to_owned(), true.to_string());
    }
    if let Some(web) = &args.web {
        values.insert(keys::WEB.to_owned(), web.clone());
    }
    if let Some(capacity) = args.capacity {
        values.insert(keys::GPUS.to_owned(), capacity.gpus.to_string());
        values.insert(keys::CPUS.to_owned(), capacity.cpus.to_string());
    }
    if let Some(programs) = &args.programs {
        values.insert(keys::PROGRAMS.to_owned(), programs.clone());
    }
    let advertise = match args.advertise.strip_suffix(":0") {
        Some(host) => format!("{host}:{}", listen.port()),
        None => args.advertise.clone(),
    };
    GossipArgs {
        name: me.name.clone(),
        incarnation_number,
        listen,
        advertise,
        seeds: args.seeds.clone(),
        key: args.secret.derive("gossip"),
        cluster_id: args.secret.cluster_id(),
        values,
    }
}

/// Encodes messages, and sends them through the [`Messenger`].
struct SessionTransport(Messenger, Directory);

impl MessageTransport for SessionTransport {
    fn send(&self, to: &Incarnation, message: &Message) -> bool {
        // Its report would admit the node again.
        if matches!(message, Message::FromLeader(_, LeaderMessage::Report)) && !self.1.is_usable(to)
        {
            return false;
        }
        let sent = self.0.send(&to.to_string(), message.encode());
        if let Err(error) = &sent {
            tracing::debug!(%to, %error, "a message was not sent");
        }
        sent.is_ok()
    }

    fn is_reachable(&self, to: &Incarnation) -> bool {
        self.0.reaches(&to.to_string()) && self.1.is_usable(to)
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
