//! An error reduced to what a client acts on, in a form that crosses process boundaries.

use super::{ClusterError, Code, Error};
use serde::{Deserialize, Serialize};

/// An error's class, exit code and message.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Failure {
    pub(crate) kind: Kind,
    pub(crate) code: Code,
    pub(crate) message: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Kind {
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

impl Failure {
    pub(crate) fn with_suffix(self, suffix: &str) -> Self {
        Self { message: self.message + suffix, ..self }
    }
}

impl Error {
    pub(crate) fn failure(&self) -> Failure {
        Failure { kind: self.kind(), code: self.code(), message: self.to_string() }
    }

    fn kind(&self) -> Kind {
        use Code::*;
        match (self, self.code()) {
            (Error::Relayed(failure), _) => failure.kind,
            (
                Error::Forbidden(_) | Error::Cluster(ClusterError::Refused { status: 403, .. }),
                _,
            ) => Kind::Forbidden,
            (
                Error::NotFound(_)
                | Error::Cluster(
                    ClusterError::Refused { status: 404, .. } | ClusterError::NotConfigured,
                ),
                _,
            ) => Kind::NotFound,
            (_, Usage) => Kind::InvalidRequest,
            (_, StudyFile | Data | Device) => Kind::InvalidStudy,
            (_, RunFolder | NoResult | Paused | Cancelled | CheckFailed | OtherNumerics) => {
                Kind::Conflict
            }
            (_, Unreachable | TimedOut | StorageFull | NotAdmitted) => Kind::Unavailable,
            (_, OutcomeUnknown) => Kind::OutcomeUnknown,
            (_, Done | Unexpected | Damaged | Interrupted) => Kind::Internal,
        }
    }
}
