//! The client for other nodes: HTTP requests over pooled connections, and streams for the actors.
//! Every connection uses mutual TLS, and every operation has a timeout.

mod dial;
mod error;
mod monitored_body;

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Uri};
use http_body::Body;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper_util::client::legacy::{Client, Error as ClientError};
use hyper_util::rt::{TokioExecutor, TokioTimer};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep, timeout};
use tokio_rustls::client::TlsStream;

pub use error::LinkError;

use crate::protocol::{Protocols, negotiate};
use crate::tls::Identity;
use dial::Connector;
use monitored_body::{MonitoredBody, UploadProgress};

/// The maximum size of a response to [`Peers::request`].
pub(crate) const RESPONSE_BYTES_MAX: usize = 64 * 1024 * 1024;
/// How much of an error response is read for its message and, below, for how long.
const ERROR_BODY_BYTES_MAX: usize = 64 * 1024;
const ERROR_BODY_TIMEOUT: Duration = Duration::from_secs(2);
/// How long an idle connection is kept. It is shorter than the server's timeout.
const POOL_IDLE: Duration = Duration::from_secs(60);
/// How many unused connections are kept for each peer.
const POOL_IDLE_MAX: usize = 8;
/// The pause between the attempts of a probe.
const PROBE_INTERVAL: Duration = Duration::from_millis(10);

/// The header that names the user on whose behalf a request is made.
pub const USER_HEADER: &str = "wallaby-user";

/// An error of a request body.
pub type BodyError = Box<dyn std::error::Error + Send + Sync>;

type RequestBody = UnsyncBoxBody<Bytes, BodyError>;

/// The client to all peers. Clones share its connections.
#[derive(Clone)]
pub struct Peers {
    identity: Arc<Identity>,
    client: Client<Connector, RequestBody>,
    user: Option<HeaderValue>,
}

/// A fully read response with a 2xx status.
#[derive(Debug)]
pub struct PeerResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    /// At most [`RESPONSE_BYTES_MAX`].
    pub body: Bytes,
}

impl Peers {
    /// A client that presents the certificate of `identity`.
    #[must_use]
    pub fn new(identity: Arc<Identity>) -> Self {
        let connector = Connector::new(identity.http_connector());
        let client = Client::builder(TokioExecutor::new())
            .pool_idle_timeout(POOL_IDLE)
            .pool_max_idle_per_host(POOL_IDLE_MAX)
            .pool_timer(TokioTimer::new())
            .timer(TokioTimer::new())
            .build(connector);
        Self { identity, client, user: None }
    }

    /// Sends `user` (`user@host`) with every request. An invalid header value is omitted.
    #[must_use]
    pub fn on_behalf_of(mut self, user: &str) -> Self {
        self.user = HeaderValue::from_bytes(user.as_bytes()).ok();
        self
    }

    /// Sends a request to `address` (`host:port`) and reads the whole response, all within `wait`.
    /// An idempotent request is retried once if its pooled connection was closed.
    ///
    /// # Errors
    /// The peer is unreachable, belongs to another cluster, times out or rejects the request; see
    /// [`LinkError`].
    pub async fn request(
        &self,
        address: &str,
        method: Method,
        path_and_query: &str,
        body: Bytes,
        wait: Duration,
    ) -> Result<PeerResponse, LinkError> {
        let whole = async {
            let response =
                self.send_with_retry(address, &method, path_and_query, &[], body).await?;
            let (parts, body) = response.into_parts();
            let body = collect(address, body, RESPONSE_BYTES_MAX).await?;
            Ok(PeerResponse { status: parts.status, headers: parts.headers, body })
        };
        timeout(wait, whole).await.unwrap_or_else(|_| Err(LinkError::timed_out(address, wait)))
    }

    /// Sends a GET request, and repeats it for up to `wait` while its connection breaks. An exiting
    /// process closes its sockets one by one, so its port may reset connections before it refuses
    /// them.
    ///
    /// # Errors
    /// As for [`Peers::request`].
    pub async fn probe(&self, address: &str, path: &str, wait: Duration) -> Result<(), LinkError> {
        let deadline = Instant::now() + wait;
        loop {
            let left = deadline.saturating_duration_since(Instant::now());
            match self.request(address, Method::GET, path, Bytes::new(), left).await {
                Err(error) if error.is_broken() && Instant::now() + PROBE_INTERVAL < deadline => {
                    sleep(PROBE_INTERVAL).await;
                }
                response => return response.map(drop),
            }
        }
    }

    /// Sends a request and returns the response as soon as its head arrives, within `wait`. The
    /// caller reads the body, with its own limits.
    ///
    /// # Errors
    /// As for [`Peers::request`].
    pub async fn open(
        &self,
        address: &str,
        method: Method,
        path_and_query: &str,
        headers: &[(&str, String)],
        body: Bytes,
        wait: Duration,
    ) -> Result<Response<Incoming>, LinkError> {
        let head = self.send_with_retry(address, &method, path_and_query, headers, body);
        timeout(wait, head).await.unwrap_or_else(|_| Err(LinkError::timed_out(address, wait)))
    }

    /// Uploads `length` bytes of `body` with PUT, and reads the whole response. Times out if the
    /// upload makes no progress, or no response follows it, for `idle`.
    ///
    /// # Errors
    /// As for [`Peers::request`]; [`LinkError::Broken`] also if the body fails or has another
    /// length.
    pub async fn put<B>(
        &self,
        address: &str,
        path_and_query: &str,
        length: u64,
        body: B,
        idle: Duration,
    ) -> Result<PeerResponse, LinkError>
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: Into<BodyError>,
    {
        let progress = UploadProgress::default();
        let body = MonitoredBody::new(body, length, progress.clone()).boxed_unsync();
        let length = ("content-length", length.to_string());
        let request = request(address, &Method::PUT, path_and_query, &[length], body)?;
        let whole = async {
            let response = self.send(address, request).await?;
            let (parts, body) = response.into_parts();
            let body = collect(address, body, RESPONSE_BYTES_MAX).await?;
            Ok(PeerResponse { status: parts.status, headers: parts.headers, body })
        };
        tokio::select! {
            answer = whole => answer,
            () = progress.stalled(idle) => Err(LinkError::timed_out(address, idle)),
        }
    }

    /// Opens a connection for the actors' sessions to `address` (`host:port`), within `wait`.
    ///
    /// # Errors
    /// The peer is unreachable, belongs to another cluster, or times out.
    pub async fn dial_actors(
        &self,
        address: &str,
        wait: Duration,
    ) -> Result<TlsStream<TcpStream>, LinkError> {
        let connector = self.identity.actors_connector();
        match timeout(wait, dial::dial(&connector, address)).await {
            Ok(dialled) => dialled.map_err(|error| LinkError::from_dial(address, error)),
            Err(_) => Err(LinkError::timed_out(address, wait)),
        }
    }

    /// Sends a request, and retries it once if the connection broke and the method is idempotent.
    async fn send_with_retry(
        &self,
        address: &str,
        method: &Method,
        path_and_query: &str,
        headers: &[(&str, String)],
        body: Bytes,
    ) -> Result<Response<Incoming>, LinkError> {
        let start = Instant::now();
        let build_request = || {
            let body = Full::new(body.clone()).map_err(|never| match never {}).boxed_unsync();
            request(address, method, path_and_query, headers, body)
        };
        match self.send(address, build_request()?).await {
            Err(LinkError::Broken { detail, .. }) if method.is_idempotent() => {
                tracing::debug!(address, after = ?start.elapsed(), "retrying: {detail}");
                self.send(address, build_request()?).await
            }
            response => response,
        }
    }

    async fn send(
        &self,
        address: &str,
        mut request: Request<RequestBody>,
    ) -> Result<Response<Incoming>, LinkError> {
        if let Some(user) = &self.user {
            request.headers_mut().insert(USER_HEADER, user.clone());
        }
        let response = self.client.request(request).await;
        let response =
            response.map_err(|error: ClientError| LinkError::from_client(address, &error))?;
        check_response(address, response).await
    }
}

impl fmt::Debug for Peers {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Peers").field("identity", &self.identity).finish_non_exhaustive()
    }
}

fn request(
    address: &str,
    method: &Method,
    path_and_query: &str,
    headers: &[(&str, String)],
    body: RequestBody,
) -> Result<Request<RequestBody>, LinkError> {
    let uri = Uri::builder().scheme("http").authority(address).path_and_query(path_and_query);
    let uri = uri.build().map_err(|error| LinkError::not_an_address(address, &error))?;
    let mut request = Request::builder().method(method).uri(uri);
    for (name, version) in Protocols::own().headers() {
        request = request.header(name, version);
    }
    for (name, value) in headers {
        request = request.header(*name, value);
    }
    request.body(body).map_err(|error| LinkError::broken(address, &error))
}

/// Accepts only a 2xx response in a supported protocol version.
async fn check_response(
    address: &str,
    response: Response<Incoming>,
) -> Result<Response<Incoming>, LinkError> {
    let agreed = negotiate(response.headers());
    let is_compatible = agreed.is_ok();
    let status = response.status();
    if is_compatible && status.is_success() {
        return Ok(response);
    }
    let message = error_message(address, response).await;
    if !is_compatible || status == StatusCode::UPGRADE_REQUIRED {
        let other = |theirs| format!("it uses {theirs}, this binary uses {}", Protocols::own());
        let message = agreed.err().map_or(message, other);
        return Err(LinkError::OtherProtocol { address: address.to_owned(), message });
    }
    Err(LinkError::Rejected { address: address.to_owned(), status, message })
}

/// The message of an error response: the `error` field of its JSON, or its text.
async fn error_message(address: &str, response: Response<Incoming>) -> String {
    #[derive(serde::Deserialize)]
    struct ErrorBody {
        error: String,
    }
    let body = collect(address, response.into_body(), ERROR_BODY_BYTES_MAX);
    let body =
        timeout(ERROR_BODY_TIMEOUT, body).await.ok().and_then(Result::ok).unwrap_or_default();
    match serde_json::from_slice::<ErrorBody>(&body) {
        Ok(message) => message.error,
        Err(_) => String::from_utf8_lossy(&body).trim().to_owned(),
    }
}

/// The whole body, if it is no larger than `bytes_max`.
async fn collect(address: &str, mut body: Incoming, bytes_max: usize) -> Result<Bytes, LinkError> {
    let mut whole = BytesMut::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.map_err(|error| LinkError::broken(address, &error))?;
        if let Ok(data) = frame.into_data() {
            if whole.len() + data.len() > bytes_max {
                let detail = format!("its response has more than {bytes_max} bytes");
                return Err(LinkError::Broken { address: address.to_owned(), detail });
            }
            whole.extend_from_slice(&data);
        }
    }
    Ok(whole.freeze())
}

#[cfg(test)]
#[path = "peers_tests.rs"]
mod tests;
