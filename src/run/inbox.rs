//! Control requests for a run that another process may be running. Each is a file in the run
//! folder's `orders/`, which the running process polls.

use crate::error::Error;
use crate::run::folder::{FolderError, Lock, RunFolder};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use wallaby_core::encoding::{decode, encode};
use wallaby_core::engine::Event;
use wallaby_core::ids::Digest;

/// The inbox's folder within a run folder.
pub(crate) const FOLDER: &str = "orders";

/// How often the running process polls the inbox.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long to wait for the running process to pick up a request.
const PICKUP_TIMEOUT: Duration = Duration::from_secs(30);

/// A pending request in the inbox.
pub(crate) struct ControlRequest {
    path: PathBuf,
    /// The event to apply to the study.
    pub(crate) event: Event,
}

/// The outcome of submitting a request.
pub(crate) enum Delivery {
    /// No process runs the study. The request is pending, and the caller gets the lock to run it.
    Idle(Lock),
    /// The running process picked up the request.
    Delivered,
    /// The process with this pid holds the folder, and did not pick up the request in time.
    Pending(String),
}

impl ControlRequest {
    /// Deletes the request once it has been applied.
    pub(crate) fn remove(self) {
        // If deletion fails, it is applied again. That is idempotent, except for enqueuing a
        // configuration.
        let _ = fs::remove_file(&self.path);
    }
}

/// The pending requests, oldest first, with an error for each unreadable file.
pub(crate) fn pending(folder: &RunFolder) -> Vec<Result<ControlRequest, FolderError>> {
    let entries = fs::read_dir(folder.join(FOLDER)).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.retain(|path| is_request_file(path));
    paths.sort();
    let read_request = |path: PathBuf| {
        let event = match fs::read(&path) {
            // Picked up or withdrawn in the meantime.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
            Err(error) => Err(error.to_string()),
            Ok(bytes) => decode::<Event>(&bytes).map_err(|error| error.to_string()),
        };
        Some(match event {
            Ok(event) => Ok(ControlRequest { event: event.once(idempotency_key(&path)), path }),
            Err(why) => Err(FolderError::Order { path, why }),
        })
    };
    paths.into_iter().filter_map(read_request).collect()
}

/// The idempotency key in a request's file name: `TIME-PROCESS.KEY.order`.
fn idempotency_key(path: &Path) -> Option<Digest> {
    Digest::from_hex(Path::new(path.file_stem()?).extension()?.to_str()?)
}

/// Deletes the pending requests for `event`.
pub(crate) fn withdraw(folder: &RunFolder, event: &Event) {
    pending(folder)
        .into_iter()
        .flatten()
        .filter(|order| order.event == *event)
        .for_each(ControlRequest::remove);
}

/// Whether the file is named like a request.
pub(crate) fn is_request_file(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "order")
}

/// Writes a request, and waits for the running process, if any, to pick it up.
///
/// # Errors
/// The folder is not writable.
pub(crate) fn submit(folder: &RunFolder, event: &Event) -> Result<Delivery, Error> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    let key = if let Event::Once(key, _) = event { format!(".{key}") } else { String::new() };
    let name = format!("{FOLDER}/{now:032}-{}{key}.order", std::process::id());
    let bytes = encode(event.bare());
    folder.write(&name, &bytes)?;
    let path = folder.join(&name);
    let started_at = Instant::now();
    loop {
        match folder.lock() {
            // The running process may have applied it and exited since, for example after a pause.
            Ok(_) if !path.exists() => return Ok(Delivery::Delivered),
            Ok(lock) => return Ok(Delivery::Idle(lock)),
            Err(FolderError::InUse { .. }) if !path.exists() => return Ok(Delivery::Delivered),
            Err(FolderError::InUse { process, .. }) if started_at.elapsed() > PICKUP_TIMEOUT => {
                return Ok(Delivery::Pending(process));
            }
            Err(FolderError::InUse { .. }) => std::thread::sleep(POLL_INTERVAL),
            Err(error) => {
                let _ = fs::remove_file(&path);
                return Err(error.into());
            }
        }
    }
}
