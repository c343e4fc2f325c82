//! Appends the leader's records to the journal in order, outside the scheduler's mailbox. Batches
//! that arrive during a write share the next commit (group commit).

use super::SchedulerMsg;
use ractor::ActorRef;
use tokio::sync::mpsc;
use tokio::task::AbortHandle;
use wallaby_core::cluster::{ClusterRecord, Ticket};
use wallaby_core::encoding::encode;
use wallaby_core::ids::Term;
use wallaby_journal::Journal;

/// Records that become durable together.
pub(super) struct Batch {
    pub(super) ticket: Ticket,
    pub(super) records: Vec<ClusterRecord>,
}

/// A handle to the appender task, which is aborted on drop: a former leader's unsubmitted records
/// must not be appended after its successor has started.
pub(super) struct AppenderHandle {
    pub(super) batches: mpsc::UnboundedSender<Batch>,
    task: AbortHandle,
}

impl Drop for AppenderHandle {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// The task that appends.
pub(super) struct Appender {
    journal: Journal,
    term: Term,
    scheduler: ActorRef<SchedulerMsg>,
    batches: mpsc::UnboundedReceiver<Batch>,
}

impl Appender {
    /// Starts the task. It ends when the handle is dropped, or after its first failure.
    pub(super) fn start(
        journal: Journal,
        term: Term,
        scheduler: ActorRef<SchedulerMsg>,
    ) -> AppenderHandle {
        let (batches, received) = mpsc::unbounded_channel();
        let appender = Self { journal, term, scheduler, batches: received };
        let task = tokio::spawn(appender.run()).abort_handle();
        AppenderHandle { batches, task }
    }

    async fn run(mut self) {
        while let Some(first) = self.batches.recv().await {
            let mut group = vec![first];
            while let Ok(next) = self.batches.try_recv() {
                group.push(next);
            }
            let last = group.iter().map(|batch| batch.ticket).max().unwrap_or_default();
            let records = group.iter().flat_map(|batch| &batch.records);
            let records = records.map(encode).collect();
            match self.journal.append_in(self.term, records).await {
                // A scheduler that has stopped need not be notified.
                Ok(_) => drop(self.scheduler.cast(SchedulerMsg::Durable(last))),
                Err(error) => {
                    let _ = self.scheduler.cast(SchedulerMsg::Failed(error));
                    return;
                }
            }
        }
    }
}
