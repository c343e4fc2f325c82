//! The journal's errors, whose messages name the file. This module only classifies them.

use std::fmt;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thiserror::Error;
use wallaby_core::ids::{NodeId, Seq, Term};

/// A failed journal operation.
#[derive(Debug, Clone, Error)]
pub enum JournalError {
    /// Stored bytes differ from what was written, and must not be used.
    #[error("journal {place} {} is corrupt: {found}", path.display())]
    Corrupt {
        path: PathBuf,
        /// The corrupt part.
        place: JournalPart,
        /// A description of the corruption.
        found: String,
    },
    /// A newer build wrote this journal.
    #[error("journal {} has format version {found}, expected at most {known}: it was written by a newer wallaby, use that version", path.display())]
    Newer {
        path: PathBuf,
        /// The version found in the file.
        found: u32,
        /// The newest version that this build reads.
        known: u32,
    },
    /// The journal must be converted by [`super::format1`] first.
    #[error(
        "journal {} has format 1, unlike the rest of its folder: restore the whole original folder, which is then migrated",
        path.display()
    )]
    Format1 { path: PathBuf },
    /// The disk is full. The journal must be reopened once there is space; no acknowledged entry is
    /// lost.
    #[error("no space left for journal {}", path.display())]
    Full { path: PathBuf },
    /// Another process, or another handle of this one, has the journal open.
    #[error("journal {} is in use, expected no other process to have it open", path.display())]
    InUse { path: PathBuf },
    /// There is no journal to read.
    #[error("journal {} does not exist", path.display())]
    Missing { path: PathBuf },
    /// The file is a stale copy: this member had stored more entries, and others rely on them.
    #[error(
        "journal {} ends after {entries} entries, but this node had {known}: it is a stale copy",
        path.display()
    )]
    Outdated {
        path: PathBuf,
        /// How many entries it has.
        entries: u64,
        /// How many entries other nodes remember it having.
        known: u64,
    },
    /// The journal belongs to another node.
    #[error("journal {} belongs to {owner}, expected {expected}", path.display())]
    Foreign {
        path: PathBuf,
        /// The node that created it.
        owner: NodeId,
        /// The node that tried to open it.
        expected: NodeId,
    },
    /// The file could not be read or written, for a reason outside the journal.
    #[error("journal {} cannot be read or written: {source}", path.display())]
    Storage {
        path: PathBuf,
        #[source]
        source: Arc<redb::Error>,
    },
    /// An append had no entries.
    #[error("nothing to append to journal {}, expected at least one entry", path.display())]
    Empty { path: PathBuf },
    /// This node is not the leader, or lost the leadership before the commit.
    #[error("this node is not the leader of journal {}: {found}", path.display())]
    NotLeader {
        path: PathBuf,
        /// The error from Raft.
        found: String,
    },
    /// This node is not the leader in the term in which the entries were decided, or lost the
    /// leadership before the commit. Unless its own log rules it out, they may still have been
    /// committed.
    #[error("this node is not the leader of journal {} in term {}", path.display(), term.0)]
    Deposed {
        path: PathBuf,
        /// The term in which the entries were decided.
        term: Term,
    },
    /// Too few voters responded in time. The operation may or may not take effect.
    #[error("too few members of journal {} respond, expected a quorum of its voters", path.display())]
    NoQuorum { path: PathBuf },
    /// A membership change was rejected.
    #[error("cannot change the members of journal {}: {found}", path.display())]
    Members {
        path: PathBuf,
        /// The reason.
        found: String,
    },
    /// Another member sent a malformed request.
    #[error("a member of journal {} sent an undecodable request: {found}", path.display())]
    Undecodable {
        path: PathBuf,
        /// What is wrong with the bytes.
        found: String,
    },
    /// The journal was closed, or stopped after an earlier failure.
    #[error("journal {} is closed", path.display())]
    Closed { path: PathBuf },
}

/// The location of corruption in a journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JournalPart {
    /// An entry that was appended.
    Record(Seq),
    /// An entry of the Raft log, by its index; it carries a group of records.
    LogEntry(u64),
    /// One of the single values: vote, purge position, applied state, snapshot.
    Field(&'static str),
    /// The file as a whole.
    File,
}

impl fmt::Display for JournalPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            JournalPart::Record(seq) => write!(f, "{seq} of"),
            JournalPart::LogEntry(index) => write!(f, "log entry {index} of"),
            JournalPart::Field(name) => write!(f, "field {name} of"),
            JournalPart::File => f.write_str("file"),
        }
    }
}

impl JournalError {
    /// Classifies a storage error into the cases that a user can act on.
    pub(super) fn from_storage(path: &Path, error: impl Into<redb::Error>) -> Self {
        let path = path.to_owned();
        match error.into() {
            redb::Error::DatabaseAlreadyOpen | redb::Error::LockProtocolMismatch => {
                Self::InUse { path }
            }
            redb::Error::DatabaseClosed => Self::Closed { path },
            redb::Error::Corrupted(found) => {
                Self::Corrupt { path, place: JournalPart::File, found }
            }
            redb::Error::Io(error) => Self::from_io(path, error),
            unexpected @ (redb::Error::TableTypeMismatch { .. }
            | redb::Error::TableIsMultimap(_)
            | redb::Error::TableDoesNotExist(_)
            | redb::Error::TypeDefinitionChanged { .. }
            | redb::Error::UpgradeRequired(_)) => {
                Self::Corrupt { path, place: JournalPart::File, found: unexpected.to_string() }
            }
            other => Self::Storage { path, source: Arc::new(other) },
        }
    }

    fn from_io(path: PathBuf, error: std::io::Error) -> Self {
        match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Self::Full { path },
            ErrorKind::NotFound => Self::Missing { path },
            ErrorKind::InvalidData | ErrorKind::UnexpectedEof => {
                Self::Corrupt { path, place: JournalPart::File, found: error.to_string() }
            }
            _ => Self::Storage { path, source: Arc::new(redb::Error::Io(error)) },
        }
    }

    /// Whether this is corruption of the file as a whole, not of a known part.
    pub(super) fn is_file_corruption(&self) -> bool {
        matches!(self, Self::Corrupt { place: JournalPart::File, .. })
    }
}
