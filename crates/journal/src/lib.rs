//! The replicated journal: a durable, ordered Raft log of opaque entries. It owns one file and the
//! Raft member that writes it, and never interprets an entry.
//!
//! [`Journal::open`] creates a single-member journal, which is always the leader. [`Journal::join`]
//! creates one member of a group. The group is bootstrapped once, by one member or by several with
//! the same voter list. A member sends RPCs through a [`Transport`] and handles them with
//! [`Journal::handle_rpc`]. A leader confirms its leadership, learns its term, and appends only in that
//! term.
//!
//! Every entry is fsynced before it is acknowledged, and opening verifies the checksum of every
//! page of the file. A read returns what was appended, or an error that names the file.

mod audit;
mod copying;
mod elections;
mod error;
pub mod format1;
#[doc(hidden)]
pub mod fuzzing;
mod header;
mod heartbeat;
mod leadership;
mod log;
mod member;
mod messages;
mod network;
mod opening;
mod raft;
mod reading;
mod rpc_server;
mod runtime;
mod single_study;
mod snapshot;
mod state_machine;
mod store;
mod tables;
mod transport;
mod voter_changes;

pub use copying::{Export, raise_term, read_written};
pub use error::{JournalError, JournalPart};
pub use leadership::Leadership;
pub use raft::Obsolete;
pub use reading::Changes;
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
use tables::{ReadView, VERSION};
use tokio::sync::watch;
use tokio::time::timeout;
use wallaby_core::cluster::rejoin::is_stale;
use wallaby_core::ids::{NodeId, Seq, Term};

/// How long a replicated journal waits for a quorum.
const QUORUM_TIMEOUT: Duration = Duration::from_secs(10);

/// The field that stores the id of the journal's node.
const OWNER: &str = "owner";

/// An appended entry with its sequence number.
pub type Record = (Seq, Vec<u8>);

/// A shared handle to an open journal. Dropping the last clone closes the journal in the
/// background; [`Journal::close`] waits for that.
#[derive(Clone)]
pub struct Journal {
    member: Arc<Member>,
    quorum_timeout: Duration,
}

/// The size of a journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Size {
    /// The number of entries.
    pub records: u64,
    /// The size of its file.
    pub bytes: u64,
}

/// The result of checking a journal when it is opened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Recovery {
    /// The number of entries, all verified.
    pub entries: u64,
    /// A description of the torn tail and its repair, if there was one. No acknowledged entry is
    /// lost, unless it mentions an incomplete latest commit.
    pub torn: Option<String>,
}

impl Journal {
    /// Opens the journal at `path`, or creates it, and becomes its leader.
    ///
    /// # Errors
    /// `Corrupt` if anything but the latest commit is corrupt, `Newer` if a newer build wrote it,
    /// `InUse` if it is open elsewhere, `Foreign` if it belongs to another node, `Full` if the disk
    /// is full.
    pub async fn open(path: &Path, node: NodeId) -> Result<(Self, Recovery), JournalError> {
        let (store, recovery) = open_file(path, node).await?;
        let member = Member::start_single(&store, node).await?;
        Ok((Self { member: Arc::new(member), quorum_timeout: QUORUM_TIMEOUT }, recovery))
    }

    /// Opens or creates the journal at `path` as one member of a group that `transport` connects.
    /// Does not wait for a leader. If this member was the leader when it last ran, that term is
    /// over; it can lead again only in a later one. `known` is the log length that other nodes
    /// remember it having.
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
        let last_log_id = blocking(&store, |store| store.read(log::state)).await?.last_log_id;
        let entries = last_log_id.map_or(0, |last| last.index + 1);
        if is_stale(entries, known) {
            blocking(&store, Store::close).await?;
            return Err(JournalError::Outdated { path: path.to_owned(), entries, known });
        }
        let member = Member::start_replicated(&store, node, transport).await?;
        Ok((Self { member: Arc::new(member), quorum_timeout: QUORUM_TIMEOUT }, recovery))
    }

    /// A handle whose appends wait this long for a quorum.
    #[cfg(test)]
    fn with_quorum_timeout(&self, quorum_timeout: Duration) -> Self {
        Self { member: Arc::clone(&self.member), quorum_timeout }
    }

    /// Handles an RPC that another member sent through its [`Transport`].
    ///
    /// # Errors
    /// `Undecodable` for a malformed request; `Full`, `Storage`, `Corrupt` or `NotLeader` if this
    /// member has stopped. Never panics.
    pub async fn handle_rpc(&self, call: Call, body: &[u8]) -> Result<Vec<u8>, JournalError> {
        self.member.handle_rpc(call, body).await
    }

    /// The node that owns the journal.
    pub fn node(&self) -> NodeId {
        self.member.node
    }

    /// Whether the journal has voters yet, as far as this member knows.
    #[cfg(test)]
    pub(crate) fn is_bootstrapped(&self) -> bool {
        !self.member.current_leadership().voters.is_empty()
    }

    /// Bootstraps a new journal with these voters, which must include this node. Several of them
    /// may call this with the same list, but never a node that has lost its journal.
    ///
    /// # Errors
    /// `Members` if it is already bootstrapped, or this node is not in the list.
    pub async fn bootstrap(&self, members: &[NodeId]) -> Result<(), JournalError> {
        self.member.bootstrap(members).await
    }

    /// Watches this member's view of the leadership.
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.member.leadership.clone()
    }

    /// Confirms with a quorum that this member is the leader, and waits until it has applied all
    /// earlier commits. Returns the term; no other member was or will be confirmed in it.
    ///
    /// # Errors
    /// `NoQuorum` if too few voters respond within `limit`, `NotLeader` if this member is not the
    /// leader.
    pub async fn confirm_leadership(&self, limit: Duration) -> Result<Term, JournalError> {
        self.member.confirm(limit).await
    }

    /// Appends entries that were decided in `term`, like [`Journal::append`]. They are committed in
    /// that term or not at all.
    ///
    /// # Errors
    /// `Deposed` if this member is no longer the leader in `term`; `NoQuorum` if too few voters
    /// respond within ten seconds. In both cases the outcome is unknown: the entries may be
    /// committed, even later in the same term. That is settled only once a later entry is
    /// acknowledged. Otherwise as [`Journal::append`].
    pub async fn append_in(&self, term: Term, entries: Vec<Vec<u8>>) -> Result<Seq, JournalError> {
        if entries.is_empty() {
            return Err(JournalError::Empty { path: self.path().to_owned() });
        }
        self.commit(Group { term, entries, useless: Obsolete::default() }).await
    }

    /// Removes obsolete records on all members; the others keep their sequence numbers. A reader
    /// that has read fewer than [`Obsolete::known_at`] records must restart, see [`Journal::changes_since`].
    ///
    /// # Errors
    /// As [`Journal::append_in`].
    pub async fn compact(&self, term: Term, obsolete: Obsolete) -> Result<(), JournalError> {
        self.commit(Group { term, entries: Vec::new(), useless: obsolete }).await.map(drop)
    }

    async fn commit(&self, group: Group) -> Result<Seq, JournalError> {
        let term = group.term;
        if self.term() > term {
            return Err(JournalError::Deposed { path: self.path().to_owned(), term });
        }
        let appended = self.member.append(group);
        timeout(self.quorum_timeout, appended)
            .await
            .unwrap_or_else(|_| Err(self.member.no_quorum()))
    }

    /// The size of this member's journal.
    ///
    /// # Errors
    /// As [`Journal::read`].
    pub async fn size(&self) -> Result<Size, JournalError> {
        blocking(&self.member.store, Store::size).await
    }

    /// The storage failure that stops the journal from accepting entries, if any.
    pub fn failure(&self) -> Option<JournalError> {
        self.member.store.failure()
    }

    /// Whether this member has failed, or was stopped.
    pub fn has_stopped(&self) -> bool {
        self.failure().is_some() || self.member.leadership.has_changed().is_err()
    }

    /// Watches the sequence number of the next entry to be applied here.
    pub fn applied(&self) -> watch::Receiver<u64> {
        self.member.applied.clone()
    }

    /// How many log entries a member has stored, as far as this one knows. Reliable on the leader,
    /// and for this member itself.
    pub fn stored_by(&self, node: NodeId) -> Option<u64> {
        self.member.stored_by(node)
    }

    /// How many entries this member knows to be committed. Never decreases.
    pub fn committed(&self) -> u64 {
        self.member.committed()
    }

    /// Whether this member is the leader, and all voters have stored the current membership.
    pub fn is_settled(&self) -> bool {
        self.member.is_settled()
    }

    /// Adds a learner, which replicates the log but does not vote. Leader only.
    ///
    /// # Errors
    /// `NotLeader`; `Members` if another membership change is in progress; `NoQuorum` as for
    /// [`Journal::append_in`].
    pub async fn add_learner(&self, node: NodeId) -> Result<(), JournalError> {
        self.member.add_learner(node, self.quorum_timeout).await
    }

    /// Removes a learner. Leader only.
    ///
    /// # Errors
    /// As [`Journal::add_learner`].
    pub async fn remove_learner(&self, node: NodeId) -> Result<(), JournalError> {
        self.member.remove_learner(node, self.quorum_timeout).await
    }

    /// Makes exactly these members the voters; all must already be members. Other voters become
    /// learners. Leader only, and the leader should be among them. If the change is interrupted,
    /// the next leader finishes or reverts it.
    ///
    /// # Errors
    /// As [`Journal::add_learner`]; also `Members` if one of them is not a member.
    pub async fn change_voters(&self, voters: BTreeSet<NodeId>) -> Result<(), JournalError> {
        self.member.change_voters(voters, self.quorum_timeout).await
    }

    /// Starts an election immediately, if this member is a voter and not the leader. Use it when
    /// the leader is known to be dead, because it deposes a live one. Voters that still hold the
    /// leader's lease reject the candidate until they start an election themselves.
    ///
    /// # Errors
    /// `Full`, `Storage`, `Corrupt` or `NotLeader` if this member has stopped.
    pub async fn elect(&self) -> Result<(), JournalError> {
        self.member.elect().await
    }

    /// Transfers the leadership to another voter, if this member is the leader. It may be elected
    /// again later.
    pub async fn step_down(&self) {
        self.member.step_down().await;
    }

    /// Like [`Journal::step_down`], and never stands for election again. For a node that is shutting
    /// down, so that the others need not wait for a timeout.
    pub async fn retire(&self) {
        self.member.retire().await;
    }

    /// The latest term that this member has seen. In a single-member journal it increases each time
    /// the journal is opened.
    pub fn term(&self) -> Term {
        self.member.current_leadership().term
    }

    /// Appends entries atomically and in order. Returns the sequence number of the last once they
    /// are fsynced and committed.
    ///
    /// # Errors
    /// `Full`, `Storage` or `Corrupt` if they could not be written. They may or may not be in the
    /// journal, which accepts no more entries until it is reopened. `Empty` if there is nothing to
    /// append, `Closed` after [`Journal::close`], otherwise as [`Journal::append_in`].
    pub async fn append(&self, entries: Vec<Vec<u8>>) -> Result<Seq, JournalError> {
        self.append_in(self.term(), entries).await
    }

    /// The changes for a reader that has read everything before `from`, starting at 0. Unlike
    /// [`Journal::read`], this reports when compaction requires the reader to restart.
    ///
    /// # Errors
    /// As [`Journal::read`].
    pub async fn changes_since(&self, from: Seq) -> Result<Changes, JournalError> {
        blocking(&self.member.store, move |store| {
            store.read(|view| reading::changes_since(view, from))
        })
        .await
    }

    /// All entries from `from` on that are applied here and were not removed, in order.
    ///
    /// # Errors
    /// `Corrupt` or `Newer`, naming the entry; `Storage`; `Closed` after [`Journal::close`].
    pub async fn read(&self, from: Seq) -> Result<Vec<Record>, JournalError> {
        blocking(&self.member.store, move |store| store.read(|view| reading::records(view, from)))
            .await
    }

    /// Like [`Journal::read`], for a range of sequence numbers.
    ///
    /// # Errors
    /// As [`Journal::read`].
    pub async fn read_range(
        &self,
        range: std::ops::Range<u64>,
    ) -> Result<Vec<Record>, JournalError> {
        blocking(&self.member.store, move |store| {
            store.read(|view| reading::records_in(view, range))
        })
        .await
    }

    /// Whether this member has stored any record, committed or not. If not, no append has been
    /// acknowledged with its help.
    ///
    /// # Errors
    /// As [`Journal::read`].
    pub async fn has_records(&self) -> Result<bool, JournalError> {
        let written =
            blocking(&self.member.store, |store| store.read(reading::all_written)).await?;
        Ok(!written.is_empty())
    }

    /// Stops this member, which stores nothing from then on. The file can still be read.
    pub async fn halt(&self) {
        self.member.stop().await;
    }

    /// Syncs and closes the file. Other handles fail from then on.
    ///
    /// # Errors
    /// `Full` or `Storage` if the file could not be closed cleanly, which loses nothing
    /// acknowledged. `Closed` if it was already closed.
    pub async fn close(self) -> Result<(), JournalError> {
        self.member.stop().await;
        blocking(&self.member.store, Store::close).await
    }

    fn path(&self) -> &Path {
        self.member.store.path()
    }
}

/// Reads a whole journal without becoming its leader. Writes only to roll back an unfinished
/// commit.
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
    let opening = runtime::unblock(move || open_store(&file, node)).await;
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
    audit::audit(&ReadView { path, transaction: &transaction })
}

#[cfg(test)]
mod compaction_tests;
#[cfg(test)]
mod conformance_tests;
#[cfg(test)]
mod corruption_tests;
#[cfg(test)]
mod crash_tests;
#[cfg(test)]
mod journal_tests;
#[cfg(test)]
mod lagging_tests;
#[cfg(test)]
mod members_tests;
#[cfg(test)]
mod simulation;
#[cfg(test)]
mod storm_tests;
#[cfg(test)]
mod test_members;
#[cfg(test)]
mod voter_changes_tests;
