//! A node's resources, and the processes that wait there between units. The scheduler decides how
//! many trials fit; this decides which GPUs each gets, and does not reassign one until its last
//! user has exited.

mod suspended;

use crate::fork_server::ForkServer;
use crate::gpu_health::{GpuHealth, Verdict};
use crate::private_directory::SharedProject;
use crate::trial::TrialProcess;
use crate::worker::Worker;
use crate::{Error, Hosting, Job, locked};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, LazyLock, Mutex, Weak};
use std::thread::sleep;
use std::time::{Duration, Instant};
use suspended::Suspended;
use wallaby_core::resources::{Capacity, Request, WHOLE_GPU};
use wallaby_core::unit::Failure;
use wallaby_util::gpus::Gpus;

const POLL: Duration = Duration::from_millis(20);

const GPU_WAIT: Duration = Duration::from_millis(300);

/// Some code, and the GPUs that its imports see.
type ImportKey = (CodeKey, Vec<usize>);

/// Bounds on the time after which an idle worker exits.
const WORKER_IDLE_MIN: Duration = Duration::from_secs(10);
const WORKER_IDLE_MAX: Duration = Duration::from_secs(120);

/// A trial that has waited this long for a policy gives way to one that lacks resources. Otherwise
/// two studies with fragmented GPU shares could wait for each other.
const RESIDENT_IDLE: Duration = Duration::from_secs(30);

/// A trial with several ranks is parked after waiting this long for a policy. NCCL aborts the other
/// ranks' collective after ten minutes, and they keep their GPUs busy meanwhile.
const RANKS_IDLE: Duration = Duration::from_secs(240);

/// The study, the code and its folder: processes with the same key are interchangeable.
pub(crate) type CodeKey = (u64, String, String);

/// A node's resources for users' programs, and its idle processes.
#[derive(Debug)]
pub struct Machine {
    gpus: Gpus,
    capacity: Capacity,
    usage: Arc<Mutex<Usage>>,
    terminating: Arc<AtomicBool>,
    /// By study.
    health: Mutex<BTreeMap<u64, GpuHealth>>,
    /// The studies whose programs handle SIGTERM, but were seen not to save on it.
    pub(crate) without_last_save: Mutex<BTreeSet<u64>>,
    pub(crate) residents: Mutex<BTreeMap<u32, (Instant, TrialProcess)>>,
    suspended: Suspended,
    pub(crate) workers: Mutex<Vec<(Instant, CodeKey, Worker)>>,
    pub(crate) fork_servers: Mutex<BTreeMap<ImportKey, Arc<ForkServer>>>,
    /// By study and working directory.
    pub(crate) projects: Mutex<BTreeMap<(u64, PathBuf), Arc<SharedProject>>>,
}

#[derive(Debug, Default)]
struct Usage {
    milligpus: Vec<u32>,
    requests: Vec<Request>,
    /// The longest grace period granted.
    grace: Duration,
    /// How many processes may save on SIGTERM.
    savers: u32,
    /// When a trial last found no GPU that it may use.
    last_wait: Option<Instant>,
}

/// Resources that are returned on drop.
#[derive(Debug)]
pub(crate) struct Lease {
    usage: Arc<Mutex<Usage>>,
    request: Request,
    share: u32,
    is_saver: bool,
    is_released: bool,
    since: Instant,
    pub(crate) gpus: Vec<usize>,
    pub(crate) variables: Vec<(&'static str, String)>,
}

impl Lease {
    pub(crate) fn is_share(&self) -> bool {
        !self.gpus.is_empty() && self.share < WHOLE_GPU
    }

    /// Returns the resources before it is dropped.
    pub(crate) fn release(&mut self) {
        if std::mem::replace(&mut self.is_released, true) {
            return;
        }
        let mut usage = locked(&self.usage);
        usage.savers -= u32::from(self.is_saver);
        for gpu in &self.gpus {
            usage.milligpus[*gpu] -= self.share;
        }
        if let Some(at) = usage.requests.iter().position(|request| *request == self.request) {
            usage.requests.swap_remove(at);
        }
    }
}

impl Drop for Lease {
    fn drop(&mut self) {
        self.release();
    }
}

impl Machine {
    /// With `memory` bytes for programs; see [`Capacity::new`] for `slots`.
    pub fn new(gpus: Gpus, memory: u64, slots: Option<u32>) -> Arc<Self> {
        Self::with_cpus(None, gpus, memory, slots)
    }

    /// The same with a given number of cores.
    pub fn with_cpus(cpus: Option<u32>, gpus: Gpus, memory: u64, slots: Option<u32>) -> Arc<Self> {
        let all = || std::thread::available_parallelism().map_or(1, |cores| cores.get() as u32);
        let cpus = cpus.unwrap_or_else(all);
        let usage = Usage { milligpus: vec![0; gpus.ids.len()], ..Usage::default() };
        let machine = Arc::new(Self {
            capacity: Capacity::new(gpus.ids.len() as u32, cpus, memory, slots),
            gpus,
            usage: Arc::new(Mutex::new(usage)),
            terminating: Arc::default(),
            health: Mutex::default(),
            residents: Mutex::default(),
            suspended: Suspended::default(),
            without_last_save: Mutex::default(),
            workers: Mutex::default(),
            fork_servers: Mutex::default(),
            projects: Mutex::default(),
        });
        let weak = Arc::downgrade(&machine);
        std::thread::spawn(move || reap_idle(&weak));
        machine
    }

    pub(crate) fn fallback() -> &'static Arc<Self> {
        static MACHINE: LazyLock<Arc<Machine>> =
            LazyLock::new(|| Machine::new(Gpus::default(), u64::MAX, None));
        &MACHINE
    }

    /// Its total resources.
    pub fn capacity(&self) -> Capacity {
        self.capacity
    }

    /// See [`Gpus::models`].
    pub fn gpu_models(&self) -> Vec<String> {
        self.gpus.models()
    }

    /// To be set by the SIGTERM handler. From then on no exit of a trial counts.
    pub fn termination_flag(&self) -> Arc<AtomicBool> {
        Arc::clone(&self.terminating)
    }

    /// Fails if SIGTERM has come, or comes within `wait`: a job's processes are signalled one by one.
    pub(crate) fn check_terminating(&self, wait: Duration) -> Result<(), Error> {
        if !self.terminating.load(SeqCst) {
            sleep(wait);
        }
        if self.terminating.load(SeqCst) { Err(Error::Stopped) } else { Ok(()) }
    }

    /// How long a running program may take to save after SIGTERM; `None` if no such save would count.
    pub fn grace_for_saves(&self) -> Option<Duration> {
        let usage = locked(&self.usage);
        (usage.savers > 0).then_some(usage.grace)
    }

    /// Whether the process of this unit's trial waits in its slot.
    pub(crate) fn has_resident(&self, hosting: &Hosting) -> bool {
        locked(&self.residents)
            .get(&hosting.slot)
            .is_some_and(|(_, process)| process.belongs_to(hosting))
    }

    /// Terminates the process that waits in a slot, and waits until it is gone.
    pub fn vacate(&self, slot: u32) {
        let resident = locked(&self.residents).remove(&slot);
        // On a node that is terminating, a process leaves its folder for the next.
        if let Some((_, process)) = resident.filter(|_| !self.terminating.load(SeqCst)) {
            process.end();
        }
    }

    /// Terminates all processes, and waits out their grace period.
    pub fn shut_down(&self) {
        self.terminating.store(true, SeqCst);
        let deadline = Instant::now() + locked(&self.usage).grace + Duration::from_secs(2);
        let is_busy = || self.suspended.end_all() || !locked(&self.usage).requests.is_empty();
        while is_busy() && Instant::now() < deadline {
            for resident in std::mem::take(&mut *locked(&self.residents)) {
                std::thread::spawn(move || drop(resident));
            }
            locked(&self.workers).clear();
            sleep(POLL);
        }
        locked(&self.fork_servers).clear();
    }

    /// The GPUs that this unit must stay off.
    pub(crate) fn avoided(&self, hosting: &Hosting) -> BTreeSet<usize> {
        let needed = self.capacity.milligpus(&hosting.request()).div_ceil(WHOLE_GPU).max(1);
        let spare = self.gpus.ids.len().saturating_sub(needed as usize);
        let all = locked(&self.health);
        all.get(&hosting.study()).map(|it| it.avoided(hosting.trial, spare)).unwrap_or_default()
    }

    /// A unit runs with this lease.
    pub(crate) fn note_use(&self, hosting: &Hosting, lease: &Lease) {
        if (1..self.gpus.ids.len()).contains(&lease.gpus.len()) {
            let mut all = locked(&self.health);
            all.entry(hosting.study()).or_default().note_use(
                hosting.trial,
                &lease.gpus,
                lease.since,
            );
        }
    }

    /// Runs a unit, and again on other GPUs if its failure may be theirs. Also returns warnings.
    /// The last GPU may be the faulty one, so the `message` of an error also gets the earlier ones.
    pub(crate) fn confirming<T>(
        &self,
        hosting: &Hosting,
        run: impl Fn() -> T,
        failure: impl Fn(&T) -> Option<Failure>,
        message: impl Fn(&mut T) -> Option<&mut String>,
    ) -> (T, Vec<String>) {
        let mut earlier: Vec<String> = Vec::new();
        loop {
            let mut result = run();
            let judge =
                |it: &mut GpuHealth| it.judge(hosting, failure(&result).as_ref(), &self.gpus.ids);
            match locked(&self.health).get_mut(&hosting.study()).map(judge) {
                Some(Verdict::Confirm) => earlier.extend(message(&mut result).cloned()),
                Some(Verdict::Final(warnings)) => {
                    for error in &earlier {
                        if let Some(last) = message(&mut result).filter(|it| !it.contains(error)) {
                            *last = format!("{last}; on another GPU: {error}");
                        }
                    }
                    return (result, warnings);
                }
                None => return (result, Vec::new()),
            }
        }
    }

    /// [`Self::confirming`] for a unit with a store of checkpoints, which gets the warnings.
    pub(crate) fn confirming_work<T>(
        &self,
        hosting: &Hosting,
        run: impl Fn() -> Result<T, Error>,
    ) -> Result<T, Error> {
        let (result, warnings) = self.confirming(
            hosting,
            run,
            |result| Some(result.as_ref().err()?.clone().into_failure(None)),
            |result| match result {
                Err(Error::Failed(message)) => Some(message),
                _ => None,
            },
        );
        if let Some(store) = &hosting.checkpoints {
            warnings.into_iter().for_each(|warning| store.warn(warning));
        }
        result
    }

    /// While a GPU is left out, there are more units than GPUs. One that finds none soon goes back to
    /// the leader, so that it may run elsewhere, and its wait does not count as its time.
    pub(crate) fn await_gpu(&self, job: &Job<'_>) -> Result<(), Error> {
        let began = Instant::now();
        self.give_way();
        while !self.avoided(job.hosting).is_empty()
            && locked(&self.workers).is_empty()
            && self.try_lease(job.hosting, None).is_none()
        {
            if began.elapsed() > GPU_WAIT {
                return Err(Error::Stopped);
            }
            self.wait_a_moment(job)?;
        }
        Ok(())
    }

    /// Lets a unit that waits for a GPU go first.
    fn give_way(&self) {
        if locked(&self.usage).last_wait.is_some_and(|at| at.elapsed() < 5 * POLL) {
            sleep(2 * POLL);
        }
    }

    fn wait_a_moment(&self, job: &Job<'_>) -> Result<(), Error> {
        let is_idle = |_: &u32, resident: &mut (Instant, _)| resident.0.elapsed() > RESIDENT_IDLE;
        let idle = locked(&self.residents).extract_if(.., is_idle).next();
        drop(idle);
        self.reclaim(false);
        self.check_terminating(POLL)?;
        job.send_heartbeat(true)
    }

    /// Waits for the resources of one trial.
    pub(crate) fn lease(&self, job: &Job<'_>) -> Result<Lease, Error> {
        self.reclaim(true);
        self.lease_on(job, None)
    }

    /// The same for a suspended process, which needs the GPUs that it had.
    pub(crate) fn lease_again(&self, job: &Job<'_>, before: &Lease) -> Result<Lease, Error> {
        self.lease_on(job, Some(&before.gpus))
    }

    fn lease_on(&self, job: &Job<'_>, only: Option<&[usize]>) -> Result<Lease, Error> {
        loop {
            self.check_terminating(Duration::ZERO)?;
            if let Some(mut lease) = self.try_lease(job.hosting, only) {
                lease.is_saver = job.resumes_latest();
                locked(&self.usage).savers += u32::from(lease.is_saver);
                self.note_use(job.hosting, &lease);
                return Ok(lease);
            }
            if locked(&self.workers).pop().is_none() {
                // Another unit has been faster.
                if only.is_none() && !self.avoided(job.hosting).is_empty() {
                    self.await_gpu(job)?;
                    continue;
                }
                self.wait_a_moment(job)?;
            }
        }
    }

    fn try_lease(&self, hosting: &Hosting, only: Option<&[usize]>) -> Option<Lease> {
        let avoided = match only {
            Some(own) => (0..self.gpus.ids.len()).filter(|gpu| !own.contains(gpu)).collect(),
            None => self.avoided(hosting),
        };
        let mut usage = locked(&self.usage);
        let mut request = hosting.request();
        // Only `predict` and `verify` run on a machine that is too small. They use what is
        // available.
        if self.capacity.fits(&request, &[]) == 0 {
            request = Request::default();
        }
        let milligpus = self.capacity.milligpus(&request);
        let count = milligpus.div_ceil(WHOLE_GPU) as usize;
        let share = milligpus.min(WHOLE_GPU);
        // Least loaded first; ties go to the GPUs that correspond to the slot.
        let all = usage.milligpus.len();
        let mut gpus: Vec<usize> =
            (0..all).map(|at| (hosting.slot as usize * count + at) % all).collect();
        gpus.retain(|gpu| usage.milligpus[*gpu] + share <= WHOLE_GPU && !avoided.contains(gpu));
        gpus.sort_by_key(|gpu| usage.milligpus[*gpu]);
        if gpus.len() < count || self.capacity.fits(&request, &usage.requests) == 0 {
            usage.last_wait = (!avoided.is_empty()).then(Instant::now).or(usage.last_wait);
            return None;
        }
        gpus.truncate(count);
        for gpu in gpus.iter() {
            usage.milligpus[*gpu] += share;
        }
        usage.requests.push(request);
        usage.grace = usage.grace.max(hosting.grace());
        let variables = self.gpus.variables(&gpus);
        Some(Lease {
            usage: Arc::clone(&self.usage),
            request,
            share,
            is_saver: false,
            is_released: false,
            since: Instant::now(),
            gpus,
            variables,
        })
    }
}

/// How long an idle worker is kept. One that is slow to start, as with PyTorch, must outlast the gaps
/// that a lost node leaves in the schedule.
fn idle_limit(startup: Duration) -> Duration {
    (20 * startup).clamp(WORKER_IDLE_MIN, WORKER_IDLE_MAX)
}

fn reap_idle(machine: &Weak<Machine>) {
    loop {
        sleep(Duration::from_secs(1));
        let Some(machine) = machine.upgrade() else { return };
        locked(&machine.workers)
            .retain(|(since, _, worker)| since.elapsed() < idle_limit(worker.startup));
        locked(&machine.fork_servers)
            .retain(|_, server| server.is_needed(Arc::strong_count(server) > 1));
        let is_overdue = |_: &u32, (since, trial): &mut (Instant, TrialProcess)| {
            since.elapsed() > RANKS_IDLE && trial.has_ranks()
        };
        for parked in locked(&machine.residents).extract_if(.., is_overdue) {
            std::thread::spawn(move || drop(parked));
        }
        machine.reclaim(false);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::program::ProgramSpec;

    #[test]
    fn a_worker_that_is_slow_to_start_is_kept_longer() {
        let limits = [100, 3_000, 60_000].map(|millis| idle_limit(Duration::from_millis(millis)));
        assert_eq!(limits.map(|limit| limit.as_secs()), [10, 60, 120]);
    }

    #[test]
    fn a_gpu_is_never_oversubscribed() {
        let machine = Machine::new(Gpus { ids: vec!["4".into(), "7".into()], source: "" }, 0, None);
        let lease = |milligpus| {
            let resources = Request { milligpus, ..Request::default() };
            let spec = Some(ProgramSpec { resources, ..ProgramSpec::default() });
            machine.try_lease(&Hosting { spec, ..Hosting::default() }, None)
        };
        let held = [None, Some(500), Some(500), Some(0)].map(|milligpus| lease(milligpus).unwrap());
        assert_eq!(held.each_ref().map(|lease| lease.variables[0].1.as_str()), ["4", "7", "7", ""]);
        assert!(lease(Some(500)).is_none());
        drop(held);
        assert_eq!(lease(Some(2000)).unwrap().variables[0].1, "4,7");
    }
}
