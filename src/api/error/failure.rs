//! An error reduced to what a client acts on, in a form that crosses process boundaries.

use super::{ClusterError, Code, Error};
use serde::{Deserialize, Serialize};

/// An error's class, exit code and message.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct ErrorSummary {
    pub(crate) kind: ErrorClass,
    pub(crate) code: Code,
    pub(crate) message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum ErrorClass {
    InvalidRequest,
    Forbidden,
    NotFound,
    /// The study's state does not allow it.
    Conflict,
    /// The study file, its data or its device is at fault.
    InvalidStudy,
    /// Nothing was changed, and a later attempt may succeed.
    Unavailable,
    /// The change may have been applied. Repeating the request is safe.
    OutcomeUnknown,
    Internal,
}

impl ErrorSummary {
    pub(crate) fn with_suffix(self, suffix: &str) -> Self {
        Self { message: self.message + suffix, ..self }
    }
}

impl Error {
    pub(crate) fn summary(&self) -> ErrorSummary {
        ErrorSummary { kind: self.class(), code: self.code(), message: self.to_string() }
    }

    fn class(&self) -> ErrorClass {
        use Code::*;
        match (self, self.code()) {
            (Error::Relayed(failure), _) => failure.kind,
            (
                Error::Forbidden(_) | Error::Cluster(ClusterError::Refused { status: 403, .. }),
                _,
            ) => ErrorClass::Forbidden,
            (
                Error::NotFound(_)
                | Error::Cluster(
                    ClusterError::Refused { status: 404, .. } | ClusterError::NotConfigured,
                ),
                _,
            ) => ErrorClass::NotFound,
            (_, Usage) => ErrorClass::InvalidRequest,
            (_, StudyFile | Data | Device) => ErrorClass::InvalidStudy,
            (_, RunFolder | NoResult | Paused | Cancelled | CheckFailed | OtherNumerics) => {
                ErrorClass::Conflict
            }
            (_, Unreachable | TimedOut | StorageFull | NotAdmitted) => ErrorClass::Unavailable,
            (_, OutcomeUnknown) => ErrorClass::OutcomeUnknown,
            (_, Done | Unexpected | Corrupt | Interrupted) => ErrorClass::Internal,
        }
    }
}
