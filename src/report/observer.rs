//! Follows a study's journal, applies the durable records and reports progress. Never talks to the
//! actors.

use crate::error::Error;
use crate::report::progress::ProgressReporter;
use crate::run::open::LOCAL_STUDY;
use wallaby_actors::history::History;
use wallaby_core::record::JournalEntry;
use wallaby_core::study::{Phase, Study};

/// An observer of one study.
pub(crate) struct Observer {
    history: History,
    study: Study,
    /// How many records have been applied.
    applied: u64,
    progress: Box<dyn ProgressReporter>,
}

impl Observer {
    /// `study` is the state after the first `applied` records, which have already been reported.
    pub(crate) fn new(
        history: History,
        study: Study,
        applied: usize,
        progress: Box<dyn ProgressReporter>,
    ) -> Self {
        // The first record is the study's creation, which is never shown.
        Self { history, study, applied: applied.max(1) as u64, progress }
    }

    /// Reports each record as it becomes durable, until the study ends or pauses.
    pub(crate) async fn follow(&mut self) -> Result<(), Error> {
        let mut folded = self.history.applied();
        loop {
            folded.borrow_and_update();
            self.catch_up()?;
            if self.study.phase != Phase::Running || folded.changed().await.is_err() {
                return Ok(());
            }
        }
    }

    /// Reports the records that became durable since the last call.
    fn catch_up(&mut self) -> Result<(), Error> {
        for bytes in self.history.entries(LOCAL_STUDY, self.applied, usize::MAX) {
            let failed = |why: String| {
                Error::Unexpected(format!("record {} cannot be shown: {why}", self.applied))
            };
            let entry = JournalEntry::decode(&bytes).map_err(|error| failed(error.to_string()))?;
            self.study.apply(&entry).map_err(|why| failed(why.to_string()))?;
            self.applied += 1;
            self.progress.on_entry(&self.study, &entry);
        }
        Ok(())
    }

    /// The study after the last applied record.
    pub(crate) fn into_study(self) -> Study {
        self.study
    }
}
