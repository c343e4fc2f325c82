//! Everything that ends a command early, with the exit code that scripts rely on.

mod cluster_client;
mod failure;
pub(crate) mod folder;
mod refusal;

pub use cluster_client::ClusterError;
pub use failure::Failure;
pub(crate) use failure::Kind;

use crate::study_file::Mistakes;
use clap::ValueEnum;
use folder::{FolderError, resume_command};
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use thiserror::Error;
use wallaby_actors::cluster::node::ClusterNodeError;
use wallaby_actors::cluster::node::refounding::RefoundingError;
use wallaby_actors::history::HistoryError;
use wallaby_actors::node::NodeError;
use wallaby_blobs::BlobError;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::record::DecodeError;
use wallaby_core::unit::{Failure as UnitFailure, Unit};
use wallaby_data::DataError;
use wallaby_journal::JournalError;
use wallaby_train::DeviceError;

/// The exit codes. `wallaby --help` shows them with the texts that stand here.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[repr(u8)]
pub enum Code {
    /// success
    Done = 0,
    /// unexpected error: a bug or a system failure
    Unexpected = 1,
    /// invalid command line or configuration
    Usage = 2,
    /// invalid study file
    StudyFile = 3,
    /// invalid data
    Data = 4,
    /// device not available
    Device = 5,
    /// unusable run folder: in use, from another study or a newer version, or not a run folder
    RunFolder = 6,
    /// a journal, blob or backup is corrupt, or stored data is lost
    Damaged = 7,
    /// out of disk space
    StorageFull = 8,
    /// no trial has a result
    NoResult = 9,
    /// a check failed: `verify` found a mismatch, or `simulate` a violated invariant
    CheckFailed = 10,
    /// results cannot be compared bitwise: this machine has a different numerics class
    OtherNumerics = 11,
    /// the study is paused; rerun the command to resume
    Paused = 12,
    /// the cluster is unreachable or has no leader
    Unreachable = 13,
    /// the cluster uses a different secret or protocol version
    NotAdmitted = 14,
    /// timed out (`wait`, `dev`)
    TimedOut = 15,
    /// the study was cancelled
    Cancelled = 16,
    /// unknown whether the cluster applied the request; it is safe to repeat it
    OutcomeUnknown = 17,
    /// interrupted twice; rerun the command to resume
    Interrupted = 130,
}

/// Why a command ended early.
#[derive(Debug, Error)]
pub enum Error {
    /// Mistakes in the study file, one a line.
    #[error("{0}")]
    Mistakes(Mistakes),
    /// Mistakes in the configuration of a cluster, one a line.
    #[error("{0}")]
    Configuration(Mistakes),
    /// The cluster does not do what was asked.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// The time that was given is over.
    #[error("{0}")]
    TimedOut(String),
    /// A node of a cluster cannot start, or cannot go on.
    #[error(transparent)]
    ClusterNode(#[from] ClusterNodeError),
    /// A study file that is no text.
    #[error("{path}:{line}: not UTF-8, expected a text file in UTF-8", path = path.display())]
    NotUtf8 {
        /// The study file.
        path: PathBuf,
        /// The line.
        line: usize,
    },
    /// A file could not be read or written.
    #[error("{path}: {words}", path = path.display(), words = refusal::words(source))]
    File {
        /// Which file.
        path: PathBuf,
        /// What the system says.
        source: io::Error,
    },
    /// What was asked for could not be written to where it was wanted.
    #[error(
        "{path}: {words}, expected {expected}{remedy}",
        path = path.display(), words = refusal::words(source), remedy = remedy(source)
    )]
    Out {
        /// Where to.
        path: PathBuf,
        /// What should be there.
        expected: &'static str,
        /// What the system says.
        source: io::Error,
    },
    /// A model of the study cannot learn from the data, or does not fit into memory.
    #[error("{0}")]
    Unfit(String),
    /// The data is of no use.
    #[error(transparent)]
    Data(#[from] DataError),
    /// The data of a study is of no use.
    #[error("{blame}{error}{excerpt}")]
    StudyData {
        /// The place in the study file that is to blame, as the front of the sentence.
        blame: String,
        /// The source line of that place, after a line break; may be empty.
        excerpt: String,
        /// What is wrong.
        error: Box<DataError>,
    },
    /// The data was read before, and is not what it was; or the study's own copy of its file is
    /// not what it was.
    #[error(
        "{data} or {study} is not what the study started with",
        data = data.display(), study = study.display()
    )]
    DataChanged {
        /// Which data.
        data: PathBuf,
        /// Which study file.
        study: PathBuf,
    },
    /// The device cannot be used.
    #[error("run.device: {0}")]
    Device(#[from] DeviceError),
    /// The run folder cannot be used.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// The journal cannot be used.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The journal holds something else than records.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The journal's records contradict each other.
    #[error("{path}: record {at} is corrupt: {why}", path = path.display())]
    Contradiction {
        /// The journal.
        path: PathBuf,
        /// Which record.
        at: usize,
        /// What is wrong.
        why: String,
    },
    /// A blob cannot be used.
    #[error(transparent)]
    Blob(#[from] BlobError),
    /// The best model is gone.
    #[error("{lost}, and {trial} cannot be trained again: {why}")]
    BestStateLost {
        /// Whose state it was.
        trial: TrialId,
        /// What happened to it.
        lost: BlobError,
        /// Why it cannot be made again.
        why: String,
    },
    /// A unit could not be done again for a reason that says nothing about its bits.
    #[error("{unit} cannot be recomputed: {failure}")]
    NotRedone {
        /// Which unit.
        unit: Unit,
        /// Why not.
        failure: UnitFailure,
    },
    /// A journal has a unit that starts from a state that no unit before it has made.
    #[error(
        "{unit} cannot be recomputed: the journal does not record how its state {state} was made"
    )]
    StateUnknown {
        /// Which unit.
        unit: Unit,
        /// The state.
        state: Digest,
    },
    /// A backup is not what was written.
    #[error("{path} cannot be restored: {why}", path = path.display())]
    DamagedBackup {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// A cluster cannot begin anew here.
    #[error(transparent)]
    Refounding(#[from] RefoundingError),
    /// The node gave up.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The study stands still for want of something.
    #[error("the study is paused: {why}")]
    StoodStill {
        /// What is missing, and what to do.
        why: String,
        /// The exit code.
        code: Code,
    },
    /// No trial validated a single epoch.
    #[error("no trial of {run} has a result{why}", run = run.display())]
    NoResult {
        /// The run folder.
        run: PathBuf,
        /// Why not, as the rest of the sentence.
        why: String,
    },
    /// Another tool was not told what it should be.
    #[error("{0}")]
    Untold(String),
    /// A check that was asked for failed.
    #[error("{0}")]
    CheckFailed(String),
    /// Bits of different numerics classes.
    #[error("{0}")]
    OtherNumerics(String),
    /// The command line asks for something that does not exist.
    #[error("{0}")]
    Usage(String),
    /// The caller's role does not allow it.
    #[error("{0}")]
    Forbidden(String),
    /// A request names something that does not exist.
    #[error("{0}")]
    NotFound(String),
    /// An error of another process.
    #[error("{}", .0.message)]
    Relayed(Failure),
    /// Something that should not happen.
    #[error("{0}")]
    Unexpected(String),
}

impl Error {
    /// A file that could not be read or written.
    pub fn file(path: &Path, source: io::Error) -> Self {
        Self::File { path: path.to_owned(), source }
    }

    /// Something that `--out` asks for could not be written: `expected` is what should be there.
    pub(crate) fn out(path: &Path, expected: &'static str, source: io::Error) -> Self {
        Self::Out { path: path.to_owned(), expected, source }
    }

    /// The exit code.
    pub fn code(&self) -> Code {
        match self {
            Error::Mistakes(_) | Error::NotUtf8 { .. } | Error::Unfit(_) => Code::StudyFile,
            Error::File { source, .. } | Error::Out { source, .. } => code_of_io(source),
            Error::Data(_) | Error::StudyData { .. } | Error::DataChanged { .. } => Code::Data,
            Error::Device(_) => Code::Device,
            Error::Folder(FolderError::File { source, .. }) if is_full(source) => Code::StorageFull,
            Error::Folder(_) => Code::RunFolder,
            Error::Journal(error) | Error::Node(NodeError::Journal(error)) => {
                code_of_journal(error)
            }
            Error::History(HistoryError::Journal(error)) => code_of_journal(error),
            Error::History(HistoryError::Record { error: DecodeError::Newer { .. }, .. }) => {
                Code::RunFolder
            }
            Error::History(_) | Error::Contradiction { .. } => Code::Damaged,
            Error::Blob(BlobError::Full { .. }) => Code::StorageFull,
            Error::Blob(BlobError::Storage { .. }) => Code::Unexpected,
            Error::Blob(_) | Error::BestStateLost { .. } => Code::Damaged,
            Error::NotRedone { failure: UnitFailure::StorageFull(_), .. } => Code::StorageFull,
            Error::NotRedone { failure: UnitFailure::DataUnusable(_), .. } => Code::Damaged,
            Error::StateUnknown { .. } | Error::DamagedBackup { .. } => Code::Damaged,
            Error::Refounding(RefoundingError::Node(error)) => code_of_node(error),
            Error::Refounding(RefoundingError::Journal(error)) => code_of_journal(error),
            Error::Refounding(_) => Code::RunFolder,
            Error::StoodStill { code, .. } => *code,
            Error::NoResult { .. } => Code::NoResult,
            Error::Untold(_) => Code::Unreachable,
            Error::CheckFailed(_) => Code::CheckFailed,
            Error::OtherNumerics(_) => Code::OtherNumerics,
            Error::Usage(_) | Error::Configuration(_) => Code::Usage,
            Error::Forbidden(_) | Error::NotFound(_) => Code::Usage,
            Error::Relayed(failure) => failure.code,
            Error::Cluster(error) => error.code(),
            Error::TimedOut(_) => Code::TimedOut,
            Error::ClusterNode(error) => code_of_node(error),
            Error::NotRedone { .. } | Error::Node(_) | Error::Unexpected(_) => Code::Unexpected,
        }
    }

    /// How the user can go on with a run that ended this way, if there is something to say.
    pub fn hint(&self, run: &Path) -> Option<String> {
        self.hint_with(&format!("`{}`", resume_command(run)))
    }

    /// As [`Error::hint`], where `resume` is the subject of "… resumes it".
    pub(crate) fn hint_with(&self, resume: &str) -> Option<String> {
        match self.code() {
            Code::StorageFull => Some(format!(
                "{resume} resumes it once there is disk space; nothing committed is lost"
            )),
            Code::Unexpected => Some(format!("{resume} resumes it")),
            _ => None,
        }
    }
}

fn code_of_io(error: &io::Error) -> Code {
    match error.kind() {
        _ if is_full(error) => Code::StorageFull,
        ErrorKind::NotFound
        | ErrorKind::IsADirectory
        | ErrorKind::NotADirectory
        | ErrorKind::AlreadyExists
        | ErrorKind::InvalidFilename
        | ErrorKind::PermissionDenied
        | ErrorKind::ReadOnlyFilesystem => Code::Usage,
        _ => Code::Unexpected,
    }
}

/// What to do about a place that cannot be written to.
fn remedy(source: &io::Error) -> &'static str {
    match source.kind() {
        ErrorKind::NotFound => " in an existing folder; create it, or choose another with --out",
        _ if is_full(source) => " on a disk with free space; choose another with --out",
        _ => "; choose another with --out",
    }
}

fn is_full(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::StorageFull | ErrorKind::QuotaExceeded)
}

fn code_of_node(error: &ClusterNodeError) -> Code {
    match error {
        ClusterNodeError::Journal(error) => code_of_journal(error),
        ClusterNodeError::Identity(_) => Code::RunFolder,
        ClusterNodeError::InUse { .. } => Code::RunFolder,
        ClusterNodeError::Blobs(BlobError::Full { .. }) => Code::StorageFull,
        ClusterNodeError::Folder { source, .. } => code_of_io(source),
        ClusterNodeError::Port(_) => Code::Usage,
        ClusterNodeError::Refused(_)
        | ClusterNodeError::NameTaken { .. }
        | ClusterNodeError::Copied { .. } => Code::NotAdmitted,
        _ => Code::Unexpected,
    }
}

fn code_of_journal(error: &JournalError) -> Code {
    match error {
        JournalError::Damaged { .. } => Code::Damaged,
        JournalError::Newer { .. } | JournalError::InUse { .. } => Code::RunFolder,
        JournalError::Foreign { .. } | JournalError::Missing { .. } => Code::RunFolder,
        JournalError::Format1 { .. } => Code::RunFolder,
        JournalError::Full { .. } => Code::StorageFull,
        _ => Code::Unexpected,
    }
}
