//! A typed request to the nodes' API, ready to be sent. Does no I/O.

use axum::Json;
use bytes::Bytes;
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::marker::PhantomData;
use wallaby_core::encoding::{Versioned, encode};

/// A request whose response body is decoded as `R`.
#[must_use]
pub struct Request<R> {
    /// The HTTP method.
    pub method: Method,
    /// The percent-encoded path and query string.
    pub path: String,
    /// The request body.
    pub body: Bytes,
    /// For a change: the command that shows whether it took effect.
    pub verify_command: Option<String>,
    response: PhantomData<fn() -> R>,
}

impl<R> Request<R> {
    pub(super) fn new(method: Method, path: String) -> Self {
        Self { method, path, body: Bytes::new(), verify_command: None, response: PhantomData }
    }

    pub(super) fn with_body(self, body: Bytes) -> Self {
        Self { body, ..self }
    }

    /// Marks it as a change, whose outcome `command` shows.
    pub fn verified_by(self, command: String) -> Self {
        Self { verify_command: Some(command), ..self }
    }

    /// Appends a query parameter.
    pub fn query(mut self, key: &str, value: impl Display) -> Self {
        let separator = if self.path.contains('?') { '&' } else { '?' };
        self.path += &format!("{separator}{}={}", percent_encode(key), percent_encode(value));
        self
    }
}

/// How an endpoint's request is encoded.
pub trait RequestBody {
    /// What the caller passes.
    type Value;

    /// The body that carries `value`.
    fn encode(value: &Self::Value) -> Bytes;
}

impl<T: Serialize> RequestBody for Json<T> {
    type Value = T;

    fn encode(value: &T) -> Bytes {
        serde_json::to_vec(value).expect("request types serialise to JSON").into()
    }
}

/// A body in the journal's versioned binary encoding.
pub struct Encoded<T>(PhantomData<T>);

impl<T: Versioned> RequestBody for Encoded<T> {
    type Value = T;

    fn encode(value: &T) -> Bytes {
        encode(value).into()
    }
}

/// How an endpoint's response is decoded.
pub trait ResponseBody {
    /// What the caller gets.
    type Value;

    /// Decodes the body of a successful response.
    ///
    /// # Errors
    /// It is not the expected JSON.
    fn decode(body: Bytes) -> Result<Self::Value, serde_json::Error>;
}

impl<T: DeserializeOwned> ResponseBody for Json<T> {
    type Value = T;

    fn decode(body: Bytes) -> Result<T, serde_json::Error> {
        serde_json::from_slice(&body)
    }
}

impl ResponseBody for Bytes {
    type Value = Self;

    fn decode(body: Bytes) -> Result<Self, serde_json::Error> {
        Ok(body)
    }
}

impl ResponseBody for () {
    type Value = Self;

    fn decode(_: Bytes) -> Result<Self, serde_json::Error> {
        Ok(())
    }
}

/// A value as a path segment or a part of a query: reserved bytes are written as `%XX`.
pub(super) fn percent_encode(value: impl Display) -> String {
    let mut encoded = String::new();
    for byte in value.to_string().bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.".contains(&byte) {
            encoded.push(char::from(byte));
        } else {
            encoded += &format!("%{byte:02X}");
        }
    }
    encoded
}
