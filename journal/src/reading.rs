//! Reads a journal's records in order, without modifying anything.

use super::Record;
use super::error::JournalError;
use super::log;
use super::machine::{APPLIED, Progress};
use super::raft::{Entry, Group};
use super::tables::{RECORDS, View};
use openraft::EntryPayload;
use wallaby_core::ids::Seq;

/// The changes for a reader that follows a journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct News {
    /// The sequence number to read from next.
    pub next: Seq,
    /// Whether the reader must discard its state and restart from these records, because records
    /// that it needed have been compacted away.
    pub anew: bool,
    pub records: Vec<Record>,
}

/// The changes for a reader that has read all records before `from`.
pub(super) fn news(view: &View<'_>, from: Seq) -> Result<News, JournalError> {
    let extent = view.field::<Progress>(APPLIED)?.unwrap_or_default().extent;
    let anew = from.0 > 0 && from.0 < extent.known_at;
    let records = records(view, if anew { Seq(0) } else { from })?;
    Ok(News { next: Seq(extent.records), anew, records })
}

/// The applied records from `from` on.
pub(super) fn records(view: &View<'_>, from: Seq) -> Result<Vec<Record>, JournalError> {
    let mut records = Vec::new();
    view.visit(&RECORDS, from.0.., |number, payload| {
        records.push((Seq(number), payload.to_vec()));
        Ok(())
    })?;
    Ok(records)
}

/// All records of a closed journal: the applied ones, and those that a crash left unapplied in the
/// log, if they are known to be committed.
pub(super) fn all_records(view: &View<'_>) -> Result<Vec<Record>, JournalError> {
    with(view, waiting(view)?)
}

/// Like [`all_records`], with the whole log. With several voters its tail may or may not be
/// committed; only the others could tell.
pub(super) fn all_written(view: &View<'_>) -> Result<Vec<Record>, JournalError> {
    let progress: Progress = view.field(APPLIED)?.unwrap_or_default();
    let next = progress.last.map_or(0, |last| last.index + 1);
    with(view, log::entries(view, next..)?.into_iter().filter_map(group).collect())
}

/// The applied records, after also applying `groups`.
fn with(view: &View<'_>, groups: Vec<Group>) -> Result<Vec<Record>, JournalError> {
    let mut all = records(view, Seq(0))?;
    let mut next = view.field::<Progress>(APPLIED)?.unwrap_or_default().extent.records;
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
pub(super) fn waiting(view: &View<'_>) -> Result<Vec<Group>, JournalError> {
    let progress: Progress = view.field(APPLIED)?.unwrap_or_default();
    if progress.membership.voter_ids().count() > 1 {
        return Ok(Vec::new());
    }
    let next = progress.last.map_or(0, |last| last.index + 1);
    let entries = log::entries(view, next..)?;
    let alone = |entry: &Entry| match &entry.payload {
        EntryPayload::Membership(membership) => membership.voter_ids().count() <= 1,
        EntryPayload::Normal(_) | EntryPayload::Blank => true,
    };
    Ok(entries.into_iter().take_while(alone).filter_map(group).collect())
}

fn group(entry: Entry) -> Option<Group> {
    match entry.payload {
        EntryPayload::Normal(group) if group.counts_at(&entry.log_id) => Some(group),
        EntryPayload::Normal(_) | EntryPayload::Blank | EntryPayload::Membership(_) => None,
    }
}
