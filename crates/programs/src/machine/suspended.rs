//! The processes of trials that a policy has paused. They hold memory and nothing else. Running trials come
//! first, so the worst suspended ones are ended when memory is short.

use super::Machine;
use crate::trial::{Footprint, TrialProcess};
use crate::{Error, Hosting, Job, locked};
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use sysinfo::{ProcessRefreshKind, ProcessesToUpdate, System};

/// Each has about ten open files in this process.
const SUSPENDED_MAX: usize = 256;

/// This share of the host's memory stays available, and at least twice what the largest one holds.
const HOST_RESERVE: f64 = 0.1;

/// This share of a GPU's memory stays free for the next trial.
const GPU_RESERVE: f64 = 0.5;

/// A new trial that has waited this long for leaving ones goes back to the leader, so that its wait is not its time.
const LEAVING_WAIT: Duration = Duration::from_millis(500);

const HOST_IS_SHORT: &str = "the running trials needed its memory";
const GPU_IS_SHORT: &str = "the running trials needed its GPU memory";

/// The study and the trial.
type Owner = (u64, u32);

#[derive(Debug)]
enum State {
    /// It has left its slot, and still has its resources.
    Leaving(Box<TrialProcess>),
    Suspended(Box<TrialProcess>, Footprint),
    Lost(Lost),
}

/// What is known of a process that could not stay suspended.
#[derive(Debug, Clone)]
pub(crate) struct Lost {
    pub(crate) reason: String,
    /// It has said that a new process continues exactly.
    pub(crate) resumes_exactly: bool,
}

/// An entry is locked for as long as its process is examined or ended. It is `None` once it has been taken.
type Entry = Arc<Mutex<Option<State>>>;

#[derive(Debug, Default)]
pub(super) struct Suspended {
    /// Locked only briefly, since the Supervisor uses it.
    entries: Mutex<BTreeMap<Owner, Entry>>,
    /// Held by the thread that reclaims memory, so that two do not end processes for the same shortage.
    review: Mutex<()>,
    /// How many are about to be suspended or to end, and may still hold what a new trial needs.
    leaving: Arc<AtomicUsize>,
    /// How many are being ended in the background.
    ending: Arc<AtomicUsize>,
}

/// Counts until it is dropped.
struct Count(Arc<AtomicUsize>);

impl Count {
    fn raise(counter: &Arc<AtomicUsize>) -> Self {
        counter.fetch_add(1, SeqCst);
        Self(Arc::clone(counter))
    }
}

impl Drop for Count {
    fn drop(&mut self) {
        self.0.fetch_sub(1, SeqCst);
    }
}

impl Suspended {
    fn entries(&self) -> Vec<Entry> {
        locked(&self.entries).values().cloned().collect()
    }

    /// Those that are suspended, worst first.
    fn ranked(&self) -> Vec<(Entry, Footprint)> {
        let footprint = |entry: Entry| match &*locked(&Arc::clone(&entry)) {
            Some(State::Suspended(_, footprint)) => Some((entry, footprint.clone())),
            _ => None,
        };
        let mut all: Vec<_> = self.entries().into_iter().filter_map(footprint).collect();
        all.sort_by(|(_, a), (_, b)| a.epochs.cmp(&b.epochs).then(b.cost.total_cmp(&a.cost)));
        all
    }

    fn end_in_background(&self, entry: Entry, end: fn(TrialProcess)) {
        let (leaving, ending) = (Count::raise(&self.leaving), Count::raise(&self.ending));
        std::thread::spawn(move || {
            let _ending = ending;
            match locked(&entry).take() {
                Some(State::Suspended(process, footprint))
                    if footprint.holds_only_host_memory() =>
                {
                    drop(leaving);
                    end(*process);
                }
                Some(State::Leaving(process) | State::Suspended(process, _)) => end(*process),
                _ => {}
            }
        });
    }

    /// Starts to terminate all of them, as a node does with its other processes. Returns whether any is left.
    pub(super) fn end_all(&self) -> bool {
        for entry in std::mem::take(&mut *locked(&self.entries)).into_values() {
            self.end_in_background(entry, drop);
        }
        self.ending.load(SeqCst) > 0
    }
}

fn lose(process: TrialProcess, reason: String) -> State {
    let resumes_exactly = process.resumes_exactly();
    process.end();
    State::Lost(Lost { reason, resumes_exactly })
}

/// Suspends a process that has left its slot, or ends it if it cannot be suspended.
fn settle(state: State) -> State {
    let State::Leaving(mut process) = state else { return state };
    match process.suspend() {
        Ok(footprint) => State::Suspended(process, footprint),
        Err(reason) => lose(*process, reason),
    }
}

fn give_up(entry: &Entry, reason: &str) {
    let mut state = locked(entry);
    *state = state.take().map(|state| match state {
        State::Suspended(process, _) => lose(*process, reason.to_owned()),
        state => state,
    });
}

/// The available and the total bytes, within the limit of this process's cgroup.
fn host_memory() -> (u64, u64) {
    let (mut system, own) = (System::new(), sysinfo::Pid::from_u32(std::process::id()));
    system.refresh_memory();
    let only = ProcessesToUpdate::Some(&[own]);
    system.refresh_processes_specifics(only, false, ProcessRefreshKind::nothing().without_tasks());
    let (available, total) = (system.available_memory(), system.total_memory());
    match system.process(own).and_then(|it| it.cgroup_limits()).or_else(|| system.cgroup_limits()) {
        // Its free memory leaves out the page cache, which the kernel can reclaim.
        Some(it) => (available.min(it.total_memory.saturating_sub(it.rss)), it.total_memory),
        None => (available, total),
    }
}

impl Machine {
    /// Takes the process that waits in a slot out of it. It is suspended before any other needs its resources.
    pub fn suspend(self: &Arc<Self>, slot: u32) {
        let Some((_, process)) = locked(&self.residents).remove(&slot) else { return };
        let (owner, entry) = (process.owner(), Some(State::Leaving(Box::new(process))));
        let earlier = locked(&self.suspended.entries).insert(owner, Arc::new(Mutex::new(entry)));
        earlier.into_iter().for_each(|it| self.suspended.end_in_background(it, TrialProcess::end));
        let (machine, leaving) = (Arc::clone(self), Count::raise(&self.suspended.leaving));
        std::thread::spawn(move || {
            machine.reclaim(false);
            drop(leaving);
        });
    }

    /// Waits until the processes that have left their slots are out of the way. One may be slow to end.
    pub(crate) fn await_leaving(&self, job: &Job<'_>) -> Result<(), Error> {
        let began = Instant::now();
        while self.suspended.leaving.load(SeqCst) > 0 {
            if began.elapsed() > LEAVING_WAIT {
                return Err(Error::Stopped);
            }
            job.send_heartbeat(true)?;
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Ends a trial's suspended process in the background.
    pub(crate) fn end_suspended(&self, owner: Owner) {
        let mut entries = locked(&self.suspended.entries);
        entries
            .remove(&owner)
            .into_iter()
            .for_each(|it| self.suspended.end_in_background(it, TrialProcess::end));
    }

    /// The suspended process of a unit's trial, or why it is gone. `None` if it was not suspended here.
    pub(crate) fn take_suspended(&self, hosting: &Hosting) -> Option<Result<TrialProcess, Lost>> {
        let owner = (hosting.study(), hosting.trial);
        let entry = locked(&self.suspended.entries).get(&owner).cloned()?;
        // One that is promoted at once is judged like the others, so that the outcome does not depend on timing.
        self.reclaim(true);
        locked(&self.suspended.entries).remove(&owner);
        let state = match locked(&entry).take()? {
            State::Suspended(process, footprint) if !footprint.is_alive() => {
                lose(*process, "it was killed meanwhile".to_owned())
            }
            state => state,
        };
        Some(match state {
            State::Leaving(process) | State::Suspended(process, _) => Ok(*process),
            State::Lost(lost) => Err(lost),
        })
    }

    /// Suspends the processes that have left their slots, and ends the worst ones while memory is short.
    /// The GPUs are looked at only if a process `is_starting`, since asking the driver takes long.
    pub(super) fn reclaim(&self, is_starting: bool) {
        let _review = locked(&self.suspended.review);
        for entry in self.suspended.entries() {
            let mut state = locked(&entry);
            *state = state.take().map(settle);
        }
        let ranked = self.suspended.ranked();
        let requested: u64 = locked(&self.usage).requests.iter().filter_map(|it| it.memory).sum();
        let budget = self.capacity.memory.saturating_sub(requested).min(self.capacity.memory / 2);
        for (index, (entry, _)) in ranked.iter().enumerate() {
            let sizes = || ranked[index..].iter().map(|(_, footprint)| footprint.bytes);
            let (available, total) = host_memory();
            let reserve =
                ((HOST_RESERVE * total as f64) as u64).max(2 * sizes().max().unwrap_or(0));
            if available >= reserve
                && sizes().sum::<u64>() <= budget
                && sizes().len() <= SUSPENDED_MAX
            {
                break;
            }
            give_up(entry, HOST_IS_SHORT);
        }
        if is_starting {
            self.reclaim_gpu_memory();
        }
    }

    fn reclaim_gpu_memory(&self) {
        let ranked = self.suspended.ranked();
        // A GPU that is fully in use is judged once a trial has left it.
        let used = locked(&self.usage).milligpus.clone();
        for gpu in (0..used.len()).filter(|gpu| used[*gpu] < super::WHOLE_GPU) {
            for (entry, _) in ranked.iter().filter(|(_, it)| it.gpus.contains(&gpu)) {
                if self.gpus.free_share(gpu).is_some_and(|share| share >= GPU_RESERVE) {
                    break;
                }
                give_up(entry, GPU_IS_SHORT);
            }
        }
    }

    /// Ends the suspended processes that may have made a running trial fail. Returns whether there were any.
    pub(crate) fn end_rivals(&self, is_rival: impl Fn(&Footprint) -> bool) -> bool {
        let mut ranked = self.suspended.ranked();
        ranked.retain(|(_, footprint)| is_rival(footprint));
        ranked.iter().for_each(|(entry, _)| give_up(entry, "a running trial needed what it held"));
        !ranked.is_empty()
    }
}
