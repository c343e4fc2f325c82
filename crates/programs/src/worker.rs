//! A process that runs unit after unit for a Python class, or for any program that speaks the
//! protocol of `docs/worker.md`: JSON lines over a socket, with checkpoints and scores in files.

mod request;
mod units;

pub(crate) use units::usable;
pub use units::{Rows, WorkerUnit, Workers};

use crate::channel::{MESSAGE_BYTES_MAX, Numbers};
use crate::fork_server::start_python;
use crate::hopping_folder::{self, StoredFolder};
use crate::machine::Lease;
use crate::process::{POLL, Process};
use crate::trial::SIGNAL_DELAY;
use crate::visit::{Next, Phase, Visit, Want};
use crate::workspace::Workspace;
use crate::{Error, FOLDER, Job, environment, interrupted, locked};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::cell::RefCell;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};
use wallaby_contract::Header;
use wallaby_core::ids::Digest;
use wallaby_core::seed::Seed;
use wallaby_core::unit::Metrics;
use wallaby_core::workload::ProgramKind;

const PROTOCOL: u32 = 1;

/// How long a worker that has closed its socket may take to exit.
const EXIT_WAIT: Duration = Duration::from_secs(10);

/// One unit for a worker.
struct WorkRequest<'a, 'v> {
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
    /// Whether a checkpoint of this code was seen to lose state. It then saves after every partition, so
    /// that it always loses the same.
    is_lossy: bool,
    /// Receives rows done and rows in total.
    progress: &'a dyn Fn(usize, usize),
    /// Set for a training unit of a study.
    visit: Option<&'a RefCell<Visit<'v>>>,
}

/// The result of a unit.
#[derive(Debug, Default)]
pub(crate) struct WorkResult {
    /// What the worker has reported.
    pub(crate) metrics: Metrics,
    /// The scores or the checkpoint; empty if [`crate::Hosting::checkpoints`] has taken it.
    written: Option<Vec<u8>>,
    /// Whether the models of this code may stay loaded.
    stays: bool,
    /// See [`WorkRequest::is_lossy`].
    is_lossy: bool,
    /// The model is still in memory.
    pub(crate) is_loaded: bool,
    /// What a function has saved.
    pub(crate) folder: Option<StoredFolder>,
    /// A function has left its loop over the shards.
    pub(crate) has_broken: bool,
}

impl WorkResult {
    pub(crate) fn of_folder(folder: StoredFolder) -> Self {
        Self { folder: Some(folder), ..Self::default() }
    }
}

fn run(job: &Job<'_>, work: &WorkRequest<'_, '_>) -> Result<WorkResult, Error> {
    job.hosting.machine().confirming_work(job.hosting, || run_once(job, work))
}

/// Runs a unit on an idle worker or a new one.
fn run_once(job: &Job<'_>, work: &WorkRequest<'_, '_>) -> Result<WorkResult, Error> {
    let hosting = job.hosting;
    let machine = job.hosting.machine();
    hosting.check_code()?;
    let key = (hosting.study(), job.code(work.kind).to_owned(), job.text(FOLDER).to_owned());
    work.visit.map(|visit| visit.borrow_mut().restart()).transpose()?;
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
    // A function waits inside its loop, so its process is of use to no other unit.
    let is_function = work.kind == ProgramKind::HoppingFunction;
    let idle = idle.filter(|(.., worker)| !is_function || worker.has_loaded(job));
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
    if !is_function || result.is_loaded {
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
    /// The state of the random generators with which a function is to start.
    generators: Json,
    /// The validation data of a function, once it has asked for it.
    validation: Option<Json>,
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
    Phase {
        phase: Phase,
    },
    /// It has trained on a partition.
    More {
        more: Want,
        metrics: Json,
    },
    /// A function waits for its folder to be stored.
    Saved {
        saved: Box<Header>,
        generators: Json,
    },
    /// A function asks for the validation data.
    Validation {
        #[serde(rename = "validation")]
        _asked: bool,
    },
    /// A class wants to start its unit over, from the checkpoint.
    Again {
        #[serde(rename = "again")]
        _asked: bool,
    },
    Done(Done),
}

#[derive(Deserialize)]
struct Done {
    metrics: Json,
    #[serde(default)]
    loaded: bool,
    #[serde(default)]
    stays: bool,
    #[serde(default)]
    is_lossy: bool,
    #[serde(default)]
    has_broken: bool,
    #[serde(default)]
    warnings: Vec<String>,
}

fn finite(metrics: Json) -> Result<Metrics, Error> {
    let Numbers(metrics) =
        Numbers::deserialize(metrics).map_err(|error| Error::Failed(error.to_string()))?;
    match metrics.iter().find(|(_, value)| !value.is_finite()) {
        Some((name, value)) => Err(Error::Diverged(format!("{name} is {value}"))),
        None => Ok(metrics),
    }
}

impl Worker {
    fn start(job: &Job<'_>, kind: ProgramKind) -> Result<Self, Error> {
        let lease = job.hosting.machine().lease(job)?;
        let began = Instant::now();
        let mut workspace = Workspace::for_worker(job.hosting)?;
        let (listener, path) = workspace.socket()?;
        let mut variables = environment::of_trial(job, &workspace, &lease);
        variables.insert("WALLABY_SOCKET".into(), path.into());
        let hopping = (kind == ProgramKind::HoppingFunction).then_some(&lease);
        let mut generators = Json::Null;
        if hopping.is_some() {
            generators = hopping_folder::restore(job, &mut workspace)?;
            variables.insert("WALLABY_HOPS".into(), "1".into());
        }
        // The order of sums, and with it the result, depends on the number of threads.
        let code = job.code(kind);
        let threads = Some(1);
        let mut process = match kind {
            ProgramKind::Class | ProgramKind::HoppingFunction => {
                start_python(code, job, workspace, threads, variables, hopping)?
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
        let mut worker = Self {
            process,
            stream,
            slot,
            loaded: None,
            startup,
            generators,
            validation: None,
            lease,
        };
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

    fn work(&mut self, job: &Job<'_>, work: &WorkRequest<'_, '_>) -> Result<WorkResult, Error> {
        self.process.output.log_to(job.hosting.log.as_deref());
        let request = self.request(job, work)?;
        self.send(&request)?;
        let enter = |phase| work.visit.map(|visit| visit.borrow_mut().enter(phase));
        // A program that does not say what it is doing counts as training.
        enter(if work.kind == ProgramKind::Worker { Phase::Training } else { Phase::Loading });
        let mut folder = None;
        let done = loop {
            match (self.receive(job)?, work.visit) {
                (Response::Progress { done, of }, _) => (work.progress)(done, of),
                (Response::Phase { phase }, _) => drop(enter(phase)),
                (Response::Done(done), _) => break done,
                (Response::Ready { .. }, _) => {
                    return Err(interrupted("it restarted within a unit"));
                }
                (Response::Again { .. }, visit) => {
                    visit.map(|visit| visit.borrow_mut().restart()).transpose()?;
                    self.process.workspace.clear(None);
                    self.loaded = None;
                    let request = self.request(job, work)?;
                    self.send(&request)?;
                }
                (question, Some(visit)) => {
                    let answer =
                        self.answer(job, question, &mut visit.borrow_mut(), &mut folder)?;
                    self.send(&answer)?;
                }
                (_, None) => {
                    return Err(Error::Failed(
                        "it asked for data outside a training unit".to_owned(),
                    ));
                }
            }
            job.send_heartbeat(false)?;
        };
        enter(Phase::Saving);
        // Its last output belongs in this trial's log.
        self.process.poll(None, Duration::ZERO);
        let metrics = finite(done.metrics)?;
        let hosting = job.hosting;
        let output = self.process.workspace.open_output()?;
        self.process.workspace.clear(Some(request::VALIDATION));
        for warning in done.warnings {
            self.process.output.log(format!("wallaby: {warning}\n").as_bytes());
            hosting.checkpoints.as_ref().inspect(|store| store.warn(warning));
        }
        let store = hosting.checkpoints.as_ref().filter(|_| work.action != "scores");
        let written = match (output, store) {
            (Some((file, bytes)), Some(store)) => {
                with_heartbeats(job, || store.keep(file, bytes))?;
                Some(Vec::new())
            }
            (Some((file, bytes)), None) => {
                let mut content = Vec::new();
                file.take(bytes).read_to_end(&mut content).map_err(interrupted)?;
                Some(content)
            }
            (None, _) => folder.as_ref().map(|_| Vec::new()),
        };
        let kept = store.and_then(|store| store.kept()).filter(|_| done.loaded);
        (self.slot, self.loaded) = (hosting.slot, kept.map(|(digest, _)| (hosting.trial, digest)));
        let Done { stays, is_lossy, has_broken, .. } = done;
        let is_loaded = self.loaded.is_some();
        Ok(WorkResult { metrics, written, stays, is_lossy, is_loaded, folder, has_broken })
    }

    /// Answers what a worker asks within a training unit.
    fn answer(
        &mut self,
        job: &Job<'_>,
        question: Response,
        visit: &mut Visit<'_>,
        folder: &mut Option<StoredFolder>,
    ) -> Result<Json, Error> {
        let workspace = &self.process.workspace;
        match question {
            Response::More { more, metrics } => {
                visit.note_pass(finite(metrics)?);
                job.send_heartbeat(true)?;
                let next = visit.advance(more)?;
                if visit.is_cut() || visit.current().hosting.closes_epoch {
                    job.hosting.checkpoints.as_ref().inspect(|store| store.make_durable());
                }
                if next != Next::Train {
                    return Ok(
                        json!({ "stop": if next == Next::Save { "save" } else { "leave" } }),
                    );
                }
                if !visit.holds_earlier() {
                    workspace.clear(Some(request::VALIDATION));
                }
                request::of_stop(workspace, visit)
            }
            Response::Saved { saved, generators } => {
                if saved.reports >= job.hosting.epoch {
                    job.hosting.checkpoints.as_ref().inspect(|store| store.make_durable());
                }
                let content = (*saved, generators);
                *folder = Some(hopping_folder::store(job, workspace, content)?);
                Ok(json!({}))
            }
            _ => {
                let files = visit.validation()?;
                if self.validation.is_none() {
                    let paths = workspace.stage_shards(request::VALIDATION, &files, job.hosting)?;
                    self.validation = Some(json!(paths));
                }
                Ok(json!({ "validation": self.validation }))
            }
        }
    }

    fn send(&mut self, message: &Json) -> Result<(), Error> {
        let (stream, line) = (self.stream.get_mut(), format!("{message}\n"));
        let sent = stream.set_nonblocking(false).and_then(|()| stream.write_all(line.as_bytes()));
        sent.map_err(|_| self.disconnected())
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
