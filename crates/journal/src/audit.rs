//! Checks a whole journal for missing entries; checksums have already been verified. Never writes
//! or repairs, and only reports what is wrong and where.

use super::error::{JournalError, JournalPart};
use super::log::{PURGED, VOTE};
use super::raft::{Entry, LogId, SnapshotMeta, Vote};
use super::reading;
use super::state_machine::{APPLIED, AppliedState, RecordsExtent, SNAPSHOT};
use super::tables::{LOG, NumberedTable, RECORDS, ReadView, decode};

/// Reads every table once.
///
/// Returns the number of records, including those that are in the Raft log but not yet applied.
pub(super) fn audit(view: &ReadView<'_>) -> Result<u64, JournalError> {
    view.check_format()?;
    view.field::<Vote>(VOTE)?;
    view.field::<SnapshotMeta>(SNAPSHOT)?;
    let purged: Option<LogId> = view.field(PURGED)?;
    let progress: AppliedState = view.field(APPLIED)?.unwrap_or_default();
    count_records(view, &progress.extent)?;
    let first = purged.map_or(0, |purged| purged.index + 1);
    let log_end = contiguous(view, &LOG, first, |index, payload| {
        decode::<Entry>(view.path, JournalPart::LogEntry(index), payload).map(drop)
    })?;
    let applied = progress.last.map_or(0, |last| last.index + 1);
    if log_end < applied {
        return Err(LOG.gap(view.path, log_end));
    }
    let unapplied = reading::committed_unapplied(view)?;
    Ok(progress.extent.kept + unapplied.iter().map(|group| group.entries.len() as u64).sum::<u64>())
}

/// Compaction leaves gaps in the sequence numbers, so check the number of records instead.
fn count_records(view: &ReadView<'_>, extent: &RecordsExtent) -> Result<(), JournalError> {
    let stored = view.len(&RECORDS)?;
    let end = view.last(&RECORDS)?.map_or(0, |(number, _)| number + 1);
    if stored == extent.kept && end <= extent.records {
        return Ok(());
    }
    let found = format!(
        "expected {} records up to number {}, found {stored} up to {end}",
        extent.kept, extent.records
    );
    let path = view.path.to_owned();
    let place = JournalPart::Field(APPLIED);
    Err(JournalError::Corrupt { path, place, found })
}

/// Visits a table whose keys must be consecutive from `first`. Returns the key after the last.
fn contiguous(
    view: &ReadView<'_>,
    table: &NumberedTable,
    first: u64,
    mut visitor: impl FnMut(u64, &[u8]) -> Result<(), JournalError>,
) -> Result<u64, JournalError> {
    let mut expected = first;
    view.visit(table, .., |number, payload| {
        if number != expected {
            return Err(table.gap(view.path, expected));
        }
        expected += 1;
        visitor(number, payload)
    })?;
    Ok(expected)
}
