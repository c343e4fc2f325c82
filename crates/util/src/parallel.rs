//! Blocking work on several threads.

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
