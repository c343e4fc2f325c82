//! The process behind `wallaby.optuna`: it holds one ask-and-tell study, and serves the Python
//! processes that evaluate its trials over a Unix socket.
//!
//! It reads a [`Launch`] from standard input, prints the socket's path, and exits when its last client
//! has gone. While it runs, the run folder holds that path too, so that other processes can join.

mod host;
mod request;
mod store;

use crate::error::Error;
use crate::system::scratch::ScratchDir;
use host::Host;
use serde::Deserialize;
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::time::{Duration, Instant};
use wallaby_train::Registry;

/// The only argument of such a process.
pub(crate) const ARGUMENT: &str = "--ask-and-tell";

/// The file in the run folder that holds the socket's path.
const ADDRESS: &str = "run.socket";

/// How often records that no client waits for are stored, and the inbox is read.
const SYNC_INTERVAL: Duration = Duration::from_millis(200);

/// After this long without a request or an open trial, the study ends and its results are written.
const IDLE: Duration = Duration::from_secs(2);

/// How long the first client may take to connect.
const FIRST_CLIENT: Duration = Duration::from_secs(60);

/// The study to serve.
#[derive(Deserialize)]
struct Launch {
    /// Its run folder; `None` keeps it in memory.
    folder: Option<PathBuf>,
    /// Set to create it unless it exists: its study file, and the first event for clients.
    create: Option<(String, Json)>,
}

/// What happens on a connection, with its number.
enum Arrival {
    Connected(u64, Arc<UnixStream>),
    Request(u64, Vec<u8>),
    Closed(u64),
}

/// Serves the study that standard input describes.
pub(crate) fn serve(registry: &Registry) -> Result<(), Error> {
    let launch: Launch = serde_json::from_reader(io::stdin().lock())
        .map_err(|error| Error::Usage(format!("{ARGUMENT}: {error}")))?;
    let mut host = Host::open(launch.folder.as_deref(), launch.create, registry)?;
    // A socket's path must be short.
    let scratch = ScratchDir::new(Path::new("/tmp"))?;
    let socket = scratch.join("study");
    let listener = std::fs::set_permissions(scratch.path(), PermissionsExt::from_mode(0o700))
        .and_then(|()| UnixListener::bind(&socket))
        .map_err(|source| Error::file(&socket, source))?;
    let address = launch.folder.map(|folder| folder.join(ADDRESS));
    if let Some(file) = &address {
        std::fs::write(file, socket.as_os_str().as_encoded_bytes())
            .map_err(|source| Error::file(file, source))?;
    }
    let (sender, arrivals) = channel();
    std::thread::spawn(move || accept(&listener, &sender));
    // If the caller has gone, no client connects.
    let _ = writeln!(io::stdout(), "{}", socket.display());
    let served = answer_all(&mut host, &arrivals);
    // From here on a new client waits for the lock, and starts the next server.
    address.map(std::fs::remove_file);
    drop(scratch);
    served.and_then(|()| host.close())
}

fn accept(listener: &UnixListener, sender: &Sender<Arrival>) {
    for (client, stream) in (0..).zip(listener.incoming().flatten()) {
        let (stream, sender) = (Arc::new(stream), sender.clone());
        // A failed send means that the server is exiting.
        let _ = sender.send(Arrival::Connected(client, Arc::clone(&stream)));
        std::thread::spawn(move || {
            let lines = BufReader::new(&*stream).split(b'\n').map_while(Result::ok);
            for line in lines.filter(|line| !line.is_empty()) {
                let _ = sender.send(Arrival::Request(client, line));
            }
            let _ = sender.send(Arrival::Closed(client));
        });
    }
}

/// Returns when the last client has gone.
fn answer_all(host: &mut Host, arrivals: &Receiver<Arrival>) -> Result<(), Error> {
    let mut clients = BTreeMap::new();
    let (mut last_arrival, mut last_sync) = (Instant::now(), Instant::now());
    loop {
        match arrivals.recv_timeout(SYNC_INTERVAL) {
            Ok(Arrival::Connected(client, stream)) => drop(clients.insert(client, stream)),
            Ok(Arrival::Request(client, line)) => {
                let (response, outcome) = host.answer(client, &line);
                if let Some(stream) = clients.get(&client) {
                    // Its reader notices a client that has gone.
                    let _ = (&**stream).write_all(response.as_bytes());
                }
                outcome?;
                last_arrival = Instant::now();
            }
            Ok(Arrival::Closed(client)) => {
                host.abandon_trials_of(client)?;
                let stream = clients.remove(&client);
                if clients.is_empty() {
                    // The client waits for the end of its stream, which this delays until the exit.
                    std::mem::forget(stream);
                    return Ok(());
                }
            }
            Err(RecvTimeoutError::Disconnected) => return Ok(()),
            Err(_) if clients.is_empty() && last_arrival.elapsed() > FIRST_CLIENT => return Ok(()),
            Err(_) if last_arrival.elapsed() > IDLE => host.rest()?,
            Err(_) => {}
        }
        if last_sync.elapsed() >= SYNC_INTERVAL {
            host.apply_inbox()?;
            last_sync = Instant::now();
        }
    }
}
