//! Stops a process for a long time, and lets Python unwind before it is ended.

use super::tree::{Stat, pid};
use super::{POLL, Process, procfs};
use rustix::process::{Signal, kill_process};
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// A process in an uninterruptible wait stops only after that.
const STOPPING_MAX: Duration = Duration::from_millis(200);

/// SIGSTKFLT, which Linux does not use. `wallaby/_hooks/unwinding.py` turns it into `SystemExit`.
const UNWIND: i32 = 16;

/// The OOM killer should pick a trial rather than the node, and a suspended trial before a running one.
pub(super) fn set_oom_score(process: u32, is_suspended: bool) {
    let score = if is_suspended { "1000" } else { "700" };
    let _ = std::fs::write(format!("/proc/{process}/oom_score_adj"), score);
}

fn send(process: u32, signal: Signal) {
    // It may be gone by now.
    let _ = pid(process).map(|it| kill_process(it, signal));
}

impl Process {
    /// Stops all its processes, and returns those that have stopped.
    pub(crate) fn freeze(&mut self) -> Vec<u32> {
        if self.status.is_some() {
            return Vec::new();
        }
        let began = Instant::now();
        loop {
            self.tree.signal_all(Signal::STOP);
            let members = self.tree.members();
            if members.iter().all(|it| it.is_stopped) || began.elapsed() > STOPPING_MAX {
                return members.iter().filter(|it| it.is_stopped).map(|it| it.id).collect();
            }
            std::thread::sleep(Duration::from_millis(1));
        }
    }

    /// Whether one of these members has locked a file that is not the trial's own.
    pub(crate) fn holds_lock(&self, members: &[u32], kind: &str) -> bool {
        let files =
            self.workspace.files().canonicalize().unwrap_or_else(|_| self.workspace.files());
        let view = self.workspace.private.iter().map(|it| it.files.seen_at.as_path());
        let own: Vec<_> = view.chain([&files, self.workspace.path()]).collect();
        members.iter().any(|id| procfs::holds_lock(*id, kind, &own))
    }

    /// Sets whether the OOM killer prefers it to running trials.
    pub(crate) fn set_expendable(&mut self, is_expendable: bool) {
        self.tree.members().iter().for_each(|it| set_oom_score(it.id, is_expendable));
    }

    /// Raises `SystemExit` in the program's Python processes, and calls `unblock` while it waits up to the grace
    /// period for their exit. The innermost go first, since a Python launcher that unwinds kills its child. Other
    /// launchers get SIGTERM, so that no shell starts its next command.
    pub(crate) fn unwind(&mut self, mut unblock: impl FnMut()) {
        let Some(signal) = Signal::from_named_raw(UNWIND) else { return };
        if self.status.is_some() || self.handles_sigterm() {
            return;
        }
        self.freeze();
        let members = self.tree.members();
        let ancestors = |member: &Stat| -> Vec<u32> {
            let parent = |of: &Stat| members.iter().find(|it| it.id == of.parent);
            std::iter::successors(parent(member), |it| parent(it)).map(|it| it.id).collect()
        };
        let mut levels: BTreeMap<usize, Vec<&Stat>> = BTreeMap::new();
        for member in members.iter().filter(|it| unwinds(it.id)) {
            levels.entry(ancestors(member).len()).or_default().push(member);
        }
        let began = Instant::now();
        while let Some((_, level)) = levels.pop_last() {
            let launchers: Vec<u32> = level.iter().flat_map(|it| ancestors(it)).collect();
            launchers.iter().filter(|id| !unwinds(**id)).for_each(|id| send(*id, Signal::TERM));
            level.iter().for_each(|it| send(it.id, signal));
            // If the launchers exited, the kernel would send SIGHUP to a group that has stopped members.
            let waits = |id: u32| {
                launchers.contains(&id) || levels.values().flatten().any(|it| it.id == id)
            };
            members.iter().filter(|it| !waits(it.id)).for_each(|it| send(it.id, Signal::CONT));
            let deadline = began + self.grace / (levels.len() as u32 + 1);
            while Instant::now() < deadline && !level.iter().all(|it| procfs::has_exited(it.id)) {
                unblock();
                self.poll(None, POLL);
            }
        }
        self.grace = self.grace.saturating_sub(began.elapsed());
    }
}

/// Whether it is a Python process with our handler.
fn unwinds(process: u32) -> bool {
    let caught = procfs::size_and_caught_signals(process).map_or(0, |(_, caught)| caught);
    caught >> (UNWIND - 1) & 1 == 1 && procfs::is_python(process)
}
