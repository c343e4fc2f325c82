//! Processes that have imported the code of the user, and all that it imports. Those that do units are split
//! off from them, which takes a hundredth of the time and shares the memory.

use super::package;
use super::place::Place;
use super::running::{Running, SOON, code_folder, failed};
use crate::UnitError;
use crate::family::Unit;
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use serde::Deserialize;
use serde_json::json;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::io::{self, BufRead, BufReader, ErrorKind, IoSlice, PipeWriter, Write};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::net::{UnixListener, UnixStream};
use std::os::unix::process::ExitStatusExt;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::sync::{Arc, Mutex, PoisonError};

/// The parents of a family, each by what it has imported, from which folder.
#[derive(Debug, Default)]
pub(super) struct Parents(Mutex<BTreeMap<(String, PathBuf), Arc<Parent>>>);

/// See the module.
#[derive(Debug)]
pub(super) struct Parent(Mutex<(Option<Running>, BufReader<UnixStream>)>);

/// The variable that names the socket of a process that has the user's code already: the script or the
/// notebook that has started this one.
const CALLER: &str = "WALLABY_CALLER";

/// What a parent answers.
#[derive(Deserialize)]
#[serde(untagged)]
enum Answer {
    Split { process: u32 },
    Ended { status: Option<i32> },
}

impl Parents {
    /// The one that has imported `code`, such as `train.py:Digits`. `threads` as for [`Running::start`].
    ///
    /// # Errors
    /// The code cannot be imported.
    pub(super) fn of(
        &self,
        code: &str,
        unit: &Unit<'_>,
        threads: Option<u32>,
    ) -> Result<Arc<Parent>, UnitError> {
        let key = (code.to_owned(), code_folder(unit)?);
        // Others that want the same one wait here.
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(parent) = all.get(&key)
            && parent.is_there(unit)?
        {
            return Ok(Arc::clone(parent));
        }
        let caller = std::env::var_os(CALLER).filter(|_| !unit.hosting.is_foreign);
        let parent = Arc::new(match caller {
            Some(socket) => {
                let wire = UnixStream::connect(socket).map_err(failed)?;
                Parent(Mutex::new((None, BufReader::new(wire))))
            }
            None => Parent::start(code, unit, threads)?,
        });
        all.insert(key, Arc::clone(&parent));
        Ok(parent)
    }
}

impl Parent {
    fn start(code: &str, unit: &Unit<'_>, threads: Option<u32>) -> Result<Self, UnitError> {
        let place = Place::new(unit.hosting)?;
        let (socket, path) = place.socket()?;
        let worker = package::worker(place.path()).into_os_string();
        let interpreter = package::interpreter(unit.hosting);
        let arguments = [interpreter, "-u".into(), worker, OsString::from(code)];
        // What a trial is told is not known yet.
        let variables = [("WALLABY_FORKS".to_owned(), path.into_os_string())].into();
        let mut running = Running::start(&arguments, unit, place, threads, variables)?;
        let wire = connected(&socket, &mut running, unit)?;
        Ok(Self(Mutex::new((Some(running), BufReader::new(wire)))))
    }

    /// Whether it has not ended meanwhile.
    fn is_there(&self, unit: &Unit<'_>) -> Result<bool, UnitError> {
        let (running, _) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        // This process ends with its caller.
        let Some(running) = running else { return Ok(true) };
        running.look(unit).map(|status| status.is_none())
    }

    /// Splits off a process with these variables, which prints to `output`.
    ///
    /// # Errors
    /// The parent is gone.
    pub(super) fn split(
        &self,
        variables: &BTreeMap<String, OsString>,
        output: &PipeWriter,
    ) -> Result<u32, UnitError> {
        let text =
            |(name, value): (&String, &OsString)| (name.clone(), value.to_string_lossy().into());
        let variables: BTreeMap<String, String> = variables.iter().map(text).collect();
        match self.ask(&json!({ "variables": variables }), Some(output)).map_err(failed)? {
            Answer::Split { process } => Ok(process),
            Answer::Ended { .. } => Err(failed("it splits off no process")),
        }
    }

    /// How a process has ended that was split off, once it has.
    ///
    /// # Errors
    /// The parent is gone.
    pub(super) fn ended(&self, process: u32) -> io::Result<Option<ExitStatus>> {
        match self.ask(&json!({ "ended": process }), None)? {
            Answer::Ended { status } => Ok(status.map(ExitStatus::from_raw)),
            Answer::Split { .. } => Err(ErrorKind::InvalidData.into()),
        }
    }

    fn ask(&self, order: &serde_json::Value, file: Option<&PipeWriter>) -> io::Result<Answer> {
        let (_, wire) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let order = format!("{order}\n").into_bytes();
        let files: Vec<_> = file.iter().map(|file| file.as_fd()).collect();
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
        let mut ancillary = SendAncillaryBuffer::new(&mut space);
        if !files.is_empty() {
            ancillary.push(SendAncillaryMessage::ScmRights(&files));
        }
        let parts = [IoSlice::new(&order)];
        // Rust programs ignore SIGPIPE, so a closed socket is an error on every platform.
        let sent = sendmsg(wire.get_ref(), &parts, &mut ancillary, SendFlags::empty())?;
        wire.get_mut().write_all(&order[sent..])?;
        let mut line = String::new();
        wire.read_line(&mut line)?;
        serde_json::from_str(&line).map_err(io::Error::other)
    }
}

/// Waits until a program has connected to its socket.
///
/// # Errors
/// It ends instead, or is to stop.
pub(super) fn connected(
    socket: &UnixListener,
    running: &mut Running,
    unit: &Unit<'_>,
) -> Result<UnixStream, UnitError> {
    socket.set_nonblocking(true).map_err(failed)?;
    loop {
        match socket.accept() {
            Ok((wire, _)) => {
                wire.set_nonblocking(false).map_err(failed)?;
                return Ok(wire);
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => {
                if let Some(status) = running.look(unit)? {
                    let silent =
                        "it has ended and not connected to the socket that WALLABY_SOCKET names";
                    return Err(match status.success() {
                        true => UnitError::ProgramError { reason: silent.to_owned() },
                        false => running.last_words(status),
                    });
                }
                std::thread::sleep(SOON);
            }
            Err(error) => return Err(failed(error)),
        }
    }
}
