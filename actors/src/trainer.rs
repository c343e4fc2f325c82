//! The trainer: the actor that owns one slot. Units run on its own thread, so that its mailbox
//! never waits for a computation. Its node decides which unit runs when.

use crate::counters::{UNIT_MILLIS, UNITS_FAILED, UNITS_FINISHED};
use crate::crash_markers::CrashMarkers;
use crate::executor::StudyExecutor;
use crate::supervisor::SupervisorMsg;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use std::any::Any;
use std::cell::RefCell;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, mpsc};
use std::time::Instant;
use wallaby_core::cluster::StudyId;
use wallaby_core::cluster::node::NodeEvent;
use wallaby_core::engine::{Event, Start};
use wallaby_core::unit::Failure;
use wallaby_executor::Progress;

/// The name prefix of trainer threads, which is followed by the slot index.
const THREAD_NAME: &str = "trainer-";

/// A unit to run.
pub(crate) struct Job {
    pub(crate) study: StudyId,
    /// The command that describes the unit.
    pub(crate) start: Box<Start>,
    /// The executor of the study's units.
    pub(crate) executor: Arc<StudyExecutor>,
    /// Reports the unit's progress, and signals it to stop.
    pub(crate) progress: Arc<Progress>,
}

/// The commands that a trainer's thread executes, in order.
pub(crate) enum TrainerMsg {
    Run(Job),
    /// Terminate the process that the last unit left in the slot.
    Vacate,
    /// The same, if that unit was of this study, which has been deleted.
    Forget(StudyId),
}

impl ractor::Message for TrainerMsg {}

/// The arguments for starting a trainer.
pub(crate) struct TrainerArgs {
    pub(crate) slot: u32,
    /// Where it writes its crash markers.
    pub(crate) markers: CrashMarkers,
    /// Receives the results.
    pub(crate) supervisor: ActorRef<SupervisorMsg>,
}

/// The actor that owns a slot. Its state is the channel to its thread, which exits when the actor
/// has stopped and the current unit has finished.
pub(crate) struct Trainer;

impl Actor for Trainer {
    type Msg = TrainerMsg;
    type State = mpsc::Sender<TrainerMsg>;
    type Arguments = TrainerArgs;

    async fn pre_start(
        &self,
        _: ActorRef<TrainerMsg>,
        args: TrainerArgs,
    ) -> Result<Self::State, ActorProcessingErr> {
        let (work, jobs) = mpsc::channel();
        let name = format!("{THREAD_NAME}{}", args.slot);
        std::thread::Builder::new().name(name).spawn(move || run_units(&args, &jobs))?;
        Ok(work)
    }

    async fn handle(
        &self,
        _: ActorRef<TrainerMsg>,
        job: TrainerMsg,
        work: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        Ok(work.send(job)?)
    }
}

/// A trainer's thread: runs units one at a time until the trainer stops.
fn run_units(args: &TrainerArgs, jobs: &mpsc::Receiver<TrainerMsg>) {
    // Keeps the unpacked project of a waiting process alive.
    let mut resident: Option<Arc<StudyExecutor>> = None;
    let mut last_study = None;
    for message in jobs {
        if matches!(message, TrainerMsg::Forget(study) if last_study != Some(study)) {
            continue;
        }
        let TrainerMsg::Run(Job { study, start, executor, progress }) = message else {
            resident.take().inspect(|executor| executor.executor.vacate(args.slot));
            continue;
        };
        last_study = Some(study);
        resident = executor.executor.keeps_processes().then(|| Arc::clone(&executor));
        args.markers.add(study, &start.attempt);
        let started = Instant::now();
        let run = AssertUnwindSafe(|| executor.execute(&start, &progress));
        let outcome = catch_unwind(run)
            .unwrap_or_else(|panic| Err(Failure::Panicked(panic_message(&*panic))));
        if let (Err(_), Some(executor)) = (&outcome, &resident) {
            executor.executor.vacate(args.slot);
            executor.executor.end_suspended(start.attempt.unit.trial);
        }
        args.markers.remove(&start.attempt);
        UNIT_MILLIS.add(started.elapsed().as_millis() as u64);
        if outcome.is_ok() { &UNITS_FINISHED } else { &UNITS_FAILED }.add(1);
        let event = match outcome {
            Ok(output) => Event::UnitFinished(start.attempt, output),
            Err(failure) => Event::UnitFailed(start.attempt, failure),
        };
        if let Some(points) = progress.take_last_points() {
            let reported = NodeEvent::Reported(start.attempt.slot, points);
            // If the Supervisor is gone, the next message says so.
            let _ = args.supervisor.cast(SupervisorMsg::Event(reported));
        }
        let stamp = event.output_checkpoint().and_then(|state| executor.blobs.stamp(&state));
        let ended = SupervisorMsg::Event(NodeEvent::Ended(study, event, stamp));
        if args.supervisor.cast(ended).is_err() {
            return;
        }
    }
}

thread_local! {
    /// Where the last panic of this thread happened.
    static PANICKED_AT: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Keeps panics of trainer threads off the terminal: they are reported as failures of their
/// units. All other threads panic as before.
pub fn quiet_panics_of_trainers() {
    let previous_hook = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        let thread = std::thread::current();
        if thread.name().is_some_and(|name| name.starts_with(THREAD_NAME)) {
            let location = panic.location().map(ToString::to_string);
            PANICKED_AT.with_borrow_mut(|at| *at = location);
        } else {
            previous_hook(panic);
        }
    }));
}

/// The message and location of a panic.
fn panic_message(panic: &(dyn Any + Send)) -> String {
    let text = panic.downcast_ref::<&str>().map(|text| (*text).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    let text = text.unwrap_or_else(|| "no message".to_owned());
    match PANICKED_AT.take() {
        Some(location) => format!("{text} (at {location})"),
        None => text,
    }
}
