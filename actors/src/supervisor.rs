//! The supervisor: root of a node. Starts, replaces and ends what runs there: the trainers, and the
//! scheduler while this node leads. Carries out what the node decides ([`Node`]), and decides
//! nothing itself.

use crate::clock::Clock;
use crate::counters::{COPIES, COPY_BYTES, Counter, ELECTIONS_WON, HOP_BYTES, HOPS};
use crate::debug_log::DebugLog;
use crate::directory::Directory;
use crate::lead::Lead;
use crate::mail::Mail;
use crate::origins::ShardReader;
use crate::scheduler::{Scheduler, SchedulerArgs};
use crate::trainer::{Job, Trainer, TrainerArgs, TrainerMsg};
use crate::unit_notes::UnitNotes;
use crate::workbench::Workbench;
use crate::workbenches::Workbenches;
use ractor::{Actor, ActorId, ActorProcessingErr, ActorRef, SupervisionEvent};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;
use wallaby_blobs::BlobStore;
use wallaby_blobs::exchange::{Exchange, FetchError, Fetched};
use wallaby_core::cluster::node::{About, Copied, Node, NodeCommand, NodeEvent};
use wallaby_core::cluster::{Origin, StudyId};
use wallaby_core::engine::{Start, Try};
use wallaby_core::ids::{Digest, NodeId, SlotId, Term};
use wallaby_core::unit::Failure;
use wallaby_executor::Progress;

/// How often the node hears that time passes.
const BEAT: Duration = Duration::from_secs(1);

/// More deaths of actors than this within [`DEATHS_WITHIN`] end the node.
const DEATHS_MAX: usize = 10;

/// Deaths longer ago than this are forgotten.
const DEATHS_WITHIN: Duration = Duration::from_secs(3600);

/// What the supervisor is told.
pub(crate) enum SupervisorMsg {
    /// Something that the node decides about.
    Happened(NodeEvent),
    /// What a unit needs is here, or is not to be had.
    Prepared(StudyId, Try, Result<Arc<Workbench>, Failure>),
    /// This node leads from now on, or does not any more.
    Lead(Option<Box<SchedulerArgs>>),
    /// Time passes.
    Beat,
}

impl ractor::Message for SupervisorMsg {}

/// What a supervisor is made from.
pub(crate) struct SupervisorArgs {
    pub(crate) about: About,
    pub(crate) mail: Arc<dyn Mail>,
    pub(crate) directory: Directory,
    pub(crate) blobs: Arc<BlobStore>,
    pub(crate) exchange: Exchange,
    pub(crate) workbenches: Workbenches,
    /// The folders and S3 prefixes that this node may read shards from.
    pub(crate) data_roots: Option<Arc<dyn ShardReader>>,
    /// Where trainers note what they run, and what was under way when the last process died.
    pub(crate) notes: (UnitNotes, Vec<(StudyId, Try)>),
    /// Tells others what this node does.
    pub(crate) activity: watch::Sender<Activity>,
    /// Tells others that this node leads.
    pub(crate) lead: watch::Sender<Lead>,
}

/// What a node does, for others to see.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Activity {
    /// Slots that have something to do.
    pub(crate) running: usize,
    /// The node wants to leave.
    pub(crate) draining: bool,
    /// Its last checkpoint could not be stored.
    pub(crate) full: bool,
    /// The leader lets it go.
    pub(crate) dismissed: bool,
    /// As many units hang as there are slots: only another process gets rid of their threads.
    pub(crate) worn_out: bool,
    /// Its actors die too often.
    pub(crate) broken: Option<String>,
}

/// How a node comes to its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum End {
    /// The leader lets it go.
    Dismissed,
    /// Only another process gets rid of the threads of units that hang.
    WornOut,
    /// Its actors die too often.
    Broken(String),
}

impl Activity {
    /// Waits until the node has come to its end.
    pub(crate) async fn end(activity: &mut watch::Receiver<Activity>) -> End {
        let over = |now: &Activity| now.dismissed || now.worn_out || now.broken.is_some();
        match activity.wait_for(over).await {
            Ok(now) if now.dismissed => End::Dismissed,
            Ok(now) => now.broken.clone().map_or(End::WornOut, End::Broken),
            Err(_) => End::Broken("its supervisor died".to_owned()),
        }
    }
}

/// A supervisor's state.
pub(crate) struct SupervisorState {
    args: SupervisorArgs,
    node: Node,
    log: DebugLog,
    clock: Clock,
    trainers: BTreeMap<SlotId, ActorRef<TrainerMsg>>,
    /// What the slots run tells how far it is.
    progress: BTreeMap<SlotId, Arc<Progress>>,
    /// What units that wait for their slot will work with.
    prepared: BTreeMap<(SlotId, StudyId), Arc<Workbench>>,
    /// Units that were given up and may still be computed.
    abandoned: u32,
    deaths: VecDeque<Instant>,
    scheduler: Option<ActorId>,
}

/// The root actor of a node.
pub(crate) struct Supervisor;

impl Actor for Supervisor {
    type Msg = SupervisorMsg;
    type State = SupervisorState;
    type Arguments = SupervisorArgs;

    async fn pre_start(
        &self,
        myself: ActorRef<SupervisorMsg>,
        mut args: SupervisorArgs,
    ) -> Result<SupervisorState, ActorProcessingErr> {
        let died_with = std::mem::take(&mut args.notes.1);
        let node = Node::new(args.about.clone(), died_with);
        let mut state = SupervisorState {
            log: DebugLog::supervisor(&args.about.life.name),
            args,
            node,
            clock: Clock::start(),
            trainers: BTreeMap::new(),
            progress: BTreeMap::new(),
            prepared: BTreeMap::new(),
            abandoned: 0,
            deaths: VecDeque::new(),
            scheduler: None,
        };
        for index in 0..state.args.about.slots {
            let slot = SlotId { node: state.args.about.node, index };
            state.spawn_trainer(&myself, slot).await?;
        }
        myself.send_after(BEAT, || SupervisorMsg::Beat);
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<SupervisorMsg>,
        message: SupervisorMsg,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            SupervisorMsg::Happened(event) => state.take(event),
            SupervisorMsg::Prepared(study, attempt, outcome) => {
                let keep = |bench| drop(state.prepared.insert((attempt.slot, study), bench));
                let outcome = outcome.map(keep);
                state.take(NodeEvent::Prepared(study, attempt, outcome));
            }
            SupervisorMsg::Lead(args) => state.lead(&myself, args).await?,
            SupervisorMsg::Beat => {
                let done = state.progress.iter();
                let done = done.map(|(slot, progress)| (*slot, progress.pulse() as u64)).collect();
                state.take(NodeEvent::Beat(done));
                // Not an interval: after a standstill one beat is enough.
                myself.send_after(BEAT, || SupervisorMsg::Beat);
            }
        }
        state.obey(&myself).await
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<SupervisorMsg>,
        event: SupervisionEvent,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        let (dead, why) = match event {
            SupervisionEvent::ActorFailed(dead, why) => (dead.get_id(), Some(why.to_string())),
            SupervisionEvent::ActorTerminated(dead, ..) => (dead.get_id(), None),
            _ => return Ok(()),
        };
        let slot = state.trainers.iter().find(|(_, trainer)| trainer.get_id() == dead);
        let slot = slot.map(|(slot, _)| *slot);
        if state.scheduler == Some(dead) {
            state.scheduler = None;
            state.args.lead.send_replace(Lead::default());
        } else if slot.is_none() {
            // One that was replaced before it ended.
            return Ok(());
        }
        let why = why.or_else(|| slot.map(|_| "it ended".to_owned()));
        if why.is_some_and(|why| state.dies_too_often(&why)) {
            return Ok(());
        }
        if let Some(slot) = slot {
            state.spawn_trainer(&myself, slot).await?;
            state.take(NodeEvent::TrainerLost(slot));
        }
        state.obey(&myself).await
    }
}

impl SupervisorState {
    fn take(&mut self, event: NodeEvent) {
        self.log.node_event(&event);
        self.node.handle(self.clock.now(), event);
    }

    async fn spawn_trainer(
        &mut self,
        myself: &ActorRef<SupervisorMsg>,
        slot: SlotId,
    ) -> Result<(), ActorProcessingErr> {
        let (notes, supervisor) = (self.args.notes.0.clone(), myself.clone());
        let args = TrainerArgs { slot: slot.index, notes, supervisor };
        let (trainer, _) = Actor::spawn_linked(None, Trainer, args, myself.get_cell()).await?;
        self.trainers.insert(slot, trainer);
        self.progress.remove(&slot);
        Ok(())
    }

    /// An actor has died; whether that happens so often that the node is of no use.
    fn dies_too_often(&mut self, why: &str) -> bool {
        tracing::error!(why, "an actor died");
        self.deaths.push_back(Instant::now());
        while self.deaths.front().is_some_and(|death| death.elapsed() > DEATHS_WITHIN) {
            self.deaths.pop_front();
        }
        let too_often = self.deaths.len() > DEATHS_MAX;
        if too_often {
            let broken = format!("its actors keep crashing, most recently with: {why}");
            self.args.activity.send_modify(|activity| activity.broken = Some(broken));
        }
        too_often
    }

    /// Ends the scheduler that runs here, and starts the next one if this node leads.
    async fn lead(
        &mut self,
        myself: &ActorRef<SupervisorMsg>,
        args: Option<Box<SchedulerArgs>>,
    ) -> Result<(), ActorProcessingErr> {
        self.scheduler = None;
        let before = self.args.lead.borrow().clone();
        before.end().await;
        self.args.lead.send_replace(Lead::default());
        if let Some(args) = args {
            let term = args.term;
            match Actor::spawn_linked(None, Scheduler, *args, myself.get_cell()).await {
                Ok((scheduler, _)) => {
                    tracing::info!(term = term.0, "this node is the leader");
                    ELECTIONS_WON.add(1);
                    self.scheduler = Some(scheduler.get_id());
                    self.args.lead.send_replace(Lead::of(term, scheduler));
                }
                Err(error) => drop(self.dies_too_often(&error.to_string())),
            }
        }
        Ok(())
    }

    /// Carries out what the node wants.
    async fn obey(&mut self, myself: &ActorRef<SupervisorMsg>) -> Result<(), ActorProcessingErr> {
        while let Some(command) = self.node.poll() {
            self.log.node_command(&command);
            match command {
                NodeCommand::Prepare { study, attempt, sources } => {
                    self.prepare(myself.clone(), study, attempt, &sources);
                }
                NodeCommand::Run(study, start) => self.run(study, start)?,
                NodeCommand::Stop(slot) => {
                    self.progress.get(&slot).inspect(|progress| progress.stop());
                }
                NodeCommand::Vacate(slot) => {
                    self.trainers.get(&slot).map(|trainer| trainer.cast(TrainerMsg::Vacate));
                }
                NodeCommand::Abandon(slot) => self.abandon(myself, slot).await?,
                NodeCommand::Copy { blob, sources, durable, .. } => {
                    self.copy(myself.clone(), blob, &sources, durable);
                }
                NodeCommand::Download(blob, origin) => self.download(myself.clone(), blob, origin),
                // In order: the next one may start from it.
                NodeCommand::Remove(blob, stamp) => {
                    let blobs = &self.args.blobs;
                    let removed = tokio::task::block_in_place(|| blobs.remove_up_to(&blob, stamp));
                    if let Err(error) = removed {
                        tracing::warn!(%blob, %error, "an unreferenced blob was not removed");
                    }
                }
                NodeCommand::List(term) => self.list(myself.clone(), term),
                NodeCommand::Send(to, letter) => {
                    // What is lost on the way is told again, or asked for by the next leader.
                    self.args.mail.send(&to, &letter);
                }
                NodeCommand::Leave => {
                    self.args.activity.send_modify(|activity| activity.dismissed = true);
                }
            }
        }
        self.publish();
        Ok(())
    }

    /// Gets what a unit needs, outside the mailbox.
    fn prepare(
        &self,
        myself: ActorRef<SupervisorMsg>,
        study: StudyId,
        attempt: Try,
        sources: &[NodeId],
    ) {
        let sources = self.args.directory.addresses(sources);
        let (workbenches, exchange) = (self.args.workbenches.clone(), self.args.exchange.clone());
        let blobs = Arc::clone(&self.args.blobs);
        tokio::spawn(async move {
            let bench = workbenches.of(study).await.map_err(Failure::StorageBroken);
            let outcome = match attempt.input.filter(|_| bench.is_ok()) {
                None => bench,
                Some(state) => {
                    let fetched = exchange.fetch(state, &sources, false).await;
                    count_moved(&fetched, &HOPS, &HOP_BYTES);
                    let failed = fetched.as_ref().err().map(|error| unusable(state, error));
                    // Also what was here: the leader may not know, and have ordered it away.
                    if let Ok(fetched) = fetched {
                        let copied = NodeEvent::Copied(state, copied(&blobs, state, Ok(fetched)));
                        let _ = myself.cast(SupervisorMsg::Happened(copied));
                    }
                    failed.map_or(bench, Err)
                }
            };
            // The node may have ended meanwhile.
            let _ = myself.cast(SupervisorMsg::Prepared(study, attempt, outcome));
        });
    }

    fn run(&mut self, study: StudyId, start: Box<Start>) -> Result<(), ActorProcessingErr> {
        let slot = start.attempt.slot;
        let bench = self
            .prepared
            .remove(&(slot, study))
            .ok_or("a unit was started without being prepared")?;
        self.prepared.retain(|(other, _), _| *other != slot);
        let progress = Arc::new(Progress::default());
        self.progress.insert(slot, Arc::clone(&progress));
        if let Some(trainer) = self.trainers.get(&slot) {
            // One that has just died is replaced, and its unit given back.
            let _ = trainer.cast(TrainerMsg::Run(Job { study, start, bench, progress }));
        }
        Ok(())
    }

    /// Gives a trainer up whose unit hangs. A thread cannot be ended from outside, so it stays, and
    /// may take a core; with as many of them as slots the node is of no use.
    async fn abandon(
        &mut self,
        myself: &ActorRef<SupervisorMsg>,
        slot: SlotId,
    ) -> Result<(), ActorProcessingErr> {
        tracing::error!(slot = slot.index, "aborting a hung unit");
        if let Some(progress) = self.progress.remove(&slot) {
            progress.stop();
        }
        if let Some(trainer) = self.trainers.remove(&slot) {
            trainer.stop(None);
        }
        self.spawn_trainer(myself, slot).await?;
        self.abandoned += 1;
        if self.abandoned > self.args.about.slots {
            self.args.activity.send_modify(|activity| activity.worn_out = true);
        }
        Ok(())
    }

    fn copy(
        &self,
        myself: ActorRef<SupervisorMsg>,
        blob: Digest,
        sources: &[NodeId],
        durable: bool,
    ) {
        let sources = self.args.directory.addresses(sources);
        let (exchange, blobs) = (self.args.exchange.clone(), Arc::clone(&self.args.blobs));
        tokio::spawn(async move {
            let outcome = exchange.fetch(blob, &sources, durable).await;
            count_moved(&outcome, &COPIES, &COPY_BYTES);
            if let Err(error) = &outcome {
                tracing::warn!(%blob, %error, "a blob could not be copied");
            }
            let event = NodeEvent::Copied(blob, copied(&blobs, blob, outcome));
            let _ = myself.cast(SupervisorMsg::Happened(event));
        });
    }

    fn download(&self, myself: ActorRef<SupervisorMsg>, blob: Digest, origin: Origin) {
        let roots = self.args.data_roots.clone();
        let blobs = Arc::clone(&self.args.blobs);
        tokio::task::spawn_blocking(move || {
            tracing::info!(%blob, shard = origin.name, "downloading a lost shard again");
            let downloaded = match roots {
                Some(roots) => roots.download(&origin, blob, &blobs),
                None if blobs.contains(&blob) => Ok(()),
                None => Err("only a node of a cluster downloads shards".to_owned()),
            };
            let outcome = match downloaded {
                // Only transfers between nodes count as moved.
                Ok(()) => copied(&blobs, blob, Ok(Fetched { bytes: 0, moved: false })),
                Err(error) => {
                    tracing::warn!(%blob, %error, "a lost shard could not be downloaded");
                    Err(error)
                }
            };
            let _ = myself.cast(SupervisorMsg::Happened(NodeEvent::Copied(blob, outcome)));
        });
    }

    /// Lists the blobs of this node, where that may take its time.
    fn list(&self, myself: ActorRef<SupervisorMsg>, term: Term) {
        let blobs = Arc::clone(&self.args.blobs);
        tokio::task::spawn_blocking(move || {
            let listed = blobs.list().unwrap_or_else(|error| {
                tracing::error!(%error, "the blobs of this node cannot be listed");
                Vec::new()
            });
            let stamped = |blob| (blob, blobs.stamp(&blob).unwrap_or_default());
            let held = listed.into_iter().map(stamped).collect();
            let event = NodeEvent::Listed(term, held, blobs.room());
            let _ = myself.cast(SupervisorMsg::Happened(event));
        });
    }

    fn publish(&self) {
        let node = &self.node;
        let now = (node.running(), node.is_draining(), node.is_full());
        self.args.activity.send_if_modified(|activity| {
            let news = (activity.running, activity.draining, activity.full) != now;
            (activity.running, activity.draining, activity.full) = now;
            news
        });
    }
}

fn count_moved(outcome: &Result<Fetched, FetchError>, number: &Counter, bytes: &Counter) {
    if let Ok(fetched) = outcome.as_ref()
        && fetched.moved
    {
        number.add(1);
        bytes.add(fetched.bytes);
    }
}

/// What to tell of a blob that was wanted. What was here already is wanted anew: an order to remove
/// it may be on its way.
fn copied(
    blobs: &BlobStore,
    blob: Digest,
    outcome: Result<Fetched, FetchError>,
) -> Result<Copied, String> {
    let fetched = outcome.map_err(|error| error.to_string())?;
    let stamp = if fetched.moved { blobs.stamp(&blob) } else { blobs.renew(&blob) };
    let moved = if fetched.moved { fetched.bytes } else { 0 };
    stamp
        .map(|stamp| Copied { stamp, moved })
        .ok_or_else(|| "it was removed immediately".to_owned())
}

/// What it means for a unit that its state cannot be had.
fn unusable(state: Digest, error: &FetchError) -> Failure {
    if error.is_full() {
        return Failure::StorageFull(error.to_string());
    }
    Failure::StateUnusable { state, detail: error.to_string() }
}
