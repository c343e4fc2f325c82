//! The supervisor: the root actor of a node. It starts, restarts and stops the trainers, and the
//! scheduler while this node is the leader. It executes the commands of core's [`Node`], and
//! decides nothing itself.

mod activity;

pub(crate) use activity::{Activity, StopReason};

use crate::clock::Clock;
use crate::counters::{COPIES, COPY_BYTES, Counter, ELECTIONS_WON, HOP_BYTES, HOPS};
use crate::crash_markers::CrashMarkers;
use crate::debug_log::DebugLog;
use crate::directory::Directory;
use crate::executor::StudyExecutor;
use crate::executors::Executors;
use crate::logs::{LogOrigin, LogShipper};
use crate::mirror::MirrorAccess;
use crate::origins::ShardReader;
use crate::scheduler::{Scheduler, SchedulerArgs};
use crate::scheduler_handle::SchedulerHandle;
use crate::trainer::{Job, Trainer, TrainerArgs, TrainerMsg};
use crate::transport::MessageTransport;
use ractor::{Actor, ActorId, ActorProcessingErr, ActorRef, SupervisionEvent};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::sync::watch;
use wallaby_blobs::BlobStore;
use wallaby_blobs::exchange::{Exchange, FetchError, Fetched};
use wallaby_core::cluster::node::{Copied, Node, NodeCommand, NodeEvent, NodeProperties};
use wallaby_core::cluster::{Origin, StudyId};
use wallaby_core::engine::{Start, UnitAttempt};
use wallaby_core::ids::{Digest, NodeId, SlotId, Term, TrialId};
use wallaby_core::unit::{Failure, UnitStep};
use wallaby_executor::Progress;

/// The interval of the node's timer ticks.
const TICK_INTERVAL: Duration = Duration::from_secs(1);

/// The node stops if more actors than this crash within [`CRASH_WINDOW`].
const CRASHES_MAX: usize = 10;

/// The sliding window over which crashes are counted.
const CRASH_WINDOW: Duration = Duration::from_secs(3600);

/// The supervisor's mailbox messages.
pub(crate) enum SupervisorMsg {
    /// An event for the node's state machine.
    Event(NodeEvent),
    /// A unit's executor and input checkpoint are ready, or could not be obtained.
    Prepared(StudyId, UnitAttempt, Result<Arc<StudyExecutor>, Failure>),
    /// This node has become the leader (`Some`), or has lost the leadership (`None`).
    LeadershipChanged(Option<Box<SchedulerArgs>>),
    /// Another node has all logs of this one, which may now leave.
    LogsHandedOver,
    /// A study was deleted, so its executors must be dropped.
    StudyDeleted(StudyId),
    /// A timer tick.
    Tick,
}

impl ractor::Message for SupervisorMsg {}

/// The arguments for starting a supervisor.
pub(crate) struct SupervisorArgs {
    pub(crate) about: NodeProperties,
    pub(crate) transport: Arc<dyn MessageTransport>,
    pub(crate) directory: Directory,
    pub(crate) blobs: Arc<BlobStore>,
    pub(crate) exchange: Exchange,
    pub(crate) executors: Executors,
    /// The folders and S3 prefixes that this node may read shards from.
    pub(crate) data_roots: Option<Arc<dyn ShardReader>>,
    pub(crate) mirror: Option<Arc<MirrorAccess>>,
    /// The trainers' crash markers, and the units that were running when the previous process died.
    pub(crate) markers: (CrashMarkers, Vec<(StudyId, UnitAttempt)>),
    /// Publishes this node's status.
    pub(crate) activity: watch::Sender<Activity>,
    /// Publishes the handle to the scheduler while this node is the leader.
    pub(crate) scheduler: watch::Sender<SchedulerHandle>,
}

/// A supervisor's state.
pub(crate) struct SupervisorState {
    args: SupervisorArgs,
    node: Node,
    log: DebugLog,
    clock: Clock,
    trainers: BTreeMap<SlotId, ActorRef<TrainerMsg>>,
    /// Progress of the unit on each slot.
    progress: BTreeMap<SlotId, Arc<Progress>>,
    /// The executors of prepared units that are waiting for their slot.
    prepared: BTreeMap<(SlotId, StudyId), Arc<StudyExecutor>>,
    /// The executor of each slot's last unit, which its trainer keeps alive while a process waits there.
    last_executors: BTreeMap<SlotId, Weak<StudyExecutor>>,
    /// The executors of suspended processes, which keep their projects alive.
    suspended: BTreeMap<(StudyId, TrialId), Arc<StudyExecutor>>,
    /// The number of hung units that were abandoned, whose threads may still be running.
    abandoned: u32,
    crashes: VecDeque<Instant>,
    scheduler: Option<ActorId>,
    /// Tells the log shipper of a cluster node that the node is leaving.
    leaving: Option<watch::Sender<bool>>,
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
        let interrupted = std::mem::take(&mut args.markers.1);
        let node = Node::new(args.about.clone(), interrupted);
        let leaving = args.executors.peers.clone().map(|peers| {
            let origin =
                LogOrigin { node: args.about.node, name: args.about.incarnation.name.to_string() };
            LogShipper::start(origin, peers, args.executors.clone(), myself.clone())
        });
        let mut state = SupervisorState {
            leaving,
            log: DebugLog::supervisor(&args.about.incarnation.name),
            args,
            node,
            clock: Clock::start(),
            trainers: BTreeMap::new(),
            progress: BTreeMap::new(),
            prepared: BTreeMap::new(),
            last_executors: BTreeMap::new(),
            suspended: BTreeMap::new(),
            abandoned: 0,
            crashes: VecDeque::new(),
            scheduler: None,
        };
        for index in 0..state.args.about.slots {
            let slot = SlotId { node: state.args.about.node, index };
            state.spawn_trainer(&myself, slot).await?;
        }
        myself.send_after(TICK_INTERVAL, || SupervisorMsg::Tick);
        Ok(state)
    }

    async fn handle(
        &self,
        myself: ActorRef<SupervisorMsg>,
        message: SupervisorMsg,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        match message {
            SupervisorMsg::Event(event) => state.handle_event(event),
            SupervisorMsg::Prepared(study, attempt, outcome) => {
                let keep = |executor| drop(state.prepared.insert((attempt.slot, study), executor));
                let outcome = outcome.map(keep);
                state.handle_event(NodeEvent::Prepared(study, attempt, outcome));
            }
            SupervisorMsg::LeadershipChanged(args) => {
                state.replace_scheduler(&myself, args).await?
            }
            SupervisorMsg::LogsHandedOver => state.dismiss(),
            SupervisorMsg::StudyDeleted(study) => {
                for trainer in state.trainers.values() {
                    let _ = trainer.cast(TrainerMsg::Forget(study));
                }
                // A busy slot may be about to run its prepared unit.
                if state.node.running() == 0 {
                    state.prepared.clear();
                }
            }
            SupervisorMsg::Tick => {
                let due = |(slot, progress): (&SlotId, &Arc<Progress>)| {
                    Some(NodeEvent::Reported(*slot, progress.take_points()?))
                };
                for reported in state.progress.iter().filter_map(due).collect::<Vec<_>>() {
                    state.handle_event(reported);
                }
                let done = state.progress.iter();
                let done = done.map(|(slot, progress)| (*slot, progress.pulse() as u64)).collect();
                state.handle_event(NodeEvent::Heartbeat(done));
                // Not an interval timer: after a suspension, one tick is enough.
                myself.send_after(TICK_INTERVAL, || SupervisorMsg::Tick);
            }
        }
        state.apply_commands(&myself).await
    }

    async fn handle_supervisor_evt(
        &self,
        myself: ActorRef<SupervisorMsg>,
        event: SupervisionEvent,
        state: &mut SupervisorState,
    ) -> Result<(), ActorProcessingErr> {
        let (dead, reason) = match event {
            SupervisionEvent::ActorFailed(dead, reason) => {
                (dead.get_id(), Some(reason.to_string()))
            }
            SupervisionEvent::ActorTerminated(dead, ..) => (dead.get_id(), None),
            _ => return Ok(()),
        };
        let slot = state.trainers.iter().find(|(_, trainer)| trainer.get_id() == dead);
        let slot = slot.map(|(slot, _)| *slot);
        if state.scheduler == Some(dead) {
            state.scheduler = None;
            state.args.scheduler.send_replace(SchedulerHandle::default());
        } else if slot.is_none() {
            // An actor that had already been replaced.
            return Ok(());
        }
        let reason = reason.or_else(|| slot.map(|_| "it ended".to_owned()));
        if reason.is_some_and(|reason| state.record_crash(&reason)) {
            return Ok(());
        }
        if let Some(slot) = slot {
            state.spawn_trainer(&myself, slot).await?;
            state.handle_event(NodeEvent::TrainerLost(slot));
        }
        state.apply_commands(&myself).await
    }
}

impl SupervisorState {
    fn handle_event(&mut self, event: NodeEvent) {
        self.log.node_event(&event);
        self.node.handle(self.clock.now(), event);
    }

    async fn spawn_trainer(
        &mut self,
        myself: &ActorRef<SupervisorMsg>,
        slot: SlotId,
    ) -> Result<(), ActorProcessingErr> {
        let notes = self.args.markers.0.clone();
        let supervisor = myself.clone();
        let args = TrainerArgs { slot: slot.index, markers: notes, supervisor };
        let (trainer, _) = Actor::spawn_linked(None, Trainer, args, myself.get_cell()).await?;
        self.trainers.insert(slot, trainer);
        self.progress.remove(&slot);
        Ok(())
    }

    /// Records an actor's crash. Returns whether crashes are so frequent that the node must stop.
    fn record_crash(&mut self, why: &str) -> bool {
        tracing::error!(why, "an actor died");
        self.crashes.push_back(Instant::now());
        while self.crashes.front().is_some_and(|crash| crash.elapsed() > CRASH_WINDOW) {
            self.crashes.pop_front();
        }
        let too_often = self.crashes.len() > CRASHES_MAX;
        if too_often {
            let broken = format!("its actors keep crashing, most recently with: {why}");
            self.args.activity.send_modify(|activity| activity.broken = Some(broken));
        }
        too_often
    }

    /// Stops the current scheduler, and starts a new one if this node is the leader.
    async fn replace_scheduler(
        &mut self,
        myself: &ActorRef<SupervisorMsg>,
        args: Option<Box<SchedulerArgs>>,
    ) -> Result<(), ActorProcessingErr> {
        self.scheduler = None;
        let before = self.args.scheduler.borrow().clone();
        before.stop().await;
        self.args.scheduler.send_replace(SchedulerHandle::default());
        if let Some(args) = args {
            let term = args.term;
            match Actor::spawn_linked(None, Scheduler, *args, myself.get_cell()).await {
                Ok((scheduler, _)) => {
                    tracing::info!(term = term.0, "this node is the leader");
                    ELECTIONS_WON.add(1);
                    self.scheduler = Some(scheduler.get_id());
                    self.args.scheduler.send_replace(SchedulerHandle::new(term, scheduler));
                }
                Err(error) => drop(self.record_crash(&error.to_string())),
            }
        }
        Ok(())
    }

    /// Executes the node's pending commands.
    async fn apply_commands(
        &mut self,
        myself: &ActorRef<SupervisorMsg>,
    ) -> Result<(), ActorProcessingErr> {
        while let Some(command) = self.node.poll() {
            self.log.node_command(&command);
            match command {
                NodeCommand::Prepare { study, attempt, sources, revision } => {
                    self.prepare(myself.clone(), study, attempt, &sources, revision);
                }
                NodeCommand::Run(study, start) => self.run(study, start)?,
                NodeCommand::Stop(slot) => {
                    self.progress.get(&slot).inspect(|progress| progress.stop());
                }
                NodeCommand::Shorten(slot) => {
                    self.progress.get(&slot).inspect(|progress| progress.shorten());
                }
                NodeCommand::Vacate(slot) => {
                    self.trainers.get(&slot).map(|trainer| trainer.cast(TrainerMsg::Vacate));
                }
                NodeCommand::Suspend(slot, study, trial) => {
                    if let Some(executor) = self.last_executors.get(&slot).and_then(Weak::upgrade) {
                        executor.executor.suspend(slot.index);
                        self.suspended.insert((study, trial), executor);
                    }
                }
                NodeCommand::EndSuspended(study, trial) => {
                    if let Some(executor) = self.suspended.remove(&(study, trial)) {
                        executor.executor.end_suspended(trial);
                    }
                }
                NodeCommand::Abandon(slot) => self.abandon(myself, slot).await?,
                NodeCommand::Copy { blob, sources, durable, .. } => {
                    self.copy(myself.clone(), blob, &sources, durable);
                }
                NodeCommand::Download(blob, origin) => self.download(myself.clone(), blob, origin),
                // Block, so that the removal is ordered before the next command, which may use this
                // blob.
                NodeCommand::Remove(blob, stamp) => {
                    let blobs = &self.args.blobs;
                    let removed = tokio::task::block_in_place(|| blobs.remove_up_to(&blob, stamp));
                    if let Err(error) = removed {
                        tracing::warn!(%blob, %error, "an unreferenced blob was not removed");
                    }
                }
                NodeCommand::List(term) => self.list(myself.clone(), term),
                NodeCommand::Send(to, message) => {
                    // A lost message is resent later, or requested by the next leader.
                    self.args.transport.send(&to, &message);
                }
                NodeCommand::Leave => match &self.leaving {
                    Some(leaving) => {
                        leaving.send_if_modified(|leaving| !std::mem::replace(leaving, true));
                    }
                    None => self.dismiss(),
                },
            }
        }
        self.publish();
        Ok(())
    }

    /// Gets a unit's executor and input checkpoint in a background task.
    fn prepare(
        &self,
        myself: ActorRef<SupervisorMsg>,
        study: StudyId,
        attempt: UnitAttempt,
        sources: &[NodeId],
        revision: u32,
    ) {
        let sources = self.args.directory.addresses(sources);
        let executors = self.args.executors.clone();
        let exchange = self.args.exchange.clone();
        let blobs = Arc::clone(&self.args.blobs);
        tokio::spawn(async move {
            let executor =
                executors.get_or_create(study, revision).await.map_err(Failure::StorageBroken);
            let input = if executor.is_ok() { attempt.input } else { None };
            let outcome = match input {
                None => executor,
                Some(state) => {
                    let fetched = exchange.fetch(state, &sources, false).await;
                    count_moved(&fetched, &HOPS, &HOP_BYTES);
                    let failed = fetched.as_ref().err().map(|error| unusable(state, error));
                    // Report a blob that was already here too: the leader may not know, and may
                    // have ordered its removal.
                    if let Ok(fetched) = fetched {
                        let copied = NodeEvent::Copied(state, copied(&blobs, state, Ok(fetched)));
                        let _ = myself.cast(SupervisorMsg::Event(copied));
                    }
                    failed.map_or(executor, Err)
                }
            };
            // The node may have stopped meanwhile.
            let _ = myself.cast(SupervisorMsg::Prepared(study, attempt, outcome));
        });
    }

    fn run(&mut self, study: StudyId, start: Box<Start>) -> Result<(), ActorProcessingErr> {
        let slot = start.attempt.slot;
        let executor = self
            .prepared
            .remove(&(slot, study))
            .ok_or("a unit was started without being prepared")?;
        self.prepared.retain(|(other, _), _| *other != slot);
        self.last_executors.insert(slot, Arc::downgrade(&executor));
        let unit = start.attempt.unit;
        if unit.step != UnitStep::Validate
            && let Some(earlier) = self.suspended.remove(&(study, unit.trial))
            && !Arc::ptr_eq(&earlier, &executor)
        {
            // It runs another revision of the code.
            earlier.executor.end_suspended(unit.trial);
        }
        let progress = Arc::new(Progress::default());
        self.progress.insert(slot, Arc::clone(&progress));
        if let Some(trainer) = self.trainers.get(&slot) {
            // If the trainer has just died, it is replaced and its unit is reported as lost.
            let _ = trainer.cast(TrainerMsg::Run(Job { study, start, executor, progress }));
        }
        Ok(())
    }

    /// Replaces a trainer whose unit hangs. A thread cannot be killed, so it remains and may occupy
    /// a core. Once there are more of them than slots, the node must stop.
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
            self.args.activity.send_modify(|activity| activity.too_many_hung_units = true);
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
        let exchange = self.args.exchange.clone();
        let blobs = Arc::clone(&self.args.blobs);
        tokio::spawn(async move {
            // The leader asks for a blob that is here before it lets another holder leave.
            if durable {
                let store = Arc::clone(&blobs);
                let is_unverified = move || !store.audit(&blob) && store.contains(&blob);
                if tokio::task::spawn_blocking(is_unverified).await.unwrap_or(true) {
                    let failed = NodeEvent::Copied(blob, Err("its copy cannot be read".to_owned()));
                    let _ = myself.cast(SupervisorMsg::Event(failed));
                    return;
                }
            }
            let outcome = exchange.fetch(blob, &sources, durable).await;
            count_moved(&outcome, &COPIES, &COPY_BYTES);
            if let Err(error) = &outcome {
                tracing::warn!(%blob, %error, "a blob could not be copied");
            }
            let event = NodeEvent::Copied(blob, copied(&blobs, blob, outcome));
            let _ = myself.cast(SupervisorMsg::Event(event));
        });
    }

    fn download(&self, myself: ActorRef<SupervisorMsg>, blob: Digest, origin: Origin) {
        let (roots, mirror) = (self.args.data_roots.clone(), self.args.mirror.clone());
        let blobs = Arc::clone(&self.args.blobs);
        tokio::task::spawn_blocking(move || {
            let downloaded = match roots {
                _ if origin == Origin::MIRROR => match mirror {
                    Some(mirror) => mirror.download(blob),
                    None => Err("it has no cluster.mirror".to_owned()),
                },
                Some(roots) => {
                    tracing::info!(%blob, shard = origin.name, "downloading a lost shard again");
                    roots.download(&origin, blob, &blobs)
                }
                None if blobs.contains(&blob) => Ok(()),
                None => Err("only a node of a cluster downloads shards".to_owned()),
            };
            let outcome = match downloaded {
                // Only transfers between nodes count as moved.
                Ok(()) => copied(&blobs, blob, Ok(Fetched { bytes: 0, moved: false })),
                Err(error) => {
                    tracing::warn!(%blob, %error, "a lost blob could not be downloaded");
                    Err(error)
                }
            };
            let _ = myself.cast(SupervisorMsg::Event(NodeEvent::Copied(blob, outcome)));
        });
    }

    /// Lists this node's blobs on a blocking thread.
    fn list(&self, myself: ActorRef<SupervisorMsg>, term: Term) {
        let blobs = Arc::clone(&self.args.blobs);
        tokio::task::spawn_blocking(move || {
            let listed = blobs.list().unwrap_or_else(|error| {
                tracing::error!(%error, "the blobs of this node cannot be listed");
                Vec::new()
            });
            let stamped = |blob| (blob, blobs.stamp(&blob).unwrap_or_default());
            let held = listed.into_iter().map(stamped).collect();
            let event = NodeEvent::Listed(term, held, blobs.free_bytes());
            let _ = myself.cast(SupervisorMsg::Event(event));
        });
    }

    fn dismiss(&self) {
        self.args.activity.send_modify(|activity| activity.dismissed = true);
    }

    fn publish(&self) {
        let node = &self.node;
        let now = (node.running(), node.is_draining(), node.is_full());
        self.args.activity.send_if_modified(|activity| {
            let changed = (activity.running, activity.draining, activity.full) != now;
            (activity.running, activity.draining, activity.full) = now;
            changed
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

/// The report for a requested blob. One that was already here gets a new stamp, because a command
/// to remove it may be in flight.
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

/// The failure of a unit whose input checkpoint cannot be fetched.
fn unusable(state: Digest, error: &FetchError) -> Failure {
    if error.is_full() {
        return Failure::StorageFull(error.to_string());
    }
    Failure::StateUnusable { state, detail: error.to_string() }
}
