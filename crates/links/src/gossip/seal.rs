//! Sealed datagrams: XChaCha20-Poly1305 around the bytes of a gossip message.
//!
//! Layout: `WG` and format `1` (authenticated, not encrypted), a 24-byte nonce, the ciphertext, and
//! a 16-byte tag. The plaintext is a 16-byte session, an 8-byte little-endian counter, and the
//! message. Nonces are random, because a process restored from a VM snapshot would reuse its
//! counters. Nothing here reads a clock or a socket.

use chacha20poly1305::{
    KeyInit, XChaCha20Poly1305, XNonce,
    aead::{Aead, Payload},
};

/// The magic bytes and format version that start every datagram.
const HEADER: [u8; 3] = [b'W', b'G', 1];
const NONCE_BYTES: usize = 24;
const SESSION_BYTES: usize = 16;
const COUNTER_BYTES: usize = 8;
const TAG_BYTES: usize = 16;

/// How much longer a sealed datagram is than its message.
pub(crate) const OVERHEAD_BYTES: usize =
    HEADER.len() + NONCE_BYTES + SESSION_BYTES + COUNTER_BYTES + TAG_BYTES;

/// A random id that a sender picks at startup. Counters are scoped to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Session(pub [u8; SESSION_BYTES]);

/// The contents of an authenticated datagram.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OpenedDatagram {
    /// The sender's session.
    pub session: Session,
    /// The datagram's sequence number in that session, from 1.
    pub counter: u64,
    pub message: Vec<u8>,
}

/// Why a datagram is rejected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum DatagramRejection {
    /// It has the wrong header, or is too short.
    #[error("not gossip of this cluster's format")]
    Foreign,
    /// It has the right header, but authentication fails.
    #[error("authenticated with a different cluster secret")]
    OtherSecret,
    /// It is a replay, or too old to check.
    #[error("replayed, or delayed by more than a minute")]
    Replayed,
    /// It is authentic, but contains no valid gossip message.
    #[error("authenticated, but not a valid gossip message")]
    Undecodable,
}

/// The AEAD cipher with the cluster's key.
#[derive(Clone)]
pub struct Seal(XChaCha20Poly1305);

impl Seal {
    /// A seal with `key`.
    #[must_use]
    pub fn new(key: &[u8; 32]) -> Seal {
        Seal(XChaCha20Poly1305::new(key.into()))
    }

    /// Encrypts `message` into a datagram. `nonce` must never be reused with the same key.
    ///
    /// Returns `None` only for a message of more than 256 GiB, the cipher's limit.
    #[must_use]
    pub fn seal(
        &self,
        nonce: [u8; NONCE_BYTES],
        session: Session,
        counter: u64,
        message: &[u8],
    ) -> Option<Vec<u8>> {
        let mut inner = Vec::with_capacity(SESSION_BYTES + COUNTER_BYTES + message.len());
        inner.extend_from_slice(&session.0);
        inner.extend_from_slice(&counter.to_le_bytes());
        inner.extend_from_slice(message);
        let sealed =
            self.0.encrypt(&XNonce::from(nonce), Payload { msg: &inner, aad: &HEADER }).ok()?;
        let mut datagram = Vec::with_capacity(OVERHEAD_BYTES + message.len());
        datagram.extend_from_slice(&HEADER);
        datagram.extend_from_slice(&nonce);
        datagram.extend_from_slice(&sealed);
        Some(datagram)
    }

    /// Authenticates and decrypts `datagram`. Safe to call on any bytes.
    ///
    /// # Errors
    /// [`DatagramRejection::Foreign`] or [`DatagramRejection::OtherSecret`].
    pub fn open(&self, datagram: &[u8]) -> Result<OpenedDatagram, DatagramRejection> {
        let rest = datagram.strip_prefix(&HEADER).ok_or(DatagramRejection::Foreign)?;
        let (nonce, sealed) =
            rest.split_first_chunk::<NONCE_BYTES>().ok_or(DatagramRejection::Foreign)?;
        if sealed.len() < SESSION_BYTES + COUNTER_BYTES + TAG_BYTES {
            return Err(DatagramRejection::Foreign);
        }
        let inner = self
            .0
            .decrypt(&XNonce::from(*nonce), Payload { msg: sealed, aad: &HEADER })
            .map_err(|_| DatagramRejection::OtherSecret)?;
        let (session, rest) =
            inner.split_first_chunk::<SESSION_BYTES>().ok_or(DatagramRejection::Undecodable)?;
        let (counter, message) =
            rest.split_first_chunk::<COUNTER_BYTES>().ok_or(DatagramRejection::Undecodable)?;
        Ok(OpenedDatagram {
            session: Session(*session),
            counter: u64::from_le_bytes(*counter),
            message: message.to_vec(),
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    const SESSION: Session = Session([3; 16]);

    fn seal(key: u8) -> Seal {
        Seal::new(&[key; 32])
    }

    proptest! {
        #[test]
        fn what_is_sealed_opens_with_the_same_key_only(
            nonce: [u8; 24], session: [u8; 16], counter: u64, message in vec(any::<u8>(), 0..2000),
        ) {
            let session = Session(session);
            let datagram = seal(1).seal(nonce, session, counter, &message).expect("short");
            prop_assert_eq!(datagram.len(), message.len() + OVERHEAD_BYTES);
            prop_assert_eq!(seal(2).open(&datagram), Err(DatagramRejection::OtherSecret));
            prop_assert_eq!(seal(1).open(&datagram), Ok(OpenedDatagram { session, counter, message }));
        }

        #[test]
        fn any_bytes_are_refused_and_none_panic(mut bytes in vec(any::<u8>(), 0..300), ours: bool) {
            if ours && bytes.len() >= HEADER.len() {
                bytes[..HEADER.len()].copy_from_slice(&HEADER);
            }
            prop_assert!(matches!(
                seal(1).open(&bytes),
                Err(DatagramRejection::Foreign | DatagramRejection::OtherSecret)
            ));
        }

        #[test]
        fn one_flipped_bit_or_a_missing_end_is_refused(
            message in vec(any::<u8>(), 0..100), place: prop::sample::Index, bit in 0..8_u32,
        ) {
            let datagram = seal(1).seal([5; 24], SESSION, 7, &message).expect("short");
            let place = place.index(datagram.len());
            let mut flipped = datagram.clone();
            flipped[place] ^= 1 << bit;
            prop_assert!(seal(1).open(&flipped).is_err());
            prop_assert!(seal(1).open(&datagram[..place]).is_err());
        }
    }
}
