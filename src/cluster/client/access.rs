//! How a client authenticates: as a peer, with the cluster secret, or as a user, with a token at
//! the dashboard's address.

use super::studies::IDLE_TIMEOUT;
use super::{Client, ClusterError};
use crate::cluster::config::ClusterConfig;
use crate::cluster::login::Login;
use axum::body::{Body, to_bytes};
use bytes::Bytes;
use http::header::CONTENT_LENGTH;
use http::{Method, Request, Response, StatusCode};
use serde_json::json;
use std::fs::File;
use std::io::{ErrorKind, Read};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use wallaby_blobs::exchange::file_body;
use wallaby_links::peers::{LinkError, PeerResponse, Peers};
use wallaby_links::protocol::{OLDEST_HEADER, Protocols, negotiate};
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

/// The timeout of a proxied request, which may be a long poll.
const PROXY_TIMEOUT: Duration = Duration::from_secs(45);

/// The body limit of a proxied request. The largest is a study's definition.
pub(crate) const BODY_BYTES_MAX: usize = 16 << 20;

/// A client's credentials and transport. Clones share their connections.
#[derive(Clone)]
pub(super) enum Access {
    /// The cluster secret, which grants full access.
    Secret(Peers),
    /// A user's token, which grants that user's role.
    Token(Arc<str>),
}

impl Access {
    /// Chooses the credentials for `config`. `user` is the name for the event log.
    pub(super) fn of(config: &ClusterConfig, user: &str) -> Result<Self, ClusterError> {
        if let Some(login) = Login::for_config(config) {
            return Ok(Self::Token(login.token.into()));
        }
        let identity = Identity::new(&Secret::read(&config.secret_file)?)?;
        Ok(Self::Secret(Peers::new(Arc::new(identity)).on_behalf_of(user)))
    }

    /// Sends a request whose whole response must arrive within `wait`.
    pub(super) async fn request(
        &self,
        address: &str,
        method: Method,
        path: &str,
        body: Bytes,
        wait: Duration,
    ) -> Result<PeerResponse, LinkError> {
        let token = match self {
            Self::Secret(peers) => return peers.request(address, method, path, body, wait).await,
            Self::Token(token) => token,
        };
        let length = body.len() as u64;
        let exchange =
            send_with_token(token, address, method, path, std::io::Cursor::new(body), length);
        let timed_out = LinkError::TimedOut { address: address.to_owned(), after: wait };
        timeout(wait, exchange).await.unwrap_or(Err(timed_out))
    }

    /// Sends a GET request whose response body may be large.
    pub(super) async fn open(
        &self,
        address: &str,
        path: &str,
    ) -> Result<Response<Body>, LinkError> {
        match self {
            Self::Secret(peers) => {
                let open = peers.open(address, Method::GET, path, &[], Bytes::new(), IDLE_TIMEOUT);
                Ok(open.await?.map(Body::new))
            }
            Self::Token(token) => {
                let empty_body = std::io::empty();
                send_with_token(token, address, Method::GET, path, empty_body, 0)
                    .await
                    .map(into_response)
            }
        }
    }

    /// Uploads a file.
    pub(super) async fn put(
        &self,
        address: &str,
        path: &str,
        file: File,
        length: u64,
    ) -> Result<(), LinkError> {
        match self {
            Self::Secret(peers) => peers
                .put(address, path, length, file_body(file, length), IDLE_TIMEOUT)
                .await
                .map(|_| ()),
            Self::Token(token) => {
                send_with_token(token, address, Method::PUT, path, file, length).await.map(|_| ())
            }
        }
    }
}

impl Client {
    /// Proxies a user's request to a node.
    pub(crate) async fn proxy(&self, request: Request<Body>) -> Response<Body> {
        let Access::Secret(peers) = &self.access else {
            return error_response(StatusCode::NOT_FOUND, "");
        };
        let address = self.addresses().first().cloned().unwrap_or_default();
        let (parts, body) = request.into_parts();
        let path = parts.uri.path_and_query().map_or("/", |path_and_query| path_and_query.as_str());
        let length = parts.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok());
        let length = length.and_then(|length| length.parse().ok()).unwrap_or(0);
        let result = if parts.method == Method::PUT && path.starts_with("/v1/blobs/") {
            peers.put(&address, path, length, body, IDLE_TIMEOUT).await.map(into_response)
        } else {
            let Ok(body) = to_bytes(body, BODY_BYTES_MAX).await else {
                return error_response(StatusCode::PAYLOAD_TOO_LARGE, "the body is too large");
            };
            let response = peers.open(&address, parts.method, path, &[], body, PROXY_TIMEOUT).await;
            response.map(|response| response.map(Body::new))
        };
        result.unwrap_or_else(|error| match error {
            LinkError::Rejected { status, message, .. } => error_response(status, &message),
            LinkError::TimedOut { .. } | LinkError::Broken { .. } => {
                error_response(StatusCode::GATEWAY_TIMEOUT, &error.to_string())
            }
            error => error_response(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
        })
    }
}

fn error_response(status: StatusCode, message: &str) -> Response<Body> {
    let mut response = Response::new(Body::from(json!({"error": message}).to_string()));
    *response.status_mut() = status;
    response
}

/// Converts a buffered response.
pub(super) fn into_response(buffered: PeerResponse) -> Response<Body> {
    let mut response = Response::new(Body::from(buffered.body));
    (*response.status_mut(), *response.headers_mut()) = (buffered.status, buffered.headers);
    response
}

/// Sends a request with a bearer token to a node's dashboard address.
async fn send_with_token(
    token: &str,
    address: &str,
    method: Method,
    path: &str,
    body: impl Read + Send + 'static,
    length: u64,
) -> Result<PeerResponse, LinkError> {
    let headers = [("Authorization", format!("Bearer {token}"))];
    let method = method.to_string();
    let url = format!("{address}{path}");
    let send = move || wallaby_http::ask(&method, &url, &headers, body, length);
    let response = tokio::task::spawn_blocking(send).await;
    let address = address.to_owned();
    let (parts, body) = match response {
        Ok(Ok(response)) => response.into_parts(),
        Ok(Err(error)) if error.kind() == ErrorKind::TimedOut => {
            return Err(LinkError::TimedOut { address, after: IDLE_TIMEOUT });
        }
        Ok(Err(source)) if was_not_reached(&source) => {
            return Err(LinkError::Unreachable { address, source });
        }
        Ok(Err(error)) => {
            let mut detail = error.to_string();
            if detail.contains("UnknownIssuer") {
                detail += "; if it is one of your own, name its file in the variable SSL_CERT_FILE";
            } else if detail.contains("CaUsedAsEndEntity") {
                detail += "; expected the certificate of a server, not of an authority: `openssl req` \
                           makes one with `-addext basicConstraints=critical,CA:FALSE`";
            }
            return Err(LinkError::Broken { address, detail });
        }
        Err(error) => return Err(LinkError::Broken { address, detail: error.to_string() }),
    };
    if !parts.status.is_success() {
        let message = error_message(&body);
        return Err(LinkError::Rejected { address, status: parts.status, message });
    }
    match negotiate(&parts.headers) {
        Ok(_) => {
            Ok(PeerResponse { status: parts.status, headers: parts.headers, body: body.into() })
        }
        Err(theirs) if parts.headers.contains_key(OLDEST_HEADER) => {
            let message = format!("it speaks {theirs}, this program {}", Protocols::own());
            Err(LinkError::OtherProtocol { address, message })
        }
        Err(_) => Err(LinkError::OtherProtocol {
            address,
            message: "it is not a Wallaby node".to_owned(),
        }),
    }
}

/// Whether the request certainly never reached a node.
fn was_not_reached(error: &std::io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::ConnectionRefused
            | ErrorKind::HostUnreachable
            | ErrorKind::NetworkUnreachable
            | ErrorKind::AddrNotAvailable
            | ErrorKind::NotFound
    )
}

/// The message in an error body from the REST API or the node API.
fn error_message(body: &[u8]) -> String {
    let json: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let message = json["detail"].as_str().or(json["error"].as_str());
    message.map_or_else(|| String::from_utf8_lossy(body).trim().to_owned(), str::to_owned)
}
