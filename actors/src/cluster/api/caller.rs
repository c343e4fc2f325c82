//! Identifies the caller of a request: its user and its address for the event log, and which studies are its own.

use super::context::ApiContext;
use super::rejection::ApiRejection;
use super::studies::history;
use crate::cluster::api_types::is_forcing;
use crate::scheduler::LeaderRequest;
use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode};
use std::convert::Infallible;
use std::net::SocketAddr;
use wallaby_core::cluster::event_log::Author;
use wallaby_core::cluster::label::user_of;
use wallaby_core::cluster::{Catalog, CatalogEntry, StudyId};
use wallaby_core::spec::{NAME_MAX, is_name};
use wallaby_links::peers::USER_HEADER;

/// The header in which a forwarding node passes on the original client's address.
const FROM_HEADER: &str = "wallaby-from";

/// The caller of a request.
#[derive(Clone)]
pub(super) struct Caller {
    author: Author,
    /// It means to change another user's study.
    is_forcing: bool,
}

impl Caller {
    pub(super) fn from_parts(parts: &Parts) -> Self {
        let peer = parts.extensions.get::<ConnectInfo<SocketAddr>>();
        let peer = peer.map(|ConnectInfo(peer)| peer.ip().to_string());
        let address = text(&parts.headers, FROM_HEADER).or(peer).unwrap_or_default();
        let author = Author::new(&text(&parts.headers, USER_HEADER).unwrap_or_default(), &address);
        // A client that names no user holds the secret.
        Self { is_forcing: is_forcing(&parts.uri) || author.user.is_empty(), author }
    }

    pub(super) fn is_not_owner_of(&self, study: &CatalogEntry) -> bool {
        study.label.is_foreign_to(&self.author.user)
    }

    /// The study that a request changes. Another user's needs `force=true`.
    pub(super) fn study_to_change(
        &self,
        context: &ApiContext,
        name: &str,
    ) -> Result<StudyId, ApiRejection> {
        history(context)?.read(|catalog| match catalog.study_by_name(name) {
            Some((_, listed)) if self.is_not_owner_of(listed) && !self.is_forcing => {
                let error = format!(
                    "{name} belongs to {}; --force changes it anyway, and `submit --name {}` starts your own study",
                    listed.label.owner(),
                    self.free_name(catalog, name)
                );
                Err(ApiRejection::new(StatusCode::FORBIDDEN, error))
            }
            found => found.map(|(id, _)| id).ok_or_else(|| ApiRejection::no_study(name)),
        })
    }

    /// The rejection of a new study whose name another one has.
    pub(super) fn name_taken(&self, catalog: &Catalog, name: &str) -> ApiRejection {
        let why =
            match catalog.study_by_name(name).filter(|(_, listed)| self.is_not_owner_of(listed)) {
                Some((_, listed)) => format!("it belongs to {}", listed.label.owner()),
                None => "its study file, its seed, its code or its data differs".to_owned(),
            };
        let error = format!(
            "a different study named {name:?} exists: {why}; choose another name with --name, such as `--name {}`",
            self.free_name(catalog, name)
        );
        ApiRejection::new(StatusCode::CONFLICT, error)
    }

    /// A name that no study has: with the caller's own, if the taken one is another user's.
    fn free_name(&self, catalog: &Catalog, taken: &str) -> String {
        let is_foreign =
            catalog.study_by_name(taken).is_some_and(|(_, it)| self.is_not_owner_of(it));
        let own = is_foreign.then(|| user_of(&self.author.user).to_owned());
        let name = |suffix: String| {
            format!("{taken:.0$}-{suffix}", NAME_MAX.saturating_sub(suffix.len() + 1))
        };
        let mut names = own.into_iter().chain((2..).map(|it: u64| it.to_string())).map(name);
        let is_free = |name: &String| is_name(name) && catalog.study_by_name(name).is_none();
        names
            .by_ref()
            .take(catalog.studies().count() + 2)
            .find(is_free)
            .unwrap_or_else(|| "NAME".to_owned())
    }

    /// The headers that identify the caller in a forwarded request.
    pub(super) fn headers(self) -> [(&'static str, String); 2] {
        [(USER_HEADER, self.author.user), (FROM_HEADER, self.author.address)]
    }

    /// Attributes a Scheduler request to this caller.
    pub(super) fn attribute(self, request: LeaderRequest) -> LeaderRequest {
        LeaderRequest::By(self.author, Box::new(request))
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
