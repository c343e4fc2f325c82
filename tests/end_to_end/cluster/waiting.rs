//! Polling for conditions, with a timeout and a description of the last observed state.

use std::time::{Duration, Instant};

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The default timeout for cluster conditions; generous even for a loaded machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// Polls `poll` until it returns `Ok`. On timeout, panics with its last error.
#[track_caller]
pub(crate) fn poll_until<T>(
    description: &str,
    timeout: Duration,
    mut poll: impl FnMut() -> Result<T, String>,
) -> T {
    let started = Instant::now();
    loop {
        match poll() {
            Ok(value) => return value,
            Err(observed) if started.elapsed() > timeout => {
                panic!("{description}: not within {timeout:?}; last seen: {observed}")
            }
            Err(_) => std::thread::park_timeout(POLL_INTERVAL),
        }
    }
}

/// `Ok` if the condition holds; otherwise a description of the observed state.
pub(crate) fn ensure(condition: bool, describe: impl FnOnce() -> String) -> Result<(), String> {
    if condition { Ok(()) } else { Err(describe()) }
}
