//! The background scrub: reads all blobs of a store slowly, to find corrupt copies that nothing else
//! reads, and checks often for deleted files. The store's listener receives what it finds.

use super::BlobStore;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, ErrorKind, Write};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};

/// A small blob counts as this many bytes, because reading it costs a seek.
const BLOB_BYTES_MIN: u64 = 256 << 10;

/// The pace of a [`Scrubber`].
#[derive(Debug, Clone, Copy)]
pub struct ScrubSettings {
    pub bytes_per_second: u64,
    /// The pause between two passes over the store.
    pub pause: Duration,
    /// How often it checks for deleted files. The first pass starts after one such interval.
    pub check_interval: Duration,
    /// How long the bytes of a corrupt copy are kept.
    pub retention: Duration,
}

impl Default for ScrubSettings {
    fn default() -> Self {
        Self {
            bytes_per_second: 10_000_000,
            pause: Duration::from_hours(6),
            check_interval: Duration::from_mins(1),
            retention: Duration::from_hours(7 * 24),
        }
    }
}

/// Scrubs a store on a thread of its own, until it is dropped.
#[derive(Debug)]
pub struct Scrubber {
    _stop_on_drop: Sender<()>,
}

impl Scrubber {
    /// Starts scrubbing. The store needs a listener: see [`BlobStore::on_loss`].
    ///
    /// # Errors
    /// The thread cannot be started.
    pub fn start(store: Arc<BlobStore>, settings: ScrubSettings) -> io::Result<Self> {
        let (sender, stop) = mpsc::channel();
        let mut scrub = Scrub { store, settings, stop, checked_at: Instant::now() };
        std::thread::Builder::new().name("wallaby-scrub".to_owned()).spawn(move || scrub.run())?;
        Ok(Self { _stop_on_drop: sender })
    }
}

/// The scrubber's thread. Its methods return `BrokenPipe` once the [`Scrubber`] has been dropped.
struct Scrub {
    store: Arc<BlobStore>,
    settings: ScrubSettings,
    stop: Receiver<()>,
    checked_at: Instant,
}

impl Scrub {
    fn run(&mut self) -> io::Result<()> {
        self.wait(self.settings.check_interval)?;
        loop {
            self.pass()?;
            self.wait(self.settings.pause)?;
        }
    }

    fn pass(&mut self) -> io::Result<()> {
        let store = Arc::clone(&self.store);
        let mut digests = store.stamps().held();
        // A random order, so that a node that restarts often still reaches every blob.
        let order = RandomState::new();
        digests.sort_by_cached_key(|digest| order.hash_one(digest.0));
        for digest in digests {
            // Linked files are the user's, and may be large and remote. Units verify them.
            if store.target(&digest).is_none() {
                store.audit_into(&digest, self);
                self.wait(self.time_for(BLOB_BYTES_MIN))?;
            }
        }
        Ok(())
    }

    fn time_for(&self, bytes: u64) -> Duration {
        Duration::from_secs_f64(bytes as f64 / self.settings.bytes_per_second.max(1) as f64)
    }

    /// Sleeps, and runs the checks that become due meanwhile.
    fn wait(&mut self, duration: Duration) -> io::Result<()> {
        let end = Instant::now() + duration;
        loop {
            let check_at = self.checked_at + self.settings.check_interval;
            let timeout = end.min(check_at).saturating_duration_since(Instant::now());
            if self.stop.recv_timeout(timeout) != Err(RecvTimeoutError::Timeout) {
                return Err(ErrorKind::BrokenPipe.into());
            }
            if Instant::now() >= check_at {
                self.check();
            }
            if Instant::now() >= end {
                return Ok(());
            }
        }
    }

    fn check(&mut self) {
        let held = self.store.stamps().held();
        for digest in &held {
            self.store.evict_if_deleted(digest);
        }
        self.store.quarantine.expire(self.settings.retention, |digest| self.store.contains(digest));
        self.checked_at = Instant::now();
    }
}

/// Discards bytes at the scrub's rate.
impl Write for Scrub {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.wait(self.time_for(bytes.len() as u64)).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::audit::tests::{Watched, flip_last_bit};
    use std::collections::BTreeSet;
    use std::fs;

    const TIMEOUT: Duration = Duration::from_secs(120);

    fn fast() -> ScrubSettings {
        let interval = Duration::from_millis(5);
        let bytes_per_second = 1 << 30;
        ScrubSettings {
            bytes_per_second,
            pause: interval,
            check_interval: interval,
            ..Default::default()
        }
    }

    fn eventually(condition: impl Fn() -> bool) {
        let started = Instant::now();
        while !condition() {
            assert!(started.elapsed() < TIMEOUT, "it never happened");
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    #[test]
    fn it_finds_corrupt_and_deleted_copies_that_nothing_reads() {
        let folder = tempfile::tempdir().unwrap();
        let earlier = BlobStore::open(folder.path()).unwrap();
        let [intact, corrupt, deleted] =
            ["a", "b", "c"].map(|text| earlier.put(text, false).unwrap());
        let Watched { store, losses, .. } = &Watched::open(folder);
        flip_last_bit(&store.path(&corrupt));
        fs::remove_file(store.path(&deleted)).unwrap();
        let scrubber = Scrubber::start(Arc::clone(store), fast()).unwrap();
        let found = [(); 2].map(|()| losses.recv_timeout(TIMEOUT).unwrap());
        assert_eq!(BTreeSet::from(found), BTreeSet::from([corrupt, deleted]));
        assert_eq!(store.list().unwrap(), [intact]);

        flip_last_bit(&store.path(&intact));
        assert_eq!(losses.recv_timeout(TIMEOUT), Ok(intact), "a later pass finds it");
        drop(scrubber);
        eventually(|| Arc::strong_count(store) == 1);
    }

    #[test]
    fn it_reads_no_faster_than_its_rate() {
        let Watched { store, losses, .. } = &Watched::new();
        let digest = store.put(vec![1; 1_000_000], false).unwrap();
        flip_last_bit(&store.path(&digest));
        let started = Instant::now();
        let settings = ScrubSettings { bytes_per_second: 4_000_000, ..fast() };
        let _scrubber = Scrubber::start(Arc::clone(store), settings).unwrap();
        assert_eq!(losses.recv_timeout(TIMEOUT), Ok(digest));
        assert!(started.elapsed() >= Duration::from_millis(250));
    }

    #[test]
    fn a_slow_pass_neither_delays_the_check_for_deleted_files_nor_the_stop() {
        let Watched { store, losses, .. } = &Watched::new();
        let digests = ["a", "b"].map(|text| store.put(text.repeat(100_000), false).unwrap());
        let settings = ScrubSettings { bytes_per_second: 1, ..fast() };
        let scrubber = Scrubber::start(Arc::clone(store), settings).unwrap();
        for digest in digests {
            fs::remove_file(store.path(&digest)).unwrap();
            assert_eq!(losses.recv_timeout(TIMEOUT), Ok(digest));
        }
        drop(scrubber);
        eventually(|| Arc::strong_count(store) == 1);
    }

    #[test]
    fn corrupt_bytes_are_kept_until_they_are_replaced_or_old() {
        let Watched { store, .. } = &Watched::new();
        let [replaced, only] = ["a", "b"].map(|text| {
            let digest = store.put(text, false).unwrap();
            flip_last_bit(&store.path(&digest));
            store.audit(&digest);
            store.folder().join("corrupt").join(digest.to_string())
        });
        assert!(replaced.exists());
        store.put("a", false).unwrap();
        let check = |retention| {
            let settings = ScrubSettings { retention, ..fast() };
            let (store, stop) = (Arc::clone(store), mpsc::channel().1);
            Scrub { store, settings, stop, checked_at: Instant::now() }.check();
        };
        check(Duration::from_hours(1));
        assert_eq!((replaced.exists(), only.exists()), (false, true));
        check(Duration::ZERO);
        assert!(!only.exists());
    }
}
