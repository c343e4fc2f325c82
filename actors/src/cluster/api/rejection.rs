//! Error responses of the node API.

use super::super::api_types::ErrorBody;
use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Json, Response};

/// An error response: a status and a message.
#[derive(Debug)]
pub(crate) struct ApiRejection {
    status: StatusCode,
    error: String,
}

impl ApiRejection {
    pub(crate) fn new(status: StatusCode, error: impl Into<String>) -> Self {
        Self { status, error: error.into() }
    }

    /// There is no leader, or it does not respond.
    pub(crate) fn no_leader(why: impl Into<String>) -> Self {
        Self::new(StatusCode::SERVICE_UNAVAILABLE, why)
    }

    /// The change may or may not have been applied, or may still be.
    pub(crate) fn unknown_outcome(why: impl Into<String>) -> Self {
        Self::new(StatusCode::GATEWAY_TIMEOUT, why)
    }

    pub(crate) fn no_study(name: &str) -> Self {
        let error = format!("there is no study {name:?}; `wallaby status` lists them");
        Self::new(StatusCode::NOT_FOUND, error)
    }
}

impl IntoResponse for ApiRejection {
    fn into_response(self) -> Response {
        let mut response = (self.status, Json(ErrorBody { error: self.error })).into_response();
        if self.status == StatusCode::SERVICE_UNAVAILABLE {
            response.headers_mut().insert(header::RETRY_AFTER, HeaderValue::from_static("1"));
        }
        response
    }
}
