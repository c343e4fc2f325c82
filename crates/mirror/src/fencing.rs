//! Who may write a mirror. The lease only keeps a second writer from starting; safety needs no clock.
//!
//! A new writer first writes a head of the next generation, and then reads the state. A writer first
//! writes its head, then lists the heads, and deletes objects only if its own is the last. So whatever
//! it deletes is in no state that a successor can have read, and a successor's objects have other names.
//!
//! A history that is marked as replaced can never claim the mirror again. A restore writes that mark, and then
//! commits: either that fails, or every later claim sees the mark.
//!
//! The functions are asynchronous only so that the simulation can interleave their requests.

use crate::MirrorError;
use crate::index::Piece;
use serde::{Deserialize, Serialize};
use std::io;

const FORMAT: u64 = 1;
pub(crate) const HEADS: &str = "heads";
pub(crate) const REPLACED: &str = "replaced";
const EXPIRY_MILLIS: u64 = 12_000;
/// A lease that looks this much older still is not waited for. Clocks may differ.
const SKEW_MILLIS_MAX: u64 = 30_000;
/// A folder is not listed atomically, so the heads before the last one stay for a while.
const HEADS_KEPT: usize = 3;

/// A mirror's store, as one process sees it. A request that fails may still take effect, at any later time.
pub(crate) trait Store {
    /// The names in a folder, sorted.
    async fn names(&self, folder: &str) -> io::Result<Vec<String>>;
    async fn read(&self, folder: &str, name: &str) -> io::Result<Option<Vec<u8>>>;
    async fn write(&self, folder: &str, name: &str, bytes: Vec<u8>) -> io::Result<()>;
    async fn remove(&self, folder: &str, name: &str) -> io::Result<()>;
    /// Creates the mirror's own folder.
    fn prepare(&self) -> io::Result<()>;
    async fn pause(&self, millis: u64);
    fn now_millis(&self) -> u64;
    /// Notes the last head, and returns for how many milliseconds this process has known it as the last.
    fn watch(&self, last_head: &str) -> u64;
    fn random_id(&self) -> String;
}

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

fn generation_of(name: &str) -> Option<u64> {
    let [generation, _, count] = name.split('-').collect::<Vec<_>>()[..] else { return None };
    count.parse::<u64>().and(generation.parse()).ok()
}

async fn list(store: &impl Store) -> io::Result<Vec<String>> {
    let mut names = store.names(HEADS).await?;
    names.retain(|name| generation_of(name).is_some());
    names.last().inspect(|last| _ = store.watch(last));
    Ok(names)
}

/// The last head that `is_wanted`, with its name.
async fn last_head(
    store: &impl Store,
    is_wanted: fn(&Head) -> bool,
) -> Result<Option<(String, Head)>, MirrorError> {
    'listing: for _ in 0..5 {
        for name in list(store).await?.into_iter().rev() {
            let Some(bytes) = store.read(HEADS, &name).await? else { continue 'listing };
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

pub(crate) async fn peek(store: &impl Store) -> Result<Option<(Owner, State)>, MirrorError> {
    let head = last_head(store, |head| head.state.is_some()).await?;
    Ok(head.and_then(|(_, head)| Some((head.owner, head.state?))))
}

pub(crate) async fn is_replaced(store: &impl Store, id: &str) -> io::Result<bool> {
    Ok(store.read(REPLACED, id).await?.is_some())
}

async fn await_expiry(
    store: &impl Store,
    name: &String,
    head: Head,
    owner: &Owner,
) -> Result<(), MirrorError> {
    if head.owner.id == owner.id {
        return if head.owner.term > owner.term { Err(MirrorError::TakenOver) } else { Ok(()) };
    }
    let age = store.now_millis().saturating_sub(head.renewed_at);
    let wait = EXPIRY_MILLIS.min((EXPIRY_MILLIS + SKEW_MILLIS_MAX).saturating_sub(age));
    while store.watch(name) < wait {
        store.pause(500).await;
        if list(store).await?.last() != Some(name) {
            return Err(MirrorError::InUse(head.owner.into()));
        }
    }
    Ok(())
}

/// The last state, if `owner` may continue it.
async fn inherit(
    store: &impl Store,
    owner: &Owner,
    accepts: &dyn Fn(&str) -> bool,
) -> Result<State, MirrorError> {
    let (writer, state) = peek(store).await?.unwrap_or_default();
    // An earlier leader lacks records of a later one.
    let is_deposed = state.mark == owner.id && writer.term > owner.term;
    if is_deposed || is_replaced(store, &owner.id).await? {
        Err(MirrorError::TakenOver)
    } else if state.mark.is_empty() || accepts(&state.mark) {
        Ok(state)
    } else {
        Err(MirrorError::OtherHistory)
    }
}

/// The right to write.
pub(crate) struct Claim {
    pub(crate) generation: u64,
    /// The start of this writer's names.
    pub(crate) prefix: String,
    count: u64,
    head: Head,
    /// Its last head that was written.
    written: Option<String>,
    /// Set once it must write no more; true if it has a successor.
    ended: Option<bool>,
}

impl Claim {
    /// Waits for another writer's lease to expire. `accepts` is given the mark of the state.
    pub(crate) async fn take(
        store: &impl Store,
        owner: Owner,
        accepts: &dyn Fn(&str) -> bool,
    ) -> Result<(Self, State), MirrorError> {
        let mut generation = 1;
        if let Some((name, head)) = last_head(store, |_| true).await? {
            await_expiry(store, &name, head, &owner).await?;
            inherit(store, &owner, accepts).await?;
            generation += generation_of(&name).unwrap_or(0);
        }
        store.prepare()?;
        let head = Head { format: FORMAT, owner, renewed_at: 0, state: None };
        let mut claim =
            Self { generation, prefix: String::new(), count: 0, head, written: None, ended: None };
        loop {
            claim.prefix = format!("{:010}-{}", claim.generation, store.random_id());
            let heads = claim.write(store, store.now_millis()).await?;
            // Two writers of one generation would share the names of objects.
            let is_rival = |name: &String| {
                generation_of(name) == Some(claim.generation) && !name.starts_with(&claim.prefix)
            };
            if !heads.iter().any(is_rival) {
                break;
            }
            claim.generation += 1;
        }
        let state = inherit(store, &claim.head.owner, accepts).await?;
        claim.head.state = Some(state.clone());
        Ok((claim, state))
    }

    /// Notes the members of the writer's cluster for its next head, and fails if it must write no more.
    pub(crate) fn check(&mut self, members: Option<Vec<String>>) -> Result<(), MirrorError> {
        members.into_iter().for_each(|members| self.head.owner.members = members);
        match self.ended {
            None => Ok(()),
            Some(true) => Err(MirrorError::TakenOver),
            Some(false) => Err(MirrorError::Corrupt(HEADS.to_owned())),
        }
    }

    /// Returns the heads, of which its own is the last.
    async fn write(
        &mut self,
        store: &impl Store,
        renewed_at: u64,
    ) -> Result<Vec<String>, MirrorError> {
        self.check(None)?;
        (self.count, self.head.renewed_at) = (self.count + 1, renewed_at);
        let name = format!("{}-{:012}", self.prefix, self.count);
        store.write(HEADS, &name, serde_json::to_vec(&self.head).map_err(io::Error::from)?).await?;
        let all = list(store).await?;
        let has_successor = all.last() > Some(&name);
        // Without its earlier head, the objects may have been deleted too.
        if has_successor || self.written.iter().any(|last| !all.contains(last)) {
            self.ended = Some(has_successor);
            self.check(None)?;
        }
        self.written = Some(name);
        for old in all.iter().rev().skip(HEADS_KEPT).filter(|_| self.head.state.is_some()) {
            store.remove(HEADS, old).await?;
        }
        Ok(all)
    }

    pub(crate) async fn renew(&mut self, store: &impl Store) -> Result<(), MirrorError> {
        self.write(store, store.now_millis()).await.map(drop)
    }

    /// After an error, the state may have been committed or not.
    pub(crate) async fn commit(
        &mut self,
        store: &impl Store,
        state: State,
    ) -> Result<(), MirrorError> {
        self.head.state = Some(state);
        self.renew(store).await
    }

    /// Makes the restored state this owner's, and fences off the history that had it and its `ancestors`. A
    /// rival restore finds this owner's mark, and so fences it off in turn.
    pub(crate) async fn succeed(
        &mut self,
        store: &impl Store,
        ancestors: &[String],
    ) -> Result<(), MirrorError> {
        let mut state = self.head.state.clone().unwrap_or_default();
        let former = std::mem::replace(&mut state.mark, self.head.owner.id.clone());
        for id in ancestors.iter().filter(|id| **id != former).chain([&former]) {
            store.write(REPLACED, id, Vec::new()).await?;
        }
        self.commit(store, state).await
    }

    /// Lets the next writer start at once.
    pub(crate) async fn release(&mut self, store: &impl Store) {
        // Otherwise it expires.
        let _ = self.write(store, 0).await;
        self.ended = Some(false);
    }
}

/// Marks the history `id` as replaced, so that its nodes restore it as new nodes would. Waits for its leader's
/// lease to expire, unless that is of `term_without_quorum` or earlier.
pub(crate) async fn give_up(
    store: &impl Store,
    id: &str,
    term_without_quorum: Option<u64>,
) -> Result<(), MirrorError> {
    if is_replaced(store, id).await? {
        return Ok(());
    }
    let (writer, _) = peek(store).await?.unwrap_or_default();
    let accepts = |mark: &str| mark == id;
    let as_leader = match term_without_quorum {
        Some(term) => {
            let owner = Owner { id: id.to_owned(), term: term.min(writer.term), ..writer.clone() };
            Claim::take(store, owner, &accepts).await
        }
        None => Err(MirrorError::TakenOver),
    };
    let (mut claim, _) = match as_leader {
        Err(MirrorError::TakenOver) => {
            let owner =
                Owner { id: store.random_id(), description: "a recovery".to_owned(), ..writer };
            Claim::take(store, owner, &accepts).await?
        }
        claimed => claimed?,
    };
    let marked = store.write(REPLACED, id, Vec::new()).await;
    claim.release(store).await;
    Ok(marked?)
}
