//! Sends one request once, over a shared pool of connections.

use crate::proxy;
use crate::request::{Payload, Request};
use std::io::{self, Read};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use ureq::http::{self, Response};
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, AsSendBody, Body, SendBody};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(20);
const METADATA_TIMEOUT: Duration = Duration::from_secs(1);
/// A metadata service may accept the connection, and never answer.
const METADATA_TOTAL_TIMEOUT: Duration = Duration::from_secs(2);
/// Parallel transfers to one store each keep their connection.
const IDLE_CONNECTIONS_MAX: usize = 48;
const READ_TIMEOUT: Duration = Duration::from_secs(60);

static HAS_SILENT_METADATA: AtomicBool = AtomicBool::new(false);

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
        .max_idle_connections(IDLE_CONNECTIONS_MAX)
        .max_idle_connections_per_host(IDLE_CONNECTIONS_MAX)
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
    let config = config.timeout_global(is_local.then_some(METADATA_TOTAL_TIMEOUT));
    let response = AGENT.run(config.timeout_connect(Some(timeout)).max_redirects(0).build());
    if matches!(response, Err(ureq::Error::Timeout(ureq::Timeout::Global))) {
        HAS_SILENT_METADATA.store(true, Relaxed);
    }
    response
}

/// Whether a metadata service has accepted a connection and not answered.
pub(crate) fn has_silent_metadata() -> bool {
    HAS_SILENT_METADATA.load(Relaxed)
}

/// Asks this machine's metadata service once, without a proxy. Returns the status and the body.
///
/// # Errors
/// No response within `timeout`.
pub fn ask_metadata(
    method: &str,
    url: &str,
    headers: &[(&str, String)],
    timeout: Duration,
) -> io::Result<(u16, String)> {
    let request = head(method, url, headers).body(&[][..]).map_err(io::Error::other)?;
    let config = AGENT.configure_request(request).proxy(None).max_redirects(0);
    let config = config.timeout_connect(Some(METADATA_TIMEOUT)).timeout_global(Some(timeout));
    let mut response = AGENT.run(config.build()).map_err(ureq::Error::into_io)?;
    let body = response.body_mut().read_to_string().map_err(ureq::Error::into_io)?;
    Ok((response.status().as_u16(), body))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_metadata_service_that_never_answers_is_given_up() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/latest/api/token", listener.local_addr().unwrap());
        let error =
            run_for_credentials(http::Request::put(url).body(&[][..]).unwrap()).unwrap_err();
        assert!(matches!(error, ureq::Error::Timeout(ureq::Timeout::Global)), "{error}");
        assert!(has_silent_metadata());
    }
}
