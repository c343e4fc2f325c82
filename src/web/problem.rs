//! Errors as RFC 9457 problem details, with the messages of the command line.

use crate::error::{Error, ErrorClass, ErrorSummary};
use axum::Json;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use schemars::JsonSchema;
use serde::Serialize;

/// Why a request failed (RFC 9457).
#[derive(Debug, Serialize, JsonSchema)]
pub(super) struct Problem {
    title: &'static str,
    status: u16,
    /// The message of the command line.
    detail: String,
    /// The exit code that the command line would give.
    exit_code: Option<u8>,
}

impl Problem {
    pub(super) fn new(status: StatusCode, detail: String) -> Self {
        let title = status.canonical_reason().unwrap_or_default();
        Self { title, status: status.as_u16(), detail, exit_code: None }
    }

    pub(super) fn too_large(bytes_max: u64) -> Self {
        let detail = format!("the body: expected at most {} MB", bytes_max >> 20);
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, detail)
    }

    pub(super) fn no_endpoint() -> Self {
        Self::new(StatusCode::NOT_FOUND, "no such endpoint".to_owned())
    }
}

impl From<Error> for Problem {
    fn from(error: Error) -> Self {
        let ErrorSummary { kind, code, message } = error.summary();
        let status = match kind {
            ErrorClass::InvalidRequest => StatusCode::BAD_REQUEST,
            ErrorClass::Forbidden => StatusCode::FORBIDDEN,
            ErrorClass::NotFound => StatusCode::NOT_FOUND,
            ErrorClass::Conflict => StatusCode::CONFLICT,
            ErrorClass::InvalidStudy => StatusCode::UNPROCESSABLE_ENTITY,
            ErrorClass::Internal => StatusCode::INTERNAL_SERVER_ERROR,
            ErrorClass::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
            ErrorClass::OutcomeUnknown => StatusCode::GATEWAY_TIMEOUT,
        };
        Self { exit_code: Some(code as u8), ..Self::new(status, message) }
    }
}

impl IntoResponse for Problem {
    fn into_response(self) -> Response {
        let status = StatusCode::from_u16(self.status).expect("the status came from a StatusCode");
        (status, [(header::CONTENT_TYPE, "application/problem+json")], Json(self)).into_response()
    }
}
