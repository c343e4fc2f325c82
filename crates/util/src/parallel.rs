//! Blocking work on several threads.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

/// Calls `work` for all items, on at most this many threads, until it fails.
///
/// # Errors
/// An error of `work`.
///
/// # Panics
/// If `work` does.
pub fn try_for_each<T: Sync, E: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&T) -> Result<(), E> + Sync,
) -> Result<(), E> {
    let next = AtomicUsize::new(0);
    let run = || {
        let mut mine = std::iter::from_fn(|| items.get(next.fetch_add(1, Relaxed)));
        mine.try_for_each(&work).inspect_err(|_| next.store(items.len(), Relaxed))
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> = (0..threads.min(items.len())).map(|_| scope.spawn(run)).collect();
        threads.into_iter().try_for_each(|thread| thread.join().expect("the work does not panic"))
    })
}

/// Like [`try_for_each`], and returns the results in the order of the items.
///
/// # Errors
/// An error of `work`.
pub fn try_map<T: Sync, R: Send + Sync, E: Send>(
    items: &[T],
    threads: usize,
    work: impl Fn(&T) -> Result<R, E> + Sync,
) -> Result<Vec<R>, E> {
    let slots: Vec<_> = items.iter().map(|item| (item, OnceLock::new())).collect();
    try_for_each(&slots, threads, |(item, slot)| work(item).map(|result| _ = slot.set(result)))?;
    Ok(slots.into_iter().filter_map(|(_, slot)| slot.into_inner()).collect())
}
