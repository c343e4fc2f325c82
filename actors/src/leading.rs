//! Runs a scheduler whenever the journal reports that this node is the leader.

use crate::clock::Clock;
use crate::directory::Directory;
use crate::history::History;
use crate::lead::Lead;
use crate::mail::Mail;
use crate::scheduler::SchedulerArgs;
use crate::supervisor::SupervisorMsg;
use ractor::ActorRef;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use wallaby_core::cluster::ClusterRecord;
use wallaby_core::encoding::encode;
use wallaby_core::ids::{Digest, Term};
use wallaby_journal::{Journal, JournalError};

/// How long the other voters may take to confirm the leadership.
const CONFIRM: Duration = Duration::from_secs(2);

/// The delay before retrying after a failure to start the scheduler; also the compaction interval.
const AGAIN: Duration = Duration::from_secs(1);

/// The task that starts and stops this node's scheduler.
pub(crate) struct Leading {
    /// The node's name.
    pub(crate) name: String,
    pub(crate) numerics: Digest,
    pub(crate) replicas: u32,
    pub(crate) is_archive: bool,
    pub(crate) journal: Journal,
    pub(crate) history: History,
    pub(crate) mail: Arc<dyn Mail>,
    pub(crate) directory: Directory,
    pub(crate) supervisor: ActorRef<SupervisorMsg>,
    pub(crate) lead: watch::Receiver<Lead>,
    /// Whether to wait for the cluster's bootstrap record before starting a scheduler.
    pub(crate) must_be_founded: bool,
}

impl Leading {
    /// Starts and stops the scheduler as the leadership changes, until the journal or the
    /// supervisor stops.
    pub(crate) async fn keep(mut self) {
        let mut leadership = self.journal.leadership();
        if self.must_be_founded && !self.exists().await {
            return;
        }
        let mut clearing = None;
        loop {
            let now = leadership.borrow_and_update().clone();
            let wanted = if now.me { Some(now.term) } else { None };
            let leads = self.lead.borrow_and_update().term();
            // Stop the old scheduler first: its late appends would follow the state that the next
            // one starts from.
            let next = match leads {
                Some(_) if leads != wanted => Some(None),
                None if wanted.is_some() => self.prepare().await.map(|args| Some(Box::new(args))),
                _ => None,
            };
            if let Some(next) = next {
                let leads = next.is_some();
                if self.supervisor.cast(SupervisorMsg::Lead(next)).is_err() {
                    return;
                }
                let done = self.lead.wait_for(|lead| lead.term().is_some() == leads);
                // A scheduler that fails to start has either stopped the node, or is retried.
                let _ = tokio::time::timeout(AGAIN, done).await;
                continue;
            }
            tokio::select! {
                changed = leadership.changed() => if changed.is_err() { return },
                changed = self.lead.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(AGAIN) => if let Some(term) = leads {
                    self.clear(term, &mut clearing);
                }
            }
        }
    }

    /// Waits until the cluster is bootstrapped. Returns `false` if the journal stops first.
    async fn exists(&self) -> bool {
        let mut folded = self.history.folded();
        while !self.history.read(|catalog| catalog.members().cluster.is_some()) {
            if folded.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// Compacts the journal in a background task, because the voters may be slow to agree.
    fn clear(&self, term: Term, clearing: &mut Option<JoinHandle<()>>) {
        if clearing.as_ref().is_none_or(JoinHandle::is_finished) {
            let journal = self.journal.clone();
            let history = self.history.clone();
            *clearing = Some(tokio::spawn(async move { history.clear(&journal, term).await }));
        }
    }

    /// The scheduler's arguments, once the leadership is confirmed and all records are applied.
    async fn prepare(&self) -> Option<SchedulerArgs> {
        let settled = self.settle().await;
        let (term, records) = settled
            .inspect_err(|error| tracing::debug!(%error, "cannot establish leadership"))
            .ok()?;
        if !self.history.reach(records).await {
            return None;
        }
        Some(SchedulerArgs {
            term,
            numerics: self.numerics,
            replicas: self.replicas,
            is_archive: self.is_archive,
            journal: self.journal.clone(),
            history: self.history.clone(),
            mail: Arc::clone(&self.mail),
            directory: self.directory.clone(),
        })
    }

    /// Confirms the leadership and commits a barrier record. Returns the term and the number of
    /// records to start from. Any append still in flight from an earlier scheduler of this term is
    /// committed before the barrier, or never.
    async fn settle(&self) -> Result<(Term, u64), JournalError> {
        let term = self.journal.confirm_lead(CONFIRM).await?;
        let node = self.journal.node();
        // If the name is unchanged, keep its original timestamp.
        let known = self.history.read(|catalog| catalog.members().named(node).cloned());
        let known = known.filter(|known| known.name == self.name).map(|known| known.since);
        let name = self.name.clone();
        let at = known.unwrap_or_else(|| Clock::start().now());
        let named = ClusterRecord::NodeNamed { node, name, at };
        let named = encode(&named, self.directory.record_format());
        let last = self.journal.append_in(term, vec![named]).await?;
        Ok((term, last.0 + 1))
    }
}
