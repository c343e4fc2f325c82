//! A standalone, in-process cluster of one node: the same journal, scheduler, supervisor and
//! trainers as any node, without a port, a secret or peers.

pub(crate) mod exit_cause;

use crate::assembly::{Assembly, AssemblyArgs, Worker, WorkerArgs};
use crate::crash_markers::CrashMarkers;
use crate::directory::own_protocols;
use crate::directory::{Directory, keys};
use crate::executors::MakeExecutor;
use crate::history::History;
use crate::scheduler::{LeaderRequest, Submitted};
use crate::scheduler_handle::{LeaderError, SchedulerHandle};
use crate::supervisor::{Activity, StopReason, SupervisorMsg};
use crate::transport::LocalTransport;
use exit_cause::ExitCause;
use ractor::ActorRef;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thiserror::Error;
use tokio::sync::{mpsc, oneshot, watch};
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::node::NodeProperties;
use wallaby_core::cluster::{DEFAULT_PRIORITY, Incarnation, StudyId};
use wallaby_core::engine::{Event, UnitAttempt};
use wallaby_core::ids::{Digest, Timestamp};
use wallaby_core::record::Creation;
use wallaby_core::resources::Capacity;
use wallaby_core::study::Phase;
use wallaby_journal::{Journal, JournalError};
use wallaby_links::gossip::{Member, MembershipChange};

const NAME: &str = "local";

/// How long the last commands may take at shutdown, such as removing unneeded checkpoints.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// The arguments for starting a node.
pub struct NodeArgs {
    /// Number of slots: units that run at the same time.
    pub slots: u32,
    /// Its numerics class.
    pub numerics: Digest,
    /// Its journal, of which it is the only member.
    pub journal: Journal,
    /// Its partitions and checkpoints.
    pub blobs: Arc<BlobStore>,
    /// The folder in which trainers record their running units.
    pub running: PathBuf,
    /// Creates the executor of a study's units.
    pub make_executor: Arc<MakeExecutor>,
    /// The resources for users' programs; `None` if it runs none.
    pub capacity: Option<Capacity>,
}

/// Why a node cannot continue.
#[derive(Debug, Error)]
pub enum NodeError {
    /// The journal accepts no more records.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// Too many units have hung; only a new process gets rid of their threads.
    #[error("more units have hung than there are slots: the study must resume in another process")]
    TooManyHungUnits,
    /// The scheduler did not respond.
    #[error(transparent)]
    Leader(#[from] LeaderError),
    /// A different study with this name exists.
    #[error("a different study named {0:?} exists: its study file, seed or data differs")]
    NameTaken(String),
    /// Data that the study needs is missing.
    #[error("{0} parts of the study's data are missing")]
    DataMissing(usize),
    /// Part of the node died.
    #[error("the node cannot continue: {0}")]
    Died(String),
}

/// A running node.
pub struct Node {
    supervisor: ActorRef<SupervisorMsg>,
    activity: watch::Receiver<Activity>,
    exit_cause: ExitCause,
    studies: Studies,
    failed: mpsc::Receiver<NodeError>,
}

/// A handle for querying and controlling a node's studies.
#[derive(Clone)]
pub struct Studies {
    journal: Journal,
    history: History,
    lead: watch::Receiver<SchedulerHandle>,
}

impl Node {
    /// Starts a node. It becomes the leader at once, and resumes its unfinished studies.
    ///
    /// # Errors
    /// [`NodeError::Died`] if an actor cannot start or a folder cannot be opened.
    pub async fn start(args: NodeArgs) -> Result<Self, NodeError> {
        let (fail, failed) = mpsc::channel(1);
        let (lead_sender, lead) = watch::channel(SchedulerHandle::default());
        let incarnation = Incarnation::new(NAME, args.journal.term().0);
        let me = incarnation.clone();
        let supervisor = OnceLock::new();
        let transport = Arc::new(LocalTransport { me, supervisor, lead: lead.clone() });
        let directory = Directory::default();
        let assembly = Assembly::new(AssemblyArgs {
            name: NAME.to_owned(),
            numerics: args.numerics,
            mail: Arc::<LocalTransport>::clone(&transport),
            directory: directory.clone(),
            lead: lead.clone(),
            cluster: None,
        });
        let replay_failed = fail.clone();
        let replayed = args.journal.clone();
        let on_error = move |error| {
            // A full channel already holds a reason to stop.
            let _ = replay_failed.try_send(root_cause(&replayed, error));
        };
        let history = assembly.replay(&args.journal, on_error).await;
        let about = NodeProperties {
            node: args.journal.node(),
            incarnation: incarnation.clone(),
            slots: args.slots,
            numerics: args.numerics,
            capacity: args.capacity,
            blobs_per_message: usize::MAX,
            labels: Default::default(),
            device: None,
        };
        let notes = CrashMarkers::open(&args.running).map_err(died)?;
        let worker = WorkerArgs {
            about,
            blobs: args.blobs,
            make_bench: args.make_executor,
            notes,
            lead: lead_sender,
        };
        let Worker { supervisor, activity, .. } =
            assembly.start_worker(worker).await.map_err(died)?;
        let exit_cause = ExitCause::watch(supervisor.get_cell()).await.map_err(died)?;
        // Set once.
        let _ = transport.supervisor.set(supervisor.clone());
        let id = (keys::ID.to_owned(), args.journal.node().0.to_string());
        directory.apply(&MembershipChange::Joined(Member {
            name: NAME.to_owned(),
            incarnation_number: incarnation.incarnation_number,
            address: String::new(),
            values: own_protocols().into_iter().chain([id]).collect(),
        }));
        let studies = Studies { journal: args.journal.clone(), history: history.clone(), lead };
        let journal = args.journal;
        tokio::spawn(async move {
            assembly.lead_when_elected(journal.clone(), history).await;
            // Otherwise the Supervisor has stopped, which reports its own cause.
            if journal.has_stopped() {
                let _ = fail.try_send(root_cause(&journal, "its journal has stopped"));
            }
        });
        Ok(Self { supervisor, activity, exit_cause, studies, failed })
    }

    /// A handle to its studies.
    pub fn studies(&self) -> Studies {
        self.studies.clone()
    }

    /// Waits until the node fails, and returns the cause.
    pub async fn failed(&mut self) -> NodeError {
        tokio::select! {
            Some(error) = self.failed.recv() => error,
            end = self.exit_cause.wait_for_stop(self.activity.clone()) => match end {
                StopReason::TooManyHungUnits => NodeError::TooManyHungUnits,
                StopReason::Broken(why) => root_cause(&self.studies.journal, why),
                StopReason::Dismissed => NodeError::Died("the leader dismissed it".to_owned()),
            },
        }
    }

    /// Stops the node after its pending commands. The journal stays open.
    pub async fn stop(self) {
        let lead = self.studies.lead.borrow().clone();
        if lead.request(LeaderRequest::Settle).await.is_ok() {
            let drained = self.supervisor.drain_and_wait(Some(SHUTDOWN_TIMEOUT)).await;
            drained.unwrap_or_else(|error| tracing::warn!(%error, "pending commands timed out"));
        }
        self.supervisor.stop(None);
    }
}

impl Studies {
    /// The state replayed from its journal.
    pub fn history(&self) -> &History {
        &self.history
    }

    /// Starts a study whose data is in the store, or returns its id if it already exists.
    ///
    /// # Errors
    /// A different study has this name, its data is missing, or the node has failed.
    pub async fn submit(&self, creation: Creation) -> Result<StudyId, NodeError> {
        let name = creation.spec.name.clone();
        let request = |reply| {
            let creation = Box::new(creation.clone());
            let priority = DEFAULT_PRIORITY;
            let held = Vec::new();
            LeaderRequest::Submit { creation, priority, held, reply }
        };
        let submitted = self.request(request).await?;
        self.catch_up().await;
        match submitted {
            Submitted::Created(id) | Submitted::Existing(id) => Ok(id),
            Submitted::NameTaken | Submitted::RevisionRejected(_) => {
                Err(NodeError::NameTaken(name))
            }
            Submitted::DataMissing(parts) => Err(NodeError::DataMissing(parts)),
        }
    }

    /// Sends a study an event, such as pause, resume or cancel. Returns `false` if the study has
    /// ended. On return, the history reflects the event.
    ///
    /// # Errors
    /// The node has failed.
    pub async fn send_event(&self, study: StudyId, event: Event) -> Result<bool, NodeError> {
        let open = self
            .request(|reply| LeaderRequest::Control { study, event: event.clone(), reply })
            .await?;
        self.catch_up().await;
        Ok(open)
    }

    /// Waits until the history has applied every committed record.
    async fn catch_up(&self) {
        let applied = *self.journal.applied().borrow();
        // If the history has stopped, the node fails anyway.
        self.history.wait_for(applied).await;
    }

    /// Pauses a study, and waits until its running units have finished.
    ///
    /// # Errors
    /// The node has failed.
    pub async fn pause(&self, study: StudyId) -> Result<(), NodeError> {
        self.send_event(study, Event::PauseRequested).await?;
        self.wait_until_stopped(study).await
    }

    /// Waits until a study has ended or is paused.
    ///
    /// # Errors
    /// The node has failed.
    pub(crate) async fn wait_until_stopped(&self, study: StudyId) -> Result<(), NodeError> {
        let is_stopped = |phase: &Phase| *phase != Phase::Running;
        let mut applied = self.history.applied();
        while !self.history.read(|catalog| {
            catalog.study(study).is_some_and(|listed| is_stopped(&listed.study.phase))
        }) {
            let changed = applied.changed().await;
            changed.map_err(|_| root_cause(&self.journal, "its journal replay has stopped"))?;
        }
        Ok(())
    }

    /// The running units, each with its study and the time of its assignment.
    ///
    /// # Errors
    /// The node has failed.
    pub async fn running(&self) -> Result<Vec<(StudyId, UnitAttempt, Timestamp)>, NodeError> {
        self.request(LeaderRequest::Running).await
    }

    async fn request<T>(
        &self,
        request: impl Fn(oneshot::Sender<T>) -> LeaderRequest,
    ) -> Result<T, NodeError> {
        let mut lead = self.lead.clone();
        loop {
            // The node becomes leader once its journal is read. If that fails, `failed` reports it.
            let ready = lead.wait_for(|lead| lead.term().is_some()).await;
            let scheduler = ready.map_err(|_| died("its supervisor died"))?.clone();
            match scheduler.request(&request).await {
                // A scheduler that dies is restarted, so retry with the next one.
                Err(LeaderError::SteppedDown | LeaderError::Interrupted) => {
                    lead.changed().await.map_err(|_| died("its supervisor died"))?;
                }
                result => return Ok(result?),
            }
        }
    }
}

/// The journal's storage failure if there is one, because the other parts fail with it.
fn root_cause(journal: &Journal, symptom: impl std::fmt::Display) -> NodeError {
    journal.failure().map_or_else(|| died(symptom), NodeError::Journal)
}

fn died(error: impl std::fmt::Display) -> NodeError {
    NodeError::Died(error.to_string())
}
