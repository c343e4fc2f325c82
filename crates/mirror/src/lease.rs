//! Who may write a mirror. The lease only keeps a second writer from starting; safety needs no clock.
//!
//! A new writer first writes a head of the next generation, and then reads the state. A writer first
//! writes its head, then lists the heads, and deletes objects only if its own is the last. So whatever
//! it deletes is in no state that a successor can have read, and a successor's objects have other names.
//!
//! A history that is marked as replaced can never claim the mirror again.

use crate::index::Piece;
use crate::{Location, MirrorError};
use serde::{Deserialize, Serialize};
use std::hash::{BuildHasher, RandomState};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

const FORMAT: u64 = 1;
const HEADS: &str = "heads";
const REPLACED: &str = "replaced";
const RENEWAL: Duration = Duration::from_secs(4);
const EXPIRY: Duration = Duration::from_secs(12);
/// A lease that looks this much older still is not waited for. Clocks may differ.
const SKEW_MAX: Duration = Duration::from_secs(30);
/// A folder is not listed atomically, so the heads before the last one stay for a while.
const HEADS_KEPT: usize = 3;

/// A writer.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Owner {
    /// The cluster or run folder. It replaces its own earlier terms without waiting.
    pub id: String,
    pub term: u64,
    /// For messages.
    pub description: String,
    /// Of a cluster: the fingerprint of its secret, and the addresses of some members.
    pub secret: String,
    pub members: Vec<String>,
}

/// What a commit has left.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct State {
    /// Identifies its records, so that no other history overwrites them. Empty if any may.
    pub mark: String,
    /// The time of the commit, in milliseconds since the Unix epoch.
    pub at: u64,
    pub(crate) pages: Vec<Piece>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Head {
    format: u64,
    owner: Owner,
    /// 0 once the writer has finished.
    renewed_at: u64,
    /// `None` until the writer has read that of its predecessor.
    state: Option<State>,
}

/// Sixteen random hexadecimal digits.
pub fn random_id() -> String {
    format!("{:016x}", RandomState::new().hash_one(SystemTime::now()))
}

pub(crate) fn now_millis() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

fn generation_of(name: &str) -> Option<u64> {
    let [generation, _, count] = name.split('-').collect::<Vec<_>>()[..] else { return None };
    count.parse::<u64>().and(generation.parse()).ok()
}

fn list(heads: &Location) -> Result<Vec<String>, MirrorError> {
    Ok(heads.list()?.into_iter().filter(|name| generation_of(name).is_some()).collect())
}

/// The last head that `is_wanted`, with its name.
fn last_head(
    heads: &Location,
    is_wanted: fn(&Head) -> bool,
) -> Result<Option<(String, Head)>, MirrorError> {
    'listing: for _ in 0..5 {
        for name in list(heads)?.into_iter().rev() {
            let Some(bytes) = heads.get(&name)? else { continue 'listing };
            let corrupt = |_| MirrorError::Corrupt(format!("{HEADS}/{name}"));
            let json: serde_json::Value = serde_json::from_slice(&bytes).map_err(corrupt)?;
            if let Some(format) = json["format"].as_u64().filter(|it| *it > FORMAT) {
                return Err(MirrorError::Newer(format));
            }
            let head = serde_json::from_value(json).map_err(corrupt)?;
            if is_wanted(&head) {
                return Ok(Some((name, head)));
            }
        }
        return Ok(None);
    }
    Err(MirrorError::Corrupt(HEADS.to_owned()))
}

/// The last writer and state of a mirror, without claiming it; `None` if it has never had a writer.
///
/// # Errors
/// It cannot be read.
pub fn peek(location: &Location) -> Result<Option<(Owner, State)>, MirrorError> {
    let head = last_head(&location.join(HEADS), |head| head.state.is_some())?;
    Ok(head.and_then(|(_, head)| Some((head.owner, head.state?))))
}

/// Notes that the history of the writer `id` has been restored, and goes on under another id.
///
/// # Errors
/// The mirror cannot be written.
pub fn mark_replaced(location: &Location, id: &str) -> std::io::Result<()> {
    location.join(REPLACED).put(id, &[])
}

/// Whether [`mark_replaced`] has been called for `id`.
///
/// # Errors
/// The mirror cannot be read.
pub fn is_replaced(location: &Location, id: &str) -> std::io::Result<bool> {
    Ok(location.join(REPLACED).get(id)?.is_some())
}

/// The ids for which [`mark_replaced`] has been called.
///
/// # Errors
/// The mirror cannot be read.
pub fn replaced(location: &Location) -> std::io::Result<Vec<String>> {
    location.join(REPLACED).list()
}

fn await_expiry(
    heads: &Location,
    name: &String,
    head: Head,
    owner: &Owner,
) -> Result<(), MirrorError> {
    if head.owner.id == owner.id {
        return if head.owner.term > owner.term { Err(MirrorError::TakenOver) } else { Ok(()) };
    }
    let age = Duration::from_millis(now_millis().saturating_sub(head.renewed_at));
    let deadline = Instant::now() + EXPIRY.min((EXPIRY + SKEW_MAX).saturating_sub(age));
    while Instant::now() < deadline {
        std::thread::sleep(Duration::from_millis(500));
        if list(heads)?.last() != Some(name) {
            return Err(MirrorError::InUse(head.owner.into()));
        }
    }
    Ok(())
}

struct Held {
    heads: Location,
    /// The start of this writer's names.
    prefix: String,
    count: u64,
    head: Head,
    /// Its last head that was written, and when.
    written: Option<(String, Instant)>,
    /// Set once it must write no more; true if it has a successor.
    ended: Option<bool>,
}

impl Held {
    fn check(&self) -> Result<(), MirrorError> {
        match self.ended {
            None => Ok(()),
            Some(true) => Err(MirrorError::TakenOver),
            Some(false) => Err(MirrorError::Corrupt(HEADS.to_owned())),
        }
    }

    fn write(&mut self, renewed_at: u64) -> Result<(), MirrorError> {
        self.check()?;
        (self.count, self.head.renewed_at) = (self.count + 1, renewed_at);
        let name = format!("{}-{:012}", self.prefix, self.count);
        self.heads.put(&name, &serde_json::to_vec(&self.head).map_err(std::io::Error::from)?)?;
        let all = list(&self.heads)?;
        let has_successor = all.last() > Some(&name);
        // Without its earlier head, the objects may have been deleted too.
        if has_successor || self.written.iter().any(|(last, _)| !all.contains(last)) {
            self.ended = Some(has_successor);
            return self.check();
        }
        self.written = Some((name, Instant::now()));
        let mut old = all.iter().rev().skip(HEADS_KEPT).filter(|_| self.head.state.is_some());
        Ok(old.try_for_each(|name| self.heads.delete(name))?)
    }
}

/// The right to write. A thread renews it until it is dropped.
pub(crate) struct Lease {
    pub(crate) generation: u64,
    held: Arc<Mutex<Held>>,
}

impl Lease {
    /// Waits for another writer's lease to expire. `accepts` is given the mark of the state.
    pub(crate) fn take(
        location: &Location,
        owner: Owner,
        accepts: &dyn Fn(&str) -> bool,
    ) -> Result<(Self, State), MirrorError> {
        let heads = location.join(HEADS);
        let id = owner.id.clone();
        let state = || {
            if is_replaced(location, &id)? {
                return Err(MirrorError::TakenOver);
            }
            let state = peek(location)?.unwrap_or_default().1;
            if state.mark.is_empty() || accepts(&state.mark) {
                Ok(state)
            } else {
                Err(MirrorError::OtherHistory)
            }
        };
        let mut generation = 1;
        if let Some((name, head)) = last_head(&heads, |_| true)? {
            await_expiry(&heads, &name, head, &owner)?;
            state()?;
            generation += generation_of(&name).unwrap_or(0);
        }
        location.create()?;
        let prefix = format!("{generation:010}-{}", random_id());
        let head = Head { format: FORMAT, owner, renewed_at: 0, state: None };
        let mut held = Held { heads, prefix, count: 0, head, written: None, ended: None };
        held.write(now_millis())?;
        // Two writers of one generation would share the names of objects.
        while list(&held.heads)?
            .iter()
            .any(|it| generation_of(it) == Some(generation) && !it.starts_with(&held.prefix))
        {
            generation += 1;
            held.prefix = format!("{generation:010}-{}", random_id());
            held.write(now_millis())?;
        }
        let state = held.head.state.insert(state()?).clone();
        let lease = Self { generation, held: Arc::new(Mutex::new(held)) };
        let held = Arc::downgrade(&lease.held);
        std::thread::Builder::new().name("mirror lease".to_owned()).spawn(move || renew(&held))?;
        Ok((lease, state))
    }

    /// One that has ended, for a mirror that is only read.
    pub(crate) fn ended(location: &Location) -> Self {
        let head = Head { format: FORMAT, owner: Owner::default(), renewed_at: 0, state: None };
        let (heads, prefix) = (location.join(HEADS), String::new());
        let held = Held { heads, prefix, count: 0, head, written: None, ended: Some(false) };
        Self { generation: 0, held: Arc::new(Mutex::new(held)) }
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn check(&self, members: Vec<String>) -> Result<(), MirrorError> {
        let mut held = self.held();
        held.head.owner.members = members;
        held.check()
    }

    /// After an error, the state may have been committed or not.
    pub(crate) fn commit(&self, state: State) -> Result<(), MirrorError> {
        let mut held = self.held();
        held.head.state = Some(state);
        held.write(now_millis())
    }

    pub(crate) fn release(self) {
        let mut held = self.held();
        // Otherwise it expires.
        let _ = held.write(0);
        held.ended = Some(false);
    }
}

fn renew(held: &Weak<Mutex<Held>>) {
    loop {
        std::thread::sleep(RENEWAL / 4);
        let Some(held) = held.upgrade() else { return };
        let mut held = held.lock().unwrap_or_else(PoisonError::into_inner);
        if held.written.as_ref().is_none_or(|(_, at)| at.elapsed() >= RENEWAL) {
            // The next commit meets the same error.
            let _ = held.write(now_millis());
        }
    }
}
