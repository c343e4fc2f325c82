//! A standalone, in-process cluster of one node: the same journal, scheduler, supervisor and
//! trainers as any node, without a port, a secret or peers.

use crate::assembly::{Assembly, AssemblyArgs, Worker, WorkerArgs};
use crate::directory::own_protocols;
use crate::directory::{Directory, keys};
use crate::history::History;
use crate::lead::{Lead, Unanswered};
use crate::mail::Alone;
use crate::scheduler::{Question, Submitted};
use crate::supervisor::{Activity, End, SupervisorMsg};
use crate::unit_notes::UnitNotes;
use crate::workbenches::MakeBench;
use ractor::ActorRef;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use thiserror::Error;
use tokio::sync::{mpsc, oneshot, watch};
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::node::About;
use wallaby_core::cluster::{Life, PRIORITY, StudyId};
use wallaby_core::engine::{Event, Try};
use wallaby_core::ids::{Digest, Moment};
use wallaby_core::record::Creation;
use wallaby_core::resources::Capacity;
use wallaby_core::study::Phase;
use wallaby_journal::{Journal, JournalError};
use wallaby_links::gossip::{Change, Member};

const NAME: &str = "local";

/// How long the last commands may take at shutdown, such as removing unneeded checkpoints.
const LAST_ORDERS: Duration = Duration::from_secs(10);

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
    pub make_bench: Arc<MakeBench>,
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
    WornOut,
    /// The scheduler did not respond.
    #[error(transparent)]
    Unanswered(#[from] Unanswered),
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
    studies: Studies,
    failed: mpsc::Receiver<NodeError>,
}

/// A handle for querying and controlling a node's studies.
#[derive(Clone)]
pub struct Studies {
    journal: Journal,
    history: History,
    lead: watch::Receiver<Lead>,
}

impl Node {
    /// Starts a node. It becomes the leader at once, and resumes its unfinished studies.
    ///
    /// # Errors
    /// [`NodeError::Died`] if an actor cannot start or a folder cannot be opened.
    pub async fn start(args: NodeArgs) -> Result<Self, NodeError> {
        let (fail, failed) = mpsc::channel(1);
        let (told_lead, lead) = watch::channel(Lead::default());
        let life = Life::new(NAME, args.journal.term().0);
        let me = life.clone();
        let supervisor = OnceLock::new();
        let mail = Arc::new(Alone { me, supervisor, lead: lead.clone() });
        let directory = Directory::default();
        let assembly = Assembly::new(AssemblyArgs {
            name: NAME.to_owned(),
            numerics: args.numerics,
            mail: Arc::<Alone>::clone(&mail),
            directory: directory.clone(),
            lead: lead.clone(),
            cluster: None,
        });
        let replay_failed = fail.clone();
        let on_error = move |error| {
            // A full channel already holds a reason to stop.
            let _ = replay_failed.try_send(died(error));
        };
        let history = assembly.replay(&args.journal, on_error).await;
        let about = About {
            node: args.journal.node(),
            life: life.clone(),
            slots: args.slots,
            numerics: args.numerics,
            capacity: args.capacity,
            blobs_a_letter: usize::MAX,
            device: None,
        };
        let notes = UnitNotes::open(&args.running).map_err(died)?;
        let worker = WorkerArgs {
            about,
            blobs: args.blobs,
            make_bench: args.make_bench,
            notes,
            lead: told_lead,
        };
        let Worker { supervisor, activity, .. } =
            assembly.start_worker(worker).await.map_err(died)?;
        // Set once.
        let _ = mail.supervisor.set(supervisor.clone());
        let id = (keys::ID.to_owned(), args.journal.node().0.to_string());
        directory.note(&Change::Joined(Member {
            name: NAME.to_owned(),
            boot: life.boot,
            address: String::new(),
            values: own_protocols().into_iter().chain([id]).collect(),
        }));
        let studies = Studies { journal: args.journal.clone(), history: history.clone(), lead };
        let journal = args.journal;
        tokio::spawn(async move {
            assembly.lead_when_elected(journal.clone(), history).await;
            let stopped = || NodeError::Died("its journal has stopped".to_owned());
            let _ = fail.try_send(journal.failure().map_or_else(stopped, NodeError::Journal));
        });
        Ok(Self { supervisor, activity, studies, failed })
    }

    /// A handle to its studies.
    pub fn studies(&self) -> Studies {
        self.studies.clone()
    }

    /// Waits until the node fails, and returns the cause.
    pub async fn failed(&mut self) -> NodeError {
        tokio::select! {
            Some(error) = self.failed.recv() => error,
            end = Activity::end(&mut self.activity) => match end {
                End::WornOut => NodeError::WornOut,
                End::Broken(why) => NodeError::Died(why),
                End::Dismissed => NodeError::Died("the leader dismissed it".to_owned()),
            },
        }
    }

    /// Stops the node after its pending commands. The journal stays open.
    pub async fn stop(self) {
        let lead = self.studies.lead.borrow().clone();
        if lead.ask(Question::Settle).await.is_ok() {
            let drained = self.supervisor.drain_and_wait(Some(LAST_ORDERS)).await;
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
        let question = |answer| {
            let creation = Box::new(creation.clone());
            let priority = PRIORITY;
            let held = Vec::new();
            Question::Submit { creation, priority, held, answer }
        };
        let submitted = self.ask(question).await?;
        self.catch_up().await;
        match submitted {
            Submitted::Begun(id) | Submitted::Known(id) => Ok(id),
            Submitted::NameTaken => Err(NodeError::NameTaken(name)),
            Submitted::DataMissing(parts) => Err(NodeError::DataMissing(parts)),
        }
    }

    /// Sends a study an event, such as pause, resume or cancel. Returns `false` if the study has
    /// ended. On return, the history reflects the event.
    ///
    /// # Errors
    /// The node has failed.
    pub async fn tell(&self, study: StudyId, event: Event) -> Result<bool, NodeError> {
        let open =
            self.ask(|answer| Question::Tell { study, event: event.clone(), answer }).await?;
        self.catch_up().await;
        Ok(open)
    }

    /// Waits until the history has applied every committed record.
    async fn catch_up(&self) {
        let applied = *self.journal.applied().borrow();
        // If the history has stopped, the node fails anyway.
        self.history.reach(applied).await;
    }

    /// Pauses a study, and waits until its running units have finished.
    ///
    /// # Errors
    /// The node has failed.
    pub async fn pause(&self, study: StudyId) -> Result<(), NodeError> {
        self.tell(study, Event::PauseRequested).await?;
        self.rest(study).await
    }

    /// Waits until a study has ended or is paused.
    ///
    /// # Errors
    /// The node has failed.
    pub async fn rest(&self, study: StudyId) -> Result<(), NodeError> {
        let rests = |phase: &Phase| *phase != Phase::Running;
        let mut folded = self.history.folded();
        while !self.history.read(|it| it.study(study).is_some_and(|it| rests(&it.study.phase))) {
            let changed = folded.changed().await;
            changed.map_err(|_| NodeError::Died("its journal replay has stopped".to_owned()))?;
        }
        Ok(())
    }

    /// The running units, each with its study and the time of its assignment.
    ///
    /// # Errors
    /// The node has failed.
    pub async fn running(&self) -> Result<Vec<(StudyId, Try, Moment)>, NodeError> {
        self.ask(Question::Running).await
    }

    async fn ask<T>(
        &self,
        question: impl Fn(oneshot::Sender<T>) -> Question,
    ) -> Result<T, NodeError> {
        let mut lead = self.lead.clone();
        loop {
            // The node becomes leader once its journal is read. If that fails, `failed` reports it.
            let leads = lead.wait_for(|lead| lead.term().is_some()).await;
            let now = leads.map_err(|_| died("its supervisor died"))?.clone();
            match now.ask(&question).await {
                // A scheduler that dies is restarted, so retry with the next one.
                Err(Unanswered::SteppedDown | Unanswered::BrokenOff) => {
                    lead.changed().await.map_err(|_| died("its supervisor died"))?;
                }
                answered => return Ok(answered?),
            }
        }
    }
}

fn died(error: impl std::fmt::Display) -> NodeError {
    NodeError::Died(error.to_string())
}
