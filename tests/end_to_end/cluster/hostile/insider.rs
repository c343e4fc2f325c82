//! An authenticated peer that sends malformed actor frames and messages.

use super::super::harness::Cluster;
use super::super::waiting::{DEADLINE, await_some, holds};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::runtime::Runtime;
use tokio::sync::mpsc;
use tokio_rustls::client::TlsStream;
use wallaby_actors::cluster::api_types::NodeInfo;
use wallaby_actors::cluster::post::{Post, PostError};
use wallaby_actors::cluster::sessions::{Sessions, SessionsArgs};
use wallaby_links::peers::Peers;
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

type Stream = TlsStream<tokio::net::TcpStream>;

/// How long a node may take to close an invalid session.
const ENDS: Duration = Duration::from_secs(40);

pub(super) struct Insider {
    peers: Peers,
    post: Post,
    sessions: Sessions,
    // Declared last, because the other fields must be dropped before their runtime.
    runtime: Runtime,
}

impl Insider {
    pub(super) fn of(cluster: &Cluster) -> Self {
        let secret = Secret::read(&cluster.sandbox.path("cluster.secret")).unwrap();
        let runtime = Runtime::new().unwrap();
        let (peers, post, sessions) = runtime.block_on(async {
            let peers = Peers::new(Arc::new(Identity::new(&secret).unwrap()));
            // Of two nodes, the one with the smaller name dials.
            let name = "an-insider#1".to_owned();
            let (inbox, _) = mpsc::channel(1);
            let post = Post::start(&name, inbox).await.unwrap();
            let cookie = secret.derive("actors").iter().map(|b| format!("{b:02x}")).collect();
            let (_, streams) = mpsc::channel(1);
            let hostname = name.clone();
            let args = SessionsArgs { name, hostname, cookie, peers: peers.clone(), streams };
            (peers, post, Sessions::start(args).await.unwrap())
        });
        Self { peers, post, sessions, runtime }
    }

    async fn dial(&self, node: SocketAddr) -> Stream {
        self.peers.dial_actors(&node.to_string(), DEADLINE).await.unwrap()
    }

    /// Sends these bytes on a new connection, and asserts that the node closes it.
    #[track_caller]
    fn ends_after(&self, node: SocketAddr, bytes: &[u8]) {
        self.runtime.block_on(async {
            let mut stream = self.dial(node).await;
            let _ = stream.write_all(bytes).await;
            ends(&mut stream).await;
        });
    }

    /// Sends well-framed random bytes.
    #[track_caller]
    pub(super) fn frames_of_garbage(&self, node: SocketAddr) {
        for seed in 0..10 {
            let mut frame = vec![0; 200];
            let mut noise = blake3::Hasher::new();
            noise.update(&[seed]).finalize_xof().fill(&mut frame);
            let whole = [&200_u64.to_be_bytes()[..], &frame].concat();
            self.ends_after(node, &whole);
        }
    }

    /// Sends frames whose declared length exceeds the limit.
    #[track_caller]
    pub(super) fn frames_that_are_too_large(&self, node: SocketAddr) {
        for length in [3_u64 << 20, u64::from(u32::MAX), u64::MAX] {
            let whole = [&length.to_be_bytes()[..], &[0; 100_000]].concat();
            self.ends_after(node, &whole);
        }
    }

    /// Opens more connections than the limit, each of which sends one byte and never completes the
    /// handshake.
    #[track_caller]
    pub(super) fn sessions_that_say_nothing(&self, node: SocketAddr, count: usize) {
        self.runtime.block_on(async {
            let mut streams = Vec::new();
            for _ in 0..count {
                let mut stream = self.dial(node).await;
                let _ = stream.write_all(&[0]).await;
                streams.push(stream);
            }
            for stream in &mut streams {
                ends(stream).await;
            }
        });
    }

    /// Sends undecodable messages over a valid session.
    #[track_caller]
    pub(super) fn unreadable_letters(&self, to: &NodeInfo, count: usize) {
        let session = format!("{}#{}", to.name, to.boot);
        self.sessions.keep(session.clone(), to.api.clone());
        for number in 0..count {
            let bytes = match number % 4 {
                0 => vec![],
                1 => vec![1; 100],
                2 => vec![0xff; 10_000],
                // A leader message with an absurd list length.
                _ => [&[1, 0, 1, 1][..], &[0xff; 9]].concat(),
            };
            await_some("a letter goes", DEADLINE, || {
                match self.post.send(&session, bytes.clone()) {
                    Ok(()) => Ok(()),
                    Err(error @ (PostError::NoSession | PostError::Backlogged)) => {
                        Err(error.to_string())
                    }
                    Err(error) => panic!("{error}"),
                }
            });
        }
        self.sessions.drop(&session);
        await_some("there is no session any more", DEADLINE, || {
            let sent = self.post.send(&session, vec![]);
            holds(sent == Err(PostError::NoSession), || format!("{sent:?}"))
        });
    }
}

/// Asserts that the node closes the connection without sending much.
async fn ends(stream: &mut Stream) {
    let mut said = Vec::new();
    let read = tokio::time::timeout(ENDS, stream.read_to_end(&mut said)).await;
    assert!(read.is_ok(), "a connection that is no session is still open after {ENDS:?}");
    assert!(said.len() < 10_000, "the node said {} bytes", said.len());
}
