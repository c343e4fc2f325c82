//! How a client authenticates: as a peer, with the cluster secret, or as a user, with a token at
//! the dashboard's address.

use super::studies::IDLE;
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
use wallaby_links::peers::{Answer, LinkError, Peers};
use wallaby_links::protocol::{OLDEST_HEADER, Protocols, negotiate};
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

/// The timeout of a proxied request, which may be a long poll.
const PASSED_ON: Duration = Duration::from_secs(45);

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
        if let Some(login) = Login::of(config) {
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
    ) -> Result<Answer, LinkError> {
        let token = match self {
            Self::Secret(peers) => return peers.request(address, method, path, body, wait).await,
            Self::Token(token) => token,
        };
        let length = body.len() as u64;
        let whole = ask(token, address, method, path, std::io::Cursor::new(body), length);
        let timed_out = LinkError::TimedOut { address: address.to_owned(), after: wait };
        timeout(wait, whole).await.unwrap_or(Err(timed_out))
    }

    /// Sends a GET request whose response body may be large.
    pub(super) async fn open(
        &self,
        address: &str,
        path: &str,
    ) -> Result<Response<Body>, LinkError> {
        match self {
            Self::Secret(peers) => {
                let open = peers.open(address, Method::GET, path, &[], Bytes::new(), IDLE);
                Ok(open.await?.map(Body::new))
            }
            Self::Token(token) => {
                let nothing = std::io::empty();
                ask(token, address, Method::GET, path, nothing, 0).await.map(whole)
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
            Self::Secret(peers) => {
                peers.put(address, path, length, file_body(file, length), IDLE).await.map(|_| ())
            }
            Self::Token(token) => {
                ask(token, address, Method::PUT, path, file, length).await.map(|_| ())
            }
        }
    }
}

impl Client {
    /// Proxies a user's request to a node.
    pub(crate) async fn pass_on(&self, request: Request<Body>) -> Response<Body> {
        let Access::Secret(peers) = &self.access else { return refusal(StatusCode::NOT_FOUND, "") };
        let address = self.addresses().first().cloned().unwrap_or_default();
        let (parts, body) = request.into_parts();
        let path = parts.uri.path_and_query().map_or("/", |whole| whole.as_str());
        let length = parts.headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok());
        let length = length.and_then(|length| length.parse().ok()).unwrap_or(0);
        let answered = if parts.method == Method::PUT && path.starts_with("/v1/blobs/") {
            peers.put(&address, path, length, body, IDLE).await.map(whole)
        } else {
            let Ok(body) = to_bytes(body, BODY_BYTES_MAX).await else {
                return refusal(StatusCode::PAYLOAD_TOO_LARGE, "the body is too large");
            };
            let answer = peers.open(&address, parts.method, path, &[], body, PASSED_ON).await;
            answer.map(|answer| answer.map(Body::new))
        };
        answered.unwrap_or_else(|error| match error {
            LinkError::Refused { status, words, .. } => refusal(status, &words),
            LinkError::TimedOut { .. } | LinkError::Broken { .. } => {
                refusal(StatusCode::GATEWAY_TIMEOUT, &error.to_string())
            }
            error => refusal(StatusCode::SERVICE_UNAVAILABLE, &error.to_string()),
        })
    }
}

fn refusal(status: StatusCode, words: &str) -> Response<Body> {
    let mut response = Response::new(Body::from(json!({"error": words}).to_string()));
    *response.status_mut() = status;
    response
}

/// Converts a buffered response.
pub(super) fn whole(answer: Answer) -> Response<Body> {
    let mut response = Response::new(Body::from(answer.body));
    (*response.status_mut(), *response.headers_mut()) = (answer.status, answer.headers);
    response
}

/// Sends a request with a bearer token to a node's dashboard address.
async fn ask(
    token: &str,
    address: &str,
    method: Method,
    path: &str,
    body: impl Read + Send + 'static,
    length: u64,
) -> Result<Answer, LinkError> {
    let headers = [("Authorization", format!("Bearer {token}"))];
    let method = method.to_string();
    let whole = format!("{address}{path}");
    let asking = move || wallaby_http::ask(&method, &whole, &headers, body, length);
    let answer = tokio::task::spawn_blocking(asking).await;
    let address = address.to_owned();
    let (parts, body) = match answer {
        Ok(Ok(answer)) => answer.into_parts(),
        Ok(Err(error)) if error.kind() == ErrorKind::TimedOut => {
            return Err(LinkError::TimedOut { address, after: IDLE });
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
        let words = words(&body);
        return Err(LinkError::Refused { address, status: parts.status, words });
    }
    match negotiate(&parts.headers) {
        Ok(_) => Ok(Answer { status: parts.status, headers: parts.headers, body: body.into() }),
        Err(theirs) if parts.headers.contains_key(OLDEST_HEADER) => {
            let words = format!("it speaks {theirs}, this program {}", Protocols::own());
            Err(LinkError::OtherProtocol { address, words })
        }
        Err(_) => {
            Err(LinkError::OtherProtocol { address, words: "it is not a Wallaby node".to_owned() })
        }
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
fn words(body: &[u8]) -> String {
    let said: serde_json::Value = serde_json::from_slice(body).unwrap_or_default();
    let words = said["detail"].as_str().or(said["error"].as_str());
    words.map_or_else(|| String::from_utf8_lossy(body).trim().to_owned(), str::to_owned)
}
