//! Suspends the process of a paused trial, and continues it when the trial is promoted.

use super::TrialProcess;
use crate::process::procfs;
use crate::{Error, Job};
use std::time::{Duration, Instant};
use wallaby_core::unit::{Discard, Failure};

/// How long a program may run on to release a file lock, such as that of a tracker's database.
const UNLOCKING_MAX: Duration = Duration::from_secs(1);

const OUT_OF_MEMORY: &str = "the program ran out of GPU memory beside suspended trials, so those were ended \
    and it started over";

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
    members: Vec<u32>,
}

impl Footprint {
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
        let began = Instant::now();
        let mut members = self.process.freeze();
        while self.process.holds_lock(&members) {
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
        self.process.set_expendable(true);
        self.lease.release();
        let uses_gpu = members.iter().any(|id| procfs::has_gpu_open(*id));
        Ok(Footprint {
            bytes: members.iter().map(|id| procfs::proportional_bytes(*id)).sum(),
            gpus: if uses_gpu { self.lease.gpus.clone() } else { Vec::new() },
            epochs: self.stored_epochs,
            cost: self.cost,
            members,
        })
    }

    /// Suspended trials must not make one fail that fits on its GPU alone.
    pub(super) fn excuse_lack_of_memory(&self, job: &Job<'_>, error: Error) -> Error {
        let is_lack = |reason: &str| {
            let reason = reason.to_lowercase().replace('_', " ");
            ["out of memory", "outofmemory", "alloc failed", "exhausted"]
                .iter()
                .any(|words| reason.contains(words))
        };
        let is_excused = matches!(&error, Error::Failed(reason) if is_lack(reason))
            && job.hosting.machine().clear_gpus(&self.lease.gpus);
        if is_excused { start_over(OUT_OF_MEMORY.to_owned()) } else { error }
    }

    /// Ends a process that waits between two units. Python unwinds first, unless it handles SIGTERM itself.
    pub(crate) fn end(mut self) {
        self.process.unwind(|| drop((self.blocked.take(), self.listener.accept())));
        // What it has saved meanwhile is not for a later process.
        self.terminating = None;
    }
}
