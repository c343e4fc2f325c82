//! Tracks the records that the engine has decided, and which of them are durable.

use super::Command;
use crate::ids::Seq;
use crate::record::JournalEntry;

/// The tail of the study's journal, as this engine knows it.
#[derive(Debug)]
pub(super) struct Records {
    next: Seq,
    durable: Option<Seq>,
    /// Decided, but not yet sent to the journal.
    decided: Vec<JournalEntry>,
}

impl Records {
    /// Starts after `recorded` durable records.
    pub(super) fn after(recorded: Seq) -> Self {
        Self { next: recorded, durable: recorded.0.checked_sub(1).map(Seq), decided: Vec::new() }
    }

    /// Adds a record and returns its sequence number.
    pub(super) fn push(&mut self, entry: JournalEntry) -> Seq {
        let seq = self.next;
        self.next = Seq(seq.0 + 1);
        self.decided.push(entry);
        seq
    }

    /// The sequence number of the newest decided record.
    pub(super) fn newest(&self) -> Seq {
        Seq(self.next.0.saturating_sub(1))
    }

    /// The journal is durable up to and including `through`.
    pub(super) fn appended(&mut self, through: Seq) {
        self.durable = self.durable.max(Some(through.min(self.newest())));
    }

    pub(super) fn is_durable(&self, seq: Seq) -> bool {
        Some(seq) <= self.durable
    }

    pub(super) fn are_all_durable(&self) -> bool {
        self.decided.is_empty() && self.durable == Some(self.newest())
    }

    /// The command to append the records decided since the last call.
    pub(super) fn take(&mut self) -> Option<Command> {
        let entries = std::mem::take(&mut self.decided);
        let first = Seq(self.next.0 - entries.len() as u64);
        (!entries.is_empty()).then_some(Command::Append { first, entries })
    }
}
