//! A node's process: its configuration, restarts, signals and log.

use crate::node_logs;
use rustix::process::{Pid, Signal, kill_process};
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::net::SocketAddr;
use std::os::unix::process::ExitStatusExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};

/// A node, running or not.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) address: SocketAddr,
    /// The node's folder: `node.toml`, `data`, `log`.
    pub(crate) folder: PathBuf,
    /// Environment variables for its next start.
    pub(crate) variables: BTreeMap<String, String>,
    /// The data folder.
    data: PathBuf,
    child: Option<Child>,
    frozen: bool,
    /// Whether the harness queries it for the state of the cluster.
    pub(crate) trusted: bool,
    /// The length of the log when the current incarnation started.
    log_offset: usize,
}

impl Node {
    pub(crate) fn new(name: String, address: SocketAddr, folder: PathBuf) -> Self {
        let variables = BTreeMap::new();
        let data = folder.join("data");
        let child = None;
        let frozen = false;
        let trusted = true;
        let log_offset = 0;
        Self { name, address, folder, variables, data, child, frozen, trusted, log_offset }
    }

    /// The data folder.
    pub(crate) fn data(&self) -> &Path {
        &self.data
    }

    /// Uses another data folder from the next start on.
    pub(crate) fn move_data(&mut self, data: &Path) {
        data.clone_into(&mut self.data);
        self.variables.insert("WALLABY_NODE_DATA".to_owned(), data.display().to_string());
    }

    /// Starts `command` as this node, with extra arguments.
    #[track_caller]
    pub(crate) fn start(&mut self, mut command: Command, arguments: &[&str]) {
        assert!(self.child.is_none(), "{} runs already", self.name);
        self.log_offset = self.full_log().len();
        let log = OpenOptions::new().create(true).append(true).open(self.folder.join("log"));
        let log: File = log.unwrap();
        let inherited = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        for name in inherited.filter(|name| name.starts_with("WALLABY_")) {
            command.env_remove(name);
        }
        command.arg("node").arg("--config").arg(self.folder.join("node.toml")).args(arguments);
        command.envs(&self.variables).stdin(Stdio::null());
        command.stdout(Stdio::from(log.try_clone().unwrap())).stderr(Stdio::from(log));
        self.child = Some(command.spawn().unwrap());
    }

    /// Whether there is a process, running or frozen.
    pub(crate) fn has_process(&self) -> bool {
        self.child.is_some()
    }

    /// Whether it has a process that is not frozen.
    pub(crate) fn is_running(&self) -> bool {
        self.has_process() && !self.frozen
    }

    pub(crate) fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// SIGSTOP.
    #[track_caller]
    pub(crate) fn freeze(&mut self) {
        self.signal(Signal::STOP);
        self.frozen = true;
    }

    /// SIGCONT.
    #[track_caller]
    pub(crate) fn thaw(&mut self) {
        self.signal(Signal::CONT);
        self.frozen = false;
    }

    #[track_caller]
    pub(crate) fn signal(&self, signal: Signal) {
        let id = self.pid().unwrap_or_else(|| panic!("{} does not run", self.name));
        let id = Pid::from_raw(i32::try_from(id).unwrap()).unwrap();
        kill_process(id, signal).unwrap_or_else(|error| panic!("{}: {error}", self.name));
    }

    /// The exit status, if the process has exited. Reaps it.
    pub(crate) fn try_wait(&mut self) -> Option<ExitStatus> {
        let status = self.child.as_mut()?.try_wait().unwrap()?;
        (self.child, self.frozen) = (None, false);
        Some(status)
    }

    /// Kills the process with SIGKILL, even if it is frozen.
    pub(crate) fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            // It may already have exited.
            let _ = child.kill();
            let _ = child.wait();
        }
        self.frozen = false;
    }

    /// Everything it has ever logged, except at debug level.
    pub(crate) fn log(&self) -> String {
        node_logs::without_debug(&self.full_log())
    }

    /// Its log, including debug level.
    pub(crate) fn full_log(&self) -> String {
        let bytes = fs::read(self.folder.join("log")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// The log of the current or latest incarnation.
    pub(crate) fn current_log(&self) -> String {
        node_logs::without_debug(self.full_log().get(self.log_offset..).unwrap_or_default())
    }

    /// The last lines of the log, with a heading.
    pub(crate) fn tail(&self) -> String {
        node_logs::tail(&format!("{} ({})", self.name, self.address), &self.full_log())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Describes an exit status.
pub(crate) fn describe_exit(status: ExitStatus) -> String {
    match (status.code(), status.signal()) {
        (Some(code), _) => format!("exit code {code}"),
        (None, signal) => format!("signal {signal:?}"),
    }
}
