//! The gossip socket. It seals what chitchat sends, opens incoming datagrams, filters replays, and
//! counts and logs rejections. An error affects only one datagram and never stops the transport.

use std::{
    collections::{BTreeMap, BTreeSet},
    io,
    net::{self, SocketAddr},
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicU64, Ordering},
    },
    time::{Duration, Instant},
};

use anyhow::Context as _;
use async_trait::async_trait;
use chitchat::{
    ChitchatEnvelope, ChitchatMessage,
    transport::{RecvOutcome, SendOutcome, Socket, Transport},
};
use tokio::net::UdpSocket;
use tracing::warn;

use crate::warning_limiter::WarningLimiter;

use super::{
    codec::{Codec, Decoding, MESSAGE_BYTES_MAX},
    replay::ReplayFilter,
    seal::{DatagramRejection, OVERHEAD_BYTES, OpenedDatagram, Seal, Session},
};

/// How long to pause after a receive error.
const RECEIVE_ERROR_DELAY: Duration = Duration::from_millis(50);

/// How many addresses without a response are remembered.
const UNANSWERED_MAX: usize = 4096;

/// Since when each address has not responded to gossip. Heartbeats cannot show this: they also
/// arrive if UDP works in one direction only, whereas values need both.
#[derive(Clone, Default)]
pub(crate) struct Unanswered(Arc<Mutex<BTreeMap<SocketAddr, Instant>>>);

impl Unanswered {
    pub(crate) fn since(&self, address: SocketAddr) -> Option<Instant> {
        self.lock().get(&address).copied()
    }

    fn record_request(&self, address: SocketAddr) {
        let mut unanswered = self.lock();
        if unanswered.len() >= UNANSWERED_MAX {
            unanswered.clear();
        }
        unanswered.entry(address).or_insert_with(Instant::now);
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<SocketAddr, Instant>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Drops some of the exchanges that chitchat starts, since its own rate is fixed.
#[derive(Default)]
pub(crate) struct Throttle {
    pub(crate) gap: Duration,
    pub(crate) live: BTreeSet<SocketAddr>,
    /// The last exchange with another address, and with a live member. Neither may crowd out the other.
    last: [Option<Instant>; 2],
}

impl Throttle {
    fn admits(&mut self, to: SocketAddr) -> bool {
        let last = &mut self.last[usize::from(self.live.contains(&to))];
        let is_due = last.is_none_or(|at| at.elapsed() >= self.gap);
        if is_due {
            *last = Some(Instant::now());
        }
        is_due
    }
}

/// Hands an already bound socket to chitchat. It can be opened only once.
pub(crate) struct SealedTransport {
    bound: Mutex<Option<net::UdpSocket>>,
    key: [u8; 32],
    rejected: Arc<AtomicU64>,
    pub(crate) unanswered: Unanswered,
    pub(crate) throttle: Arc<Mutex<Throttle>>,
}

impl SealedTransport {
    /// A transport over `bound` that counts rejected datagrams in `rejected`.
    pub(crate) fn new(
        bound: net::UdpSocket,
        key: [u8; 32],
        rejected: Arc<AtomicU64>,
    ) -> SealedTransport {
        let unanswered = Unanswered::default();
        SealedTransport {
            bound: Mutex::new(Some(bound)),
            key,
            rejected,
            unanswered,
            throttle: Arc::default(),
        }
    }
}

#[async_trait]
impl Transport for SealedTransport {
    async fn open(&self, _listen: SocketAddr) -> anyhow::Result<Box<dyn Socket>> {
        let bound = self.bound.lock().unwrap_or_else(PoisonError::into_inner).take();
        let wire = UdpSocket::from_std(bound.context("the gossip socket is already in use")?)?;
        let mut session = [0; 16];
        getrandom::fill(&mut session)
            .map_err(|error| anyhow::anyhow!("cannot get random bytes: {error}"))?;
        Ok(Box::new(SealedSocket {
            wire,
            codec: Codec::open().await.context("cannot use the loopback interface for gossip")?,
            seal: Seal::new(&self.key),
            session: Session(session),
            counter: 0,
            replays: ReplayFilter::default(),
            rejected: Arc::clone(&self.rejected),
            unanswered: self.unanswered.clone(),
            throttle: Arc::clone(&self.throttle),
            rejection_warnings: WarningLimiter::default(),
            send_warnings: WarningLimiter::default(),
            buffer: vec![0; MESSAGE_BYTES_MAX].into(),
            pending: None,
        }))
    }
}

struct SealedSocket {
    wire: UdpSocket,
    codec: Codec,
    seal: Seal,
    session: Session,
    counter: u64,
    replays: ReplayFilter,
    rejected: Arc<AtomicU64>,
    unanswered: Unanswered,
    throttle: Arc<Mutex<Throttle>>,
    rejection_warnings: WarningLimiter<SocketAddr>,
    send_warnings: WarningLimiter<SocketAddr>,
    buffer: Box<[u8]>,
    /// A datagram that was accepted but is not decoded yet. Kept here so that `recv` is
    /// cancel-safe.
    pending: Option<(SocketAddr, Decoding, usize)>,
}

#[async_trait]
impl Socket for SealedSocket {
    fn local_addr(&self) -> anyhow::Result<SocketAddr> {
        Ok(self.wire.local_addr()?)
    }

    async fn send(
        &mut self,
        to: SocketAddr,
        envelope: ChitchatEnvelope,
    ) -> anyhow::Result<SendOutcome> {
        if matches!(envelope.message, ChitchatMessage::Syn { .. }) {
            if !self.throttle.lock().unwrap_or_else(PoisonError::into_inner).admits(to) {
                return Ok(SendOutcome { num_bytes_sent: 0 });
            }
            self.unanswered.record_request(to);
        }
        let sent = match self.send_sealed(to, envelope).await {
            Ok(num_bytes_sent) => num_bytes_sent,
            Err(error) => {
                if let Some(due) = self.send_warnings.record(Instant::now(), to) {
                    let address = due.key.map(tracing::field::display);
                    warn!(address, times = due.times, %error, "cannot send gossip");
                }
                0
            }
        };
        Ok(SendOutcome { num_bytes_sent: sent })
    }

    async fn recv(&mut self) -> anyhow::Result<RecvOutcome> {
        loop {
            if self.pending.is_none() {
                self.pending = self.admit_next().await;
            }
            let Some((from_addr, decoding, num_bytes_received)) = &mut self.pending else {
                continue;
            };
            let from_addr = *from_addr;
            let num_bytes_received = *num_bytes_received;
            let decoded = self.codec.decode(decoding).await;
            self.pending = None;
            match decoded {
                Some(envelope) => {
                    if matches!(envelope.message, ChitchatMessage::SynAck { .. }) {
                        self.unanswered.lock().remove(&from_addr);
                    }
                    return Ok(RecvOutcome { from_addr, envelope, num_bytes_received });
                }
                None => self.reject(from_addr, DatagramRejection::Undecodable),
            }
        }
    }
}

impl SealedSocket {
    /// Seals and sends `envelope`, and returns the number of bytes sent.
    async fn send_sealed(
        &mut self,
        to: SocketAddr,
        envelope: ChitchatEnvelope,
    ) -> io::Result<usize> {
        let message = self.codec.encode(envelope).await;
        let message =
            message.ok_or_else(|| io::Error::other("cannot encode it: UDP on loopback fails"))?;
        if message.len() + OVERHEAD_BYTES > MESSAGE_BYTES_MAX {
            return Err(io::Error::other("the message is too large to add its authentication tag"));
        }
        let mut nonce = [0; 24];
        getrandom::fill(&mut nonce).map_err(io::Error::other)?;
        self.counter += 1;
        let datagram = self.seal.seal(nonce, self.session, self.counter, message);
        let datagram =
            datagram.ok_or_else(|| io::Error::other("cannot authenticate the message"))?;
        self.wire.send_to(&datagram, to).await
    }

    /// Receives one datagram; `None` if it is rejected.
    async fn admit_next(&mut self) -> Option<(SocketAddr, Decoding, usize)> {
        let (length, from) = match self.wire.recv_from(&mut self.buffer).await {
            Ok(received) => received,
            Err(error) => {
                // Some systems report here that an earlier datagram was not received.
                if !matches!(
                    error.kind(),
                    io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionRefused
                ) {
                    warn!(%error, "cannot receive gossip");
                    tokio::time::sleep(RECEIVE_ERROR_DELAY).await;
                }
                return None;
            }
        };
        match self.admit(length) {
            Ok(opened) if opened.session == self.session => None,
            Ok(opened) => Some((from, Decoding::new(opened.message), length)),
            Err(rejection) => {
                self.reject(from, rejection);
                None
            }
        }
    }

    fn admit(&mut self, length: usize) -> Result<OpenedDatagram, DatagramRejection> {
        let opened = self.seal.open(&self.buffer[..length])?;
        self.replays.admit(Instant::now(), &opened)?;
        Ok(opened)
    }

    fn reject(&mut self, from: SocketAddr, rejection: DatagramRejection) {
        self.rejected.fetch_add(1, Ordering::Relaxed);
        let Some(due) = self.rejection_warnings.record(Instant::now(), from) else { return };
        let times = due.times;
        match due.key {
            Some(from) => warn!(times, "rejected datagrams from {from}: {rejection}"),
            None => warn!(times, "rejected datagrams from many other addresses: {rejection}"),
        }
    }
}
