//! The replicated journal: a durable, ordered log of opaque entries, kept by Raft.
//! Owns one file and the member of the cluster that writes it; never knows what an entry means.
//!
//! [`Journal::open`] makes a journal of one member, which always leads. [`Journal::join`] makes a
//! member among others: it is founded once, by one of them or by several with the same list, asks
//! the others through a [`Transport`], and answers them with [`Journal::answer`]. Whoever leads
//! confirms it, learns its term, and appends in that term only.
//!
//! Every entry is fsynced before it is acknowledged, and an opening verifies the checksum of every
//! page of the file: what comes back is what was appended, or an error that names the file.

mod answering;
mod audit;
mod copying;
mod elections;
mod error;
pub mod format1;
#[doc(hidden)]
pub mod fuzzing;
mod header;
mod leadership;
mod log;
mod machine;
mod member;
mod network;
mod opening;
mod pulse;
mod raft;
mod reading;
mod runtime;
mod single_study;
mod snapshot;
mod store;
mod tables;
mod transport;

pub use copying::{Export, raise_term, read_written};
pub use error::{JournalError, Place};
pub use leadership::Leadership;
pub use raft::Useless;
pub use reading::News;
pub use single_study::journal_of;
pub use transport::{BoxFuture, Call, Transport, TransportError};

use member::Member;
use raft::Group;
use redb::{Database, Durability, ReadableDatabase};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use store::{Store, blocking};
use tables::{VERSION, View};
use tokio::sync::watch;
use tokio::time::timeout;
use wallaby_core::ids::{NodeId, Seq, Term};

/// How long a journal of several members waits for more than half of them to agree.
const PATIENCE: Duration = Duration::from_secs(10);

/// Name of the field that holds the node whose journal it is.
const OWNER: &str = "owner";

/// An entry as it was appended, and its number.
pub type Record = (Seq, Vec<u8>);

/// A handle of an open journal; clones share it. When the last one is dropped the journal closes
/// by itself, a moment later; [`Journal::close`] waits for it.
#[derive(Clone)]
pub struct Journal {
    member: Arc<Member>,
    patience: Duration,
}

/// How large a journal is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    /// How many entries it has.
    pub records: u64,
    /// The size of its file.
    pub bytes: u64,
}

/// What an opening found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    /// Number of entries, all of them checked.
    pub entries: u64,
    /// What was wrong with the end of the file and what was done about it, in words. Nothing that
    /// was acknowledged is lost unless the words speak of an incomplete newest commit.
    pub torn: Option<String>,
}

impl Journal {
    /// Opens the journal at `path`, or creates it, and becomes its leader.
    ///
    /// # Errors
    /// `Damaged` if anything but the newest commit is not what was written, `Newer` if a newer
    /// build wrote it, `InUse` if it is open elsewhere, `Foreign` if it is another node's,
    /// `Full` if there is no space to go on.
    pub async fn open(path: &Path, node: NodeId) -> Result<(Self, Recovery), JournalError> {
        let (store, recovery) = open_file(path, node).await?;
        let member = Member::alone(&store, node).await?;
        Ok((Self { member: Arc::new(member), patience: PATIENCE }, recovery))
    }

    /// Opens the journal at `path`, or creates it, as a member among others, whom `transport`
    /// reaches. Does not wait for anybody to lead. A term that this member led when it last ran
    /// is over: if it leads again, then in a later one. `known` is how many entries of the log it had,
    /// as others remember.
    ///
    /// # Errors
    /// As [`Journal::open`], and `Outdated` if the file has fewer entries than `known`.
    pub async fn join(
        path: &Path,
        node: NodeId,
        transport: Arc<dyn Transport>,
        known: u64,
    ) -> Result<(Self, Recovery), JournalError> {
        let (store, recovery) = open_file(path, node).await?;
        let ends = blocking(&store, |store| store.read(log::state)).await?.last_log_id;
        let entries = ends.map_or(0, |last| last.index + 1);
        if entries < known {
            blocking(&store, Store::close).await?;
            return Err(JournalError::Outdated { path: path.to_owned(), entries, known });
        }
        let member = Member::among_others(&store, node, transport).await?;
        Ok((Self { member: Arc::new(member), patience: PATIENCE }, recovery))
    }

    /// A handle whose appends wait this long for a quorum.
    #[cfg(test)]
    fn with_patience(&self, patience: Duration) -> Self {
        Self { member: Arc::clone(&self.member), patience }
    }

    /// Answers what another member asked by its [`Transport`].
    ///
    /// # Errors
    /// `Undecodable` if the bytes mean nothing; `Full`, `Storage`, `Damaged` or `NotLeader` if
    /// this member has stopped. Never panics.
    pub async fn answer(&self, call: Call, body: &[u8]) -> Result<Vec<u8>, JournalError> {
        self.member.answer(call, body).await
    }

    /// The node whose journal it is.
    pub fn node(&self) -> NodeId {
        self.member.node
    }

    /// Whether the journal has members yet, as far as this one knows.
    pub fn is_founded(&self) -> bool {
        !self.member.beliefs().voters.is_empty()
    }

    /// Makes these nodes, of which this is one, the first voters of a new journal. Several of
    /// them may do so with the same list, but no node whose journal was lost.
    ///
    /// # Errors
    /// `Members` if it is founded already, or this node is not among them.
    pub async fn found(&self, members: &[NodeId]) -> Result<(), JournalError> {
        self.member.found(members).await
    }

    /// Who leads, as far as this member knows; changes whenever that does.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.member.leadership.clone()
    }

    /// Hears from more than half of the voters that this member leads, and has applied all that
    /// was committed before it did. Returns the term, in which no other member was or will be so
    /// confirmed.
    ///
    /// # Errors
    /// `NoQuorum` if too few answer within `limit`, `NotLeader` if another member leads, or none.
    pub async fn confirm_lead(&self, limit: Duration) -> Result<Term, JournalError> {
        self.member.confirm(limit).await
    }

    /// Appends entries that were decided on in this term, as [`Journal::append`] does. They are
    /// committed in this term, or not at all.
    ///
    /// # Errors
    /// `Deposed` if this member does not lead in this term any more; `NoQuorum` if too few voters
    /// answer within ten seconds. In both cases the entries may or may not be in the journal, and
    /// may still come into it later in the same term: that is settled only once an entry appended
    /// after them is acknowledged. Otherwise as [`Journal::append`].
    pub async fn append_in(&self, term: Term, entries: Vec<Vec<u8>>) -> Result<Seq, JournalError> {
        if entries.is_empty() {
            return Err(JournalError::Empty { path: self.path().to_owned() });
        }
        self.commit(Group { term, entries, useless: Useless::default() }).await
    }

    /// Removes records of no use from the journal, on all members. Numbers stay as they are. Who has
    /// read less than [`Useless::known_at`] records begins anew, see [`Journal::news`].
    ///
    /// # Errors
    /// As [`Journal::append_in`].
    pub async fn clear(&self, term: Term, useless: Useless) -> Result<(), JournalError> {
        self.commit(Group { term, entries: Vec::new(), useless }).await.map(drop)
    }

    async fn commit(&self, group: Group) -> Result<Seq, JournalError> {
        let term = group.term;
        if self.term() > term {
            return Err(JournalError::Deposed { path: self.path().to_owned(), term });
        }
        let appended = self.member.append(group);
        timeout(self.patience, appended).await.unwrap_or_else(|_| Err(self.member.no_quorum()))
    }

    /// How large the journal is here.
    ///
    /// # Errors
    /// As [`Journal::read`].
    pub async fn size(&self) -> Result<Size, JournalError> {
        blocking(&self.member.store, Store::size).await
    }

    /// Why the journal takes no more entries, if its file has failed.
    pub fn failure(&self) -> Option<JournalError> {
        self.member.store.failure()
    }

    /// The number of the next entry here; changes with every one.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.member.applied.clone()
    }

    /// How many entries of the log a member has stored, as far as this one knows: surely so if it
    /// leads, and of itself.
    pub fn stored_by(&self, node: NodeId) -> Option<u64> {
        self.member.stored_by(node)
    }

    /// How many entries this member knows to be committed. It never gets fewer.
    pub fn committed(&self) -> u64 {
        self.member.committed()
    }

    /// Whether this member leads, and all voters have stored that they vote.
    pub fn is_settled(&self) -> bool {
        self.member.is_settled()
    }

    /// Adds a member that follows and does not vote. Only where the lead is.
    ///
    /// # Errors
    /// `NotLeader`; `Members` if another change is under way; `NoQuorum` as for
    /// [`Journal::append_in`].
    pub async fn add_learner(&self, node: NodeId) -> Result<(), JournalError> {
        self.member.add_learner(node, self.patience).await
    }

    /// Lets a member go that follows and does not vote. Only where the lead is.
    ///
    /// # Errors
    /// As [`Journal::add_learner`].
    pub async fn forget(&self, node: NodeId) -> Result<(), JournalError> {
        self.member.forget(node, self.patience).await
    }

    /// Makes these members, all of which follow already, the voters. A voter that is not among
    /// them follows from then on. Only where the lead is.
    ///
    /// # Errors
    /// As [`Journal::add_learner`]; also `Members` if one of them does not follow.
    pub async fn change_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), JournalError> {
        self.member.change_voters(voters, self.patience).await
    }

    /// Stands for election at once, if this member votes and does not lead: for when the leader
    /// is known to be dead, which it deposes otherwise. Those who still stand by it refuse, until
    /// they stand themselves.
    ///
    /// # Errors
    /// `Full`, `Storage`, `Damaged` or `NotLeader` if this member has stopped.
    pub async fn elect(&self) -> Result<(), JournalError> {
        self.member.elect().await
    }

    /// Has the others elect another leader at once, if this member leads. It may lead again later.
    pub async fn abdicate(&self) {
        self.member.abdicate().await;
    }

    /// As [`Journal::abdicate`], and stands for election no more: for when its node is about to end,
    /// and the others would only miss it after a while.
    pub async fn retire(&self) {
        self.member.retire().await;
    }

    /// The newest term that this member has heard of. Rises at every opening of a journal of one
    /// member.
    pub fn term(&self) -> Term {
        self.member.beliefs().term
    }

    /// Appends entries, in order and all or none, and returns the number of the last once they
    /// are fsynced and committed.
    ///
    /// # Errors
    /// `Full`, `Storage` or `Damaged` if they could not be written: the journal then takes no
    /// more entries until it is opened again, and these may or may not be in it. `Empty` if
    /// there is nothing to append, `Closed` after [`Journal::close`], otherwise as
    /// [`Journal::append_in`].
    pub async fn append(&self, entries: Vec<Vec<u8>>) -> Result<Seq, JournalError> {
        self.append_in(self.term(), entries).await
    }

    /// What has been applied here since a reader has read everything before `from`. For whoever
    /// follows the journal, from 0 on: entries may have been removed meanwhile.
    ///
    /// # Errors
    /// As [`Journal::read`].
    pub async fn news(&self, from: Seq) -> Result<News, JournalError> {
        blocking(&self.member.store, move |store| store.read(|view| reading::news(view, from)))
            .await
    }

    /// All entries from `from` on that are applied here and were not removed, in order.
    ///
    /// # Errors
    /// `Damaged` or `Newer`, naming the entry; `Storage`; `Closed` after [`Journal::close`].
    pub async fn read(&self, from: Seq) -> Result<Vec<Record>, JournalError> {
        blocking(&self.member.store, move |store| store.read(|view| reading::records(view, from)))
            .await
    }

    /// Makes everything durable and gives the file back. Other handles fail from then on.
    ///
    /// # Errors
    /// `Full` or `Storage` if the file could not be closed in order; nothing acknowledged is lost
    /// by that. `Closed` if it was closed before.
    pub async fn close(self) -> Result<(), JournalError> {
        self.member.stop().await;
        blocking(&self.member.store, Store::close).await
    }

    fn path(&self) -> &Path {
        self.member.store.path()
    }
}

/// Reads a whole journal without becoming its leader. Writes nothing but what is needed to take
/// back an unfinished commit.
///
/// # Errors
/// As [`Journal::open`], and `Missing` if there is no such file.
pub fn read_journal(path: &Path) -> Result<(Vec<Record>, Recovery), JournalError> {
    let (store, recovery) = open_checked(path)?;
    let entries = store.read(reading::all_records)?;
    store.close()?;
    Ok((entries, recovery))
}

async fn open_file(path: &Path, node: NodeId) -> Result<(Arc<Store>, Recovery), JournalError> {
    let file = path.to_owned();
    let opening = tokio::task::spawn_blocking(move || open_store(&file, node)).await;
    let closed = |_| JournalError::Closed { path: path.to_owned() };
    let (store, recovery) = opening.map_err(closed)??;
    Ok((Arc::new(store), recovery))
}

fn open_store(path: &Path, node: NodeId) -> Result<(Store, Recovery), JournalError> {
    opening::create_if_missing(path)?;
    let (store, recovery) = open_checked(path)?;
    match store.read(|view| view.field::<NodeId>(OWNER))? {
        Some(owner) if owner != node => {
            Err(JournalError::Foreign { path: path.to_owned(), owner, expected: node })
        }
        Some(_) if store.read(|view| view.check_format())? == VERSION => Ok((store, recovery)),
        _ => {
            // Before any new record, so that an older build reports the file as newer.
            store.write(Durability::Immediate, |change| {
                change.create_tables(VERSION)?;
                change.set_field(OWNER, &node)
            })?;
            Ok((store, recovery))
        }
    }
}

fn open_checked(path: &Path) -> Result<(Store, Recovery), JournalError> {
    let opening::Opened { database, torn } = opening::open(path)?;
    let entries = audit(path, &database)?;
    if let Some(torn) = &torn {
        tracing::warn!(
            journal = %path.display(),
            entries,
            torn,
            "recovered the journal to its last intact commit"
        );
    }
    Ok((Store::new(path.to_owned(), database), Recovery { entries, torn }))
}

fn audit(path: &Path, database: &Database) -> Result<u64, JournalError> {
    let transaction =
        database.begin_read().map_err(|error| JournalError::from_storage(path, error))?;
    audit::audit(&View { path, transaction: &transaction })
}

#[cfg(test)]
mod clearing_tests;
#[cfg(test)]
mod conformance_tests;
#[cfg(test)]
mod crash_tests;
#[cfg(test)]
mod damage_tests;
#[cfg(test)]
mod journal_tests;
#[cfg(test)]
mod lagging_tests;
#[cfg(test)]
mod members_tests;
#[cfg(test)]
mod storm_tests;
#[cfg(test)]
mod test_members;
