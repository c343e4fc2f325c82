//! The errors that end a command, and the exit codes that scripts rely on.

mod cluster_client;
mod failure;
pub(crate) mod folder;
mod io_message;

pub(crate) use cluster_client::ClusterError;
pub(crate) use failure::ErrorClass;
pub(crate) use failure::ErrorSummary;

use crate::study_file::Diagnostics;
use clap::ValueEnum;
use folder::FolderError;
use serde::{Deserialize, Serialize};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use thiserror::Error;
use wallaby_actors::cluster::node::ClusterNodeError;
use wallaby_actors::cluster::node::forced_recovery::ForcedRecoveryError;
use wallaby_actors::history::HistoryError;
use wallaby_actors::node::NodeError;
use wallaby_actors::restore::RestoreError;
use wallaby_blobs::BlobError;
use wallaby_core::ids::{Digest, TrialId};
use wallaby_core::record::DecodeError;
use wallaby_core::unit::{Failure as UnitFailure, Unit};
use wallaby_data::DataError;
use wallaby_journal::JournalError;
use wallaby_train::DeviceError;

/// The exit codes. `wallaby --help` shows the doc comments of the variants.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum, Serialize, Deserialize)]
#[repr(u8)]
pub(crate) enum Code {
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
    #[serde(rename = "Damaged")]
    Corrupt = 7,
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
pub(crate) enum Error {
    /// Errors in the study file, one per line.
    #[error("{0}")]
    StudyFile(Diagnostics),
    /// Errors in a cluster's configuration, one per line.
    #[error("{0}")]
    Configuration(Diagnostics),
    /// A request to the cluster failed.
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    /// A wait timed out.
    #[error("{0}")]
    TimedOut(String),
    /// A cluster node failed to start, or failed while running.
    #[error(transparent)]
    ClusterNode(#[from] ClusterNodeError),
    /// The study file is not valid UTF-8.
    #[error("{path}:{line}: not UTF-8, expected a text file in UTF-8", path = path.display())]
    NotUtf8 {
        /// The study file.
        path: PathBuf,
        /// The first invalid line.
        line: usize,
    },
    /// A file could not be read or written.
    #[error("{path}: {words}", path = path.display(), words = io_message::describe(source))]
    File { path: PathBuf, source: io::Error },
    /// The output could not be written to the path that the user chose.
    #[error(
        "{path}: {words}, expected {expected}{remedy}",
        path = path.display(), words = io_message::describe(source), remedy = remedy(source)
    )]
    Out {
        path: PathBuf,
        /// What the path should be, for the message.
        expected: &'static str,
        source: io::Error,
    },
    /// The study cannot run as specified, for example because a model does not support the data or
    /// fit in memory.
    #[error("{0}")]
    Unfit(String),
    /// The data is invalid.
    #[error(transparent)]
    Data(#[from] DataError),
    /// A study's data is invalid, with the position in the study file.
    #[error("{blame}{error}{excerpt}")]
    StudyData {
        /// The location prefix of the message, such as `study.toml:7: data.path: `.
        blame: String,
        /// A line break and the source line at that location; may be empty.
        excerpt: String,
        error: Box<DataError>,
    },
    /// The data, or the run's copy of the study file, changed after the study started.
    #[error(
        "{data} or {study} is not what the study started with",
        data = data.display(), study = study.display()
    )]
    DataChanged { data: PathBuf, study: PathBuf },
    /// The device cannot be used.
    #[error("run.device: {0}")]
    Device(#[from] DeviceError),
    /// The run folder cannot be used.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// The journal cannot be used.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The journal's entries cannot be decoded as records.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// The journal's records contradict each other.
    #[error("{path}: record {at} is corrupt: {why}", path = path.display())]
    Contradiction {
        /// The journal.
        path: PathBuf,
        /// The record's index.
        at: usize,
        why: String,
    },
    /// A blob cannot be used.
    #[error(transparent)]
    Blob(#[from] BlobError),
    /// The best model's checkpoint is lost and cannot be retrained.
    #[error("{lost}, and {trial} cannot be trained again: {why}")]
    BestStateLost {
        trial: TrialId,
        /// Whether the checkpoint is missing or corrupt.
        lost: BlobError,
        /// Why retraining failed.
        why: String,
    },
    /// A unit could not be recomputed, for a reason that does not indicate a different result.
    #[error("{unit} cannot be recomputed: {failure}")]
    NotRedone { unit: Unit, failure: UnitFailure },
    /// A journaled unit starts from a checkpoint that no earlier unit produced.
    #[error(
        "{unit} cannot be recomputed: the journal does not record how its state {state} was made"
    )]
    StateUnknown {
        unit: Unit,
        /// The checkpoint's digest.
        state: Digest,
    },
    /// A backup is corrupt.
    #[error("{path} cannot be restored: {why}", path = path.display())]
    CorruptBackup { path: PathBuf, why: String },
    /// Forced recovery of a cluster failed.
    #[error(transparent)]
    ForcedRecovery(ForcedRecoveryError),
    /// The local node failed.
    #[error(transparent)]
    Node(#[from] NodeError),
    /// The study paused because it lacks something, such as disk space or data.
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
        /// The reason, as the rest of the sentence.
        why: String,
    },
    /// An external tracker, such as MLflow, could not be updated.
    #[error("{0}")]
    Untold(String),
    /// A requested check failed.
    #[error("{0}")]
    CheckFailed(String),
    /// Results of different numerics classes cannot be compared bitwise.
    #[error("{0}")]
    OtherNumerics(String),
    /// The command line is invalid.
    #[error("{0}")]
    Usage(String),
    /// The caller's role does not allow it.
    #[error("{0}")]
    Forbidden(String),
    /// A request names something that does not exist.
    #[error("{0}")]
    NotFound(String),
    /// An error received from another process.
    #[error("{}", .0.message)]
    Relayed(ErrorSummary),
    /// A bug or a system failure.
    #[error("{0}")]
    Unexpected(String),
}

impl From<RestoreError> for Error {
    fn from(error: RestoreError) -> Self {
        match error {
            RestoreError::Records(error) => error.into(),
            RestoreError::Journal(error) => error.into(),
            RestoreError::File { path, source } => Self::file(&path, source),
        }
    }
}

impl From<ForcedRecoveryError> for Error {
    fn from(error: ForcedRecoveryError) -> Self {
        match error {
            ForcedRecoveryError::Restore(error) => error.into(),
            error => Self::ForcedRecovery(error),
        }
    }
}

impl Error {
    /// A file that could not be read or written.
    pub(crate) fn file(path: &Path, source: io::Error) -> Self {
        Self::File { path: path.to_owned(), source }
    }

    /// The path of `--out` could not be written. `expected` describes what it should be.
    pub(crate) fn out(path: &Path, expected: &'static str, source: io::Error) -> Self {
        Self::Out { path: path.to_owned(), expected, source }
    }

    /// The exit code.
    pub(crate) fn code(&self) -> Code {
        match self {
            Error::StudyFile(_) | Error::NotUtf8 { .. } | Error::Unfit(_) => Code::StudyFile,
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
            Error::History(_) | Error::Contradiction { .. } => Code::Corrupt,
            Error::Blob(BlobError::Full { .. }) => Code::StorageFull,
            Error::Blob(BlobError::Storage { .. }) => Code::Unexpected,
            Error::Blob(_) | Error::BestStateLost { .. } => Code::Corrupt,
            Error::NotRedone { failure: UnitFailure::StorageFull(_), .. } => Code::StorageFull,
            Error::NotRedone { failure: UnitFailure::DataUnusable(_), .. } => Code::Corrupt,
            Error::StateUnknown { .. } | Error::CorruptBackup { .. } => Code::Corrupt,
            Error::ForcedRecovery(ForcedRecoveryError::Node(error)) => code_of_node(error),
            Error::ForcedRecovery(ForcedRecoveryError::Journal(error)) => code_of_journal(error),
            Error::ForcedRecovery(_) => Code::RunFolder,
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

    /// Advice on resuming a run that ended with this error, if there is any. `resume` is the subject of
    /// "… resumes it".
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

/// Advice for an output path that is not writable.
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
        ClusterNodeError::InUse { .. } | ClusterNodeError::Mirror(_) => Code::RunFolder,
        ClusterNodeError::Blobs(BlobError::Full { .. }) => Code::StorageFull,
        ClusterNodeError::Folder { source, .. } => code_of_io(source),
        ClusterNodeError::Port(_) => Code::Usage,
        ClusterNodeError::Rejected(_)
        | ClusterNodeError::NameTaken { .. }
        | ClusterNodeError::Copied { .. } => Code::NotAdmitted,
        _ => Code::Unexpected,
    }
}

fn code_of_journal(error: &JournalError) -> Code {
    match error {
        JournalError::Corrupt { .. } => Code::Corrupt,
        JournalError::Newer { .. } | JournalError::InUse { .. } => Code::RunFolder,
        JournalError::Foreign { .. } | JournalError::Missing { .. } => Code::RunFolder,
        JournalError::Format1 { .. } => Code::RunFolder,
        JournalError::Full { .. } => Code::StorageFull,
        _ => Code::Unexpected,
    }
}
