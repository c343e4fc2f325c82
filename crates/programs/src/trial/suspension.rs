//! Suspends the process of a paused trial, and continues it when the trial is promoted.

use super::TrialProcess;
use crate::process::procfs;
use crate::{Error, Job};
use std::time::{Duration, Instant};
use wallaby_core::unit::{Discard, Failure};

/// How long a program may run on to release a file lock, such as that of a tracker's database.
const UNLOCKING_MAX: Duration = Duration::from_secs(1);

const CONFLICT: &str = "the program lacked GPU memory, a lock or a port that suspended trials held, so those \
    were ended and it started over";

/// Words of the errors that a suspended process can cause in another.
const MEMORY_ERRORS: [&str; 4] = ["out of memory", "outofmemory", "alloc failed", "exhausted"];
const LOCK_ERRORS: [&str; 3] = ["locked", " lock", "temporarily unavailable"];
const PORT_ERRORS: [&str; 2] = ["already in use", "eaddrinuse"];

/// What a suspended process holds, and how good its trial is.
#[derive(Debug, Clone)]
pub(crate) struct Footprint {
    /// Its share of the host's memory.
    pub(crate) bytes: u64,
    /// The GPUs on which it may hold memory.
    pub(crate) gpus: Vec<usize>,
    pub(crate) epochs: u32,
    /// Its last objective; lower is better.
    pub(crate) cost: f64,
    /// It holds a shared lock, which keeps out writers.
    has_lock: bool,
    /// It listens on a port that it has probably not chosen itself.
    has_port: bool,
    members: Vec<u32>,
}

impl Footprint {
    pub(crate) fn holds_only_host_memory(&self) -> bool {
        self.gpus.is_empty() && !self.has_lock && !self.has_port
    }

    /// Whether all its processes still exist.
    pub(crate) fn is_alive(&self) -> bool {
        !self.members.iter().any(|id| procfs::has_exited(*id))
    }
}

fn start_over(reason: String) -> Error {
    Error::Storage(Failure::SaveDiscarded(Discard::All, reason))
}

/// The suspended process of a unit's trial, with its resources. `None` if a new process is to continue.
pub(super) fn wake(job: &Job<'_>) -> Result<Option<TrialProcess>, Error> {
    let machine = job.hosting.machine();
    let reason = match machine.take_suspended(job.hosting) {
        Some(Ok(mut trial)) => {
            trial.lease = machine.lease_again(job, &trial.lease)?;
            trial.process.set_expendable(false);
            return Ok(Some(trial));
        }
        Some(Err(lost)) if lost.resumes_exactly && job.resumes() => return Ok(None),
        Some(Err(lost)) => lost.reason,
        None => "it could not continue on its node".to_owned(),
    };
    match job.has(|it| it.needs_its_process) {
        false => Ok(None),
        true => Err(start_over(format!(
            "a paused trial could not stay suspended, since {reason}, so it started over; if the program \
             continues exactly from its own save, set model.resumes = \"latest\""
        ))),
    }
}

impl TrialProcess {
    pub(crate) fn owner(&self) -> (u64, u32) {
        self.owner
    }

    /// Whether one of our callbacks saves its training, and has found nothing to warn of.
    pub(crate) fn resumes_exactly(&self) -> bool {
        self.is_exact == Some(true)
    }

    /// Stops all its processes, and returns its resources to the machine.
    ///
    /// # Errors
    /// Why it would harm itself or other trials if it stayed suspended.
    pub(crate) fn suspend(&mut self) -> Result<Footprint, String> {
        if cfg!(not(target_os = "linux")) && self.process.status.is_none() {
            return Err("this system does not show what its processes hold".to_owned());
        }
        let began = Instant::now();
        let mut members = self.process.freeze();
        while self.process.holds_lock(&members, "WRITE") {
            if self.blocked.is_some() || began.elapsed() > UNLOCKING_MAX {
                return Err("it holds a file lock that other trials may need".to_owned());
            }
            self.resume();
            self.read_output(Duration::from_millis(5)).map_err(|error| error.to_string())?;
            members = self.process.freeze();
        }
        if !members.is_empty() && self.has_ranks() {
            return Err("the collectives of its ranks would time out".to_owned());
        }
        if let Some(port) = procfs::listening_ports(&members).find(|it| !procfs::is_ephemeral(*it))
        {
            return Err(format!("it listens on port {port}, which other trials may need"));
        }
        let uses_gpu = members.iter().any(|id| procfs::has_gpu_open(*id));
        if uses_gpu && self.lease.gpus.is_empty() {
            return Err("it uses a GPU that Wallaby has not assigned to it".to_owned());
        }
        self.process.set_expendable(true);
        self.lease.release();
        Ok(Footprint {
            bytes: members.iter().map(|id| procfs::proportional_bytes(*id)).sum(),
            gpus: if uses_gpu { self.lease.gpus.clone() } else { Vec::new() },
            epochs: self.stored_epochs,
            cost: self.cost,
            has_lock: self.process.holds_lock(&members, "READ"),
            has_port: procfs::listening_ports(&members).next().is_some(),
            members,
        })
    }

    /// Suspended trials must not make one fail that would succeed alone.
    pub(super) fn excuse_conflict(&self, job: &Job<'_>, error: Error) -> Error {
        let Error::Failed(reason) = &error else { return error };
        let text = reason.to_lowercase().replace('_', " ");
        let mentions = |errors: &[&str]| errors.iter().any(|words| text.contains(words));
        let is_rival = |other: &Footprint| {
            mentions(&MEMORY_ERRORS) && other.gpus.iter().any(|it| self.lease.gpus.contains(it))
                || mentions(&LOCK_ERRORS) && other.has_lock
                || mentions(&PORT_ERRORS) && other.has_port
        };
        match job.hosting.machine().end_rivals(is_rival) {
            true => start_over(CONFLICT.to_owned()),
            false => error,
        }
    }

    /// Ends a process that waits between two units. Python unwinds first, unless it handles SIGTERM itself.
    pub(crate) fn end(mut self) {
        self.process.unwind(|| drop((self.blocked.take(), self.listener.accept())));
        // What it has saved meanwhile is not for a later process.
        self.terminating = None;
    }
}
