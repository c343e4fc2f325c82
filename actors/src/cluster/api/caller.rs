//! Identifies the caller of a request for the event log: its self-reported user, and its address.

use crate::scheduler::LeaderRequest;
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::HeaderMap;
use axum::http::request::Parts;
use std::convert::Infallible;
use std::net::SocketAddr;
use wallaby_core::cluster::event_log::Author;
use wallaby_links::peers::USER_HEADER;

/// The header in which a forwarding node passes on the original client's address.
const FROM_HEADER: &str = "wallaby-from";

/// The caller of a request.
pub(super) struct Caller(Author);

impl Caller {
    pub(super) fn from_parts(parts: &Parts) -> Self {
        let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>();
        let peer = peer.map(|ConnectInfo(peer)| peer.ip().to_string());
        let address = text(&parts.headers, FROM_HEADER).or(peer).unwrap_or_default();
        Self(Author::new(&text(&parts.headers, USER_HEADER).unwrap_or_default(), &address))
    }

    /// The headers that identify the caller in a forwarded request.
    pub(super) fn headers(self) -> [(&'static str, String); 2] {
        [(USER_HEADER, self.0.user), (FROM_HEADER, self.0.address)]
    }

    /// Attributes a Scheduler request to this caller.
    pub(super) fn attribute(self, request: LeaderRequest) -> LeaderRequest {
        LeaderRequest::By(self.0, Box::new(request))
    }
}

fn text(headers: &HeaderMap, name: &str) -> Option<String> {
    headers.get(name).map(|value| String::from_utf8_lossy(value.as_bytes()).into_owned())
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Infallible> {
        Ok(Self::from_parts(parts))
    }
}
