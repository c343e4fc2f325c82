//! Starts Python code. Where possible it is forked from a process that has imported it already,
//! which takes a hundredth of the time and shares the memory.

use crate::environment::{self, Variables};
use crate::machine::Lease;
use crate::process::{POLL, Process};
use crate::workspace::Workspace;
use crate::{Error, Hosting, Job, interrupted, locked, package};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use serde_json::{Value as Json, json};
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, IoSlice, PipeWriter, Write};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::ExitStatusExt;
use std::process::ExitStatus;
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// The socket of the script or notebook that started Wallaby, if that is to be forked.
const CALLER: &str = "WALLABY_CALLER";

#[derive(Debug, Default)]
pub(crate) struct ForkServer {
    /// `None` before it has started, and after it has died.
    connection: Mutex<Option<(Option<Process>, BufReader<UnixStream>)>>,
    is_starting: AtomicBool,
    /// When it was last in use, and how long it is kept after that.
    idle: Mutex<Option<(Instant, Duration)>>,
}

/// How long a server outlives its last child.
const IDLE: Duration = Duration::from_secs(1);

/// Trials that hop come back, so their imports are kept a hundred times as long as they took, within these bounds.
const HOPPING_IDLE_MIN: Duration = Duration::from_secs(30);
const HOPPING_IDLE_MAX: Duration = Duration::from_secs(1800);

/// The socket of the process that trials are forks of, if that is the caller.
pub(crate) fn caller(hosting: &Hosting) -> Option<OsString> {
    // The caller has the newest code, which neither an earlier revision nor a project with stale
    // files may use.
    let is_restored = hosting.project.as_ref().is_some_and(|project| !project.stale.is_empty());
    let has_other_code = hosting.is_foreign || hosting.is_earlier_revision || is_restored;
    if has_other_code { None } else { std::env::var_os(CALLER) }
}

/// Starts `code`, such as `train.py:objective`. A function that hops starts for every visit, so with the
/// `hopping` lease it is imported once for that set of GPUs.
pub(crate) fn start_python(
    code: &str,
    job: &Job<'_>,
    mut workspace: Workspace,
    threads: Option<u32>,
    variables: Variables,
    hopping: Option<&Lease>,
) -> Result<Process, Error> {
    let hosting = job.hosting;
    let code = hosting.entry_point.as_deref().unwrap_or(code);
    let machine = job.hosting.machine();
    let spawn = |workspace: Workspace, variables| {
        let script = package::worker(workspace.path()).into();
        let arguments = [package::interpreter(hosting), "-u".into(), script, code.into()];
        Process::spawn(&arguments, job, workspace, threads, variables)
    };
    let caller = caller(hosting);
    // Imports may count or initialise the GPUs, so they must see the trial's own.
    let has_gpus = machine.capacity().gpus > 0 && hopping.is_none();
    if caller.is_none() && has_gpus {
        return spawn(workspace, variables);
    }
    let key = (hosting.study(), code.to_owned(), job.folder()?.display().to_string());
    let gpus = hopping.filter(|_| caller.is_none()).map(|lease| lease.gpus.clone());
    let server = Arc::clone(
        locked(&machine.fork_servers).entry((key, gpus.unwrap_or_default())).or_default(),
    );
    let (began, was_imported) =
        (Instant::now(), caller.is_some() || locked(&server.connection).is_some());
    server.connect(job, || match caller {
        Some(socket) => Ok((None, UnixStream::connect(socket).map_err(interrupted)?)),
        None => {
            let workspace = Workspace::new(hosting)?;
            let (listener, path) = workspace.socket()?;
            let mut variables =
                hopping.map(|lease| environment::of_imports(hosting, lease)).unwrap_or_default();
            variables.insert("WALLABY_FORKS".into(), path.into());
            let mut process = spawn(workspace, variables)?;
            let stream = process.accept(&listener, job)?;
            Ok((Some(process), stream))
        }
    })?;
    let kept = (100 * began.elapsed()).clamp(HOPPING_IDLE_MIN, HOPPING_IDLE_MAX);
    locked(&server.idle).get_or_insert((began, if hopping.is_some() { kept } else { IDLE })).0 =
        Instant::now();
    let view = workspace.view();
    if let Some(private) = workspace.private.as_mut().filter(|_| !was_imported) {
        private.refresh(&view)?;
    }
    Process::fork(server, job, workspace, variables)
}

impl ForkServer {
    /// Whether it is in use, or has been a short time ago.
    pub(crate) fn is_needed(&self, is_used: bool) -> bool {
        let mut idle = locked(&self.idle);
        let Some((since, limit)) = &mut *idle else { return is_used };
        if is_used {
            *since = Instant::now();
        }
        since.elapsed() <= *limit
    }

    fn connect(
        &self,
        job: &Job<'_>,
        start: impl FnOnce() -> Result<(Option<Process>, UnixStream), Error>,
    ) -> Result<(), Error> {
        // Not a lock: imports can take minutes, and waiting threads must keep sending heartbeats.
        while self.is_starting.swap(true, SeqCst) {
            job.send_heartbeat(true)?;
            std::thread::sleep(POLL / 20);
        }
        let is_connected = locked(&self.connection).is_some();
        let keep =
            |(process, stream)| *locked(&self.connection) = Some((process, BufReader::new(stream)));
        let started = if is_connected { Ok(()) } else { start().map(keep) };
        self.is_starting.store(false, SeqCst);
        started
    }

    /// Forks a process with these variables, stdout and stderr.
    pub(crate) fn fork(&self, variables: &Variables, output: &[PipeWriter]) -> Result<u32, Error> {
        let variables: Json = variables
            .iter()
            .map(|(name, value)| (name.to_string_lossy(), value.to_string_lossy()))
            .collect();
        let request = json!({ "variables": variables, "unset": environment::withheld() });
        let response = self.request(&request, output).ok();
        let id = response.and_then(|reply| u32::try_from(reply["process"].as_u64()?).ok());
        id.filter(|id| *id > 1)
            .ok_or_else(|| interrupted("the process that imported the code has died"))
    }

    /// The status of a forked process, given only once.
    pub(crate) fn try_wait(&self, process: u32) -> io::Result<Option<ExitStatus>> {
        let response = self.request(&json!({ "ended": process }), &[])?;
        Ok(response["status"].as_i64().map(|status| ExitStatus::from_raw(status as i32)))
    }

    fn request(&self, request: &Json, files: &[PipeWriter]) -> io::Result<Json> {
        let mut connection = locked(&self.connection);
        let (process, mut stream) = connection.take().ok_or(io::ErrorKind::NotConnected)?;
        let request = format!("{request}\n").into_bytes();
        let files: Vec<_> = files.iter().map(AsFd::as_fd).collect();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        if !files.is_empty() {
            ancillary.push(SendAncillaryMessage::ScmRights(&files));
        }
        // Rust programs ignore SIGPIPE, so a closed socket is an error on every platform.
        let sent = sendmsg(
            stream.get_ref(),
            &[IoSlice::new(&request)],
            &mut ancillary,
            SendFlags::empty(),
        )?;
        stream.get_mut().write_all(&request[sent..])?;
        let mut line = String::new();
        stream.read_line(&mut line)?;
        let response = serde_json::from_str(&line)?;
        *connection = Some((process, stream));
        Ok(response)
    }
}
