//! Binds a handler to an endpoint of the list of operations, and says which node runs it. The
//! compiler checks that the handler takes and returns the bodies that the endpoint declares.

use super::context::ApiContext;
use super::rejection::ApiRejection;
use super::studies::read_json;
use axum::extract::{DefaultBodyLimit, FromRequest, Request};
use axum::handler::Handler;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Json, Response};
use axum::routing::{MethodFilter, MethodRouter, on};
use bytes::Bytes;
use serde::de::DeserializeOwned;
use std::marker::PhantomData;
use wallaby_links::port::BODY_BYTES_MAX;

/// Which node runs a handler. Any other node forwards the request to the leader.
#[derive(Clone, Copy)]
pub(super) enum Responder {
    AnyNode,
    Leader,
    /// The leader; while there is none, a voter responds from its own history.
    LeaderOrVoter,
}

pub(super) struct Route {
    pub(super) responder: Responder,
    pub(super) path: &'static str,
    pub(super) handler: MethodRouter<ApiContext>,
    pub(super) body_bytes_max: usize,
}

type Mount = Box<dyn FnOnce(MethodFilter) -> MethodRouter<ApiContext>>;

/// A handler for an endpoint with the response body `R`. `Q` is `(request body,)`, or `()` for none.
pub(super) struct Binding<Q, R> {
    handler: Option<(Responder, Mount)>,
    body_limit: Option<usize>,
    bodies: PhantomData<(Q, R)>,
}

impl<Q, R> Binding<Q, R> {
    fn new<T: 'static>(responder: Responder, handler: impl Handler<T, ApiContext>) -> Self {
        let mount: Mount = Box::new(|method| on(method, handler));
        Self { handler: Some((responder, mount)), body_limit: None, bodies: PhantomData }
    }

    /// Replaces the default limit, [`BODY_BYTES_MAX`].
    pub(super) fn body_limit(self, bytes: usize) -> Self {
        Self { body_limit: Some(bytes), ..self }
    }

    pub(super) fn into_route(self, method: MethodFilter, path: &'static str) -> Option<Route> {
        let (responder, mount) = self.handler?;
        let body_bytes_max = self.body_limit.unwrap_or(BODY_BYTES_MAX);
        let handler = mount(method).layer(DefaultBodyLimit::max(body_bytes_max));
        Some(Route { responder, path, handler, body_bytes_max })
    }
}

pub(super) fn any_node<Q, R, A, T: 'static>(
    handler: impl Handler<T, ApiContext> + Signature<A, Q, R>,
) -> Binding<Q, R> {
    Binding::new(Responder::AnyNode, handler)
}

pub(super) fn leader<Q, R, A, T: 'static>(
    handler: impl Handler<T, ApiContext> + Signature<A, Q, R>,
) -> Binding<Q, R> {
    Binding::new(Responder::Leader, handler)
}

pub(super) fn leader_or_voter<Q, R, A, T: 'static>(
    handler: impl Handler<T, ApiContext> + Signature<A, Q, R>,
) -> Binding<Q, R> {
    Binding::new(Responder::LeaderOrVoter, handler)
}

/// For the endpoints that the blob store routes itself.
pub(super) fn blob_store<R>() -> Binding<(), R> {
    Binding { handler: None, body_limit: None, bodies: PhantomData }
}

/// A JSON request body. Unlike axum's extractor it needs no content type, and fails with 400.
pub(super) struct JsonBody<T>(pub(super) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequest<S> for JsonBody<T> {
    type Rejection = Response;

    async fn from_request(request: Request, state: &S) -> Result<Self, Response> {
        let body =
            Bytes::from_request(request, state).await.map_err(|error| error.into_response())?;
        read_json(&body).map(Self).map_err(ApiRejection::into_response)
    }
}

/// A handler with the arguments `A`, whose last argument reads `Q` and whose result is `R`.
pub(super) trait Signature<A, Q, R> {}

macro_rules! impl_signature {
    ($($argument:ident),*) => {
        impl<F, Pending, $($argument,)* Last, Q, R> Signature<($($argument,)* Last,), Q, R> for F
        where
            F: Fn($($argument,)* Last) -> Pending,
            Pending: Future<Output: Produces<R>>,
            Last: Reads<Q>,
        {
        }
    };
}

impl_signature!();
impl_signature!(A1);
impl_signature!(A1, A2);
impl_signature!(A1, A2, A3);
impl_signature!(A1, A2, A3, A4);

/// An extractor that reads the request body `Q`.
trait Reads<Q> {}

impl<E> Reads<()> for E {}
impl<T> Reads<(Json<T>,)> for JsonBody<T> {}
/// Unchecked: the handler decodes the body itself, or forwards it.
impl<Q> Reads<(Q,)> for Bytes {}

/// A handler's result that has the response body `R`.
trait Produces<R> {}

impl Produces<()> for StatusCode {}
impl Produces<Bytes> for Bytes {}
impl<T> Produces<Json<T>> for Json<T> {}
impl<T> Produces<Json<T>> for (StatusCode, Json<T>) {}
impl<R, T: Produces<R>> Produces<R> for Result<T, ApiRejection> {}
/// Unchecked: the handler streams the body, or forwards another node's.
impl<R> Produces<R> for Response {}
