//! Reads a journal's records in order, without modifying anything.

use super::Record;
use super::error::JournalError;
use super::log;
use super::raft::{Entry, Group};
use super::state_machine::{APPLIED, AppliedState};
use super::tables::{RECORDS, ReadView};
use openraft::EntryPayload;
use wallaby_core::ids::Seq;

/// The changes for a reader that follows a journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Changes {
    /// The sequence number to read from next.
    pub next: Seq,
    /// Whether the reader must discard its state and restart from these records, because records
    /// that it needed have been compacted away.
    pub restart: bool,
    pub records: Vec<Record>,
}

/// The changes for a reader that has read all records before `from`.
pub(super) fn changes_since(view: &ReadView<'_>, from: Seq) -> Result<Changes, JournalError> {
    let extent = view.field::<AppliedState>(APPLIED)?.unwrap_or_default().extent;
    let restart = from.0 > 0 && from.0 < extent.known_at;
    let records = records(view, if restart { Seq(0) } else { from })?;
    Ok(Changes { next: Seq(extent.records), restart, records })
}

/// The applied records from `from` on.
pub(super) fn records(view: &ReadView<'_>, from: Seq) -> Result<Vec<Record>, JournalError> {
    records_in(view, from.0..u64::MAX)
}

pub(super) fn records_in(
    view: &ReadView<'_>,
    range: std::ops::Range<u64>,
) -> Result<Vec<Record>, JournalError> {
    let mut records = Vec::new();
    view.visit(&RECORDS, range, |number, payload| {
        records.push((Seq(number), payload.to_vec()));
        Ok(())
    })?;
    Ok(records)
}

/// All records of a closed journal: the applied ones, and those that a crash left unapplied in the
/// log, if they are known to be committed.
pub(super) fn all_records(view: &ReadView<'_>) -> Result<Vec<Record>, JournalError> {
    records_with(view, committed_unapplied(view)?)
}

/// Like [`all_records`], with the whole log. With several voters its tail may or may not be
/// committed; only the others could tell.
pub(super) fn all_written(view: &ReadView<'_>) -> Result<Vec<Record>, JournalError> {
    let progress: AppliedState = view.field(APPLIED)?.unwrap_or_default();
    let next = progress.last.map_or(0, |last| last.index + 1);
    records_with(view, log::entries(view, next..)?.into_iter().filter_map(group).collect())
}

/// The applied records, after also applying `groups`.
fn records_with(view: &ReadView<'_>, groups: Vec<Group>) -> Result<Vec<Record>, JournalError> {
    let mut all = records(view, Seq(0))?;
    let mut next = view.field::<AppliedState>(APPLIED)?.unwrap_or_default().extent.records;
    for group in groups {
        let length = group.entries.len() as u64;
        all.extend((next..).map(Seq).zip(group.entries));
        next += length;
        if !group.useless.ranges.is_empty() {
            all.retain(|(seq, _)| !group.useless.contains(seq.0));
        }
    }
    Ok(all)
}

/// The groups in the log that are known to be committed but not applied. With a single voter,
/// everything stored is committed; with several, that is unknown.
pub(super) fn committed_unapplied(view: &ReadView<'_>) -> Result<Vec<Group>, JournalError> {
    let progress: AppliedState = view.field(APPLIED)?.unwrap_or_default();
    if progress.membership.voter_ids().count() > 1 {
        return Ok(Vec::new());
    }
    let next = progress.last.map_or(0, |last| last.index + 1);
    let entries = log::entries(view, next..)?;
    let has_single_voter = |entry: &Entry| match &entry.payload {
        EntryPayload::Membership(membership) => membership.voter_ids().count() <= 1,
        EntryPayload::Normal(_) | EntryPayload::Blank => true,
    };
    Ok(entries.into_iter().take_while(has_single_voter).filter_map(group).collect())
}

fn group(entry: Entry) -> Option<Group> {
    match entry.payload {
        EntryPayload::Normal(group) if group.is_valid_at(&entry.log_id) => Some(group),
        EntryPayload::Normal(_) | EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}
