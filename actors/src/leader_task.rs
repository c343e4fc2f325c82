//! Runs a scheduler whenever the journal reports that this node is the leader.

use crate::clock::Clock;
use crate::directory::Directory;
use crate::history::History;
use crate::scheduler::SchedulerArgs;
use crate::scheduler_handle::SchedulerHandle;
use crate::supervisor::SupervisorMsg;
use crate::transport::MessageTransport;
use ractor::ActorRef;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use wallaby_core::cluster::ClusterRecord;
use wallaby_core::cluster::Housekeeping;
use wallaby_core::ids::{Digest, Term};
use wallaby_journal::{Journal, JournalError};

/// How long the other voters may take to confirm the leadership.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(2);

/// The delay before retrying after a failure to start the scheduler; also the compaction interval.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The task that starts and stops this node's scheduler.
pub(crate) struct LeaderTask {
    /// The node's name.
    pub(crate) name: String,
    pub(crate) numerics: Digest,
    pub(crate) replicas: u32,
    pub(crate) is_archive: bool,
    pub(crate) housekeeping: Housekeeping,
    pub(crate) journal: Journal,
    pub(crate) history: History,
    pub(crate) transport: Arc<dyn MessageTransport>,
    pub(crate) directory: Directory,
    pub(crate) supervisor: ActorRef<SupervisorMsg>,
    pub(crate) scheduler: watch::Receiver<SchedulerHandle>,
    /// Whether to wait for the cluster's bootstrap record before starting a scheduler.
    pub(crate) requires_bootstrap: bool,
}

impl LeaderTask {
    /// Starts and stops the scheduler as the leadership changes, until the journal or the
    /// supervisor stops.
    pub(crate) async fn run(mut self) {
        let mut leadership = self.journal.leadership();
        if self.requires_bootstrap && !self.await_bootstrap().await {
            return;
        }
        let mut compaction = None;
        loop {
            let view = leadership.borrow_and_update().clone();
            let desired_term = if view.is_leader { Some(view.term) } else { None };
            let running_term = self.scheduler.borrow_and_update().term();
            // Stop the old scheduler first: its late appends would follow the state that the next
            // one starts from.
            let next = match running_term {
                Some(_) if running_term != desired_term => Some(None),
                None if desired_term.is_some() => {
                    self.prepare().await.map(|args| Some(Box::new(args)))
                }
                _ => None,
            };
            if let Some(next) = next {
                let should_run = next.is_some();
                if self.supervisor.cast(SupervisorMsg::LeadershipChanged(next)).is_err() {
                    return;
                }
                let done = self.scheduler.wait_for(|lead| lead.term().is_some() == should_run);
                // A scheduler that fails to start has either stopped the node, or is retried.
                let _ = tokio::time::timeout(RETRY_INTERVAL, done).await;
                continue;
            }
            tokio::select! {
                changed = leadership.changed() => if changed.is_err() { return },
                changed = self.scheduler.changed() => if changed.is_err() { return },
                () = tokio::time::sleep(RETRY_INTERVAL) => if let Some(term) = running_term {
                    self.start_compaction(term, &mut compaction);
                }
            }
        }
    }

    /// Waits until the cluster is bootstrapped. Returns `false` if the journal stops first.
    async fn await_bootstrap(&self) -> bool {
        let mut applied = self.history.applied();
        while !self.history.read(|catalog| catalog.members().cluster.is_some()) {
            if applied.changed().await.is_err() {
                return false;
            }
        }
        true
    }

    /// Compacts the journal in a background task, because the voters may be slow to agree.
    fn start_compaction(&self, term: Term, compaction: &mut Option<JoinHandle<()>>) {
        if compaction.as_ref().is_none_or(JoinHandle::is_finished) {
            let journal = self.journal.clone();
            let history = self.history.clone();
            *compaction = Some(tokio::spawn(async move { history.compact(&journal, term).await }));
        }
    }

    /// The scheduler's arguments, once the leadership is confirmed and all records are applied.
    async fn prepare(&self) -> Option<SchedulerArgs> {
        let settled = self.commit_barrier().await;
        let (term, records) = settled
            .inspect_err(|error| tracing::debug!(%error, "cannot establish leadership"))
            .ok()?;
        if !self.history.wait_for(records).await {
            return None;
        }
        Some(SchedulerArgs {
            term,
            numerics: self.numerics,
            replicas: self.replicas,
            is_archive: self.is_archive,
            housekeeping: self.housekeeping,
            journal: self.journal.clone(),
            history: self.history.clone(),
            transport: Arc::clone(&self.transport),
            directory: self.directory.clone(),
        })
    }

    /// Confirms the leadership and commits a barrier record. Returns the term and the number of
    /// records to start from. Any append still in flight from an earlier scheduler of this term is
    /// committed before the barrier, or never.
    async fn commit_barrier(&self) -> Result<(Term, u64), JournalError> {
        let term = self.journal.confirm_leadership(CONFIRM_TIMEOUT).await?;
        let node = self.journal.node();
        // If the name is unchanged, keep its original timestamp.
        let previous = self.history.read(|catalog| catalog.members().get(node).cloned());
        let since = previous.filter(|member| member.name == self.name).map(|member| member.since);
        let name = self.name.clone();
        let at = since.unwrap_or_else(|| Clock::start().now());
        let named = ClusterRecord::NodeNamed { node, name, at };
        let named = named.encode();
        let last = self.journal.append_in(term, vec![named]).await?;
        Ok((term, last.0 + 1))
    }
}
