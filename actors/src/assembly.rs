//! Assembles a node, for a local run ([`crate::node`]) and a cluster ([`crate::cluster::node`]) alike.
//!
//! A node has two halves: the Supervisor with its Trainers, and the journal with the Scheduler that
//! runs while the node leads. They may start in either order, because a cluster node gets its journal
//! before it joins, later, or never. How messages travel and who the peers are is up to the caller.

use crate::crash_markers::CrashMarkers;
use crate::directory::Directory;
use crate::executors::{Executors, MakeExecutor};
use crate::history::{History, HistoryError};
use crate::leader_task::LeaderTask;
use crate::mirror::MirrorAccess;
use crate::origins::ShardReader;
use crate::scheduler_handle::SchedulerHandle;
use crate::supervisor::{Activity, Supervisor, SupervisorArgs, SupervisorMsg};
use crate::transport::MessageTransport;
use ractor::{Actor, ActorRef, SpawnErr};
use std::sync::{Arc, OnceLock};
use tokio::sync::watch;
use wallaby_blobs::exchange::Exchange;
use wallaby_blobs::{BlobStore, ScrubSettings, Scrubber};
use wallaby_core::cluster::Housekeeping;
use wallaby_core::cluster::StudyId;
use wallaby_core::cluster::node::{NodeEvent, NodeProperties};
use wallaby_core::engine::UnitAttempt;
use wallaby_core::ids::Digest;
use wallaby_journal::Journal;
use wallaby_links::peers::Peers;

/// What both halves of a node are made from.
pub(crate) struct AssemblyArgs {
    pub(crate) name: String,
    pub(crate) numerics: Digest,
    pub(crate) mail: Arc<dyn MessageTransport>,
    pub(crate) directory: Directory,
    pub(crate) lead: watch::Receiver<SchedulerHandle>,
    /// `None` for a local run.
    pub(crate) cluster: Option<ClusterSettings>,
}

/// What only a node of a cluster has.
pub(crate) struct ClusterSettings {
    pub(crate) peers: Peers,
    pub(crate) replicas: u32,
    pub(crate) is_archive: bool,
    pub(crate) housekeeping: Housekeeping,
    /// The folders and S3 prefixes that this node may read shards from.
    pub(crate) data_roots: Arc<dyn ShardReader>,
    pub(crate) mirror: Option<Arc<MirrorAccess>>,
}

/// What only the half that runs units is made from.
pub(crate) struct WorkerArgs {
    pub(crate) about: NodeProperties,
    pub(crate) blobs: Arc<BlobStore>,
    pub(crate) make_bench: Arc<MakeExecutor>,
    /// With the units that were running when the previous process died.
    pub(crate) notes: (CrashMarkers, Vec<(StudyId, UnitAttempt)>),
    /// The Supervisor must end up with the only sender, so that receivers notice its death.
    pub(crate) lead: watch::Sender<SchedulerHandle>,
}

/// The running half that runs units.
pub(crate) struct Worker {
    pub(crate) supervisor: ActorRef<SupervisorMsg>,
    pub(crate) activity: watch::Receiver<Activity>,
    pub(crate) executors: Executors,
}

/// Starts the halves of a node, and connects them.
pub(crate) struct Assembly {
    args: AssemblyArgs,
    history: Arc<OnceLock<History>>,
    supervisor: watch::Sender<Option<ActorRef<SupervisorMsg>>>,
}

impl Assembly {
    pub(crate) fn new(args: AssemblyArgs) -> Self {
        Self { args, history: Arc::default(), supervisor: watch::Sender::new(None) }
    }

    /// The replayed journal, once this node has one.
    pub(crate) fn history(&self) -> Option<&History> {
        self.history.get()
    }

    /// Starts the Supervisor and its Trainers.
    pub(crate) async fn start_worker(&self, worker: WorkerArgs) -> Result<Worker, SpawnErr> {
        let cluster = self.args.cluster.as_ref();
        let peers = cluster.map(|cluster| cluster.peers.clone());
        let exchange = Exchange::new(Arc::clone(&worker.blobs), peers.clone());
        let executors = Executors {
            make: worker.make_bench,
            blobs: Arc::clone(&worker.blobs),
            exchange: exchange.clone(),
            peers,
            directory: self.args.directory.clone(),
            history: Arc::clone(&self.history),
            cache: Arc::default(),
        };
        let blobs = Arc::clone(&worker.blobs);
        let (activity_sender, activity) = watch::channel(Activity::default());
        let args = SupervisorArgs {
            about: worker.about,
            transport: Arc::clone(&self.args.mail),
            directory: self.args.directory.clone(),
            blobs: worker.blobs,
            exchange,
            executors: executors.clone(),
            data_roots: cluster.map(|cluster| Arc::clone(&cluster.data_roots)),
            mirror: cluster.and_then(|cluster| cluster.mirror.clone()),
            markers: worker.notes,
            activity: activity_sender,
            scheduler: worker.lead,
        };
        let (supervisor, _) = Actor::spawn(None, Supervisor, args).await?;
        if cluster.is_some() {
            watch_for_lost_copies(blobs, supervisor.clone());
        }
        self.supervisor.send_replace(Some(supervisor.clone()));
        Ok(Worker { supervisor, activity, executors })
    }

    /// Replays what `journal` has committed, and keeps following it. Call it once.
    pub(crate) async fn replay(
        &self,
        journal: &Journal,
        on_error: impl FnOnce(HistoryError) + Send + 'static,
    ) -> History {
        let history = History::start(journal.clone(), self.args.cluster.is_some(), on_error);
        let applied = *journal.applied().borrow();
        // A failure goes to `on_error`.
        history.wait_for(applied).await;
        self.history.get_or_init(|| history).clone()
    }

    /// Waits for the Supervisor, then runs a Scheduler whenever the journal elects this node. Returns
    /// when the journal or the Supervisor has stopped.
    pub(crate) async fn lead_when_elected(&self, journal: Journal, history: History) {
        let mut started = self.supervisor.subscribe();
        let supervisor = started.wait_for(Option::is_some).await.ok().and_then(|slot| slot.clone());
        let cluster = self.args.cluster.as_ref();
        let leading = LeaderTask {
            name: self.args.name.clone(),
            numerics: self.args.numerics,
            replicas: cluster.map_or(1, |cluster| cluster.replicas),
            is_archive: cluster.is_some_and(|cluster| cluster.is_archive),
            housekeeping: cluster.map(|cluster| cluster.housekeeping).unwrap_or_default(),
            journal,
            history,
            transport: Arc::clone(&self.args.mail),
            directory: self.args.directory.clone(),
            supervisor: supervisor.expect("the sender is borrowed, so the wait cannot fail"),
            scheduler: self.args.lead.clone(),
            requires_bootstrap: cluster.is_some(),
        };
        leading.run().await;
    }
}

/// Notifies the Supervisor of each copy that the store evicts, and scrubs the store while the
/// Supervisor runs.
fn watch_for_lost_copies(blobs: Arc<BlobStore>, supervisor: ActorRef<SupervisorMsg>) {
    let listener = supervisor.clone();
    blobs.on_loss(move |blob| {
        // If the node has stopped, its next incarnation reports an inventory without the blob.
        let _ = listener.cast(SupervisorMsg::Event(NodeEvent::Corrupt(blob)));
    });
    match Scrubber::start(blobs, ScrubSettings::default()) {
        Ok(scrubber) => {
            tokio::spawn(async move {
                let _ = supervisor.wait(None).await;
                drop(scrubber);
            });
        }
        Err(error) => tracing::error!(%error, "cannot start the background scrub"),
    }
}
