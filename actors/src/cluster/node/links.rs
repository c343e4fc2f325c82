//! Sets up a node's networking: its port, gossip, sessions and messaging.

use super::gossiping::{Death, Gossiping};
use super::node_folder::NodeFolder;
use super::rejoining;
use super::seeds::{Asker, Seeds};
use super::{ClusterNodeArgs, ClusterNodeError, died};
use crate::cluster::api::{self, ApiContext, DataRoots};
use crate::cluster::identity::Identity;
use crate::cluster::post::Post;
use crate::cluster::sessions::{Sessions, SessionsArgs};
use crate::directory::own_protocols;
use crate::directory::{Directory, keys};
use crate::lead::Lead;
use crate::mail::Mail;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::sync::{mpsc, watch};
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::{Letter, Life};
use wallaby_core::encoding::encode;
use wallaby_links::gossip::{Gossip, GossipArgs};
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
    pub(super) gossiping: Gossiping,
    pub(super) mail: Arc<dyn Mail>,
    pub(super) api: ApiContext,
    pub(super) blobs: Arc<BlobStore>,
    /// The scheduler, while this node leads.
    pub(super) lead: watch::Sender<Lead>,
    pub(super) sessions: Arc<Sessions>,
    /// Nodes whose processes have exited, for the journal manager.
    pub(super) deaths: Option<mpsc::Receiver<Death>>,
    /// Whether all seeds have answered.
    pub(super) seeds: Seeds,
    /// How many journal entries the seeds know this node to have stored.
    pub(super) known_entries: u64,
}

impl Links {
    /// Opens them for incarnation `boot`, and also returns the inbox.
    pub(super) async fn open(
        args: &ClusterNodeArgs,
        boot: u64,
        folder: &NodeFolder,
        fail: &mpsc::Sender<ClusterNodeError>,
    ) -> Result<(Self, Inbox), ClusterNodeError> {
        let identity = Arc::new(tls::Identity::new(&args.secret)?);
        let peers = Peers::new(Arc::clone(&identity));
        let directory = Directory::default();
        if let Some(cluster) = folder.me().cluster {
            directory.belong_to(cluster);
        }
        let blobs = BlobStore::open(&folder.blobs())?.with_chunk_cache();
        let blobs = Arc::new(blobs.with_buffers(args.memory.transfers));
        let me = folder.me();
        let id = me.node();
        let name = me.name.clone();
        let belongs = me.cluster.is_some();
        let context = ApiContext::new(
            id,
            (name.clone(), boot, args.version.clone()),
            (peers.clone(), directory.clone(), Arc::clone(&blobs)),
            DataRoots::new(args.data_roots.clone()),
        );
        // Bind before starting gossip, because the OS may choose the port that must be advertised.
        let (streams, streamed) = mpsc::channel(STREAMS_MAX);
        let port = Port::bind(args.listen, identity, api::router(context.clone()), streams)?;
        let known_entries = match me.cluster {
            Some(cluster) => rejoining::check(&peers, &args.seeds, cluster, id, boot).await?,
            None => 0,
        };
        let gossip_args = gossip(args, boot, &me, port.local_addr());
        let me = gossip_args.advertise.clone();
        let asker = Asker { me: id, peers: peers.clone(), belongs, fail: fail.clone() };
        let seeds = Seeds::ask(&asker, &me, &args.seeds);
        let gossip = Gossip::start(gossip_args).await?;

        let life = Life::new(&name, boot);
        let me = life.to_string();
        let sessions = Sessions::start(SessionsArgs {
            name: me.clone(),
            hostname: me.clone(),
            cookie: hex(&args.secret.derive("actors")),
            peers: peers.clone(),
            streams: streamed,
        });
        let sessions = Arc::new(sessions.await?);
        let (inbox, letters) = mpsc::channel(INBOX_MAX);
        let mail =
            Arc::new(Letters(Post::start(&me, inbox).await.map_err(died)?, directory.clone()));
        let (lead, led) = watch::channel(Lead::default());
        let (found_dead, deaths) = mpsc::channel(DEATHS_MAX);
        let looks = (life, id, peers.clone(), led);
        let gossiping = Gossiping::start(
            gossip,
            directory.clone(),
            Arc::clone(&sessions),
            looks,
            (found_dead, fail.clone()),
        );
        let links = Self {
            port,
            peers,
            directory,
            gossiping,
            mail,
            api: context,
            blobs,
            lead,
            sessions,
            deaths: Some(deaths),
            seeds,
            known_entries,
        };
        Ok((links, letters))
    }
}

/// The node's gossip configuration and initial values.
fn gossip(
    args: &ClusterNodeArgs,
    boot: u64,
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
        boot,
        listen,
        advertise,
        seeds: args.seeds.clone(),
        key: args.secret.derive("gossip"),
        cluster_id: args.secret.cluster_id(),
        values,
    }
}

/// Encodes messages in the receiver's format, and sends them through the [`Post`].
struct Letters(Post, Directory);

impl Mail for Letters {
    fn send(&self, to: &Life, letter: &Letter) -> bool {
        let sent = self.0.send(&to.to_string(), encode(letter, self.1.message_format(to)));
        if let Err(error) = &sent {
            tracing::debug!(%to, %error, "a message was not sent");
        }
        sent.is_ok()
    }

    fn reaches(&self, to: &Life) -> bool {
        self.0.reaches(&to.to_string())
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
