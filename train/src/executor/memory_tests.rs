//! Tests of partition sharing and of waiting for memory.

use super::*;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc;
use wallaby_data::{Partition, Target};

const LIMIT: Duration = Duration::from_secs(30);

fn partition(rows: usize) -> Box<dyn PartitionRows> {
    Box::new(Partition::from_numbers(1, vec![0.5; rows], Target::Values(vec![1.0; rows])))
}

fn blob(number: u8, bytes: u64) -> Blob {
    Blob { digest: Digest([number; 32]), rows: 1, bytes }
}

/// A budget, and how many of its bytes are for rows and models.
fn memory() -> (Arc<Memory>, u64) {
    let memory = Memory::new(128 << 20, 2);
    let units = memory.shares().units;
    (memory, units)
}

#[test]
fn a_partition_is_in_memory_once_and_read_from_its_file_if_it_does_not_fit() {
    let (memory, all) = memory();
    let reads = AtomicU32::new(0);
    let read = |hold: bool| {
        reads.fetch_add(1, Ordering::Relaxed);
        Ok::<_, bool>(partition(if hold { 1 } else { 2 }))
    };
    let first = memory.rows(blob(1, all / 2), read).unwrap();
    let again = memory.rows(blob(1, all / 2), read).unwrap();
    assert!(Arc::ptr_eq(&first.rows, &again.rows));
    // The first partition is in use, so only half of the budget is free.
    assert_eq!(memory.rows(blob(2, all / 2 + 1), read).unwrap().rows(), 2, "in its file");
    assert_eq!(reads.load(Ordering::Relaxed), 2);
    drop((first, again));
    assert_eq!(memory.rows(blob(2, all / 2 + 1), read).unwrap().rows(), 1, "in memory");
    assert_eq!(memory.held().rows.len(), 1);
}

#[test]
fn cached_values_count_against_the_budget_and_yield_to_models() {
    let (memory, all) = memory();
    let [first, second] = [1, 2].map(|byte| Digest([byte; 32]));
    let found = |key| memory.get(key).map(|value| *value.downcast::<i32>().unwrap());
    memory.put(first, Arc::new(1), all / 2);
    memory.put(first, Arc::new(2), all / 2);
    memory.put(second, Arc::new(3), all / 2);
    assert_eq!((found(second), found(first)), (Some(3), Some(2)));
    let _reservation = memory.reserve(all / 2, &Progress::default()).unwrap();
    assert_eq!((found(second), found(first)), (None, Some(2)), "the least recently used goes");
    memory.put(first, Arc::new(4), all);
    assert_eq!((found(first), memory.held().units.bytes()), (None, all / 2));
}

#[test]
fn loading_a_partition_blocks_only_callers_that_need_it() {
    let (memory, _) = memory();
    let reads = &AtomicU32::new(0);
    let (resume, wait) = mpsc::channel::<()>();
    let (started, start) = mpsc::channel();
    std::thread::scope(|scope| {
        let waited = move |_| {
            started.send(()).unwrap();
            wait.recv_timeout(LIMIT).unwrap();
            reads.fetch_add(1, Ordering::Relaxed);
            Ok::<_, ()>(partition(7))
        };
        let slow = scope.spawn(|| memory.rows(blob(1, 9), waited).unwrap());
        start.recv_timeout(LIMIT).unwrap();
        let same = scope.spawn(|| {
            let second = |_| -> Result<_, ()> { panic!("it was read already") };
            memory.rows(blob(1, 9), second).unwrap()
        });
        memory.rows(blob(2, 9), |_| Ok::<_, ()>(partition(1))).unwrap();
        assert_eq!(reads.load(Ordering::Relaxed), 0);
        resume.send(()).unwrap();
        assert!(Arc::ptr_eq(&slow.join().unwrap().rows, &same.join().unwrap().rows));
    });
}

#[test]
fn failed_or_panicking_read_releases_its_memory() {
    let (memory, all) = memory();
    let fails = |_| Err::<Box<dyn PartitionRows>, _>("no such file");
    assert_eq!(memory.rows(blob(1, all), fails).map(drop), Err("no such file"));
    let panics = std::panic::AssertUnwindSafe(|| {
        let _ = memory.rows(blob(1, all), |_| -> Result<_, ()> { panic!("corrupt") });
    });
    assert!(std::panic::catch_unwind(panics).is_err());
    assert_eq!(memory.held().units.bytes(), 0);
    let rows = memory.rows(blob(1, all), |hold| if hold { Ok(partition(3)) } else { Err(()) });
    assert_eq!(rows.unwrap().rows(), 3);
}

#[test]
fn waiting_model_signals_liveness_and_can_be_stopped() {
    let (memory, all) = memory();
    let first = memory.reserve(all, &Progress::default()).unwrap();
    let progress = Progress::default();
    std::thread::scope(|scope| {
        let second = scope.spawn(|| memory.reserve(1, &progress).map(drop));
        let since = std::time::Instant::now();
        while progress.pulse() == 0 {
            assert!(since.elapsed() < LIMIT);
            std::thread::yield_now();
        }
        progress.stop();
        assert_eq!(second.join().unwrap(), Err(ReserveError::Stopped(UnitError::Stopped)));
        let third = scope.spawn(|| memory.reserve(all, &Progress::default()).map(drop));
        drop(first);
        assert_eq!(third.join().unwrap(), Ok(()));
    });
    let never = memory.reserve(all + 1, &Progress::default()).unwrap_err();
    assert!(matches!(never, ReserveError::Never(_)));
}
