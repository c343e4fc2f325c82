//! The socket behind `wallaby.report`. Each message is a line of JSON on its own connection, so
//! threads and child processes cannot interleave. The sender blocks until it gets a response; a
//! connection that closes without one tells it to exit.

use crate::Error;
use crate::trial::annotations::SuggestRequest;
use serde::Deserialize;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;
use wallaby_core::unit::Metrics;

pub(crate) const MESSAGE_BYTES_MAX: u64 = 1 << 20;
const SEND_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum ProgramMessage {
    /// The program will use `wallaby.report`, so its prints are not epochs.
    Announce {},
    Report(Numbers),
    /// The folder holds a complete save.
    Checkpoint {},
    Returned(Numbers),
    /// The function has raised `TrialPruned`.
    Pruned {},
    Suggest(SuggestRequest),
    /// Asks for the other trials at the step of the last report.
    Peers {},
    Attributes(BTreeMap<String, Json>),
    Note(Note),
}

/// What the Python package has noticed about a function.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Note {
    Warning(String),
    /// It has returned something that is no metric. This is its error, unless it has reported.
    UnusableResult(String),
    /// One of our callbacks saves the whole training. Any warning of the process withdraws that.
    ResumesExactly {},
}

impl Note {
    /// Longer texts are cut, since they go to the journal.
    pub(crate) const CHARS_MAX: usize = 1000;
}

/// Metrics as JSON numbers or strings, since JSON has no NaN.
#[derive(Debug, Deserialize)]
#[serde(try_from = "BTreeMap<String, Json>")]
pub(crate) struct Numbers(pub(crate) Metrics);

impl TryFrom<BTreeMap<String, Json>> for Numbers {
    type Error = String;

    fn try_from(fields: BTreeMap<String, Json>) -> Result<Self, String> {
        let number = |(name, value): (String, Json)| match value
            .as_f64()
            .or_else(|| value.as_str()?.parse().ok())
        {
            Some(number) => Ok((name, number)),
            None => Err(format!("metric {name} is {value}, expected a number")),
        };
        fields.into_iter().map(number).collect::<Result<_, _>>().map(Self)
    }
}

/// A blocked sender.
#[derive(Debug)]
pub(crate) struct Sender(UnixStream);

impl Sender {
    pub(crate) fn respond(mut self, response: &Json) {
        // As in `release`.
        let _ = self.0.write_all(format!("{response}\n").as_bytes());
    }

    pub(crate) fn release(mut self) {
        // If it has died, its exit status says why.
        let _ = self.0.write_all(b"ok\n");
    }
}

/// The next message, if one is waiting.
pub(crate) fn receive(listener: &UnixListener) -> Result<Option<(ProgramMessage, Sender)>, Error> {
    let Ok((stream, _)) = listener.accept() else { return Ok(None) };
    let mut line = Vec::new();
    stream
        .set_nonblocking(false)
        .and_then(|()| stream.set_read_timeout(Some(SEND_TIMEOUT)))
        .and_then(|()| {
            BufReader::new((&stream).take(MESSAGE_BYTES_MAX)).read_until(b'\n', &mut line)
        })
        .map_err(crate::interrupted)?;
    match serde_json::from_slice(&line) {
        Ok(message) => Ok(Some((message, Sender(stream)))),
        Err(error) if error.is_eof() => {
            Err(crate::interrupted("a report was cut off, or exceeds 1 MiB"))
        }
        Err(error) => Err(Error::Failed(format!("invalid message on WALLABY_REPORT: {error}"))),
    }
}
