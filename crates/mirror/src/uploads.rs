//! Uploads objects continuously: the next one starts as soon as any has ended.

use crate::{Location, THREADS};
use std::collections::VecDeque;
use std::io;
use std::sync::mpsc;

/// At 100 ms for each request, this fills a link of several Gbit/s.
const BYTES_IN_FLIGHT_MAX: usize = 64 << 20;

type Object = (String, Vec<u8>);
type Outcome = (Object, io::Result<()>);

pub(crate) struct Uploads {
    folder: Location,
    waiting: VecDeque<Object>,
    in_flight: usize,
    bytes_in_flight: usize,
    outcomes: (mpsc::Sender<Outcome>, std::sync::Mutex<mpsc::Receiver<Outcome>>),
}

impl Uploads {
    pub(crate) fn new(folder: Location) -> Self {
        let (sender, receiver) = mpsc::channel();
        let outcomes = (sender, receiver.into());
        Self { folder, waiting: VecDeque::new(), in_flight: 0, bytes_in_flight: 0, outcomes }
    }

    pub(crate) fn push(&mut self, key: String, bytes: Vec<u8>) {
        self.waiting.push_back((key, bytes));
    }

    /// Returns when all have started. After an error none is in flight, and those that failed wait again.
    pub(crate) fn start(&mut self) -> io::Result<()> {
        while let Some((_, bytes)) = self.waiting.front() {
            let is_full = self.in_flight >= THREADS
                || self.in_flight > 0 && self.bytes_in_flight + bytes.len() > BYTES_IN_FLIGHT_MAX;
            if is_full {
                self.await_one().or_else(|error| self.await_all().and(Err(error)))?;
            } else if let Some(object) = self.waiting.pop_front() {
                (self.in_flight, self.bytes_in_flight) =
                    (self.in_flight + 1, self.bytes_in_flight + object.1.len());
                let (folder, sender) = (self.folder.clone(), self.outcomes.0.clone());
                std::thread::spawn(move || {
                    let result = folder.put(&object.0, &object.1);
                    // Without a receiver, the mirror has been dropped.
                    let _ = sender.send((object, result));
                });
            }
        }
        Ok(())
    }

    /// Returns when all are stored.
    pub(crate) fn finish(&mut self) -> io::Result<()> {
        self.start()?;
        self.await_all()
    }

    fn await_all(&mut self) -> io::Result<()> {
        let mut all = Ok(());
        while self.in_flight > 0 {
            all = all.and(self.await_one());
        }
        all
    }

    fn await_one(&mut self) -> io::Result<()> {
        let receiver = self.outcomes.1.get_mut().unwrap_or_else(std::sync::PoisonError::into_inner);
        let (object, result) = receiver.recv().map_err(io::Error::other)?;
        (self.in_flight, self.bytes_in_flight) =
            (self.in_flight - 1, self.bytes_in_flight - object.1.len());
        result.inspect_err(|_| self.waiting.push_back(object))
    }
}
