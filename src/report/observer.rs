//! Follows a study's journal, applies the durable records and reports progress. Never talks to the
//! actors.

use crate::error::Error;
use crate::report::progress::Progress;
use crate::run::open::THE_STUDY;
use wallaby_actors::history::History;
use wallaby_core::record::Entry;
use wallaby_core::study::{Phase, Study};

/// An observer of one study.
pub(crate) struct Observer {
    history: History,
    study: Study,
    /// How many records have been applied.
    seen: u64,
    progress: Box<dyn Progress>,
}

impl Observer {
    /// `study` is the state after the first `seen` records, which have already been reported.
    pub(crate) fn new(
        history: History,
        study: Study,
        seen: usize,
        progress: Box<dyn Progress>,
    ) -> Self {
        // The first record is the study's creation, which is never shown.
        Self { history, study, seen: seen.max(1) as u64, progress }
    }

    /// Reports each record as it becomes durable, until the study ends or pauses.
    pub(crate) async fn follow(&mut self) -> Result<(), Error> {
        let mut folded = self.history.folded();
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
        for bytes in self.history.entries(THE_STUDY, self.seen, usize::MAX) {
            let failed = |why: String| {
                Error::Unexpected(format!("record {} cannot be shown: {why}", self.seen))
            };
            let entry = Entry::decode(&bytes).map_err(|error| failed(error.to_string()))?;
            self.study.apply(&entry).map_err(|why| failed(why.to_string()))?;
            self.seen += 1;
            self.progress.entry(&self.study, &entry);
        }
        Ok(())
    }

    /// The study after the last applied record.
    pub(crate) fn into_study(self) -> Study {
        self.study
    }
}
