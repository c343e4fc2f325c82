//! `wallaby run FILE` and what it shares with `wallaby resume RUN`.

use super::conclusion::conclude;
use super::reading::reading;
use super::ui::runs_of;
use super::{LOG, Manner, Outcome, Overrides, report, report_recovery, show};
use crate::advice::doubts;
use crate::anew;
use crate::best_model::BestModel;
use crate::best_state::best_state;
use crate::code::resources;
use crate::data_table::data_table;
use crate::error::Error;
use crate::launch::{Site, read_study, understand};
use crate::observer::Observer;
use crate::open_run::{OpenRun, choose_folder};
use crate::orders;
use crate::progress::{
    All, Events, Live, MetricsFile, Plain, Progress, Running, Stage, Surroundings, Warnings,
    event_now,
};
use crate::recorded::replay;
use crate::results;
use crate::run_folder::{Lock, RUNS, RunFolder};
use crate::signals::Signals;
use crate::too_large::too_large;
use crate::trackers::{
    Mlflow, PATIENCE, TENSORBOARD, TensorBoard, mlflow_server, retell, tell_webhook,
};
use crate::web::Server;
use clap::Args;
use std::ffi::OsString;
use std::io::{stderr, stdout};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{oneshot, watch};
use wallaby_actors::clock::Clock;
use wallaby_actors::memory::{Process, granted};
use wallaby_actors::node::{Node, NodeArgs, NodeError, Studies};
use wallaby_actors::trainer::quiet_panics_of_trainers;
use wallaby_core::cluster::StudyId;
use wallaby_core::engine::Event;
use wallaby_core::ids::Digest;
use wallaby_core::record::Entry;
use wallaby_core::spec::Inputs;
use wallaby_core::study::{Phase, Study};
use wallaby_data::mistake::counted;
use wallaby_train::{Registry, canary};

/// How often the live view looks at what the slots run.
const LOOK: Duration = Duration::from_millis(100);

/// Run a study, or resume its unfinished run
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby run examples/digits.toml
  wallaby run examples/digits.toml --set search.policy=asha --set budget.trials=64 --run /tmp/asha

Ctrl-C finishes the running units and pauses the study; a second Ctrl-C exits immediately. Rerun \
the same command to resume, also after a crash.")]
pub(super) struct RunArgs {
    /// The study file (TOML, or JSON if it ends in .json), or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    overrides: Overrides,
    /// The run folder [default: runs/<study>-<number>]
    #[arg(long, value_name = "DIR")]
    run: Option<PathBuf>,
    /// The folder that holds the runs [default: runs]
    #[arg(long, value_name = "DIR", conflicts_with = "run")]
    dir: Option<PathBuf>,
    /// Start a new run even if an unfinished one exists
    #[arg(long)]
    new: bool,
    /// Open the dashboard in a browser while the study runs
    #[arg(long)]
    open: bool,
    #[command(flatten)]
    manner: Manner,
}

pub(super) fn run(args: &RunArgs, registry: &Registry) -> Outcome {
    let file = read_study(&args.file, &args.overrides.to_list(), registry)?;
    let site = Site::local(&file)?;
    site.require_resources(&file)?;
    let slots = file.run.slots;
    let memory = file.run.memory.unwrap_or_else(granted);
    let understood =
        understand(file, reading())?.with_fitting(registry)?.with_known()?.for_local_run()?;
    doubts(&understood).iter().for_each(|doubt| report(doubt));
    // The others may still find the best model.
    let too_large = too_large(&understood, memory, site.devices.kind(), registry);
    too_large.iter().for_each(|why| report(why));
    let table = data_table(&understood);
    let runs = args.dir.as_deref().unwrap_or(Path::new(RUNS));
    let parent = args.run.as_deref().and_then(Path::parent).unwrap_or(runs);
    let mut prepared = understood.prepare(parent)?;
    let (folder, lock) = choose_folder(&mut prepared, args.run.as_deref(), runs, args.new)?;
    if !(args.manner.quiet || args.manner.json || folder.journal().exists()) {
        show(&(table + "\n"));
    }
    let path = folder.path().to_owned();
    let run = prepared.file.run.clone();
    let page = if args.open { Some(open_page(&path)?) } else { None };
    let open = OpenRun::open(folder, lock, Some(prepared), slots, registry);
    let outcome = in_runtime(&path, args.manner, async {
        let mut open = open.await?;
        // These may differ from those that it began with.
        (open.file.run.tensorboard, open.file.run.webhook) = (run.tensorboard, run.webhook);
        drive(open, args.manner, page.as_ref()).await
    });
    page.into_iter().for_each(Server::finish);
    outcome
}

/// Shows a run in a browser, as long as this process lives.
fn open_page(run: &Path) -> Result<Server, Error> {
    let mut page = Server::start(&runs_of(run), None, 0)?;
    report(&page.address(Some(run)));
    page.open(Some(run));
    Ok(page)
}

/// Opens a run and drives it to its end.
pub(super) fn go_on(
    folder: RunFolder,
    lock: Lock,
    slots: Option<u32>,
    manner: Manner,
    registry: &Registry,
) -> Outcome {
    let path = folder.path().to_owned();
    let open = OpenRun::open(folder, lock, None, slots, registry);
    in_runtime(&path, manner, async { drive(open.await?, manner, None).await })
}

/// Runs on the actors' runtime; an error gets a hint about how to go on.
fn in_runtime(run: &Path, manner: Manner, work: impl Future<Output = Outcome>) -> Outcome {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(|error| Error::Unexpected(error.to_string()))?;
    let outcome = runtime.block_on(work);
    // Trainer threads of a node that gave up may still compute; nobody waits for them.
    runtime.shutdown_background();
    outcome.or_else(|error| {
        report(&error.to_string());
        let error = match error {
            Error::Node(NodeError::WornOut) => anew::start(resumption(run, manner)),
            error => error,
        };
        error.hint(run).iter().for_each(|hint| report(hint));
        Ok(error.code())
    })
}

/// The arguments that go on with a run in the same manner.
fn resumption(run: &Path, manner: Manner) -> Vec<OsString> {
    let flags = [(manner.quiet, "--quiet"), (manner.json, "--json"), (manner.plain, "--plain")];
    let flags = flags.iter().filter(|(wanted, _)| *wanted).map(|(_, flag)| OsString::from(flag));
    let run = [OsString::from("--"), run.as_os_str().to_owned()];
    std::iter::once(OsString::from("resume")).chain(flags).chain(run).collect()
}

async fn drive(run: OpenRun, manner: Manner, page: Option<&Server>) -> Outcome {
    if run.journal_lost {
        let journal = run.folder.journal();
        report(&format!("{} is missing: the study starts from its beginning", journal.display()));
    }
    report_recovery(&run.recovery);
    let (_process, last) = Process::begin(run.folder.path())
        .map_err(|source| Error::file(run.folder.path(), source))?;
    if let Some(last) = last.filter(|last| last.may_have_lacked_memory()) {
        report(&last.to_string());
    }
    let study = run_to_rest(&run, manner, page).await;
    run.site.machine.iter().for_each(|machine| machine.shut_down());
    if let Some(address) = &run.file.run.webhook {
        tell_webhook(address, &run.folder.path().display().to_string(), &study).unwrap_or_else(
            |why| {
                // The path of a webhook is its secret.
                report(&format!("run.webhook failed: {}: {why}", wallaby_http::origin(address)));
            },
        );
    }
    // Also after a failure: a journal that is closed in order needs no mending.
    let closed = run.journal.clone().close().await;
    let study = study?;
    closed?;
    conclude(&run, &study, manner)
}

/// Runs the study until it ends or pauses, and leaves its results in the folder.
async fn run_to_rest(run: &OpenRun, manner: Manner, page: Option<&Server>) -> Result<Study, Error> {
    let (mut study, mut mlflow) = (run.study.clone(), None);
    let pending = orders::waiting(&run.folder).into_iter().collect::<Result<Vec<_>, _>>()?;
    if !matches!(study.phase, Phase::Ended(_)) || !pending.is_empty() {
        run.site.require_resources(&run.file)?;
        let mut about = run.folder.require()?;
        if std::mem::take(&mut about.ended) {
            run.folder.set_about(&about)?;
        }
        let slots = run.site.slots;
        let numerics = canary(run.site.devices.first());
        let numerics = numerics.map_err(|error| Error::Unexpected(error.to_string()))?;
        announce(run, slots, numerics, manner);
        let entries = run.entries().await?;
        let (mut listeners, told) = listeners(run, &entries)?;
        listeners.extend(page.map(|page| page.listener(run, entries)));
        mlflow = told;
        study = follow(run, slots, numerics, manner, listeners).await?;
    }
    leave_results(run, &study).await?;
    if let Some(mlflow) = mlflow {
        let told = mlflow.finish(&study, &run.folder, Clock::start().now().0, PATIENCE);
        let warnings = told.unwrap_or_else(|error| {
            let path = run.folder.path().display();
            vec![format!("{error}; `wallaby export {path} --format mlflow` logs what is missing")]
        });
        warnings.iter().for_each(|warning| report(warning));
    }
    Ok(study)
}

/// Whoever hears of a study as it goes on.
type Listeners = Vec<Box<dyn Progress>>;

/// Files and other tools that hear of the study as it goes on.
fn listeners(run: &OpenRun, entries: &[Entry]) -> Result<(Listeners, Option<Mlflow>), Error> {
    let (study, folder) = (&run.study, &run.folder);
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
        retell(entries, &mut listener)?;
        all.push(Box::new(listener));
    }
    Ok((all, mlflow))
}

/// Writes the results; of a study that has ended all of them must be there.
async fn leave_results(run: &OpenRun, study: &Study) -> Result<(), Error> {
    let ended = matches!(study.phase, Phase::Ended(_));
    match write_results(run, study).await {
        // What they lack may be what the study waits for; they are written again at its next rest.
        Err(error) if !ended => report(&error.to_string()),
        written => written?,
    }
    if ended {
        let mut about = run.folder.require()?;
        about.ended = true;
        run.folder.set_about(&about)?;
    }
    Ok(())
}

async fn write_results(run: &OpenRun, study: &Study) -> Result<(), Error> {
    results::write_tables(&run.folder, study, &run.facts)?;
    if let Some(state) = best_state(run, study, report).await? {
        if let (Phase::Ended(_), Some((trial, _))) = (&study.phase, study.best()) {
            let bench = run.workbench()?;
            let model = BestModel { study, bench: &bench, trial, state: &state };
            model.keep_test(&run.folder).unwrap_or_else(|error| report(&error.to_string()));
        }
        results::write_best(&run.folder, study, &run.facts, &state, &run.blobs)?;
    }
    let entries = run.entries().await?;
    results::write_report(&run.folder, &entries, study, &run.facts)
}

/// Runs a node and watches it to its end; gives back the study as it then is.
async fn follow(
    run: &OpenRun,
    slots: u32,
    numerics: Digest,
    manner: Manner,
    listeners: Listeners,
) -> Result<Study, Error> {
    let stage = stage(manner);
    stage.iter().for_each(Stage::make_way_for_panics);
    quiet_panics_of_trainers();
    // Before the node, so that none comes while nobody listens.
    let signals = Signals::listen_for(run.site.machine.as_deref());
    let signals = signals.map_err(|error| Error::Unexpected(format!("no signals: {error}")))?;
    let mut node = Node::start(NodeArgs {
        slots,
        numerics,
        journal: run.journal.clone(),
        blobs: Arc::clone(&run.blobs),
        running: run.folder.join("running"),
        make_bench: run.make_bench(),
        capacity: run.site.machine.as_ref().map(|machine| machine.capacity()),
    })
    .await?;
    let studies = node.studies();
    let watched = async {
        let id = studies.submit(run.study.creation.clone()).await?;
        studies.tell(id, Event::ResumeRequested).await?;
        obey(&run.folder, &studies, id).await?;
        let (enough, over) = oneshot::channel();
        let obeying = tokio::spawn(obey_others(run.folder.clone(), studies.clone(), id, over));
        let (pausing, paused) = watch::channel(false);
        let task = pause_on_signals(signals, studies.clone(), id, pausing, stage.clone());
        let pauser = tokio::spawn(task);
        let around = surroundings(studies.clone(), paused);
        let start = |stage| Live::start(stage, &run.study, slots, around);
        let progress = progress(manner, listeners, stage.clone().map(start));
        let history = studies.history().clone();
        let mut observer = Observer::new(history, run.study.clone(), run.recorded, progress);
        let followed = observer.follow().await;
        if let Err(error) = &followed {
            aside(stage.as_ref(), || report(&format!("{error}; the study pauses")));
            studies.pause(id).await?;
        }
        pauser.abort();
        // An order that is carried out is also removed: else the next process would obey it again.
        drop(enough);
        let _ = obeying.await;
        Ok::<_, Error>(followed.is_ok().then(|| observer.into_study()))
    };
    let seen = tokio::select! {
        seen = watched => seen?,
        error = node.failed() => return Err(error.into()),
    };
    node.stop().await;
    match seen {
        Some(study) => Ok(study),
        // What it saw last is not what the study has come to.
        None => replay(&run.folder, &run.entries().await?),
    }
}

/// Carries out the orders that others have left.
async fn obey(folder: &RunFolder, studies: &Studies, study: StudyId) -> Result<(), NodeError> {
    for order in orders::waiting(folder).into_iter().flatten() {
        studies.tell(study, order.event.clone()).await?;
        order.remove();
    }
    Ok(())
}

/// The same for those that come while the study runs, until it is over.
async fn obey_others(
    folder: RunFolder,
    studies: Studies,
    study: StudyId,
    mut over: oneshot::Receiver<()>,
) {
    let mut reported = std::collections::BTreeSet::new();
    // A node that has failed says so itself.
    while obey(&folder, &studies, study).await.is_ok() {
        let unreadable = orders::waiting(&folder).into_iter().filter_map(Result::err);
        unreadable
            .filter(|it| reported.insert(it.to_string()))
            .for_each(|it| report(&it.to_string()));
        tokio::select! {
            () = tokio::time::sleep(orders::LOOK) => {}
            _ = &mut over => return,
        }
    }
}

/// What is in no record: what the slots run, and whether a pause was asked for.
fn surroundings(studies: Studies, paused: watch::Receiver<bool>) -> Surroundings {
    let (running, seen) = watch::channel(Vec::new());
    tokio::spawn(async move {
        while let (false, Ok(units)) = (running.is_closed(), studies.running().await) {
            let mut now: Vec<Running> = units
                .into_iter()
                .map(|(_, attempt, since)| Running {
                    slot: attempt.slot,
                    unit: attempt.unit,
                    since,
                })
                .collect();
            now.sort_by_key(|unit| unit.slot);
            running.send_replace(now);
            tokio::time::sleep(LOOK).await;
        }
    });
    Surroundings::of_node(seen, paused)
}

/// Where the live view is to be drawn, if it is wanted. Diagnostics on standard error and a view
/// would write over each other.
fn stage(manner: Manner) -> Option<Stage> {
    let other = manner.plain || manner.quiet || manner.json;
    let diagnostics = std::env::var_os(LOG).is_some();
    if other || diagnostics { None } else { Stage::of_stdout() }
}

/// Beside the live view, if there is one.
fn aside(stage: Option<&Stage>, say: impl FnOnce()) {
    match stage {
        Some(stage) => stage.aside(say),
        None => say(),
    }
}

/// The first signal pauses, the second leaves at once.
async fn pause_on_signals(
    mut signals: Signals,
    studies: Studies,
    study: StudyId,
    pausing: watch::Sender<bool>,
    stage: Option<Stage>,
) {
    signals.next().await;
    let words = "pausing after the running units; interrupt again to exit immediately";
    aside(stage.as_ref(), || report(words));
    pausing.send_replace(true);
    let leave = async {
        signals.next().await;
        aside(stage.as_ref(), || std::process::exit(130));
    };
    // A node that has failed says so itself.
    let _ = tokio::join!(studies.tell(study, Event::PauseRequested), leave);
}

fn progress(manner: Manner, mut all: Listeners, live: Option<Live>) -> Box<dyn Progress> {
    if manner.json {
        all.push(Box::new(Events(stdout())));
    } else if let Some(live) = live {
        all.push(Box::new(live));
    } else if manner.quiet {
        all.push(Box::new(Warnings(stderr())));
    } else {
        all.push(Box::new(Plain::new(stdout())));
    }
    Box::new(All(all))
}

/// Says what is about to happen.
fn announce(run: &OpenRun, slots: u32, numerics: Digest, manner: Manner) {
    let study = &run.study;
    if study.numerics.last().is_some_and(|before| *before != numerics) {
        report(&format!(
            "the numerics class changes after unit {} (another CPU, device or release): the study \
             resumes from its checkpoints, but will not be bit-identical to an uninterrupted run",
            study.commits
        ));
    }
    if let Some(share) =
        run.site.machine.as_ref().and_then(|it| resources::default_share(&run.file, it))
    {
        report(&share);
    }
    let mut spec = study.creation.spec.clone();
    for order in orders::waiting(&run.folder).into_iter().flatten() {
        if let Event::BudgetWanted(budget) = order.event {
            spec.budget = budget;
        }
    }
    let (trials, epochs) = (spec.trials_max(), spec.budget.epochs);
    if let (true, Inputs::Named { lag }) = (spec.search.sampler.learns(), spec.search.inputs)
        && u64::from(slots).min(trials) > u64::from(lag) + 1
    {
        report(&format!(
            "{slots} slots, and {} trials running concurrently, so that others can learn from them: \
             `--set search.lag={}` keeps all slots busy",
            lag + 1,
            2 * slots,
        ));
    }
    let path = run.folder.path().display();
    let resumed = run.recorded > 1;
    if manner.json {
        let event = serde_json::json!({
            "event": if resumed { "run_resumed" } else { "run_started" }, "run": path.to_string(),
            "study": spec.name, "trials": trials, "epochs": epochs,
            "partitions": study.partitions(), "slots": slots,
        });
        show(&event_now(event));
    } else if !manner.quiet {
        let verb = if resumed { "going on with" } else { "running" };
        let partitions = counted(study.partitions().into(), "partition", "partitions");
        let slots = counted(slots.into(), "slot", "slots");
        show(&format!(
            "{verb} {} in {path}: {trials} trials × {epochs} epochs over {partitions} on {slots}\n",
            spec.name,
        ));
    }
}
