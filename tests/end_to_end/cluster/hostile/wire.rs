//! A raw HTTP client with the cluster's secret, which can also send malformed requests.

use super::super::harness::Cluster;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Runtime;
use tokio_rustls::client::TlsStream;
use wallaby_links::protocol::Protocols;
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

type Stream = TlsStream<tokio::net::TcpStream>;

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct RawClient {
    runtime: Runtime,
    identity: Identity,
}

pub(super) struct RawResponse {
    /// The status of the first response; 0 if the node closed the connection without one.
    pub(super) status: u16,
    pub(super) text: String,
}

impl RawClient {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let secret = Secret::read(&cluster.sandbox.path("cluster.secret")).unwrap();
        Self { runtime: Runtime::new().unwrap(), identity: Identity::new(&secret).unwrap() }
    }

    async fn dial(&self, node: SocketAddr) -> Stream {
        let stream = tokio::net::TcpStream::connect(node).await.unwrap();
        let connector = self.identity.http_connector();
        connector.connect(Identity::server_name(), stream).await.unwrap()
    }

    /// Writes these bytes while concurrently reading the whole response.
    pub(super) fn raw(&self, node: SocketAddr, chunks: &[&[u8]]) -> RawResponse {
        let received = self.runtime.block_on(async {
            let (mut read, mut write) = tokio::io::split(self.dial(node).await);
            let writing = async {
                for bytes in chunks {
                    // The node may respond and close before everything is written.
                    if write.write_all(bytes).await.is_err() {
                        break;
                    }
                }
                let _ = write.flush().await;
                std::future::pending::<()>().await;
            };
            let mut received = Vec::new();
            let reading = tokio::time::timeout(RESPONSE_TIMEOUT, read.read_to_end(&mut received));
            tokio::select! {
                () = writing => {}
                outcome = reading => {
                    // Treat a connection reset as a close; the caller checks the response.
                    let _ = outcome.expect("the node answers or closes");
                }
            }
            received
        });
        let text = String::from_utf8_lossy(&received).into_owned();
        let status = text.split(' ').nth(1).and_then(|word| word.parse().ok()).unwrap_or(0);
        RawResponse { status, text }
    }

    /// Sends a well-formed request with this body and its correct length.
    pub(super) fn request(&self, node: SocketAddr, line: &str, body: &[u8]) -> RawResponse {
        let length = format!("content-length: {}", body.len());
        self.request_with(node, line, &[&length], body)
    }

    /// Sends a request with these headers.
    pub(super) fn request_with(
        &self,
        node: SocketAddr,
        line: &str,
        headers: &[&str],
        body: &[u8],
    ) -> RawResponse {
        let protocol = format!("wallaby-protocol: {}", Protocols::SUPPORTED.newest);
        let common = ["host: node", protocol.as_str(), "connection: close"];
        let headers = common.iter().chain(headers).map(|header| format!("{header}\r\n"));
        let head = format!("{line} HTTP/1.1\r\n{}\r\n", headers.collect::<String>());
        self.raw(node, &[head.as_bytes(), body])
    }

    /// Checks that a node responds on a new connection.
    pub(super) fn hello(&self, node: SocketAddr) -> Result<(), String> {
        let response = self.request(node, "GET /v1/hello", b"");
        if response.status == 200 { Ok(()) } else { Err(response.text) }
    }

    /// Opens connections that have sent only half of a request head.
    pub(super) fn half_open(&self, node: SocketAddr, count: usize) -> Vec<Stream> {
        self.runtime.block_on(async {
            let mut streams = Vec::new();
            for _ in 0..count {
                let mut stream = self.dial(node).await;
                stream.write_all(b"GET /v1/hello HTTP/1.1\r\nhost: no").await.unwrap();
                streams.push(stream);
            }
            streams
        })
    }
}
