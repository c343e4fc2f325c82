//! Sends one request once, over a shared pool of connections.

use crate::proxy;
use crate::request::{Payload, Request};
use std::io::{self, Read};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use ureq::http::{self, Response};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, AsSendBody, Body, SendBody};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);
const READ_TIMEOUT: Duration = Duration::from_secs(60);

static AGENT: LazyLock<Agent> = LazyLock::new(|| {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let tls = TlsConfig::builder()
        .root_certs(certificates())
        .unversioned_rustls_crypto_provider(provider)
        .build();
    let config = Agent::config_builder()
        .tls_config(tls)
        .http_status_as_error(false)
        .timeout_connect(Some(CONNECT_TIMEOUT))
        .timeout_per_read(Some(READ_TIMEOUT))
        .timeout_per_write(Some(READ_TIMEOUT))
        .user_agent("wallaby")
        .build();
    config.new_agent()
});

/// The system's and Mozilla's, or only those in `SSL_CERT_FILE` if it names any.
fn certificates() -> RootCerts {
    let mut all = rustls_native_certs::load_native_certs().certs;
    if all.is_empty() || std::env::var_os("SSL_CERT_FILE").is_none() {
        all.extend_from_slice(webpki_root_certs::TLS_SERVER_ROOT_CERTS);
    }
    RootCerts::from(all.iter().map(|der| Certificate::from_der(der).to_owned()))
}

/// Without `follows_redirects`, a redirect is a response like any other.
pub(crate) fn run(
    head: http::request::Builder,
    body: impl AsSendBody,
    follows_redirects: bool,
) -> Result<Response<Body>, ureq::Error> {
    let request = head.body(body)?;
    let proxy = proxy::for_url(request.uri(), |name| std::env::var(name).ok())?;
    let config = AGENT.configure_request(request).proxy(proxy);
    AGENT.run(if follows_redirects { config } else { config.max_redirects(0) }.build())
}

/// A request to a service that issues credentials. Those without TLS are the metadata services of an
/// instance or container: no proxy may see them, and elsewhere they do not answer.
pub(crate) fn run_for_credentials(
    request: http::Request<&[u8]>,
) -> Result<Response<Body>, ureq::Error> {
    let is_local = request.uri().scheme_str() == Some("http");
    let proxy = proxy::for_url(request.uri(), |name| std::env::var(name).ok())?;
    let config = AGENT.configure_request(request).proxy(proxy.filter(|_| !is_local));
    let timeout = if is_local { METADATA_TIMEOUT } else { CONNECT_TIMEOUT };
    AGENT.run(config.timeout_connect(Some(timeout)).max_redirects(0).build())
}

pub(crate) fn head(method: &str, url: &str, headers: &[(&str, String)]) -> http::request::Builder {
    let head = http::Request::builder().method(method).uri(url);
    headers.iter().fold(head, |head, (name, value)| head.header(*name, value))
}

/// Sends a stream of `length` bytes once, for callers that decide about retries themselves.
///
/// # Errors
/// No response. An error status is a response.
pub fn ask(
    method: &str,
    address: &str,
    headers: &[(&str, String)],
    body: impl Read + Send + 'static,
    length: u64,
) -> io::Result<Response<Vec<u8>>> {
    let head = head(method, address, headers);
    let response = if length == 0 && method == "GET" {
        run(head, (), true)
    } else {
        run(head.header("Content-Length", length), SendBody::from_owned_reader(body), true)
    };
    let (parts, body) = response.map_err(ureq::Error::into_io)?.into_parts();
    let body = body.into_with_config().limit(u64::MAX).read_to_vec();
    Ok(Response::from_parts(parts, body.map_err(ureq::Error::into_io)?))
}

/// [`Request::bytes`] as a function.
///
/// # Errors
/// No response, or an error status.
pub fn send(
    method: &str,
    address: &str,
    headers: &[(&str, String)],
    body: &[u8],
) -> io::Result<Vec<u8>> {
    let request = Request { method, url: address, headers, payload: Payload::Bytes(body) };
    request.bytes().map_err(io::Error::other)
}
