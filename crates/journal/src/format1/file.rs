//! Converts the tables of a journal. Raft indices, terms and votes are preserved and the conversion
//! is deterministic, so voters that migrate independently still hold matching logs.

use super::super::log::{PURGED, VOTE};
use super::super::raft::{Entry, Group, LogId, Obsolete, SnapshotMeta, StoredMembership, Vote};
use super::super::state_machine::{APPLIED, AppliedState, RecordsExtent, SNAPSHOT};
use super::super::tables::{
    DecodeError, INCOMING, LOG, RECORDS, ReadView, VERSION, WriteView, decode, encode,
};
use super::super::{JournalError, JournalPart, OWNER, opening};
use super::CLUSTER;
use super::records::Converter;
use openraft::EntryPayload;
use postcard::{from_bytes, take_from_bytes};
use redb::{CompactionMode, ReadableDatabase};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::path::Path;
use wallaby_core::cluster::ClusterRecord;
use wallaby_core::ids::{NodeId, Seq, Term};

/// Every value started with a version, a table initial and a checksum. The page checksums, which
/// opening verifies, cover the same bytes.
const SEAL_BYTES: usize = 18;

/// Whether a journal belongs to a run folder or to a cluster node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum JournalKind {
    /// Entries of one study.
    Run,
    /// Records of a cluster.
    Node,
}

/// Converts the file in one transaction. Returns `false` if it does not have format 1.
pub(super) fn convert(path: &Path, kind: JournalKind) -> Result<bool, JournalError> {
    let failed = |error: redb::Error| JournalError::from_storage(path, error);
    let mut database = opening::open(path)?.database;
    let reading = database.begin_read().map_err(|error| failed(error.into()))?;
    let old = ReadView { path, transaction: &reading };
    if !matches!(old.check_format(), Err(JournalError::Format1 { .. })) {
        return Ok(false);
    }
    let writing = database.begin_write().map_err(|error| failed(error.into()))?;
    Conversion { old, new: WriteView { path, transaction: &writing }, kind }.run()?;
    drop(reading);
    writing.commit().map_err(|error| failed(error.into()))?;
    database.compact(CompactionMode::Balanced).map_err(|error| failed(error.into()))?;
    database.close().map_err(|error| failed(error.into()))?;
    Ok(true)
}

struct Conversion<'a> {
    old: ReadView<'a>,
    new: WriteView<'a>,
    kind: JournalKind,
}

impl Conversion<'_> {
    fn run(&self) -> Result<(), JournalError> {
        self.new.create_tables(VERSION)?;
        self.new.remove(&INCOMING, ..)?;
        self.carry_over::<NodeId>(OWNER)?;
        self.carry_over::<Vote>(VOTE)?;
        self.carry_over::<SnapshotMeta>(SNAPSHOT)?;
        let is_purged = self.carry_over::<LogId>(PURGED)?;
        let applied: Option<(Option<LogId>, StoredMembership)> = self.field(APPLIED)?;
        let (last, membership) = applied.unwrap_or_default();
        let voters = voters_of(membership.membership());
        let mut converter = Converter::default();
        let records = self.convert_records(&mut converter, voters)?;
        self.convert_log(&mut converter, voters, is_purged)?;
        let extent = RecordsExtent { records, kept: records, ..RecordsExtent::default() };
        self.new.set_field(APPLIED, &AppliedState { last, membership, extent })
    }

    fn field<T: DeserializeOwned>(&self, name: &'static str) -> Result<Option<T>, JournalError> {
        let read =
            |sealed: Vec<u8>| decode(self.old.path, JournalPart::Field(name), unseal(&sealed));
        self.old.field_bytes(name)?.map(read).transpose()
    }

    /// Copies a field unchanged. Returns whether it is set.
    fn carry_over<T: Serialize + DeserializeOwned>(
        &self,
        name: &'static str,
    ) -> Result<bool, JournalError> {
        let Some(value) = self.field::<T>(name)? else { return Ok(false) };
        self.new.set_field(name, &value).map(|()| true)
    }

    /// Returns the number of records after the conversion.
    fn convert_records(&self, converter: &mut Converter, voters: u32) -> Result<u64, JournalError> {
        let mut converted = Vec::new();
        self.old.visit(&RECORDS, .., |number, sealed| {
            converted.extend(self.bootstrap_record(voters).filter(|_| number == 0));
            converted.extend(self.record(
                converter,
                unseal(sealed),
                JournalPart::Record(Seq(number)),
            )?);
            Ok(())
        })?;
        let count = converted.len() as u64;
        self.new.put(&RECORDS, (0..).zip(converted)).map(|()| count)
    }

    fn convert_log(
        &self,
        converter: &mut Converter,
        mut voters: u32,
        mut has_records: bool,
    ) -> Result<(), JournalError> {
        self.old.visit(&LOG, .., |index, sealed| {
            let place = || JournalPart::LogEntry(index);
            let entry = log_entry(unseal(sealed));
            let mut entry = entry.map_err(|error| self.corrupt(place(), &error))?;
            match &mut entry.payload {
                EntryPayload::Blank => {}
                EntryPayload::Membership(membership) => voters = voters_of(membership),
                EntryPayload::Normal(group) => {
                    let old = std::mem::take(&mut group.entries);
                    if !has_records && group.is_valid_at(&entry.log_id) {
                        has_records = true;
                        group.entries.extend(self.bootstrap_record(voters));
                    }
                    for record in old {
                        group.entries.extend(self.record(converter, &record, place())?);
                    }
                }
            }
            self.new.put(&LOG, [(index, encode(&entry))])
        })
    }

    /// The bootstrap record that a cluster's journal starts with since format 2.
    fn bootstrap_record(&self, voters: u32) -> Option<Vec<u8>> {
        let record = ClusterRecord::Bootstrapped { cluster: CLUSTER, voters, after: None };
        (self.kind == JournalKind::Node).then(|| record.encode())
    }

    fn record(
        &self,
        converter: &mut Converter,
        bytes: &[u8],
        place: JournalPart,
    ) -> Result<Vec<Vec<u8>>, JournalError> {
        converter.convert(bytes, self.kind).map_err(|error| self.corrupt(place, &error))
    }

    fn corrupt(&self, place: JournalPart, reason: &dyn std::fmt::Display) -> JournalError {
        let found = format!("cannot be decoded as format 1: {reason}");
        JournalError::Corrupt { path: self.old.path.to_owned(), place, found }
    }
}

fn unseal(sealed: &[u8]) -> &[u8] {
    sealed.get(SEAL_BYTES..).unwrap_or_default()
}

/// Format 1 replaced voters one for one, so their number never changed.
fn voters_of(membership: &openraft::Membership<u64, openraft::BasicNode>) -> u32 {
    membership.get_joint_config().first().map_or(1, |voters| voters.len() as u32)
}

/// A log entry whose records are not converted yet.
fn log_entry(bytes: &[u8]) -> Result<Entry, DecodeError> {
    // The serialised variant index of a Raft entry that carries records.
    const NORMAL: u32 = 1;
    let ((log_id, variant), group): ((LogId, u32), _) = take_from_bytes(bytes)?;
    if variant != NORMAL {
        return from_bytes(bytes);
    }
    // An empty list was followed by a term and the actual list. Other groups were valid in any
    // term.
    let (term, entries) = match take_from_bytes::<Vec<Vec<u8>>>(group)? {
        (entries, rest) if entries.is_empty() => from_bytes(rest)?,
        (entries, _) => (Term(log_id.leader_id.term), entries),
    };
    let payload = EntryPayload::Normal(Group { term, entries, useless: Obsolete::default() });
    Ok(Entry { log_id, payload })
}
