//! A typed request to the nodes' API, ready to be sent. Does no I/O.

use axum::Json;
use bytes::Bytes;
use http::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::fmt::Display;
use std::marker::PhantomData;
use wallaby_core::encoding::{Format, Versioned, encode};

/// A request whose response body is decoded as `R`.
#[must_use]
pub struct Request<'a, R> {
    /// The HTTP method.
    pub method: Method,
    /// The percent-encoded path and query string.
    pub path: String,
    /// The request body.
    pub body: Body<'a>,
    /// For a change: the command that shows whether it took effect.
    pub verify_command: Option<String>,
    response: PhantomData<fn() -> R>,
}

impl<'a, R> Request<'a, R> {
    pub(super) fn new(method: Method, path: String) -> Self {
        let body = Body::Bytes(Bytes::new());
        Self { method, path, body, verify_command: None, response: PhantomData }
    }

    pub(super) fn with_body(self, body: Body<'a>) -> Self {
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

/// The body of a [`Request`].
pub enum Body<'a> {
    /// The same for every cluster; may be empty.
    Bytes(Bytes),
    /// To be encoded in a format that every node of the cluster can decode.
    Versioned(Box<dyn Fn(Format) -> Vec<u8> + Send + Sync + 'a>),
}

/// How an endpoint's request is encoded.
pub trait RequestBody {
    /// What the caller passes.
    type Value;

    /// The body that carries `value`.
    fn encode(value: &Self::Value) -> Body<'_>;
}

impl<T: Serialize> RequestBody for Json<T> {
    type Value = T;

    fn encode(value: &T) -> Body<'_> {
        Body::Bytes(serde_json::to_vec(value).expect("request types serialise to JSON").into())
    }
}

/// A body in the journal's versioned binary encoding.
pub struct Encoded<T>(PhantomData<T>);

impl<T: Versioned + Sync> RequestBody for Encoded<T> {
    type Value = T;

    fn encode(value: &T) -> Body<'_> {
        Body::Versioned(Box::new(move |format| encode(value, format)))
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
