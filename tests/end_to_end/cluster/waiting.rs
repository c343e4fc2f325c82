//! Polling for conditions, with a timeout and a description of the last observed state.

use std::time::{Duration, Instant};

const PAUSE: Duration = Duration::from_millis(20);

/// The default timeout for cluster conditions; generous even for a loaded machine.
pub(crate) const DEADLINE: Duration = Duration::from_secs(60);

/// Polls `look` until it returns `Ok`. On timeout, panics with its last error.
#[track_caller]
pub(crate) fn await_some<T>(
    what: &str,
    within: Duration,
    mut look: impl FnMut() -> Result<T, String>,
) -> T {
    let began = Instant::now();
    loop {
        match look() {
            Ok(found) => return found,
            Err(seen) if began.elapsed() > within => {
                panic!("{what}: not within {within:?}; last seen: {seen}")
            }
            Err(_) => std::thread::park_timeout(PAUSE),
        }
    }
}

/// `Ok` if the condition holds; otherwise a description of the observed state.
pub(crate) fn holds(condition: bool, seen: impl FnOnce() -> String) -> Result<(), String> {
    if condition { Ok(()) } else { Err(seen()) }
}
