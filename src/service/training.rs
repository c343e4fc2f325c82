//! Runs a local study in this process, as a cluster of one node, until it ends or pauses.

use crate::error::Error;
use crate::report::files;
use crate::report::idle_slots;
use crate::report::observer::Observer;
use crate::report::progress::{
    CompositeReporter, MetricsFile, ProgressReporter, RunningUnit, SlotActivity,
};
use crate::run::best_checkpoint::best_checkpoints;
use crate::run::best_model::BestModel;
use crate::run::class_winner;
use crate::run::code::python_host::{Purpose, PythonHost};
use crate::run::code::{modified_files_warning, resources};
use crate::run::folder::{Lock, RunFolder, TENSORBOARD};
use crate::run::launch::PreparedStudy;
use crate::run::mirror::{self, RunMirror};
use crate::run::open::OpenRun;
use crate::run::recorded::{replay, report_recovery};
use crate::run::tail::TailWriter;
use crate::run::{inbox, results};
use crate::system::atomic_file::sync_tree;
use crate::system::reexec;
use crate::system::signals::Signals;
use crate::system::stderr::report;
use crate::trackers::{
    FLUSH_TIMEOUT, Mlflow, TensorBoard, mlflow_server, replay_into, tell_webhook,
};
use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use wallaby_actors::clock::Clock;
use wallaby_actors::memory::MemoryRecorder;
use wallaby_actors::node::{Node, NodeArgs, NodeError, Studies};
use wallaby_actors::trainer::quiet_panics_of_trainers;
use wallaby_core::cluster::StudyId;
use wallaby_core::engine::Event;
use wallaby_core::ids::Digest;
use wallaby_core::record::JournalEntry;
use wallaby_core::study::{Phase, Study};
use wallaby_train::{DeviceKind, Registry, canary};

/// How often the live view polls the units in flight.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A run folder that this process has locked in order to run its study.
pub(crate) struct Runnable {
    pub(crate) folder: RunFolder,
    pub(super) lock: Lock,
    /// The study file and its data, if the caller has stated them again.
    pub(super) prepared: Option<Box<PreparedStudy>>,
    /// Default: from the study file.
    pub(crate) slots: Option<u32>,
    /// Whether the caller has already reported changes of the files that the code names.
    pub(crate) has_checked_files: bool,
    /// `run.mirror`, if the caller has stated the study again.
    mirror: Option<Option<wallaby_mirror::Location>>,
    /// `run.notice`, likewise.
    notice: Option<crate::study_file::cloud::Cloud>,
    /// `run.device`, if that study states the key.
    device: Option<Option<DeviceKind>>,
}

impl Runnable {
    pub(super) fn new(folder: RunFolder, lock: Lock) -> Self {
        Self {
            folder,
            lock,
            prepared: None,
            slots: None,
            has_checked_files: false,
            mirror: None,
            notice: None,
            device: None,
        }
    }

    /// Takes the settings that describe this machine from a study that the caller has stated again.
    pub(crate) fn restate(&mut self, file: &crate::study_file::StudyFile) {
        self.slots = file.run.slots;
        self.mirror = Some(file.run.mirror.clone());
        self.notice = file.run.notice;
        self.device = file.stated.contains("run.device").then_some(file.run.device);
    }
}

/// How a frontend shows a running study.
pub(crate) trait Frontend: Send + Sync {
    /// Called before the first unit, with the budget. Not at all if there is nothing to do.
    fn started(&self, run: &OpenRun, trials: u64, epochs: u32);

    /// Called instead if the study has ended already.
    fn already_finished(&self, _: &OpenRun) {}

    fn progress(&self, _: &Study, _slots: u32, _: SlotActivity) -> Box<dyn ProgressReporter> {
        Box::new(CompositeReporter(Vec::new()))
    }

    /// Runs `action`, which may print, without garbling the view.
    fn suspend(&self, action: &dyn Fn()) {
        action();
    }
}

/// A frontend that shows nothing, and calls its closure once the study has started.
pub(super) struct Silent(pub(super) Box<dyn Fn() + Send + Sync>);

impl Frontend for Silent {
    fn started(&self, _: &OpenRun, _: u64, _: u32) {
        (self.0)();
    }
}

/// Runs the study, leaves its results in the folder, and passes its final state to `conclude`.
pub(crate) fn train<T>(
    Runnable { folder, lock, prepared, slots, has_checked_files, mirror, notice, device }: Runnable,
    registry: &Registry,
    view: Arc<dyn Frontend>,
    conclude: impl FnOnce(&OpenRun, &Study) -> Result<T, Error>,
) -> Result<T, Error> {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(|error| Error::Unexpected(error.to_string()))?;
    let outcome = runtime.block_on(async {
        let stated = prepared.as_ref().map(|prepared| prepared.file.run.clone());
        let mut run =
            OpenRun::open(folder, lock, prepared.map(|boxed| *boxed), slots, device, registry)
                .await?;
        if let Some(stated) = stated {
            // These may differ from those that it started with.
            (run.file.run.tensorboard, run.file.run.webhook) = (stated.tensorboard, stated.webhook);
        }
        run.file.run.notice = notice;
        if let Some(root) = mirror {
            mirror::configure(&run, root.as_ref())?;
        }
        if !has_checked_files && let Some(warning) = modified_files_warning(&run) {
            report(&warning);
        }
        conclude(&run, &drive(&run, view).await?)
    });
    // Trainer threads of a failed node may still be computing.
    runtime.shutdown_background();
    outcome
}

/// If too many units hang, replaces this process by `wallaby resume FLAGS`. Otherwise returns `error`.
pub(crate) fn restart_if_hung(error: Error, run: &Path, flags: &[&str]) -> Error {
    let Error::Node(NodeError::TooManyHungUnits) = error else { return error };
    report(&error.to_string());
    let arguments = ["resume"].iter().chain(flags).chain(&["--"]).map(OsString::from);
    reexec::start(arguments.chain([run.into()]))
}

async fn drive(run: &OpenRun, view: Arc<dyn Frontend>) -> Result<Study, Error> {
    if run.journal_lost {
        let journal = run.folder.journal();
        report(&format!("{} is missing: the study starts from scratch", journal.display()));
    }
    report_recovery(&run.recovery);
    let (_process, last) = MemoryRecorder::start(run.folder.path())
        .map_err(|source| Error::file(run.folder.path(), source))?;
    if let Some(last) = last.filter(|last| last.may_have_lacked_memory()) {
        report(&last.to_string());
    }
    let study = run_until_stopped(run, view).await;
    for machine in run.host.machine.iter() {
        machine.shut_down();
    }
    if let Some(address) = &run.file.run.webhook {
        tell_webhook(address, &run.folder.path().display().to_string(), &study).unwrap_or_else(
            |why| {
                // The path of a webhook is its secret.
                report(&format!("run.webhook failed: {}: {why}", wallaby_http::origin(address)));
            },
        );
    }
    // Also after a failure: a cleanly closed journal needs no repair.
    let closed = run.journal.clone().close().await;
    let study = study?;
    closed?;
    Ok(study)
}

/// Runs the study until it ends or pauses, and leaves its results in the folder.
async fn run_until_stopped(run: &OpenRun, view: Arc<dyn Frontend>) -> Result<Study, Error> {
    let mut study = run.study.clone();
    let mut mlflow = None;
    let mirror = RunMirror::start(run).await?;
    let pending = inbox::pending(&run.folder).into_iter().collect::<Result<Vec<_>, _>>()?;
    if !matches!(study.phase, Phase::Ended(_)) || !pending.is_empty() {
        // Callers have already checked this, unless the journal was lost or a request has just
        // arrived.
        if let Some(host) = PythonHost::for_study(&study.creation, &run.folder.blobs()) {
            host.require(&run.folder.path().to_string_lossy(), Purpose::RunTrials)?;
        }
        run.host.require_resources(&run.file)?;
        let mut metadata = run.folder.require()?;
        if std::mem::take(&mut metadata.ended) {
            run.folder.set_metadata(&metadata)?;
        }
        let slots = run.host.slots;
        let numerics = canary(run.host.devices.first());
        let numerics = numerics.map_err(|error| Error::Unexpected(error.to_string()))?;
        announce(run, numerics, &*view);
        let entries = run.entries().await?;
        let (mut listeners, tracker) = listeners(run, &entries)?;
        // The first record, the creation, is never passed to listeners.
        listeners.push(Box::new(TailWriter::new(&run.folder, run.record_count.max(1) as u64)));
        mlflow = tracker;
        study = run_node(run, slots, numerics, view, listeners, mirror.clone()).await?;
    } else {
        view.already_finished(run);
    }
    // The mirror comes first, since the machine may be about to go.
    let mirrored = match mirror {
        Some(mirror) => finish_mirror(mirror).await,
        None => Ok(()),
    };
    finalize(run, &study).await?;
    mirrored?;
    if let Some(mlflow) = mlflow {
        let result = mlflow.finish(&study, &run.folder, Clock::start().now().0, FLUSH_TIMEOUT);
        let warnings = result.unwrap_or_else(|error| {
            let path = run.folder.path().display();
            vec![format!("{error}; `wallaby export {path} --format mlflow` logs what is missing")]
        });
        for warning in warnings.iter() {
            report(warning);
        }
    }
    Ok(study)
}

/// Only Ctrl-C cuts the flush short: SIGTERM is the reason for it.
async fn finish_mirror(mirror: RunMirror) -> Result<(), Error> {
    tokio::select! {
        finished = mirror.finish() => finished,
        Ok(()) = tokio::signal::ctrl_c() => std::process::exit(130),
    }
}

type Listeners = Vec<Box<dyn ProgressReporter>>;

/// The metrics file and the trackers that follow the study.
fn listeners(
    run: &OpenRun,
    entries: &[JournalEntry],
) -> Result<(Listeners, Option<Mlflow>), Error> {
    let study = &run.study;
    let folder = &run.folder;
    let metrics = run.facts.metrics(study);
    let mut all: Listeners = vec![Box::new(MetricsFile::open(folder, study, &metrics)?)];
    if run.file.run.tensorboard {
        let board = TensorBoard::open(&folder.join(TENSORBOARD), study, entries, &metrics)?;
        all.push(Box::new(board));
    }
    let name = folder.path().file_name().unwrap_or_default().to_string_lossy();
    let mlflow = mlflow_server().map(|server| Mlflow::start(&server, &name, study));
    if let Some(mlflow) = &mlflow {
        let mut listener = mlflow.listener();
        replay_into(entries, &mut listener)?;
        all.push(Box::new(listener));
    }
    Ok((all, mlflow))
}

/// Writes the results. A failure is an error only if the study has ended.
pub(super) async fn finalize(run: &OpenRun, study: &Study) -> Result<(), Error> {
    let ended = matches!(study.phase, Phase::Ended(_));
    match write_results(run, study).await {
        // The study may have paused for the same cause. They are written again when it next stops.
        Err(error) if !ended => report(&error.to_string()),
        written => written?,
    }
    if ended {
        crate::run::program_files::remove_superseded_folders(&run.folder, study);
        let mut metadata = run.folder.require()?;
        metadata.ended = true;
        run.folder.set_metadata(&metadata)?;
    }
    Ok(())
}

async fn write_results(run: &OpenRun, study: &Study) -> Result<(), Error> {
    results::remove_outdated_best(&run.folder, study)?;
    files::write_tables(&run.folder, study, &run.facts)?;
    let members = best_checkpoints(run, study, report).await?;
    if let Some(&(_, checkpoint)) = members.first() {
        if matches!(study.phase, Phase::Ended(_)) {
            let execution = run.execution()?.of_best_trial(study)?;
            class_winner::finish(&run.folder, study, &execution, report);
            let model = BestModel { study, execution: &execution, members };
            model.save_scores(&run.folder).unwrap_or_else(|error| report(&error.to_string()));
        }
        results::write_best(&run.folder, study, &run.facts, checkpoint, &run.blobs)?;
    }
    let entries = run.entries().await?;
    files::write_report(&run.folder, &entries, study, &run.facts)?;
    sync_tree(run.folder.path())
}

/// Runs a node until the study ends or pauses, and returns the study's final state.
async fn run_node(
    run: &OpenRun,
    slots: u32,
    numerics: Digest,
    view: Arc<dyn Frontend>,
    mut listeners: Listeners,
    mirror: Option<RunMirror>,
) -> Result<Study, Error> {
    quiet_panics_of_trainers();
    // Install the handlers before the node starts, so that no signal is missed.
    let signals = Signals::listen_for(run.host.machine.as_deref());
    let signals = signals.map_err(|error| Error::Unexpected(format!("no signals: {error}")))?;
    run.file.run.notice.into_iter().for_each(crate::run::notice::watch);
    let mut node = Node::start(NodeArgs {
        slots,
        numerics,
        journal: run.journal.clone(),
        blobs: Arc::clone(&run.blobs),
        running: run.folder.join("running"),
        make_executor: run.executor_factory(),
        capacity: run.host.machine.as_ref().map(|machine| machine.capacity()),
    })
    .await?;
    let studies = node.studies();
    let watched = async {
        let id = studies.submit(run.study.creation.clone()).await?;
        studies.send_event(id, Event::ResumeRequested).await?;
        apply_pending_requests(&run.folder, &studies, id).await?;
        let (stop_sender, stop) = oneshot::channel();
        let inbox_task = tokio::spawn(poll_inbox(run.folder.clone(), studies.clone(), id, stop));
        let (pausing, paused) = watch::channel(false);
        let markers = run.folder.join("running");
        let task =
            pause_on_signals(signals, studies.clone(), id, (pausing, markers), Arc::clone(&view));
        let pauser = tokio::spawn(task);
        let guard = mirror.map(|it| {
            tokio::spawn(pause_without_mirror(it, studies.clone(), id, Arc::clone(&view)))
        });
        let activity = slot_activity(studies.clone(), paused);
        listeners.push(view.progress(&run.study, slots, activity));
        let progress = Box::new(CompositeReporter(listeners));
        let history = studies.history().clone();
        let mut observer = Observer::new(history, run.study.clone(), run.record_count, progress);
        let followed = observer.follow().await;
        if let Err(error) = &followed {
            view.suspend(&|| report(&format!("{error}; the study pauses")));
            studies.pause(id).await?;
        }
        pauser.abort();
        guard.inspect(|task| task.abort());
        // Let the task finish: an applied request must be deleted, or the next process would apply
        // it again.
        drop(stop_sender);
        let _ = inbox_task.await;
        Ok::<_, Error>(followed.is_ok().then(|| observer.into_study()))
    };
    let observed = tokio::select! {
        seen = watched => seen?,
        error = node.failed() => return Err(error.into()),
    };
    node.stop().await;
    match observed {
        Some(study) => Ok(study),
        // The observer failed, so its state is stale.
        None => replay(&run.folder, &run.entries().await?),
    }
}

/// Applies the requests in the run's inbox.
async fn apply_pending_requests(
    folder: &RunFolder,
    studies: &Studies,
    study: StudyId,
) -> Result<(), NodeError> {
    for request in inbox::pending(folder).into_iter().flatten() {
        studies.send_event(study, request.event.clone()).await?;
        request.remove();
    }
    Ok(())
}

/// Keeps applying requests while the study runs, until `stop` resolves.
async fn poll_inbox(
    folder: RunFolder,
    studies: Studies,
    study: StudyId,
    mut stop: oneshot::Receiver<()>,
) {
    let mut reported = std::collections::BTreeSet::new();
    // A failed node reports its own error.
    while apply_pending_requests(&folder, &studies, study).await.is_ok() {
        let unreadable = inbox::pending(&folder).into_iter().filter_map(Result::err);
        for error in unreadable.filter(|error| reported.insert(error.to_string())) {
            report(&error.to_string());
        }
        tokio::select! {
            () = tokio::time::sleep(inbox::POLL_INTERVAL) => {}
            _ = &mut stop => return,
        }
    }
}

/// Polls the units in flight for the live view.
fn slot_activity(studies: Studies, paused: watch::Receiver<bool>) -> SlotActivity {
    let (running, receiver) = watch::channel(Vec::new());
    tokio::spawn(async move {
        while let (false, Ok(units)) = (running.is_closed(), studies.running().await) {
            let mut now: Vec<RunningUnit> = units
                .into_iter()
                .map(|(_, attempt, since)| RunningUnit {
                    slot: attempt.slot,
                    unit: attempt.unit,
                    since,
                })
                .collect();
            now.sort_by_key(|unit| unit.slot);
            running.send_replace(now);
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    });
    SlotActivity::single_node(receiver, paused)
}

/// The first signal pauses the study, and the second exits immediately.
async fn pause_on_signals(
    mut signals: Signals,
    studies: Studies,
    study: StudyId,
    (pausing, markers): (watch::Sender<bool>, std::path::PathBuf),
    view: Arc<dyn Frontend>,
) {
    signals.next().await;
    view.suspend(&|| {
        report("pausing, which lets trials save; interrupt again to exit immediately")
    });
    let event =
        if signals.has_got_sigterm() { Event::PauseRequested } else { Event::InterruptRequested };
    pausing.send_replace(true);
    let exit_on_second_signal = async {
        signals.next_distinct().await;
        wallaby_actors::forget_running_units(&markers);
        view.suspend(&|| std::process::exit(130));
    };
    // A failed node reports its own error.
    let _ = tokio::join!(studies.send_event(study, event), exit_on_second_signal);
}

/// Pauses a study whose mirror belongs to another writer.
async fn pause_without_mirror(
    mirror: RunMirror,
    studies: Studies,
    study: StudyId,
    view: Arc<dyn Frontend>,
) {
    mirror.watch(|warning| view.suspend(&|| report(warning))).await;
    view.suspend(&|| report("the mirror belongs to another run; pausing"));
    // A failed node reports its own error.
    let _ = studies.send_event(study, Event::PauseRequested).await;
}

/// Prints warnings about the run that is starting, and notifies the frontend.
fn announce(run: &OpenRun, numerics: Digest, view: &dyn Frontend) {
    let study = &run.study;
    let slots = run.host.slots;
    if study.numerics.last().is_some_and(|before| *before != numerics) {
        report(&format!(
            "the numerics class changes after unit {} (another CPU, device or release): the study \
             resumes from its checkpoints, but will not be bit-identical to an uninterrupted run",
            study.commits
        ));
    }
    if let Some(share) =
        run.host.machine.as_ref().and_then(|machine| resources::default_share(&run.file, machine))
    {
        report(&share);
    }
    if let Some(warning) = run.host.unused_gpus(&run.file) {
        report(&warning);
    }
    let mut spec = study.creation.spec.clone();
    for request in inbox::pending(&run.folder).into_iter().flatten() {
        if let Event::BudgetRequested(budget) = *request.event.bare() {
            spec.budget = budget;
        }
    }
    let trials = study.trials_max_under(spec.budget);
    let epochs = spec.budget.epochs;
    let ended = study.trials.iter().filter(|trial| trial.end.is_some()).count() as u64;
    let limit =
        study.lag_limit().map(|limit| spec.budget.lag.map_or(limit, |lag| lag.saturating_add(1)));
    let limit = limit.filter(|_| !spec.reinvests());
    let stated = study.creation.stated.as_ref().filter(|_| study.trials.is_empty());
    if let Some(forecast) = stated.and_then(|stated| idle_slots::forecast(&spec, stated, slots)) {
        report(&forecast);
    }
    let path = run.folder.path().to_string_lossy();
    if let Some(advice) = idle_slots::advice(limit, trials.saturating_sub(ended), slots, &path) {
        report(&advice);
    }
    view.started(run, trials, epochs);
}

impl ProgressReporter for TailWriter {
    fn on_entry(&mut self, _: &Study, entry: &JournalEntry) {
        self.append(entry);
    }
}
