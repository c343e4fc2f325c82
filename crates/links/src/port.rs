//! A node's single port. It accepts only peers that hold the cluster's secret, and routes each
//! connection by ALPN to the actors' sessions or the HTTP router. Unauthenticated peers are limited
//! in time, number and memory, and never reach anything behind the handshake.

mod body_limit;
mod handshakes;
mod rejections;
mod serving;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::time::timeout;
use tokio_rustls::server::TlsStream;

pub use body_limit::check_announced_length;

use crate::socket::tune;
use crate::tls::{ALPN_ACTORS, ALPN_HTTP, Identity};
use handshakes::{Handshake, Handshakes};
use rejections::{ConnectionRejection, RejectionLog};

/// How large the body of a request may be, in bytes, unless a route says otherwise
/// (`axum::extract::DefaultBodyLimit`).
pub const BODY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// How many connections may wait in the kernel to be accepted.
const BACKLOG: u32 = 1024;
/// How long to pause after `accept` fails, usually for lack of file descriptors.
const ACCEPT_PAUSE: Duration = Duration::from_millis(200);

/// An authenticated connection for the actors' sessions.
#[derive(Debug)]
pub struct ActorStream {
    /// The peer's end.
    pub peer: SocketAddr,
    /// This node's end.
    pub local: SocketAddr,
    pub stream: TlsStream<TcpStream>,
}

/// Why a port cannot be opened.
#[derive(Debug, thiserror::Error)]
#[error("cannot listen on {listen}: {source}")]
pub struct PortError {
    /// The requested address.
    pub listen: SocketAddr,
    pub source: io::Error,
}

/// The resource limits of a port.
#[derive(Clone, Copy, Debug)]
struct Limits {
    /// Concurrent handshakes. Beyond that, the oldest is aborted.
    handshakes: usize,
    /// How long a handshake may take.
    handshake: Duration,
    /// Concurrent HTTP connections. Further ones are closed.
    connections: usize,
    /// How long the head of the next request may take to arrive.
    head: Duration,
    /// How long requests in flight may still take when the port closes.
    shutdown_grace: Duration,
}

const LIMITS: Limits = Limits {
    handshakes: 256,
    handshake: Duration::from_secs(3),
    connections: 1024,
    head: Duration::from_secs(90),
    shutdown_grace: Duration::from_secs(2),
};

/// The open port of a node. Closes when dropped.
#[derive(Debug)]
pub struct Port {
    local: SocketAddr,
    closing: watch::Sender<bool>,
}

impl Port {
    /// Listens on `listen`. Actor connections are sent to `actors`, and closed if that channel is
    /// full. HTTP connections are served by `http`. Port 0 picks a free port. Must be called within
    /// a tokio runtime with I/O and time enabled.
    ///
    /// # Errors
    /// The address cannot be listened on.
    pub fn bind(
        listen: SocketAddr,
        identity: Arc<Identity>,
        http: axum::Router,
        actors: mpsc::Sender<ActorStream>,
    ) -> Result<Self, PortError> {
        Self::bind_with(listen, &identity, http, actors, LIMITS)
    }

    fn bind_with(
        listen: SocketAddr,
        identity: &Identity,
        http: axum::Router,
        actors: mpsc::Sender<ActorStream>,
        limits: Limits,
    ) -> Result<Self, PortError> {
        let failed = |source| PortError { listen, source };
        let listener = listener(listen).map_err(failed)?;
        let local = listener.local_addr().map_err(failed)?;
        let (closing, closed) = watch::channel(false);
        let acceptor = Acceptor {
            tls: identity.acceptor(),
            router: serving::with_protocol(http),
            actors,
            handshakes: Handshakes::new(limits.handshakes),
            connections: Arc::new(Semaphore::new(limits.connections)),
            rejections: RejectionLog::default(),
            limits,
            closed,
        };
        tokio::spawn(Arc::new(acceptor).run(listener));
        Ok(Self { local, closing })
    }

    /// The address that is listened on.
    #[must_use]
    pub fn local_addr(&self) -> SocketAddr {
        self.local
    }

    /// Stops accepting connections, lets requests in flight finish for up to two seconds, and
    /// returns once the address is free and all HTTP connections are closed.
    pub async fn close(&self) {
        self.closing.send_replace(true);
        self.closing.closed().await;
    }
}

/// Resolves when the port closes.
async fn until_closed(closed: &mut watch::Receiver<bool>) {
    // A port that was dropped is closed too.
    let _ = closed.wait_for(|closed| *closed).await;
}

fn listener(listen: SocketAddr) -> io::Result<TcpListener> {
    let socket = socket2::Socket::new(
        socket2::Domain::for_address(listen),
        socket2::Type::STREAM,
        Some(socket2::Protocol::TCP),
    )?;
    socket.set_nonblocking(true)?;
    // Lets a restarted node bind its address while old connections are in TIME_WAIT.
    #[cfg(unix)]
    socket.set_reuse_address(true)?;
    socket.bind(&listen.into())?;
    socket.listen(BACKLOG.cast_signed())?;
    TcpListener::from_std(socket.into())
}

/// What all connections of a port share.
struct Acceptor {
    tls: tokio_rustls::TlsAcceptor,
    router: axum::Router,
    actors: mpsc::Sender<ActorStream>,
    handshakes: Handshakes,
    connections: Arc<Semaphore>,
    rejections: RejectionLog,
    limits: Limits,
    closed: watch::Receiver<bool>,
}

impl Acceptor {
    /// Accepts until the port closes; owns the listener, which is freed at the end.
    async fn run(self: Arc<Self>, listener: TcpListener) {
        let mut closed = self.closed.clone();
        tokio::select! {
            () = self.accept(&listener) => {}
            () = until_closed(&mut closed) => {}
        }
    }

    async fn accept(self: &Arc<Self>, listener: &TcpListener) {
        loop {
            match listener.accept().await {
                Ok((stream, peer)) => {
                    let handshake = self.handshakes.start();
                    tokio::spawn(Arc::clone(self).admit(stream, peer, handshake));
                }
                Err(error) => {
                    self.rejections.report_accept(&error);
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn admit(self: Arc<Self>, stream: TcpStream, peer: SocketAddr, mut handshake: Handshake) {
        let mut closed = self.closed.clone();
        let connected = tokio::select! {
            connected = self.tls_handshake(stream) => connected,
            () = handshake.evicted() => Err(ConnectionRejection::Full("handshakes, and this was the oldest")),
            () = until_closed(&mut closed) => return,
        };
        self.handshakes.end(&handshake);
        match connected {
            Ok(stream) => self.route(stream, peer).await,
            Err(rejection) => self.rejections.report(peer.ip(), &rejection),
        }
    }

    async fn tls_handshake(
        &self,
        stream: TcpStream,
    ) -> Result<TlsStream<TcpStream>, ConnectionRejection> {
        tune(&stream).map_err(ConnectionRejection::Lost)?;
        match timeout(self.limits.handshake, self.tls.accept(stream)).await {
            Ok(connected) => connected.map_err(ConnectionRejection::from_handshake),
            Err(_) => Err(ConnectionRejection::HandshakeTimedOut(self.limits.handshake)),
        }
    }

    async fn route(&self, stream: TlsStream<TcpStream>, peer: SocketAddr) {
        let (socket, session) = stream.get_ref();
        match (session.alpn_protocol(), socket.local_addr()) {
            (Some(ALPN_ACTORS), Ok(local)) => {
                if self.actors.try_send(ActorStream { peer, local, stream }).is_err() {
                    self.rejections.report(peer.ip(), &ConnectionRejection::Full("actor sessions"));
                }
            }
            (Some(ALPN_HTTP), _) => self.serve(stream, peer).await,
            (_, Err(error)) => self.rejections.report(peer.ip(), &ConnectionRejection::Lost(error)),
            _ => self.rejections.report(peer.ip(), &ConnectionRejection::NoProtocol),
        }
    }

    async fn serve(&self, stream: TlsStream<TcpStream>, peer: SocketAddr) {
        let Ok(_permit) = self.connections.try_acquire() else {
            return self
                .rejections
                .report(peer.ip(), &ConnectionRejection::Full("HTTP connections"));
        };
        serving::serve(stream, peer, self.router.clone(), self.limits, self.closed.clone()).await;
    }
}

#[cfg(test)]
#[path = "port_tests.rs"]
mod tests;
