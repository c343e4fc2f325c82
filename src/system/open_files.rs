//! A slot holds about eight open files, so the usual soft limit of 1,024 ends near 120 slots.

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

/// Enough for the most slots, and the most that macOS grants. Programs inherit it, and some close
/// every possible descriptor.
const WANTED: u64 = 10_240;

pub(crate) fn raise_limit() {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let wanted = maximum.map_or(WANTED, |maximum| maximum.min(WANTED));
    if current.is_some_and(|current| current < wanted) {
        // The old limit serves most machines.
        let _ = setrlimit(Resource::Nofile, Rlimit { current: Some(wanted), maximum });
    }
}
