//! Reads the records of a journal in order. Checks each, changes nothing.

use super::Record;
use super::error::JournalError;
use super::log;
use super::machine::{APPLIED, Progress};
use super::raft::{Entry, Group};
use super::tables::{RECORDS, View};
use openraft::EntryPayload;
use wallaby_core::ids::Seq;

/// What a reader gets who follows a journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct News {
    /// The number from which on to read next.
    pub next: Seq,
    /// Whether these are all records, and what was read before is to be forgotten: some that the
    /// reader would have needed have been removed.
    pub anew: bool,
    /// The records.
    pub records: Vec<Record>,
}

/// What has come since a reader has read all records before `from`.
pub(super) fn news(view: &View<'_>, from: Seq) -> Result<News, JournalError> {
    let extent = view.field::<Progress>(APPLIED)?.unwrap_or_default().extent;
    let anew = from.0 > 0 && from.0 < extent.known_at;
    let records = records(view, if anew { Seq(0) } else { from })?;
    Ok(News { next: Seq(extent.records), anew, records })
}

/// The records from `from` on that the state machine has.
pub(super) fn records(view: &View<'_>, from: Seq) -> Result<Vec<Record>, JournalError> {
    let mut records = Vec::new();
    view.visit(&RECORDS, from.0.., |number, payload| {
        records.push((Seq(number), payload.to_vec()));
        Ok(())
    })?;
    Ok(records)
}

/// All records of a journal that nobody leads: those of the state machine, and those of the log
/// that a crash kept from being applied, where they are known to be committed.
pub(super) fn all_records(view: &View<'_>) -> Result<Vec<Record>, JournalError> {
    with(view, waiting(view)?)
}

/// As [`all_records`], with everything in the log: what one of several voters has written may be
/// committed or not, and only the others could tell.
pub(super) fn all_written(view: &View<'_>) -> Result<Vec<Record>, JournalError> {
    let progress: Progress = view.field(APPLIED)?.unwrap_or_default();
    let next = progress.last.map_or(0, |last| last.index + 1);
    with(view, log::entries(view, next..)?.into_iter().filter_map(group).collect())
}

/// The records of the state machine, and what these groups make of them.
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

/// The groups in the log that are committed but not applied. What a single voter has written is
/// committed; of several, only the others can tell.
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
