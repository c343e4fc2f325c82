//! Encodes and decodes chitchat's messages.
//!
//! Chitchat's encoding is private to its own UDP socket. So one such socket is opened on the
//! loopback interface, paired with a plain socket, the pipe. A message sent to the pipe comes out
//! as bytes, and bytes sent by the pipe come out as a message. The pipe is connected, so the kernel
//! filters out foreign datagrams. Chitchat's socket is not, so those are dropped by source address.

use std::{
    net::{Ipv4Addr, SocketAddr},
    time::Duration,
};

use chitchat::{
    ChitchatEnvelope,
    transport::{Socket as _, UdpSocket as ChitchatSocket},
};
use tokio::{
    net::UdpSocket,
    time::{Instant, timeout, timeout_at},
};

/// The size of chitchat's largest datagram.
pub(crate) const MESSAGE_BYTES_MAX: usize = 65_507;

/// How long to wait for bytes to cross the loopback. The kernel delivers them during the send call,
/// so this expires only if the buffer is full or they cannot be decoded.
const LOOPBACK_TIMEOUT: Duration = Duration::from_millis(100);

/// The pair of loopback sockets.
pub(crate) struct Codec {
    chitchat_socket: ChitchatSocket,
    pipe: UdpSocket,
    pipe_address: SocketAddr,
    buffer: Box<[u8]>,
}

/// The state of one decoding. The caller owns it so that [`Codec::decode`] is cancel-safe.
pub(crate) struct Decoding {
    bytes: Vec<u8>,
    deadline: Option<Instant>,
}

impl Decoding {
    pub(crate) fn new(bytes: Vec<u8>) -> Decoding {
        Decoding { bytes, deadline: None }
    }
}

impl Codec {
    /// Opens the two sockets on free ports of 127.0.0.1.
    pub(crate) async fn open() -> anyhow::Result<Codec> {
        let loopback = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let inside = ChitchatSocket::open(loopback).await?;
        let pipe = UdpSocket::bind(loopback).await?;
        pipe.connect(inside.local_addr()?).await?;
        let pipe_address = pipe.local_addr()?;
        Ok(Codec {
            chitchat_socket: inside,
            pipe,
            pipe_address,
            buffer: vec![0; MESSAGE_BYTES_MAX].into(),
        })
    }

    /// Encodes `envelope`; `None` if the datagram was lost.
    pub(crate) async fn encode(&mut self, envelope: ChitchatEnvelope) -> Option<&[u8]> {
        // Discard leftovers of an earlier call that timed out.
        while self.pipe.try_recv(&mut self.buffer).is_ok() {}
        let sent =
            self.chitchat_socket.send(self.pipe_address, envelope).await.ok()?.num_bytes_sent;
        let received =
            timeout(LOOPBACK_TIMEOUT, self.pipe.recv(&mut self.buffer)).await.ok()?.ok()?;
        (received == sent).then(|| &self.buffer[..received])
    }

    /// Decodes a message; `None` if the bytes are invalid. If cancelled, call it again with the
    /// same `decoding`.
    pub(crate) async fn decode(&mut self, decoding: &mut Decoding) -> Option<ChitchatEnvelope> {
        let until = match decoding.deadline {
            Some(until) => until,
            None => {
                self.pipe.send(&decoding.bytes).await.ok()?;
                *decoding.deadline.insert(Instant::now() + LOOPBACK_TIMEOUT)
            }
        };
        loop {
            let outcome = timeout_at(until, self.chitchat_socket.recv()).await.ok()?.ok()?;
            let ours = outcome.from_addr == self.pipe_address
                && outcome.num_bytes_received == decoding.bytes.len();
            if ours {
                return Some(outcome.envelope);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use chitchat::{ChitchatMessage, ProtocolVersion};

    use super::*;

    fn envelope() -> ChitchatEnvelope {
        ChitchatEnvelope { version: ProtocolVersion::V1, message: ChitchatMessage::BadCluster }
    }

    #[tokio::test]
    async fn message_round_trips_despite_foreign_datagrams() {
        let mut codec = Codec::open().await.expect("loopback");
        let bytes = codec.encode(envelope()).await.expect("encoded").to_vec();
        let foreign = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).await.expect("loopback");
        let inside = codec.chitchat_socket.local_addr().expect("bound");
        for payload in [&bytes[..], b"junk"] {
            foreign.send_to(payload, inside).await.expect("sent");
        }
        let mut decoding = Decoding::new(bytes);
        assert_eq!(codec.decode(&mut decoding).await, Some(envelope()));
    }

    #[tokio::test]
    async fn invalid_bytes_time_out_and_the_next_message_decodes() {
        let mut codec = Codec::open().await.expect("loopback");
        for junk in [b"junk".to_vec(), Vec::new()] {
            assert_eq!(codec.decode(&mut Decoding::new(junk)).await, None);
        }
        let bytes = codec.encode(envelope()).await.expect("encoded").to_vec();
        assert_eq!(codec.decode(&mut Decoding::new(bytes)).await, Some(envelope()));
    }
}
