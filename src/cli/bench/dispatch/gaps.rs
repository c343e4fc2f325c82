//! Measures a slot's idle time between consecutive units. The model sleeps instead of computing;
//! the actors, checkpoints and journal are real and on disk.

use crate::error::Error;
use crate::report::observer::Observer;
use crate::report::progress::CompositeReporter;
use crate::run::folder::RunFolder;
use crate::run::launch::{prepare_quietly, read_study};
use crate::run::open::OpenRun;
use crate::system::scratch::ScratchDir;
use crate::system::signals::Signals;
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};
use wallaby_actors::node::{Node, NodeArgs};
use wallaby_core::ids::Digest;
use wallaby_core::parameter::Parameter;
use wallaby_data::PartitionRows;
use wallaby_train::{Family, Metrics, Registry, Trained, Unit, UnitError};

/// The approximate duration of one measurement.
const SECONDS: u64 = 10;

/// The minimum number of gaps between units to sample.
const GAPS_MIN: u64 = 200;

/// Dispatch latency for one unit duration.
pub(crate) struct DispatchLatency {
    pub(crate) unit_millis: u64,
    /// How many units ran.
    pub(crate) units: usize,
    /// Median time from a unit's end to the next unit's start on its slot.
    pub(crate) p50_millis: f64,
    /// 99th percentile of the same.
    pub(crate) p99_millis: f64,
    /// The fraction of slot time in which nothing ran.
    pub(crate) idle: f64,
}

/// Measures with units of `unit_millis` on `slots` slots. Returns `None` if interrupted by a
/// signal.
pub(crate) fn measure(slots: u32, unit_millis: u64) -> Result<Option<DispatchLatency>, Error> {
    let sleeper = Arc::new(SleepingFamily {
        wait: Duration::from_millis(unit_millis),
        runs: Mutex::default(),
    });
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build();
    let runtime = runtime.map_err(|error| Error::Unexpected(error.to_string()))?;
    let completed = runtime.block_on(async {
        // Install the handlers before creating the folder, so that it is always removed.
        let signals = Signals::listen().map_err(|error| Error::Unexpected(error.to_string()))?;
        // Use the working directory, to measure the disk that real runs use.
        let folder = ScratchDir::new(Path::new("."))?;
        run(&folder, slots, unit_millis, &sleeper, signals).await
    })?;
    runtime.shutdown_background();
    let runs = sleeper.runs.lock().unwrap_or_else(PoisonError::into_inner);
    Ok(completed.then(|| evaluate(unit_millis, &runs)))
}

/// A model family that sleeps and records when each unit ran.
struct SleepingFamily {
    wait: Duration,
    /// The start and end of each unit, keyed by the name of its slot's thread.
    runs: Mutex<BTreeMap<String, Vec<(Instant, Instant)>>>,
}

impl SleepingFamily {
    fn unit(&self) -> Metrics {
        let started = Instant::now();
        std::thread::sleep(self.wait);
        let mut runs = self.runs.lock().unwrap_or_else(PoisonError::into_inner);
        let thread = std::thread::current().name().unwrap_or_default().to_owned();
        runs.entry(thread).or_default().push((started, Instant::now()));
        Metrics::from([("loss".to_owned(), 1.0), ("rows".to_owned(), 1.0)])
    }
}

impl Family for SleepingFamily {
    fn name(&self) -> &'static str {
        "waiter"
    }

    fn parameters(&self) -> Vec<Parameter> {
        Vec::new()
    }

    fn train(&self, unit: &Unit<'_>, _: &dyn PartitionRows) -> Result<Trained, UnitError> {
        let metrics = self.unit();
        // A checkpoint of typical size that differs for each unit.
        let state = unit.unit_seed.0.repeat(8 << 10);
        Ok(Trained { state, metrics })
    }

    fn validate(&self, _: &Unit<'_>, _: &dyn PartitionRows) -> Result<Metrics, UnitError> {
        Ok(self.unit())
    }
}

/// Runs the study. Returns `false` if interrupted by a signal.
async fn run(
    folder: &ScratchDir,
    slots: u32,
    unit_millis: u64,
    sleeper: &Arc<SleepingFamily>,
    mut signals: Signals,
) -> Result<bool, Error> {
    let mut registry = Registry::built_in();
    registry
        .register(Arc::<SleepingFamily>::clone(sleeper))
        .expect("no built-in family has its name");
    let input = RunFolder::at(folder.path());
    let rows: String = (0..100).map(|row| format!("{}.5,{}\n", row % 7, row % 2)).collect();
    input.write("data.csv", format!("x,y\n{rows}").as_bytes())?;
    input.write("study.json", study(slots, unit_millis).as_bytes())?;
    let prepared = prepare_quietly(read_study(&input.join("study.json"), &[], &registry)?)?;
    let run = RunFolder::at(&folder.join("run"));
    let run =
        OpenRun::open(run.clone(), run.lock()?, Some(prepared), None, None, &registry).await?;
    let mut node = Node::start(NodeArgs {
        slots,
        numerics: Digest([0; 32]),
        journal: run.journal.clone(),
        blobs: Arc::clone(&run.blobs),
        running: run.folder.join("running"),
        make_executor: run.executor_factory(),
        capacity: None,
    })
    .await?;
    let studies = node.studies();
    studies.submit(run.study.creation.clone()).await?;
    let history = studies.history().clone();
    let silent = Box::new(CompositeReporter(Vec::new()));
    let mut observer = Observer::new(history, run.study.clone(), run.record_count, silent);
    let completed = tokio::select! {
        ended = observer.follow() => ended.map(|_| true)?,
        error = node.failed() => return Err(error.into()),
        () = signals.next() => false,
    };
    node.stop().await;
    run.journal.close().await?;
    Ok(completed)
}

/// Twice as many trials as slots, and enough epochs of nine units to fill the measurement.
fn study(slots: u32, unit_millis: u64) -> String {
    let units_per_slot = (SECONDS * 1000 / unit_millis).max(GAPS_MIN / u64::from(slots) + 1);
    let study = serde_json::json!({
        "data": {"path": "data.csv", "target": "y", "partitions": 8},
        "model": {"family": "waiter"},
        "search": {"sampler": "random"},
        "objective": {"metric": "loss"},
        "budget": {"trials": 2 * slots, "epochs": units_per_slot.div_ceil(2 * 9)},
        "run": {"slots": slots, "device": "cpu"},
    });
    study.to_string()
}

/// Gaps between consecutive units of each slot.
fn evaluate(unit_millis: u64, runs: &BTreeMap<String, Vec<(Instant, Instant)>>) -> DispatchLatency {
    let gaps_of = |units: &Vec<(Instant, Instant)>| -> Vec<f64> {
        units.windows(2).map(|pair| millis(pair[0].1, pair[1].0)).collect()
    };
    let mut gaps: Vec<f64> = runs.values().flat_map(gaps_of).collect();
    gaps.sort_by(f64::total_cmp);
    let span = |units: &Vec<(Instant, Instant)>| match (units.first(), units.last()) {
        (Some(first), Some(last)) => millis(first.1, last.1),
        _ => 0.0,
    };
    let total: f64 = runs.values().map(span).sum();
    let percentile = |quantile: f64| {
        let index = (quantile * gaps.len().saturating_sub(1) as f64).round() as usize;
        gaps.get(index).copied().unwrap_or(0.0)
    };
    DispatchLatency {
        unit_millis,
        units: runs.values().map(Vec::len).sum(),
        p50_millis: percentile(0.5),
        p99_millis: percentile(0.99),
        idle: if total > 0.0 { gaps.iter().sum::<f64>() / total } else { 0.0 },
    }
}

fn millis(from: Instant, to: Instant) -> f64 {
    to.saturating_duration_since(from).as_secs_f64() * 1000.0
}
