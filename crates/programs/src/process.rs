//! A user's process and all its descendants. Dropping it terminates them; a watchdog kills them if
//! Wallaby itself is killed. It is polled by the thread that runs its unit.

pub(crate) mod account;
mod cause;
mod log;
mod output;
pub(crate) mod procfs;
mod spin;
mod suspension;
mod tree;
mod watchdog;

use crate::environment::{self, Variables};
use crate::fork_server::ForkServer;
use crate::workspace::Workspace;
use crate::{Error, Job, interrupted, package};
use output::ProcessOutput;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::process::Signal;
use spin::SpinDetector;
use std::collections::BTreeSet;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tree::Tree;
use wallaby_contract::folder::Listing;
pub(crate) use wallaby_contract::folder::POLL;
use watchdog::Watchdog;

/// The interval between two looks at its CPU time grows with its age, up to a twentieth of `budget.stall`.
const CPU_POLL_MIN: Duration = Duration::from_millis(500);
const CPU_POLL_MAX: Duration = Duration::from_secs(10);

/// How long output may still arrive after the exit, through `tee` for example.
const DRAIN: Duration = Duration::from_millis(200);

/// How long killed processes may take to release their memory and GPUs.
const KILL_WAIT: Duration = Duration::from_secs(30);

#[derive(Debug)]
enum Origin {
    Spawned(Child),
    Forked(Arc<ForkServer>),
}

#[derive(Debug)]
pub(crate) struct Process {
    origin: Origin,
    tree: Tree,
    watchdog: Option<Watchdog>,
    pub(crate) workspace: Workspace,
    pub(crate) output: ProcessOutput,
    /// Set once it has exited and its output has been read.
    pub(crate) status: Option<ExitStatus>,
    /// Between SIGTERM and SIGKILL.
    pub(crate) grace: Duration,
    is_asked_to_stop: bool,
    /// After SIGTERM it counts as running while a descendant does: a shell exits before its child saves.
    pub(crate) awaits_descendants: bool,
    /// The first process is the shell that Wallaby puts around a command.
    pub(crate) has_wrapper: bool,
    /// How and when the first process has exited.
    exit: Option<(ExitStatus, Instant)>,
    last_output: Instant,
    last_wait: Instant,
    cpu: (Instant, u64),
    started: Instant,
    stall: Duration,
    spin: SpinDetector,
}

impl Process {
    pub(crate) fn spawn(
        arguments: &[OsString],
        job: &Job<'_>,
        workspace: Workspace,
        threads: Option<u32>,
        variables: Variables,
    ) -> Result<Self, Error> {
        let hosting = job.hosting;
        let folder = job.folder()?;
        let (output, [stdout, stderr]) = ProcessOutput::new().map_err(interrupted)?;
        let mut command = Command::new(&arguments[0]);
        command.args(&arguments[1..]).current_dir(&folder).process_group(0);
        command.env_clear().envs(environment::base(hosting, &workspace, threads)).envs(variables);
        command.stdin(Stdio::null()).stdout(stdout).stderr(stderr);
        package::write(workspace.path()).map_err(interrupted)?;
        workspace.grant_access()?;
        workspace.stamp_restored();
        account::run_as(&mut command, hosting);
        workspace.private.iter().for_each(|it| it.enter(&mut command));
        let watchdog = Watchdog::start(&workspace, &output);
        let child = command.spawn().map_err(|error| {
            interrupted(format!(
                "cannot start {} in {}: {error}",
                arguments[0].display(),
                folder.display()
            ))
        })?;
        Ok(Self::watched(child.id(), Origin::Spawned(child), watchdog, workspace, output, job))
    }

    pub(crate) fn fork(
        server: Arc<ForkServer>,
        job: &Job<'_>,
        mut workspace: Workspace,
        mut variables: Variables,
    ) -> Result<Self, Error> {
        workspace.grant_access()?;
        if let Some(private) = &mut workspace.private {
            variables.extend(private.admit_fork(job.hosting)?);
        }
        workspace.stamp_restored();
        let (output, writers) = ProcessOutput::new().map_err(interrupted)?;
        let watchdog = Watchdog::start(&workspace, &output);
        let id = server.fork(&variables, &writers)?;
        Ok(Self::watched(id, Origin::Forked(server), watchdog, workspace, output, job))
    }

    fn watched(
        id: u32,
        origin: Origin,
        mut watchdog: Option<Watchdog>,
        workspace: Workspace,
        mut output: ProcessOutput,
        job: &Job<'_>,
    ) -> Self {
        suspension::set_oom_score(id, false);
        if let Some(watchdog) = &mut watchdog {
            watchdog.watch(id);
        }
        output.secrets = job.hosting.variables.secrets(&job.hosting.metrics);
        output.log_to(job.hosting.log.as_deref());
        let pipes = output.open_pipes().filter_map(|pipe| rustix::fs::fstat(pipe).ok());
        let pipes = pipes.map(|pipe| format!("pipe:[{}]", pipe.st_ino).into()).collect();
        let tree = Tree::new(id, workspace.path(), pipes);
        let now = Instant::now();
        Self {
            origin,
            tree,
            watchdog,
            workspace,
            output,
            status: None,
            grace: Duration::ZERO,
            is_asked_to_stop: false,
            awaits_descendants: false,
            has_wrapper: false,
            exit: None,
            last_output: now,
            last_wait: now,
            cpu: (now, 0),
            started: now,
            stall: job.hosting.stall.unwrap_or(Duration::MAX),
            spin: SpinDetector::new(job.hosting.stall),
        }
    }

    /// Whether it has done nothing but spin in a wait for `budget.stall`.
    pub(crate) fn is_spinning(&self) -> bool {
        self.spin.is_spinning()
    }

    /// Waits up to `timeout` for output, the exit or `socket`. Returns whether it has printed or
    /// used CPU, other than for spinning.
    pub(crate) fn poll(&mut self, socket: Option<BorrowedFd<'_>>, timeout: Duration) -> bool {
        self.output.lines.clear();
        let was_open = self.has_open_pipes();
        // Closed pipes usually mean that the exit is imminent.
        let soon = self.last_output.elapsed().max(Duration::from_micros(200));
        let has_sent = self.wait(socket, if was_open { timeout } else { timeout.min(soon) });
        let has_printed = self.output.read(false);
        if has_printed || has_sent {
            self.spin.reset();
        }
        if was_open {
            self.last_output = Instant::now();
        }
        // Querying a fork server is too slow for every batch of a worker.
        let is_due = !self.has_open_pipes() || self.last_wait.elapsed() >= POLL;
        if is_due
            && self.status.is_none()
            && let Some(status) = self.try_wait()
        {
            let exited = Instant::now();
            while self.has_open_pipes() && exited.elapsed() < DRAIN {
                self.wait(None, POLL);
                self.output.read(false);
            }
            self.output.read(true);
            self.status = Some(status);
        }
        has_printed | (self.has_used_cpu() && !self.is_spinning())
    }

    fn has_open_pipes(&self) -> bool {
        self.output.open_pipes().next().is_some()
    }

    /// Returns whether `socket` is readable.
    fn wait(&self, socket: Option<BorrowedFd<'_>>, timeout: Duration) -> bool {
        let files = self.output.open_pipes().map(AsFd::as_fd).chain(socket);
        let mut files: Vec<_> =
            files.map(|file| PollFd::from_borrowed_fd(file, PollFlags::IN)).collect();
        // A signal only makes it return early.
        let _ = poll(&mut files, Timespec::try_from(timeout).ok().as_ref());
        socket.is_some() && files.last().is_some_and(|file| !file.revents().is_empty())
    }

    fn try_wait(&mut self) -> Option<ExitStatus> {
        self.last_wait = Instant::now();
        self.exit = self.exit.or_else(|| Some((self.try_wait_for_root()?, Instant::now())));
        let (status, at) = self.exit?;
        let is_stopping =
            self.is_asked_to_stop || self.has_got_sigterm() && at.elapsed() < self.grace;
        let lingers = self.awaits_descendants && is_stopping && !self.tree.members().is_empty();
        (!lingers).then_some(status)
    }

    /// Whether the process that trains, which is taken to be the largest, has a handler of SIGTERM. Among small
    /// ones, such as a shell and its commands, any counts. The wrapper of a command has one of its own.
    pub(crate) fn handles_sigterm(&mut self) -> bool {
        const SMALL_KILOBYTES: u64 = 4_096;
        let describe = |id| {
            let (kilobytes, caught) = procfs::size_and_caught_signals(id)?;
            Some((kilobytes.max(SMALL_KILOBYTES), caught >> (Signal::TERM.as_raw() - 1) & 1 == 1))
        };
        let wrapper = self.has_wrapper.then_some(self.tree.root);
        self.tree
            .members()
            .iter()
            .filter(|it| Some(it.id) != wrapper)
            .filter_map(|it| describe(it.id))
            .max()
            .is_some_and(|(_, handles)| handles)
    }

    pub(crate) fn has_got_sigterm(&self) -> bool {
        let number = Signal::TERM.as_raw();
        self.exit.is_some_and(|(status, _)| {
            status.signal() == Some(number) || status.code() == Some(128 + number)
        })
    }

    fn try_wait_for_root(&mut self) -> Option<ExitStatus> {
        let status = match &mut self.origin {
            Origin::Spawned(child) => child.try_wait(),
            Origin::Forked(server) => server.try_wait(self.tree.root),
        };
        // Its fork server was killed, so its status is lost.
        let killed = ExitStatus::from_raw(Signal::KILL.as_raw());
        status.unwrap_or_else(|_| self.tree.members().is_empty().then_some(killed))
    }

    fn has_used_cpu(&mut self) -> bool {
        let interval =
            (self.started.elapsed() / 5).min(self.stall / 20).clamp(CPU_POLL_MIN, CPU_POLL_MAX);
        if self.cpu.0.elapsed() < interval {
            return false;
        }
        let members = self.tree.recent_members(interval / 2);
        self.spin.observe(&members);
        let ticks = members.iter().map(|member| member.cpu_ticks + member.child_ticks).sum();
        // Where the system reports no CPU times, it counts as busy.
        std::mem::replace(&mut self.cpu, (Instant::now(), ticks)).1 != ticks || members.is_empty()
    }

    /// Waits until it has connected to `listener`.
    pub(crate) fn accept(
        &mut self,
        listener: &UnixListener,
        job: &Job<'_>,
    ) -> Result<UnixStream, Error> {
        loop {
            job.send_heartbeat(self.poll(Some(listener.as_fd()), POLL))?;
            match (listener.accept(), self.status) {
                (Ok((stream, _)), _) => {
                    return stream.set_nonblocking(false).map(|()| stream).map_err(interrupted);
                }
                (Err(error), _) if error.kind() != ErrorKind::WouldBlock => {
                    return Err(interrupted(error));
                }
                (_, Some(status)) if status.success() => {
                    return Err(Error::Failed(
                        "it exited without connecting to WALLABY_SOCKET".to_owned(),
                    ));
                }
                (_, Some(status)) => return Err(self.failure(status)),
                (_, None) => {}
            }
        }
    }

    /// Remembers its children, which are hard to recognise once it has exited.
    pub(crate) fn note_children(&mut self) {
        self.tree.members();
    }

    /// Whether one of these files is open for writing.
    pub(crate) fn is_writing(&mut self, saves: &Listing) -> bool {
        !saves.0.is_empty() && self.open_files(false).iter().any(|path| saves.0.contains_key(path))
    }

    /// Whether a launcher has started ranks, or one of them listens on the trial's rendezvous `port`.
    pub(crate) fn has_ranks(&mut self, port: Option<u16>) -> bool {
        let is_rank = |id: u32| {
            let variables = std::fs::read(format!("/proc/{id}/environ")).unwrap_or_default();
            variables.split(|byte| *byte == 0).any(|it| it == b"LOCAL_RANK=1")
        };
        let members: Vec<u32> = self.tree.members().iter().map(|member| member.id).collect();
        // Where processes cannot be listed, any listener counts.
        let is_own =
            |port| members.is_empty() || procfs::listening_ports(&members).any(|it| it == port);
        port.is_some_and(|port| !environment::is_free(port) && is_own(port))
            || members.iter().copied().any(is_rank)
    }

    /// Its files that are open for writing, and with `mapped` also those that are mapped.
    pub(crate) fn open_files(&mut self, mapped: bool) -> BTreeSet<String> {
        let Ok(root) = self.workspace.files().canonicalize() else { return BTreeSet::new() };
        let mapped = if mapped { self.tree.mapped_files() } else { Vec::new() };
        let all = self.tree.written_files().chain(mapped);
        let name = |path: PathBuf| match path.strip_prefix(&root) {
            Ok(name) => name.to_str().map(str::to_owned),
            Err(_) => self.workspace.private.as_ref()?.files.name_of(&path),
        };
        all.filter_map(name).collect()
    }

    /// Whether it or one of its descendants still runs.
    pub(crate) fn is_alive(&mut self) -> bool {
        self.status.is_none() || self.has_members()
    }

    /// Like [`Self::is_alive`], but false as soon as it has died. Where processes cannot be listed, its
    /// exit must have been seen.
    pub(crate) fn has_members(&mut self) -> bool {
        cfg!(not(target_os = "linux")) && self.status.is_none() || !self.tree.members().is_empty()
    }

    /// Sends SIGTERM to all its processes, once.
    pub(crate) fn ask_to_stop(&mut self) {
        if !std::mem::replace(&mut self.is_asked_to_stop, true) {
            self.tree.signal_all(Signal::TERM);
        }
        self.tree.signal_known(Signal::CONT);
    }

    /// Sends SIGKILL, and waits until all its processes are gone.
    pub(crate) fn kill(&mut self) {
        let killed = Instant::now();
        while (self.tree.signal_all(Signal::KILL) || self.status.is_none())
            && killed.elapsed() < KILL_WAIT
        {
            self.poll(None, POLL);
        }
    }

    pub(crate) fn signal(&self, signal: Signal) {
        if self.status.is_none() {
            self.tree.signal_known(signal);
        }
    }

    /// Classifies an exit. Shells and launchers turn a child's death by signal N into code 128 + N.
    pub(crate) fn failure(&self, status: ExitStatus) -> Error {
        // Lightning kills rank 0 when another rank has raised an exception.
        let has_failed_rank = self.output.tail.contains("terminated with code 1. Forcefully");
        let cause = self.output.tail.cause(status.code() == Some(1) || has_failed_rank);
        let mut cause = cause.unwrap_or_else(|| "it printed nothing".to_owned());
        if cause.contains("EADDRINUSE") {
            cause +=
                "; concurrent trials cannot share a port, and $MASTER_PORT has a free one for each";
        }
        let from_shell =
            status.code().map(|code| code - 128).filter(|signal| (1..32).contains(signal));
        match status.signal().or(from_shell) {
            Some(9) if has_failed_rank => Error::Failed(cause),
            Some(9) => interrupted("killed by SIGKILL, perhaps by the OOM killer"),
            Some(signal) => interrupted(format!("{}: {cause}", ExitStatus::from_raw(signal))),
            None if self.output.mentions_kill() => interrupted(cause),
            None if status.code() == Some(1)
                && ["Error", "Exception"].iter().any(|keyword| cause.contains(keyword)) =>
            {
                Error::Failed(cause)
            }
            None => Error::Failed(format!("{status}: {cause}")),
        }
    }

    /// Sends SIGTERM, and calls `unblock` before it waits out the grace period.
    pub(crate) fn terminate(&mut self, mut unblock: impl FnMut()) {
        let deadline = Instant::now() + std::mem::take(&mut self.grace);
        if self.status.is_some_and(|status| status.success()) {
            return;
        }
        self.ask_to_stop();
        while Instant::now() < deadline && self.is_alive() {
            unblock();
            self.poll(None, POLL);
        }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
        self.output.end_log();
        drop(self.watchdog.take());
    }
}
