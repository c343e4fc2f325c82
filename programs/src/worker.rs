//! A process that runs unit after unit for a Python class, or for any program that speaks the
//! protocol of `docs/worker.md`: JSON lines over a socket, with states and scores in files.

use crate::channel::{MESSAGE_BYTES_MAX, Numbers};
use crate::fork_server::start_python;
use crate::job::seed_number;
use crate::machine::Lease;
use crate::place::Place;
use crate::process::{POLL, Process};
use crate::trial::SIGNAL_DELAY;
use crate::{Error, FOLDER, Job, environment, interrupted, locked};
use serde::Deserialize;
use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead, BufReader, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::os::unix::net::UnixStream;
use std::time::{Duration, Instant};
use wallaby_core::seed::Seed;
use wallaby_core::unit::Metrics;

const PROTOCOL: u32 = 1;

/// How long a worker that has closed its socket may take to exit.
const EXIT_WAIT: Duration = Duration::from_secs(10);

/// One unit for a worker.
pub struct Order<'a> {
    /// The setting that names the code: `class` or `worker`.
    pub kind: &'a str,
    /// `train` or `scores`.
    pub action: &'a str,
    /// The description of the data.
    pub data: Json,
    /// For shuffling and dropout.
    pub unit_seed: Seed,
    /// `None` for a new model.
    pub state: Option<&'a [u8]>,
    /// The partition, unless [`crate::Hosting::rows`] names its file.
    pub rows: &'a [u8],
    /// Whether to test first that saving and loading lose nothing.
    pub check: bool,
    /// Receives rows done and rows in total.
    pub progress: &'a dyn Fn(usize, usize),
}

/// Runs a unit on an idle worker or a new one; gives its metrics, and the state or scores it wrote.
pub fn run(job: &Job<'_>, order: &Order<'_>) -> Result<(Metrics, Option<Vec<u8>>), Error> {
    let (hosting, machine) = (job.hosting, job.hosting.machine());
    hosting.check_code()?;
    let key = (hosting.study(), job.text(order.kind).to_owned(), job.text(FOLDER).to_owned());
    let idle = locked(&machine.workers).extract_if(.., |(_, other, _)| *other == key).next();
    let worker = idle.map_or_else(|| Worker::start(job, order.kind), |(.., worker)| Ok(worker));
    let done = worker.and_then(|mut worker| Ok((worker.work(job, order)?, worker)));
    hosting.check_code()?;
    let (result, worker) =
        done.or_else(|error| machine.check_terminating(SIGNAL_DELAY).and(Err(error)))?;
    locked(&machine.workers).push((Instant::now(), key, worker));
    Ok(result)
}

#[derive(Debug)]
pub(crate) struct Worker {
    process: Process,
    stream: BufReader<UnixStream>,
    /// Dropped after the process.
    _lease: Lease,
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Response {
    Ready { protocol: u32 },
    Progress { done: usize, of: usize },
    Done { metrics: BTreeMap<String, Json> },
}

impl Worker {
    fn start(job: &Job<'_>, kind: &str) -> Result<Self, Error> {
        let (lease, place) = (job.hosting.machine().lease(job)?, Place::new(job.hosting)?);
        let (listener, path) = place.socket()?;
        let mut variables = environment::of_trial(job, &place, &lease);
        variables.insert("WALLABY_SOCKET".into(), path.into());
        // The order of sums, and with it the result, depends on the number of threads.
        let (code, threads) = (job.text(kind), Some(1));
        let mut process = match kind {
            "class" => start_python(code, job, place, threads, variables)?,
            _ => {
                Process::spawn(&["sh", "-c", code].map(Into::into), job, place, threads, variables)?
            }
        };
        let stream = BufReader::new(process.accept(&listener, job)?);
        let mut worker = Self { process, stream, _lease: lease };
        match worker.receive(job)? {
            Response::Ready { protocol: PROTOCOL } => Ok(worker),
            Response::Ready { protocol } => {
                Err(Error::Failed(format!("it speaks protocol {protocol}, expected {PROTOCOL}")))
            }
            _ => Err(Error::Failed(format!(
                "expected {{\"protocol\": {PROTOCOL}}} as its first line"
            ))),
        }
    }

    fn work(
        &mut self,
        job: &Job<'_>,
        order: &Order<'_>,
    ) -> Result<(Metrics, Option<Vec<u8>>), Error> {
        self.process.output.log_to(job.hosting.log.as_deref());
        let (request, stream) = (self.request(job, order)?, self.stream.get_mut());
        let sent =
            stream.set_nonblocking(false).and_then(|()| stream.write_all(request.as_bytes()));
        sent.map_err(|_| self.disconnected())?;
        let Numbers(metrics) = loop {
            match self.receive(job)? {
                Response::Progress { done, of } => (order.progress)(done, of),
                Response::Done { metrics } => break metrics.try_into().map_err(Error::Failed)?,
                Response::Ready { .. } => return Err(interrupted("it restarted within a unit")),
            }
            job.beat(false)?;
        };
        // Its last output belongs in this trial's log.
        self.process.poll(None, Duration::ZERO);
        match metrics.iter().find(|(_, value)| !value.is_finite()) {
            Some((name, value)) => Err(Error::Diverged(format!("{name} is {value}"))),
            None => Ok((metrics, self.process.place.made()?)),
        }
    }

    fn request(&self, job: &Job<'_>, order: &Order<'_>) -> Result<String, Error> {
        let (hosting, place) = (job.hosting, &self.process.place);
        let state = order.state.map(|state| place.give("state", |path| fs::write(path, state)));
        let rows = match &hosting.rows {
            Some(rows) if hosting.user.is_none() => {
                std::path::absolute(rows).map_err(interrupted)?
            }
            // Another user cannot read the blob store.
            Some(rows) => place.give("rows", |path| fs::copy(rows, path).map(drop))?,
            None => place.give("rows", |path| fs::write(path, order.rows))?,
        };
        let request = json!({
            "do": order.action,
            "config": job.hyperparameters(),
            "data": order.data,
            "trial": hosting.trial,
            "slot": hosting.slot,
            "trial_seed": seed_number(job.seed),
            "unit_seed": seed_number(order.unit_seed),
            "rows": rows,
            "state": state.transpose()?,
            "next": place.wanted(),
            "check": order.check,
        });
        Ok(format!("{request}\n"))
    }

    fn receive(&mut self, job: &Job<'_>) -> Result<Response, Error> {
        self.stream.get_ref().set_nonblocking(true).map_err(interrupted)?;
        let mut line = Vec::new();
        loop {
            let left = MESSAGE_BYTES_MAX - line.len() as u64;
            match self.stream.by_ref().take(left).read_until(b'\n', &mut line) {
                Ok(_) if line.ends_with(b"\n") => break,
                Ok(count) if count as u64 == left => {
                    return Err(Error::Failed("its response exceeds 1 MiB".to_owned()));
                }
                Err(error)
                    if error.kind() == ErrorKind::WouldBlock && self.process.status.is_none() =>
                {
                    job.beat(self.process.poll(Some(self.stream.get_ref().as_fd()), POLL))?;
                }
                _ => return Err(self.disconnected()),
            }
        }
        serde_json::from_slice(&line).map_err(|error| {
            Error::Failed(format!(
                "invalid response ({error}): {}",
                String::from_utf8_lossy(&line).trim_end()
            ))
        })
    }

    fn disconnected(&mut self) -> Error {
        let since = Instant::now();
        while self.process.status.is_none() && since.elapsed() < EXIT_WAIT {
            self.process.poll(None, POLL);
        }
        self.process
            .status
            .map_or_else(|| interrupted("it closed its connection"), |it| self.process.failure(it))
    }
}
