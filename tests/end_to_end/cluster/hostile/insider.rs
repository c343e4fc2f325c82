//! An authenticated peer that sends malformed actor frames and messages.

use super::super::harness::Cluster;
use super::super::waiting::{DEADLINE, ensure, poll_until};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_rustls::client::TlsStream;
use wallaby_actors::cluster::api_types::NodeInfo;
use wallaby_actors::cluster::messenger::{Messenger, MessengerError};
use wallaby_actors::cluster::sessions::{Sessions, SessionsArgs};
use wallaby_links::peers::Peers;
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

type Stream = TlsStream<tokio::net::TcpStream>;

/// How long a node may take to close an invalid session.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(40);

pub(super) struct Insider {
    peers: Peers,
    transport: Messenger,
    sessions: Sessions,
    // Declared last, because the other fields must be dropped before their runtime.
    runtime: Runtime,
}

impl Insider {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let secret = Secret::read(&cluster.sandbox.path("cluster.secret")).unwrap();
        let runtime = Runtime::new().unwrap();
        let (peers, transport, sessions) = runtime.block_on(async {
            let peers = Peers::new(Arc::new(Identity::new(&secret).unwrap()));
            // Of two nodes, the one with the smaller name dials.
            let name = "an-insider#1".to_owned();
            let (inbox, _) = mpsc::channel(1);
            let transport = Messenger::start(&name, inbox).await.unwrap();
            let cookie = secret.derive("actors").iter().map(|b| format!("{b:02x}")).collect();
            let (_, streams) = mpsc::channel(1);
            let hostname = name.clone();
            let args = SessionsArgs { name, hostname, cookie, peers: peers.clone(), streams };
            (peers, transport, Sessions::start(args).await.unwrap())
        });
        Self { peers, transport, sessions, runtime }
    }

    async fn dial(&self, node: SocketAddr) -> Stream {
        self.peers.dial_actors(&node.to_string(), DEADLINE).await.unwrap()
    }

    /// Sends these bytes on a new connection, and asserts that the node closes it.
    #[track_caller]
    fn assert_closed_after(&self, node: SocketAddr, bytes: &[u8]) {
        self.runtime.block_on(async {
            let mut stream = self.dial(node).await;
            let _ = stream.write_all(bytes).await;
            assert_closed(&mut stream).await;
        });
    }

    /// Sends well-framed random bytes.
    #[track_caller]
    pub(super) fn send_garbage_frames(&self, node: SocketAddr) {
        for seed in 0..10 {
            let mut frame = vec![0; 200];
            let mut noise = blake3::Hasher::new();
            noise.update(&[seed]).finalize_xof().fill(&mut frame);
            let framed = [&200_u64.to_be_bytes()[..], &frame].concat();
            self.assert_closed_after(node, &framed);
        }
    }

    /// Sends frames whose declared length exceeds the limit.
    #[track_caller]
    pub(super) fn send_oversized_frames(&self, node: SocketAddr) {
        for length in [3_u64 << 20, u64::from(u32::MAX), u64::MAX] {
            let framed = [&length.to_be_bytes()[..], &[0; 100_000]].concat();
            self.assert_closed_after(node, &framed);
        }
    }

    /// Opens more connections than the limit, each of which sends one byte and never completes the
    /// handshake.
    #[track_caller]
    pub(super) fn open_stalled_sessions(&self, node: SocketAddr, count: usize) {
        self.runtime.block_on(async {
            let mut streams = Vec::new();
            for _ in 0..count {
                let mut stream = self.dial(node).await;
                let _ = stream.write_all(&[0]).await;
                streams.push(stream);
            }
            for stream in &mut streams {
                assert_closed(stream).await;
            }
        });
    }

    /// Sends undecodable messages over a valid session.
    #[track_caller]
    pub(super) fn send_undecodable_messages(&self, to: &NodeInfo, count: usize) {
        let session = format!("{}#{}", to.name, to.incarnation_number);
        self.sessions.connect(session.clone(), to.api.clone());
        for number in 0..count {
            let bytes = match number % 4 {
                0 => vec![],
                1 => vec![1; 100],
                2 => vec![0xff; 10_000],
                // A leader message with an absurd list length.
                _ => [&[1, 0, 1, 1][..], &[0xff; 9]].concat(),
            };
            poll_until("a message is sent", DEADLINE, || {
                match self.transport.send(&session, bytes.clone()) {
                    Ok(()) => Ok(()),
                    Err(error @ (MessengerError::NoSession | MessengerError::Backlogged)) => {
                        Err(error.to_string())
                    }
                    Err(error) => panic!("{error}"),
                }
            });
        }
        self.sessions.disconnect(&session);
        poll_until("there is no session any more", DEADLINE, || {
            let sent = self.transport.send(&session, vec![]);
            ensure(sent == Err(MessengerError::NoSession), || format!("{sent:?}"))
        });
    }
}

/// Asserts that the node closes the connection without sending much.
async fn assert_closed(stream: &mut Stream) {
    let mut received = Vec::new();
    let read = tokio::time::timeout(CLOSE_TIMEOUT, stream.read_to_end(&mut received)).await;
    assert!(read.is_ok(), "a connection that is no session is still open after {CLOSE_TIMEOUT:?}");
    assert!(received.len() < 10_000, "the node said {} bytes", received.len());
}
