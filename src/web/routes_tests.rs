//! Holds the list of operations, the router and the OpenAPI document together, against a real server.

use crate::api::roles::Operation;
use crate::web::Server;
use serde_json::Value;
use std::io::Read;
use std::io::Write;
use std::net::TcpStream;
use tempfile::TempDir;
use wallaby_train::Registry;

/// A server without studies or a cluster.
struct TestServer {
    host: String,
    token: String,
    _runs: TempDir,
}

impl TestServer {
    fn start() -> Self {
        let runs = tempfile::tempdir().unwrap();
        let server = Server::start(runs.path(), None, 0, &Registry::built_in()).unwrap();
        let address = server.address(None);
        let (host, token) = address.trim_start_matches("http://").split_once("/?token=").unwrap();
        Self { host: host.to_owned(), token: token.to_owned(), _runs: runs }
    }

    fn send(&self, method: &str, path: &str, body: &str) -> TcpStream {
        let Self { host, token, .. } = self;
        let mut stream = TcpStream::connect(host).unwrap();
        let head = format!("{method} /api/v1{path} HTTP/1.0\r\nhost: {host}\r\n");
        let length = body.len();
        let headers = format!("authorization: Bearer {token}\r\ncontent-length: {length}\r\n");
        stream.write_all(format!("{head}{headers}\r\n{body}").as_bytes()).unwrap();
        stream
    }

    /// Whether a handler responds, rather than one of the router's fallbacks.
    fn is_routed(&self, method: &str, path: &str) -> bool {
        // Query and body are invalid, so that no handler does any work.
        let mut stream = self.send(method, &format!("{path}?unknown=1"), "[]");
        let mut status_line = [0; 12];
        stream.read_exact(&mut status_line).unwrap();
        match &status_line[9..] {
            b"404" => !std::io::read_to_string(stream).unwrap().contains("no such endpoint"),
            status => status != b"405",
        }
    }

    fn openapi(&self) -> Value {
        let response = std::io::read_to_string(self.send("GET", "/openapi.json", "")).unwrap();
        let (_, body) = response.split_once("\r\n\r\n").unwrap();
        serde_json::from_str(body).unwrap()
    }
}

#[test]
fn every_rest_operation_is_routed() {
    let server = TestServer::start();
    for rest in Operation::ALL.iter().filter_map(|operation| operation.rest()) {
        let path = rest.path.replace(['{', '}'], "");
        assert!(server.is_routed(rest.method.as_str(), &path), "{rest:?}");
    }
    assert!(!server.is_routed("GET", "/unknown"));
    assert!(!server.is_routed("GET", "/check"));
}

#[test]
fn every_rest_operation_is_in_the_openapi_document_with_its_role() {
    let document = TestServer::start().openapi();
    for operation in Operation::ALL {
        let Some(rest) = operation.rest() else { continue };
        let described = &document["paths"][rest.path][rest.method.as_str().to_lowercase()];
        let id = described["operationId"].as_str().unwrap_or_default();
        assert!(id.eq_ignore_ascii_case(&format!("{operation:?}")), "{operation:?}: {id}");
        let expected = match operation.role() {
            Some(role) => format!("role `{role}`"),
            None => "Not available on a node".to_owned(),
        };
        assert!(described["description"].as_str().unwrap().contains(&expected), "{operation:?}");
    }
}
