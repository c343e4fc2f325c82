//! Tests the client over real sockets, against servers that restart, misbehave and hang.

use crate::protocol::OLDEST_HEADER;
use axum::Router;
use axum::body::Body as AxumBody;
use axum::http::HeaderMap as Headers;
use axum::routing::{get, post, put};
use http_body::Frame;
use tokio::sync::mpsc;

use super::*;
use crate::port::Port;
use crate::secret::Secret;
use crate::testing::{ANY_LOOPBACK_PORT, TEST_TIMEOUT, identity};

fn routes() -> Router {
    let reject = || async {
        let body = axum::Json(serde_json::json!({ "error": "no leader at the moment" }));
        (StatusCode::SERVICE_UNAVAILABLE, body)
    };
    Router::new()
        .route("/echo", post(|body: Bytes| async move { body }))
        .route("/put", put(|body: Bytes| async move { body.len().to_string() }))
        .route(
            "/range",
            get(|headers: Headers| async move { format!("{:?}", headers.get("range")) }),
        )
        .route("/refuse", get(reject))
        .route("/plain", get(|| async { (StatusCode::IM_A_TEAPOT, "short and stout\n") }))
        .route("/never", get(std::future::pending::<String>))
        .route("/half", get(|| async { AxumBody::new(Chunks(vec![Some(b"half"), None])) }))
        .route("/huge", get(|| async { vec![0; RESPONSE_BYTES_MAX + 1] }))
}

fn serve(identity: &Arc<Identity>, listen: std::net::SocketAddr) -> Port {
    let (sender, _) = mpsc::channel(1);
    Port::bind(listen, Arc::clone(identity), routes(), sender).unwrap()
}

fn pair() -> (Port, Peers, String) {
    let identity = identity(&Secret::generate());
    let port = serve(&identity, ANY_LOOPBACK_PORT);
    let address = port.local_addr().to_string();
    (port, Peers::new(identity), address)
}

impl Peers {
    async fn get(&self, address: &str, path: &str) -> Result<PeerResponse, LinkError> {
        self.request(address, Method::GET, path, Bytes::new(), TEST_TIMEOUT).await
    }
}

/// Yields its chunks in order, and hangs forever at a `None`.
struct Chunks(Vec<Option<&'static [u8]>>);

impl Body for Chunks {
    type Data = Bytes;
    type Error = std::io::Error;

    fn poll_frame(
        mut self: std::pin::Pin<&mut Self>,
        _: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<Result<Frame<Bytes>, std::io::Error>>> {
        use std::task::Poll;
        match self.0.first() {
            None => Poll::Ready(None),
            Some(None) => Poll::Pending,
            Some(Some(chunk)) => {
                let frame = Frame::data(Bytes::from_static(chunk));
                self.0.remove(0);
                Poll::Ready(Some(Ok(frame)))
            }
        }
    }
}

#[tokio::test]
async fn response_is_read_completely() {
    let (_port, peers, address) = pair();
    let body = Bytes::from(vec![42; 1_000_000]);
    let response =
        peers.request(&address, Method::POST, "/echo?x=1", body.clone(), TEST_TIMEOUT).await;
    let response = response.unwrap();
    assert_eq!((response.status, response.body), (StatusCode::OK, body));
    assert_eq!(response.headers.get(OLDEST_HEADER).unwrap(), "14");
}

#[tokio::test]
async fn a_name_is_an_address_too() {
    let (_port, peers, address) = pair();
    let address = address.replace("127.0.0.1", "localhost");
    let response = peers.request(&address, Method::POST, "/echo", "x".into(), TEST_TIMEOUT).await;
    assert_eq!(response.unwrap().body, "x");
}

#[tokio::test]
async fn rejection_includes_the_servers_message() {
    let (_port, peers, address) = pair();
    let error = peers.get(&address, "/refuse").await.unwrap_err();
    assert_eq!(error.status(), Some(StatusCode::SERVICE_UNAVAILABLE));
    assert!(error.to_string().ends_with(": no leader at the moment"), "{error}");
    let error = peers.get(&address, "/plain").await.unwrap_err();
    assert!(error.to_string().ends_with(": short and stout"), "{error}");
    let error = peers.get(&address, "/nowhere").await.unwrap_err();
    assert_eq!(error.status(), Some(StatusCode::NOT_FOUND));
}

#[tokio::test]
async fn closed_port_or_bad_address_is_unreachable() {
    let (port, peers, address) = pair();
    port.close().await;
    for address in [&address, "no.such.host.invalid:7701", "127.0.0.1", "a b:1", ""] {
        let error = peers.get(address, "/echo").await.unwrap_err();
        assert!(matches!(error, LinkError::Unreachable { .. }), "{address}: {error:?}");
        assert_eq!(error.address(), address);
        let error = peers.dial_actors(address, TEST_TIMEOUT).await.unwrap_err();
        assert!(matches!(error, LinkError::Unreachable { .. }), "{address}: {error:?}");
    }
}

/// A port that ends this many connections without an answer, and then closes.
async fn exiting_port(connections: usize) -> String {
    let listener = tokio::net::TcpListener::bind(ANY_LOOPBACK_PORT).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    tokio::spawn(async move {
        for _ in 0..connections {
            drop(listener.accept().await.unwrap());
        }
    });
    address
}

#[tokio::test]
async fn probe_of_an_exiting_peer_ends_in_a_refusal() {
    let (_port, peers, alive) = pair();
    peers.probe(&alive, "/range", TEST_TIMEOUT).await.unwrap();
    let error = peers.probe(&exiting_port(5).await, "/range", TEST_TIMEOUT).await.unwrap_err();
    let LinkError::Unreachable { source, .. } = error else { panic!("{error:?}") };
    assert_eq!(source.kind(), std::io::ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn probe_of_a_port_that_stays_open_proves_nothing() {
    let (_port, peers, _) = pair();
    let address = exiting_port(usize::MAX).await;
    let error = peers.probe(&address, "/range", Duration::from_millis(50)).await.unwrap_err();
    assert!(matches!(error, LinkError::Broken { .. } | LinkError::TimedOut { .. }), "{error:?}");
}

#[tokio::test]
async fn silent_peer_times_out() {
    let (_port, peers, address) = pair();
    let wait = Duration::from_millis(50);
    let error = peers.request(&address, Method::GET, "/never", Bytes::new(), wait).await;
    let error = error.unwrap_err();
    assert!(matches!(error, LinkError::TimedOut { .. }), "{error:?}");
    let silent = tokio::net::TcpListener::bind(ANY_LOOPBACK_PORT).await.unwrap();
    let address = silent.local_addr().unwrap().to_string();
    let error = peers.dial_actors(&address, wait).await.unwrap_err();
    assert!(matches!(error, LinkError::TimedOut { .. }), "{error:?}");
    let error = peers.request(&address, Method::GET, "/", Bytes::new(), wait).await.unwrap_err();
    assert!(matches!(error, LinkError::TimedOut { .. }), "{error:?}");
}

#[tokio::test]
async fn response_can_be_streamed() {
    let (_port, peers, address) = pair();
    let range = [("range", "bytes=7-".to_owned())];
    let mut response = peers
        .open(&address, Method::GET, "/range", &range, Bytes::new(), TEST_TIMEOUT)
        .await
        .unwrap();
    let frame = response.body_mut().frame().await.unwrap().unwrap();
    assert_eq!(frame.into_data().unwrap(), r#"Some("bytes=7-")"#);
    let mut response =
        peers.open(&address, Method::GET, "/half", &[], Bytes::new(), TEST_TIMEOUT).await.unwrap();
    let frame = response.body_mut().frame().await.unwrap().unwrap();
    assert_eq!(frame.into_data().unwrap(), "half");
    let wait = Duration::from_millis(50);
    let error = peers.request(&address, Method::GET, "/half", Bytes::new(), wait).await;
    assert!(matches!(error.unwrap_err(), LinkError::TimedOut { .. }));
}

#[tokio::test]
async fn oversized_response_is_cut_off() {
    let (_port, peers, address) = pair();
    let error = peers.get(&address, "/huge").await.unwrap_err();
    assert!(error.to_string().contains("more than 67108864 bytes"), "{error}");
}

#[tokio::test]
async fn request_body_is_streamed() {
    let (_port, peers, address) = pair();
    let body = Chunks(vec![Some(b"abc"), Some(b"de"), Some(b"f")]);
    let response = peers.put(&address, "/put", 6, body, TEST_TIMEOUT).await.unwrap();
    assert_eq!(response.body, "6");
    let response = peers.put(&address, "/put", 0, Chunks(vec![]), TEST_TIMEOUT).await.unwrap();
    assert_eq!(response.body, "0");
}

#[tokio::test]
async fn a_body_of_another_length_or_that_stops_is_an_error() {
    let (_port, peers, address) = pair();
    let short = Chunks(vec![Some(b"abc")]);
    let error = peers.put(&address, "/put", 6, short, TEST_TIMEOUT).await.unwrap_err();
    assert!(error.to_string().contains("the body ends 3 bytes too early"), "{error}");
    let long = Chunks(vec![Some(b"abc"), Some(b"de")]);
    let error = peers.put(&address, "/put", 4, long, TEST_TIMEOUT).await.unwrap_err();
    assert!(error.to_string().contains("longer than its declared length"), "{error}");
    let stuck = Chunks(vec![Some(b"abc"), None]);
    let idle = Duration::from_millis(50);
    let error = peers.put(&address, "/put", 6, stuck, idle).await.unwrap_err();
    assert!(matches!(error, LinkError::TimedOut { .. }), "{error:?}");
}

#[tokio::test]
async fn the_pool_survives_a_restart_of_its_peer() {
    let identity = identity(&Secret::generate());
    let peers = Peers::new(Arc::clone(&identity));
    let mut port = serve(&identity, ANY_LOOPBACK_PORT);
    let listen = port.local_addr();
    let address = port.local_addr().to_string();
    for _ in 0..5 {
        for _ in 0..4 {
            let response = peers.get(&address, "/range").await.unwrap();
            assert_eq!(response.body, "None");
        }
        port.close().await;
        port = serve(&identity, listen);
    }
}

#[tokio::test]
async fn another_protocol_is_named() {
    let identity = identity(&Secret::generate());
    let listener = tokio::net::TcpListener::bind(ANY_LOOPBACK_PORT).await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let acceptor = identity.acceptor();
    let server = tokio::spawn(async move {
        use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
        for header in ["wallaby-protocol: 999\r\n", ""] {
            let (stream, _) = listener.accept().await.unwrap();
            let mut stream = acceptor.accept(stream).await.unwrap();
            let _ = stream.read(&mut [0; 1024]).await.unwrap();
            let response = format!(
                "HTTP/1.1 200 OK\r\n{header}connection: close\r\ncontent-length: 0\r\n\r\n"
            );
            stream.write_all(response.as_bytes()).await.unwrap();
            stream.shutdown().await.unwrap();
        }
    });
    let peers = Peers::new(identity);
    for message in ["it uses protocol 999", "it uses no protocol version"] {
        let error = peers.get(&address, "/").await.unwrap_err();
        assert!(matches!(error, LinkError::OtherProtocol { .. }), "{error:?}");
        assert!(error.to_string().contains(message), "{error}");
    }
    server.await.unwrap();
}
