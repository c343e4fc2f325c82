//! What somebody wants of a run that another process may be running: a file for each order in the run
//! folder, which whoever runs the study takes.

use crate::error::Error;
use crate::run::folder::{FolderError, Lock, RunFolder};
use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};
use wallaby_core::encoding::{Format, decode, encode};
use wallaby_core::engine::Event;
use wallaby_core::ids::Digest;

/// The folder of the orders in a run folder.
pub(crate) const FOLDER: &str = "orders";

/// How often whoever runs a study looks for orders.
pub(crate) const LOOK: Duration = Duration::from_millis(200);

/// How long that process may take.
const TAKEN: Duration = Duration::from_secs(30);

/// An order that nobody has taken yet.
pub(crate) struct Order {
    path: PathBuf,
    /// What is wanted of the study.
    pub(crate) event: Event,
}

/// What became of an order.
pub(crate) enum Given {
    /// Nobody runs the study: the order waits, and this is the right to run it.
    Idle(Lock),
    /// The process that runs the study has taken it.
    Taken,
    /// This process uses the folder, and has not taken it.
    Waits(String),
}

impl Order {
    /// It was carried out.
    pub(crate) fn remove(self) {
        // One that stays is carried out again, which changes nothing but for a configuration.
        let _ = fs::remove_file(&self.path);
    }
}

/// The pending orders, oldest first; an error for each file that cannot be read.
pub(crate) fn waiting(folder: &RunFolder) -> Vec<Result<Order, FolderError>> {
    let entries = fs::read_dir(folder.join(FOLDER)).into_iter().flatten().flatten();
    let mut paths: Vec<PathBuf> = entries.map(|entry| entry.path()).collect();
    paths.retain(|path| is_order(path));
    paths.sort();
    let order = |path: PathBuf| {
        let event = match fs::read(&path) {
            // Taken or withdrawn in the meantime.
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return None,
            Err(error) => Err(error.to_string()),
            Ok(bytes) => decode::<Event>(&bytes).map_err(|error| error.to_string()),
        };
        Some(match event {
            Ok(event) => Ok(Order { event: event.once(key_of(&path)), path }),
            Err(why) => Err(FolderError::Order { path, why }),
        })
    };
    paths.into_iter().filter_map(order).collect()
}

/// The idempotency key in the name of an order: `TIME-PROCESS.KEY.order`.
fn key_of(path: &Path) -> Option<Digest> {
    Digest::from_hex(Path::new(path.file_stem()?).extension()?.to_str()?)
}

/// Takes back such orders that nobody has taken.
pub(crate) fn withdraw(folder: &RunFolder, event: &Event) {
    waiting(folder)
        .into_iter()
        .flatten()
        .filter(|order| order.event == *event)
        .for_each(Order::remove);
}

/// Whether a file has the name of an order.
pub(crate) fn is_order(path: &Path) -> bool {
    path.extension().is_some_and(|end| end == "order")
}

/// Leaves an order, and waits until it is taken by whoever runs the study.
///
/// # Errors
/// The folder cannot be written to.
pub(crate) fn give(folder: &RunFolder, event: &Event) -> Result<Given, Error> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_nanos();
    let key = if let Event::Once(key, _) = event { format!(".{key}") } else { String::new() };
    let name = format!("{FOLDER}/{now:032}-{}{key}.order", std::process::id());
    let bytes = encode(event.bare(), Format::NEWEST);
    folder.write(&name, &bytes)?;
    let (path, began) = (folder.join(&name), Instant::now());
    loop {
        match folder.lock() {
            // Whoever ran the study may have taken it and ended since, such as after a pause.
            Ok(_) if !path.exists() => return Ok(Given::Taken),
            Ok(lock) => return Ok(Given::Idle(lock)),
            Err(FolderError::InUse { .. }) if !path.exists() => return Ok(Given::Taken),
            Err(FolderError::InUse { process, .. }) if began.elapsed() > TAKEN => {
                return Ok(Given::Waits(process));
            }
            Err(FolderError::InUse { .. }) => std::thread::sleep(LOOK),
            Err(error) => {
                let _ = fs::remove_file(&path);
                return Err(error.into());
            }
        }
    }
}
