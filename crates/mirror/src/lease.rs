//! The fencing protocol on a real store, with a thread that renews the lease. All calls block.

use crate::fencing::{self, Claim, HEADS, REPLACED, Store};
use crate::{Location, MirrorError};
use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

pub use crate::fencing::{Owner, State};

const RENEWAL: Duration = Duration::from_secs(4);

/// The last head of each mirror that this process has looked at, and since when it is known.
static WATCHED: Mutex<Vec<(Location, String, Instant)>> = Mutex::new(Vec::new());

/// Sixteen random hexadecimal digits.
pub fn random_id() -> String {
    format!("{:016x}", RandomState::new().hash_one(SystemTime::now()))
}

pub(crate) fn now_millis() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

impl Store for Location {
    async fn names(&self, folder: &str) -> io::Result<Vec<String>> {
        self.join(folder).list()
    }

    async fn read(&self, folder: &str, name: &str) -> io::Result<Option<Vec<u8>>> {
        self.join(folder).get(name)
    }

    async fn write(&self, folder: &str, name: &str, bytes: Vec<u8>) -> io::Result<()> {
        self.join(folder).put(name, &bytes)
    }

    async fn remove(&self, folder: &str, name: &str) -> io::Result<()> {
        self.join(folder).delete(name)
    }

    fn prepare(&self) -> io::Result<()> {
        self.create()
    }

    async fn pause(&self, millis: u64) {
        std::thread::sleep(Duration::from_millis(millis));
    }

    fn now_millis(&self) -> u64 {
        now_millis()
    }

    fn watch(&self, last_head: &str) -> u64 {
        let mut all = WATCHED.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|(location, head, _)| location != self || head == last_head);
        let since = all.iter().find(|(location, ..)| location == self).map(|(.., since)| *since);
        all.extend(since.is_none().then(|| (self.clone(), last_head.to_owned(), Instant::now())));
        since.map_or(0, |since| since.elapsed().as_millis() as u64)
    }

    fn random_id(&self) -> String {
        random_id()
    }
}

fn complete<T>(protocol: impl Future<Output = T>) -> T {
    match std::pin::pin!(protocol).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(outcome) => outcome,
        Poll::Pending => unreachable!("a location's requests block"),
    }
}

/// The last writer and state of a mirror, without claiming it; `None` if it has never had a writer.
///
/// # Errors
/// It cannot be read.
pub fn peek(location: &Location) -> Result<Option<(Owner, State)>, MirrorError> {
    complete(fencing::peek(location))
}

/// Marks the history `id` as replaced, so that its nodes restore it as new nodes would. Waits for its leader's
/// lease to expire, unless that is of `term_without_quorum` or earlier.
///
/// # Errors
/// The mirror has a live writer or another history, or the store fails.
pub fn give_up(
    location: &Location,
    id: &str,
    term_without_quorum: Option<u64>,
) -> Result<(), MirrorError> {
    complete(fencing::give_up(location, id, term_without_quorum))
}

/// Whether the history of the writer `id` goes on under another id.
///
/// # Errors
/// The mirror cannot be read.
pub fn is_replaced(location: &Location, id: &str) -> io::Result<bool> {
    complete(fencing::is_replaced(location, id))
}

/// The ids for which [`is_replaced`] holds.
///
/// # Errors
/// The mirror cannot be read.
pub fn replaced(location: &Location) -> io::Result<Vec<String>> {
    location.join(REPLACED).list()
}

/// Whether this is the place where the writer with that [`Lease::writer`] writes.
pub(crate) fn has_writer(location: &Location, writer: &str) -> io::Result<bool> {
    Ok(location.join(HEADS).list()?.iter().any(|name| name.starts_with(&format!("{writer}-"))))
}

struct Held {
    location: Location,
    claim: Claim,
    written_at: Instant,
}

/// The right to write. A thread renews it until it is dropped.
pub(crate) struct Lease {
    pub(crate) generation: u64,
    /// The start of the names of its heads.
    pub(crate) writer: String,
    held: Arc<Mutex<Held>>,
}

impl Lease {
    /// Waits for another writer's lease to expire. `accepts` is given the mark of the state.
    pub(crate) fn take(
        location: &Location,
        owner: Owner,
        accepts: &dyn Fn(&str) -> bool,
    ) -> Result<(Self, State), MirrorError> {
        let (claim, state) = complete(Claim::take(location, owner, accepts))?;
        let (generation, writer) = (claim.generation, claim.prefix.clone());
        let held = Held { location: location.clone(), claim, written_at: Instant::now() };
        let lease = Self { generation, writer, held: Arc::new(Mutex::new(held)) };
        let held = Arc::downgrade(&lease.held);
        std::thread::Builder::new().name("mirror lease".to_owned()).spawn(move || renew(&held))?;
        Ok((lease, state))
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn check(&self, members: Vec<String>) -> Result<(), MirrorError> {
        self.held().claim.check(Some(members))
    }

    /// After an error, the state may have been committed or not.
    pub(crate) fn commit(&self, state: State) -> Result<(), MirrorError> {
        let Held { location, claim, written_at } = &mut *self.held();
        complete(claim.commit(location, state)).map(|()| *written_at = Instant::now())
    }

    pub(crate) fn succeed(&self, ancestors: &[String]) -> Result<(), MirrorError> {
        let Held { location, claim, .. } = &mut *self.held();
        complete(claim.succeed(location, ancestors))
    }

    pub(crate) fn release(&self) {
        let Held { location, claim, .. } = &mut *self.held();
        complete(claim.release(location));
    }
}

fn renew(held: &Weak<Mutex<Held>>) {
    loop {
        std::thread::sleep(RENEWAL / 4);
        let Some(held) = held.upgrade() else { return };
        let Held { location, claim, written_at } =
            &mut *held.lock().unwrap_or_else(PoisonError::into_inner);
        // The next commit meets the same error.
        if written_at.elapsed() >= RENEWAL && complete(claim.renew(location)).is_ok() {
            *written_at = Instant::now();
        }
    }
}
