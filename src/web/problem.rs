//! Errors as RFC 9457 describes them, with the words of the command line.

use crate::cluster::ClusterError;
use crate::error::{Code, Error};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use clap::ValueEnum;
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

/// Why something was not done.
#[derive(Debug)]
pub(super) struct Problem {
    status: StatusCode,
    words: String,
    /// The exit code of the command.
    code: Option<u8>,
}

/// Why something was not done (RFC 9457).
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "Problem")]
pub(super) struct Details {
    title: &'static str,
    status: u16,
    /// The words of the command line.
    detail: String,
    /// That of the command.
    exit_code: Option<u8>,
}

impl Problem {
    pub(super) fn new(status: StatusCode, words: String) -> Self {
        Self { status, words, code: None }
    }

    pub(super) fn not_found(words: String) -> Self {
        Self::new(StatusCode::NOT_FOUND, words)
    }

    /// As a command would tell it.
    pub(super) fn of_error(error: &Error) -> Self {
        let problem = Self::of_command(Some(error.code() as i32), &error.to_string());
        match error {
            Error::Cluster(ClusterError::Refused { status: 404, .. }) => {
                Self { status: StatusCode::NOT_FOUND, ..problem }
            }
            _ => problem,
        }
    }

    /// That of a command that has ended with an exit code.
    pub(super) fn of_command(code: Option<i32>, said: &str) -> Self {
        let code = code.and_then(|code| u8::try_from(code).ok());
        let known = Code::value_variants().iter().find(|known| Some(**known as u8) == code);
        let status = match known {
            Some(Code::Usage) => StatusCode::BAD_REQUEST,
            Some(Code::StudyFile | Code::Data | Code::Device) => StatusCode::UNPROCESSABLE_ENTITY,
            Some(Code::RunFolder | Code::NoResult | Code::Paused | Code::Cancelled) => {
                StatusCode::CONFLICT
            }
            Some(Code::Unreachable | Code::TimedOut | Code::StorageFull) => {
                StatusCode::SERVICE_UNAVAILABLE
            }
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Self { status, words: without_name(said), code }
    }
}

/// What a command complains of, without the name of the program before each line.
pub(super) fn without_name(said: &str) -> String {
    let lines = said.lines().map(|line| line.strip_prefix("wallaby: ").unwrap_or(line));
    lines.collect::<Vec<_>>().join("\n")
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let title = self.status.canonical_reason().unwrap_or_default();
        let status = self.status.as_u16();
        let body = json!(Details { title, status, detail: self.words, exit_code: self.code });
        let kind = [(header::CONTENT_TYPE, "application/problem+json")];
        (self.status, kind, body.to_string()).into_response()
    }
}
