//! Tells a store that hangs from one that is slow. A request may block for minutes, or on a network file
//! system for ever. On a slow link the small requests of the lease still end.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// How many requests are in flight, and since when none has ended.
static WAITING: Mutex<(usize, Option<Instant>)> = Mutex::new((0, None));

fn waiting() -> MutexGuard<'static, (usize, Option<Instant>)> {
    WAITING.lock().unwrap_or_else(PoisonError::into_inner)
}

/// For how long this process has waited for any response from a mirror.
pub fn silence() -> Duration {
    waiting().1.map(|since| since.elapsed()).unwrap_or_default()
}

pub(crate) struct InFlight;

impl InFlight {
    pub(crate) fn new() -> Self {
        let (count, since) = &mut *waiting();
        *count += 1;
        since.get_or_insert_with(Instant::now);
        Self
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let (count, since) = &mut *waiting();
        *count -= 1;
        *since = (*count > 0).then(Instant::now);
    }
}
