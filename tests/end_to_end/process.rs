//! Runs the binary as a child process: streams its output, sends it signals and waits for its exit.
//! Kills only the processes that it started, and none outlives its handle.

use rustix::process::{Pid, WaitId, WaitIdOptions, waitid};
use serde_json::Value as Json;
use std::io::{BufRead, BufReader, Read};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, channel};
use std::time::{Duration, Instant};

/// Detects a hung command. Some compute for over 10 s, on cores that other tests share. In the GPU
/// tests' unoptimised build, the check of a software adapter takes minutes.
const DEADLINE: Duration = Duration::from_secs(if cfg!(feature = "wgpu") { 1800 } else { 180 });

/// The environment variable that injects faults.
const FAULTS: &str = "WALLABY_FAULTS";

/// The environment variable that names a cluster.
const CLUSTER: &str = "WALLABY_CLUSTER";

/// A builder for a command line.
pub(crate) struct Invocation(Command);

impl Invocation {
    /// Runs `program` in `folder`, with no injected faults, cluster or GPUs.
    pub(crate) fn new(program: &Path, folder: &Path, arguments: &[&str]) -> Self {
        let mut command = Command::new(program);
        command.args(arguments).current_dir(folder).env_remove(FAULTS).env_remove(CLUSTER);
        command.env("CUDA_VISIBLE_DEVICES", "").env_remove("WALLABY_SOFTWARE_CARDS");
        // Hide any saved cluster login.
        command.env("XDG_CONFIG_HOME", folder.join("no-config"));
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        Self(command)
    }

    /// Appends an argument, which need not be UTF-8.
    pub(crate) fn argument(mut self, argument: impl AsRef<std::ffi::OsStr>) -> Self {
        self.0.arg(argument);
        self
    }

    /// Sets an environment variable.
    pub(crate) fn env(mut self, name: &str, value: &str) -> Self {
        self.0.env(name, value);
        self
    }

    /// Removes an environment variable.
    pub(crate) fn env_remove(mut self, name: &str) -> Self {
        self.0.env_remove(name);
        self
    }

    /// Sets `WALLABY_FAULTS`.
    pub(crate) fn faults(mut self, faults: &str) -> Self {
        self.0.env(FAULTS, faults);
        self
    }

    /// Spawns the process.
    pub(crate) fn start(mut self) -> Process {
        let mut child = self.0.spawn().unwrap();
        let out = lines_of(child.stdout.take().unwrap());
        let err = lines_of(child.stderr.take().unwrap());
        Process { child, out: Some(out), err, stdout: String::new(), stderr: String::new() }
    }

    /// Runs the process to completion.
    pub(crate) fn finish(self) -> Finished {
        self.start().finish()
    }
}

/// Streams lines to a channel, and closes the stream once the receiver is dropped.
fn lines_of(stream: impl Read + Send + 'static) -> Receiver<String> {
    let (sender, receiver) = channel();
    std::thread::spawn(move || {
        let mut stream = BufReader::new(stream);
        let mut line = Vec::new();
        while stream.read_until(b'\n', &mut line).is_ok_and(|bytes| bytes > 0) {
            if sender.send(String::from_utf8_lossy(&line).into_owned()).is_err() {
                return;
            }
            line.clear();
        }
    });
    receiver
}

/// A running process.
pub(crate) struct Process {
    child: Child,
    out: Option<Receiver<String>>,
    err: Receiver<String>,
    stdout: String,
    stderr: String,
}

impl Process {
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// The next line of standard output, or `None` at its end.
    pub(crate) fn next_line(&mut self) -> Option<String> {
        let line =
            next(self.out.as_ref().expect("stdout is still open"), Instant::now() + DEADLINE)?;
        self.stdout += &line;
        Some(line)
    }

    /// The next event of a process that was started with `--json`.
    pub(crate) fn next_event(&mut self) -> Option<Json> {
        self.next_line().map(|line| event(&line))
    }

    /// Skips to the next event with this name.
    pub(crate) fn await_event(&mut self, name: &str) -> Json {
        while let Some(event) = self.next_event() {
            if event["event"] == name {
                return event;
            }
        }
        panic!("it ended before {name}: {}", self.stdout);
    }

    /// Reads standard error up to the next line that contains `needle`.
    pub(crate) fn await_stderr(&mut self, needle: &str) {
        while let Some(line) = next(&self.err, Instant::now() + DEADLINE) {
            self.stderr += &line;
            if line.contains(needle) {
                return;
            }
        }
        panic!("it ended before {needle:?}: {}", self.stderr);
    }

    /// Reads standard output for `span`, or until it ends.
    pub(crate) fn read_for(&mut self, span: Duration) {
        let until = Instant::now() + span;
        let lines = self.out.as_ref().expect("stdout is still open");
        while let Ok(line) = lines.recv_timeout(until.saturating_duration_since(Instant::now())) {
            self.stdout += &line;
        }
    }

    /// Closes the read end of standard output.
    pub(crate) fn close_stdout(&mut self) {
        self.out = None;
    }

    /// Sends a signal, by name.
    pub(crate) fn signal(&self, name: &str) {
        let kill = format!("kill -{name} {}", self.id());
        assert!(Command::new("sh").args(["-c", &kill]).status().unwrap().success(), "{kill}");
    }

    /// Waits until it is stopped.
    pub(crate) fn await_stopped(&self) {
        let process = Pid::from_child(&self.child);
        let status = waitid(WaitId::Pid(process), WaitIdOptions::STOPPED).unwrap();
        assert!(status.is_some_and(|status| status.stopped()), "it ended");
    }

    /// Kills the process with SIGKILL.
    pub(crate) fn kill(mut self) -> Finished {
        self.child.kill().unwrap();
        self.finish()
    }

    /// Waits for the process to exit.
    pub(crate) fn finish(mut self) -> Finished {
        let until = Instant::now() + DEADLINE;
        while let Some(line) = self.out.as_ref().and_then(|lines| next(lines, until)) {
            self.stdout += &line;
        }
        while let Some(line) = next(&self.err, until) {
            self.stderr += &line;
        }
        // Both streams are closed, so the process is exiting.
        let status = self.child.wait().unwrap();
        let out = std::mem::take(&mut self.stdout);
        let err = std::mem::take(&mut self.stderr);
        Finished { status, out, err }
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        // It may already have exited.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

fn next(lines: &Receiver<String>, until: Instant) -> Option<String> {
    match lines.recv_timeout(until.saturating_duration_since(Instant::now())) {
        Ok(line) => Some(line),
        Err(RecvTimeoutError::Disconnected) => None,
        Err(RecvTimeoutError::Timeout) => panic!("nothing came for {DEADLINE:?}"),
    }
}

fn event(line: &str) -> Json {
    let event: Json = serde_json::from_str(line).unwrap_or_else(|error| panic!("{error}: {line}"));
    assert!(event["event"].is_string(), "an event without a name: {line}");
    assert!(event["at"].is_u64(), "an event without a time: {line}");
    event
}

/// The exit status and output of a process.
#[derive(Debug)]
pub(crate) struct Finished {
    status: ExitStatus,
    /// Standard output.
    pub(crate) out: String,
    /// Standard error.
    pub(crate) err: String,
}

impl Finished {
    /// Its exit code; `None` if a signal ended it.
    pub(crate) fn code(&self) -> Option<i32> {
        self.status.code()
    }

    /// The signal that ended it.
    pub(crate) fn signal(&self) -> Option<i32> {
        self.status.signal()
    }

    /// Asserts the exit code.
    #[track_caller]
    pub(crate) fn expect(self, code: i32) -> Self {
        assert_eq!(self.code(), Some(code), "{self:#?}");
        self
    }

    /// Asserts that standard error contains `needle`.
    #[track_caller]
    pub(crate) fn expect_stderr(self, needle: &str) -> Self {
        assert!(self.err.contains(needle), "{needle:?} is not in {self:#?}");
        self
    }

    /// Its events, if it was started with `--json`.
    pub(crate) fn events(&self) -> Vec<Json> {
        self.out.lines().map(event).collect()
    }

    /// Its events with this name.
    pub(crate) fn events_named(&self, name: &str) -> Vec<Json> {
        self.events().into_iter().filter(|event| event["event"] == name).collect()
    }
}
