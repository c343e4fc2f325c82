//! Takes what a journal tells elsewhere: into a backup, or into a new journal. The journal itself
//! stays as it is.

use super::log::VOTE;
use super::machine::{APPLIED, Progress};
use super::raft::Vote;
use super::snapshot::Body;
use super::store::blocking;
use super::{Journal, JournalError, Record, open_checked, reading};
use redb::Durability;
use std::path::Path;
use std::sync::Arc;
use wallaby_core::ids::{Seq, Term};

/// The records of a journal as they were at one moment, to be read bit by bit.
pub struct Export {
    body: Body,
    next: u64,
}

impl Export {
    /// The next records; none at the end. At most 1 MiB, or one record that is larger.
    ///
    /// # Errors
    /// `Storage`, `Damaged` or `Closed`.
    pub async fn next(&mut self) -> Result<Vec<Record>, JournalError> {
        let part = self.body.part(self.next).await?;
        self.next = part.end;
        Ok(part.content.into_iter().map(|(number, payload)| (Seq(number), payload)).collect())
    }
}

impl Journal {
    /// All records that are applied here at this moment. As long as this is kept, the room of records
    /// that are removed is not used again.
    ///
    /// # Errors
    /// `Storage` or `Closed`.
    pub async fn export(&self) -> Result<Export, JournalError> {
        let body = blocking(&self.member.store, |store| {
            let records = store.detached()?;
            let progress: Progress = records.view().field(APPLIED)?.unwrap_or_default();
            Ok(Body::Records(Arc::new(records), progress.extent))
        });
        Ok(Export { body: body.await?, next: 0 })
    }
}

/// Everything that a member has written down, and the newest term that it knows of: for when the
/// other voters are gone for good. Also what is not known to be committed; it comes last.
///
/// # Errors
/// As [`super::read_journal`].
pub fn read_written(path: &Path) -> Result<(Vec<Record>, Term), JournalError> {
    let (store, _) = open_checked(path)?;
    let written = store.read(|view| {
        let vote: Option<Vote> = view.field(VOTE)?;
        let term = vote.map_or(0, |vote| vote.leader_id().term);
        Ok((reading::all_written(view)?, Term(term)))
    })?;
    store.close()?;
    Ok(written)
}

/// Lets the next leader of a journal that nobody has open lead in a later term than this one.
///
/// # Errors
/// As [`super::read_journal`].
pub fn raise_term(path: &Path, term: Term) -> Result<(), JournalError> {
    let (store, _) = open_checked(path)?;
    store.write(Durability::Immediate, |change| {
        let vote: Vote = change.field(VOTE)?.unwrap_or_default();
        let raised = vote.leader_id().term.max(term.0);
        change.set_field(VOTE, &Vote::new(raised, vote.leader_id().node_id))
    })?;
    store.close()
}
