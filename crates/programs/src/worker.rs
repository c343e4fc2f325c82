//! A process that runs unit after unit for a Python class, or for any program that speaks the
//! protocol of `docs/worker.md`: JSON lines over a socket, with checkpoints and scores in files.

mod units;

pub(crate) use units::usable;
pub use units::{Rows, WorkerUnit, Workers};

use crate::channel::{MESSAGE_BYTES_MAX, Numbers};
use crate::fork_server::start_python;
use crate::job::seed_number;
use crate::machine::Lease;
use crate::process::{POLL, Process};
use crate::trial::SIGNAL_DELAY;
use crate::workspace::Workspace;
use crate::{Error, FOLDER, Job, environment, interrupted, locked};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use wallaby_core::compat::{Rule, Rules};
use wallaby_core::ids::Digest;
use wallaby_core::seed::Seed;
use wallaby_core::unit::Metrics;
use wallaby_core::workload::ProgramKind;

const PROTOCOL: u32 = 1;

/// How long a worker that has closed its socket may take to exit.
const EXIT_WAIT: Duration = Duration::from_secs(10);

/// One unit for a worker.
struct WorkRequest<'a> {
    /// The setting that names the code: `class` or `worker`.
    kind: ProgramKind,
    /// `train`, `scores`, or for a class `complete`.
    action: &'a str,
    /// The rows have no targets, so only scores are of use.
    predicts: bool,
    /// The description of the data.
    data: Json,
    /// For shuffling and dropout.
    unit_seed: Seed,
    /// `None` for a new model, or if [`crate::Hosting::checkpoints`] has it.
    state: Option<&'a [u8]>,
    /// The partition, unless [`crate::Hosting::rows`] names its file.
    rows: &'a [u8],
    /// Whether to test first that saving and loading lose nothing.
    check: bool,
    /// Whether that test has shown that a model which stays loaded gives the same checkpoints.
    stays: bool,
    /// Receives rows done and rows in total.
    progress: &'a dyn Fn(usize, usize),
}

/// The result of a unit.
#[derive(Debug)]
struct WorkResult {
    /// What the worker has reported.
    metrics: Metrics,
    /// The scores or the checkpoint; empty if [`crate::Hosting::checkpoints`] has taken it.
    written: Option<Vec<u8>>,
    /// Whether the models of this code may stay loaded.
    stays: bool,
}

fn run(job: &Job<'_>, work: &WorkRequest<'_>) -> Result<WorkResult, Error> {
    let (result, warnings) = job.hosting.machine().confirming(
        job.hosting,
        || run_once(job, work),
        |result| Some(result.as_ref().err()?.clone().into_failure(None)),
        |result| match result {
            Err(Error::Failed(message)) => Some(message),
            _ => None,
        },
    );
    if let Some(store) = &job.hosting.checkpoints {
        warnings.into_iter().for_each(|warning| store.warn(warning));
    }
    result
}

/// Runs a unit on an idle worker or a new one.
fn run_once(job: &Job<'_>, work: &WorkRequest<'_>) -> Result<WorkResult, Error> {
    let hosting = job.hosting;
    let machine = job.hosting.machine();
    hosting.check_code()?;
    let key = (hosting.study(), job.code(work.kind).to_owned(), job.text(FOLDER).to_owned());
    machine.await_gpu(job)?;
    let avoided = machine.avoided(hosting);
    let idle = {
        let mut workers = locked(&machine.workers);
        let fitting = workers.iter().enumerate().filter(|(_, (_, other, worker))| {
            *other == key && !worker.lease.gpus.iter().any(|gpu| avoided.contains(gpu))
        });
        let best =
            fitting.filter_map(|(at, (.., worker))| Some((worker.affinity_rank(job)?, at))).min();
        best.map(|(_, at)| workers.remove(at))
    };
    let is_new = idle.is_none();
    let worker = idle.map_or_else(|| Worker::start(job, work.kind), |(.., worker)| Ok(worker));
    let worker = worker.inspect(|worker| machine.note_use(hosting, &worker.lease));
    let done = worker.and_then(|mut worker| Ok((worker.work(job, work)?, worker)));
    if is_new || done.is_err() {
        // It may have loaded the changed file.
        hosting.check_code()?;
    }
    let (result, worker) =
        done.or_else(|error| machine.check_terminating(SIGNAL_DELAY).and(Err(error)))?;
    // A function may have changed its globals, so each call gets a new process.
    if work.kind != ProgramKind::HoppingFunction {
        locked(&machine.workers).push((Instant::now(), key, worker));
    }
    Ok(result)
}

#[derive(Debug)]
pub(crate) struct Worker {
    process: Process,
    stream: BufReader<UnixStream>,
    /// The slot of its last unit.
    slot: u32,
    /// The trial and the checkpoint that it has in memory.
    loaded: Option<(u32, Digest)>,
    /// How long it took to become ready.
    pub(crate) startup: Duration,
    /// Dropped after the process.
    lease: Lease,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Response {
    Ready {
        protocol: u32,
    },
    Progress {
        done: usize,
        of: usize,
    },
    Done {
        metrics: BTreeMap<String, Json>,
        #[serde(default)]
        loaded: bool,
        #[serde(default)]
        stays: bool,
        #[serde(default)]
        warnings: Vec<String>,
    },
}

impl Worker {
    fn start(job: &Job<'_>, kind: ProgramKind) -> Result<Self, Error> {
        let lease = job.hosting.machine().lease(job)?;
        let began = Instant::now();
        let workspace = Workspace::for_worker(job.hosting)?;
        let (listener, path) = workspace.socket()?;
        let mut variables = environment::of_trial(job, &workspace, &lease);
        variables.insert("WALLABY_SOCKET".into(), path.into());
        if kind == ProgramKind::HoppingFunction {
            variables.insert("WALLABY_HOPS".into(), "1".into());
        }
        // The order of sums, and with it the result, depends on the number of threads.
        let code = job.code(kind);
        let threads = Some(1);
        let mut process = match kind {
            ProgramKind::Class | ProgramKind::HoppingFunction => {
                start_python(code, job, workspace, threads, variables)?
            }
            _ => Process::spawn(
                &["sh", "-c", code].map(Into::into),
                job,
                workspace,
                threads,
                variables,
            )?,
        };
        let stream = BufReader::new(process.accept(&listener, job)?);
        let (slot, startup) = (job.hosting.slot, Duration::ZERO);
        let mut worker = Self { process, stream, slot, loaded: None, startup, lease };
        match worker.receive(job)? {
            Response::Ready { protocol: PROTOCOL } => {
                worker.startup = began.elapsed();
                Ok(worker)
            }
            Response::Ready { protocol } => {
                Err(Error::Failed(format!("it uses protocol {protocol}, expected {PROTOCOL}")))
            }
            _ => Err(Error::Failed(format!(
                "expected {{\"protocol\": {PROTOCOL}}} as its first line"
            ))),
        }
    }

    fn has_loaded(&self, job: &Job<'_>) -> bool {
        let input = job.hosting.checkpoints.as_ref().and_then(|store| store.input());
        input.is_some_and(|input| self.loaded == Some((job.hosting.trial, input)))
    }

    /// Lower is better for this unit; `None` if another slot's trial is likely to return to it.
    fn affinity_rank(&self, job: &Job<'_>) -> Option<u8> {
        let choices = [self.has_loaded(job), self.slot == job.hosting.slot, self.loaded.is_none()];
        choices.iter().position(|fits| *fits).map(|at| at as u8)
    }

    fn work(&mut self, job: &Job<'_>, work: &WorkRequest<'_>) -> Result<WorkResult, Error> {
        self.process.output.log_to(job.hosting.log.as_deref());
        let request = self.request(job, work)?;
        let stream = self.stream.get_mut();
        let sent =
            stream.set_nonblocking(false).and_then(|()| stream.write_all(request.as_bytes()));
        sent.map_err(|_| self.disconnected())?;
        let (metrics, loaded, stays, warnings) = loop {
            match self.receive(job)? {
                Response::Progress { done, of } => (work.progress)(done, of),
                Response::Done { metrics, loaded, stays, warnings } => {
                    break (metrics, loaded, stays, warnings);
                }
                Response::Ready { .. } => return Err(interrupted("it restarted within a unit")),
            }
            job.send_heartbeat(false)?;
        };
        // Its last output belongs in this trial's log.
        self.process.poll(None, Duration::ZERO);
        let Numbers(metrics) = metrics.try_into().map_err(Error::Failed)?;
        if let Some((name, value)) = metrics.iter().find(|(_, value)| !value.is_finite()) {
            return Err(Error::Diverged(format!("{name} is {value}")));
        }
        let hosting = job.hosting;
        let output = self.process.workspace.open_output()?;
        self.process.workspace.clear();
        (self.slot, self.loaded) = (hosting.slot, None);
        for warning in warnings {
            self.process.output.log(format!("wallaby: {warning}\n").as_bytes());
            hosting.checkpoints.as_ref().inspect(|store| store.warn(warning));
        }
        let written =
            match (output, hosting.checkpoints.as_ref().filter(|_| work.action != "scores")) {
                (Some((file, bytes)), Some(store)) => {
                    let digest = with_heartbeats(job, || store.keep(file, bytes))?;
                    self.loaded = loaded.then_some((hosting.trial, digest));
                    Some(Vec::new())
                }
                (Some((file, bytes)), None) => {
                    let mut content = Vec::new();
                    file.take(bytes).read_to_end(&mut content).map_err(interrupted)?;
                    Some(content)
                }
                (None, _) => None,
            };
        Ok(WorkResult { metrics, written, stays })
    }

    fn request(&self, job: &Job<'_>, work: &WorkRequest<'_>) -> Result<String, Error> {
        let hosting = job.hosting;
        let workspace = &self.process.workspace;
        let loaded = self.has_loaded(job);
        let state = match hosting.checkpoints.as_ref().filter(|store| store.input().is_some()) {
            Some(_) if loaded => None,
            Some(store) => {
                let path = workspace.stage_input("state", |path| fs::write(path, []))?;
                Some(with_heartbeats(job, || store.restore(&path)).map(|()| path))
            }
            None => work
                .state
                .map(|state| workspace.stage_input("state", |path| fs::write(path, state))),
        };
        let spec = hosting.spec.as_ref();
        let companions = spec.and_then(|it| it.companions.as_deref()).unwrap_or_default();
        let stage = |label, shards: &[_]| workspace.stage_shards(label, shards, companions);
        let shards = hosting.shards.as_ref().map(|shards| stage("shard", shards)).transpose()?;
        let rows = match &hosting.rows {
            _ if shards.is_some() => None,
            Some(rows) if hosting.user.is_none() => {
                Some(std::path::absolute(rows).map_err(interrupted)?)
            }
            // Another user cannot read the blob store.
            Some(rows) => {
                Some(workspace.stage_input("rows", |path| fs::copy(rows, path).map(drop))?)
            }
            None => Some(workspace.stage_input("rows", |path| fs::write(path, work.rows))?),
        };
        let request = json!({
            "do": work.action,
            "config": job.hyperparameters(),
            "data": work.data,
            "trial": hosting.trial,
            "slot": hosting.slot,
            "trial_seed": seed_number(job.seed),
            "unit_seed": seed_number(work.unit_seed),
            "epoch": hosting.epoch,
            "epochs": hosting.epochs,
            "previous": hosting.history.as_ref().and_then(|history| history.metrics.as_ref()),
            "donor": job.donor(),
            "rows": rows,
            "shards": shards,
            "validation": stage("validation", &hosting.validation)?,
            "closes_epoch": hosting.closes_epoch,
            "complete_state": Rules::of_program(spec).has(Rule::CompleteState),
            "state": state.transpose()?,
            "loaded": loaded,
            "stays": work.stays,
            "next": workspace.output_path(),
            "check": work.check,
            "predict": work.predicts,
        });
        Ok(format!("{request}\n"))
    }

    fn receive(&mut self, job: &Job<'_>) -> Result<Response, Error> {
        self.stream.get_ref().set_nonblocking(true).map_err(interrupted)?;
        let mut line = Vec::new();
        loop {
            let remaining = MESSAGE_BYTES_MAX - line.len() as u64;
            match self.stream.by_ref().take(remaining).read_until(b'\n', &mut line) {
                Ok(_) if line.ends_with(b"\n") => break,
                Ok(count) if count as u64 == remaining => {
                    return Err(Error::Failed("its response exceeds 1 MiB".to_owned()));
                }
                Err(error)
                    if error.kind() == ErrorKind::WouldBlock && self.process.status.is_none() =>
                {
                    job.send_heartbeat(
                        self.process.poll(Some(self.stream.get_ref().as_fd()), POLL),
                    )?;
                }
                _ => return Err(self.disconnected()),
            }
        }
        serde_json::from_slice(&line).map_err(|error| {
            Error::Failed(format!(
                "invalid response ({error}): {}",
                String::from_utf8_lossy(&line).trim_end()
            ))
        })
    }

    fn disconnected(&mut self) -> Error {
        let since = Instant::now();
        while self.process.status.is_none() && since.elapsed() < EXIT_WAIT {
            self.process.poll(None, POLL);
        }
        self.process.status.map_or_else(
            || interrupted("it closed its connection"),
            |status| self.process.failure(status),
        )
    }
}

/// Runs `copy` while sending heartbeats: copying a large checkpoint is progress, not a stall.
fn with_heartbeats<T: Send>(
    job: &Job<'_>,
    copy: impl FnOnce() -> Result<T, Error> + Send,
) -> Result<T, Error> {
    let (done, result) = mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(move || done.send(copy()));
        loop {
            match result.recv_timeout(POLL) {
                Ok(result) => return result,
                Err(RecvTimeoutError::Timeout) => drop(job.send_heartbeat(true)),
                Err(error) => return Err(interrupted(error)),
            }
        }
    })
}
