//! Serves HTTP/1.1 on one authenticated connection, with size limits, and with the protocol version
//! in every request and response.

use std::net::SocketAddr;

use axum::Router;
use axum::body::Body;
use axum::extract::{ConnectInfo, DefaultBodyLimit, Request};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use http::{HeaderValue, StatusCode};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::server::TlsStream;
use tower_service::Service as _;

use super::{BODY_BYTES_MAX, Limits};
use crate::protocol::{Protocols, negotiate};

/// How large the head of a request may be, in bytes, and how many headers it may have.
const HEAD_BYTES_MAX: usize = 16 * 1024;
const HEADERS_MAX: usize = 64;
/// How much of a body is read ahead, in bytes.
const READ_AHEAD_BYTES: usize = 256 * 1024;

/// Wraps the routes in a protocol version check and a body size limit.
pub(super) fn with_protocol(router: Router) -> Router {
    router.layer(DefaultBodyLimit::max(BODY_BYTES_MAX)).layer(middleware::from_fn(check_protocol))
}

/// Exempt from the version check, because metrics scrapers do not send our headers.
const METRICS: &str = "/metrics";

async fn check_protocol(request: Request, next: Next) -> Response {
    let mut response = match negotiate(request.headers()) {
        Err(announced) if request.uri().path() != METRICS => other_protocol(&announced),
        _ => next.run(request).await,
    };
    for (name, version) in Protocols::own().headers() {
        response.headers_mut().insert(name, HeaderValue::from(version));
    }
    response
}

fn other_protocol(announced: &str) -> Response {
    let own = Protocols::own();
    let message =
        format!("the request uses {announced}, this node uses {own}: upgrade the older of the two");
    let body = axum::Json(serde_json::json!({ "error": message }));
    (StatusCode::UPGRADE_REQUIRED, body).into_response()
}

/// Serves one connection until either side closes it.
pub(super) async fn serve(
    stream: TlsStream<TcpStream>,
    peer: SocketAddr,
    router: Router,
    limits: Limits,
    mut closed: watch::Receiver<bool>,
) {
    let service = service_fn(|request: http::Request<Incoming>| {
        let mut request = request.map(Body::new);
        request.extensions_mut().insert(ConnectInfo(peer));
        router.clone().call(request)
    });
    let mut connection = std::pin::pin!(
        hyper::server::conn::http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(limits.head)
            .max_header_size(HEAD_BYTES_MAX)
            .max_headers(HEADERS_MAX)
            .max_buf_size(READ_AHEAD_BYTES)
            .serve_connection(TokioIo::new(stream), service)
    );
    let ended = tokio::select! {
        ended = &mut connection => ended,
        () = super::until_closed(&mut closed) => {
            connection.as_mut().graceful_shutdown();
            match tokio::time::timeout(limits.shutdown_grace, connection).await {
                Ok(ended) => ended,
                Err(_) => return,
            }
        }
    };
    if let Err(error) = ended {
        tracing::debug!(%peer, "an HTTP connection ended early: {error}");
    }
}
