//! The wire format of messages between nodes: version, sender, kind and payload. The sender
//! precedes everything that a new version may change, so that a warning can always name it.

/// The version that this program writes and reads.
const VERSION: u8 = 1;
const MESSAGE: u8 = 0;
const CREDIT: u8 = 1;

/// How long the name of a sender may be, in bytes.
pub(super) const SENDER_BYTES_MAX: usize = 512;

/// A frame between the transports of two nodes.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Envelope {
    /// A message for the receiver's inbox.
    Message(Vec<u8>),
    /// Flow control: the sender has dequeued this many bytes of the receiver's earlier messages.
    Credit(u64),
}

/// Why an envelope cannot be decoded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum EnvelopeError {
    #[error("it is truncated")]
    Truncated,
    #[error("its sender name is not valid UTF-8")]
    Sender,
    #[error("its version is {found}, expected {VERSION}")]
    Version { found: u8 },
    #[error("it has unknown kind {0}")]
    Kind(u8),
}

impl Envelope {
    /// Encodes the envelope. A `sender` longer than [`SENDER_BYTES_MAX`] is truncated; names are
    /// validated at their source.
    pub(super) fn encode(&self, sender: &str) -> Vec<u8> {
        let name = &sender.as_bytes()[..sender.len().min(SENDER_BYTES_MAX)];
        let length = u16::try_from(name.len()).unwrap_or(u16::MAX);
        let rest = match self {
            Self::Message(body) => body.len(),
            Self::Credit(_) => 8,
        };
        let mut bytes = Vec::with_capacity(4 + name.len() + rest);
        bytes.push(VERSION);
        bytes.extend_from_slice(&length.to_le_bytes());
        bytes.extend_from_slice(name);
        match self {
            Self::Message(body) => {
                bytes.push(MESSAGE);
                bytes.extend_from_slice(body);
            }
            Self::Credit(credited) => {
                bytes.push(CREDIT);
                bytes.extend_from_slice(&credited.to_le_bytes());
            }
        }
        bytes
    }

    /// Decodes the sender, if it is readable, and the envelope.
    pub(super) fn decode(bytes: &[u8]) -> (Option<String>, Result<Self, EnvelopeError>) {
        let Some((&version, rest)) = bytes.split_first() else {
            return (None, Err(EnvelopeError::Truncated));
        };
        let Some((sender, rest)) = split_sender(rest) else {
            return (None, Err(EnvelopeError::Truncated));
        };
        let Ok(sender) = std::str::from_utf8(sender) else {
            return (None, Err(EnvelopeError::Sender));
        };
        let envelope = if version == VERSION {
            decode_payload(rest)
        } else {
            Err(EnvelopeError::Version { found: version })
        };
        (Some(sender.to_owned()), envelope)
    }
}

fn split_sender(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<2>()?;
    let length = usize::from(u16::from_le_bytes(*length));
    if length > SENDER_BYTES_MAX { None } else { rest.split_at_checked(length) }
}

fn decode_payload(bytes: &[u8]) -> Result<Envelope, EnvelopeError> {
    match bytes.split_first() {
        None => Err(EnvelopeError::Truncated),
        Some((&MESSAGE, body)) => Ok(Envelope::Message(body.to_vec())),
        Some((&CREDIT, credited)) => match credited.try_into() {
            Ok(credited) => Ok(Envelope::Credit(u64::from_le_bytes(credited))),
            Err(_) => Err(EnvelopeError::Truncated),
        },
        Some((&kind, _)) => Err(EnvelopeError::Kind(kind)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn envelopes_round_trip() {
        for envelope in [
            Envelope::Message(vec![]),
            Envelope::Message(vec![7; 100_000]),
            Envelope::Credit(0),
            Envelope::Credit(u64::MAX),
        ] {
            let (sender, decoded) = Envelope::decode(&envelope.encode("node1#17"));
            assert_eq!((sender.as_deref(), decoded), (Some("node1#17"), Ok(envelope)));
        }
    }

    #[test]
    fn version_1_encoding_is_stable() {
        let bytes = Envelope::Message(vec![9, 8]).encode("a#1");
        assert_eq!(bytes, [1, 3, 0, b'a', b'#', b'1', 0, 9, 8]);
        let bytes = Envelope::Credit(258).encode("b");
        assert_eq!(bytes, [1, 1, 0, b'b', 1, 2, 1, 0, 0, 0, 0, 0, 0]);
    }

    #[test]
    fn truncated_or_mutated_bytes_never_panic() {
        let whole = Envelope::Credit(5).encode("node1#17");
        for end in 0..whole.len() {
            let (_, cut) = Envelope::decode(&whole[..end]);
            assert_eq!(cut, Err(EnvelopeError::Truncated), "cut at {end}");
        }
        for index in 0..whole.len() {
            for value in 0..=u8::MAX {
                let mut bytes = whole.clone();
                bytes[index] = value;
                let _ = Envelope::decode(&bytes);
            }
        }
    }

    #[test]
    fn another_version_still_names_its_sender() {
        let mut bytes = Envelope::Message(vec![1]).encode("node1#17");
        bytes[0] = 2;
        let (sender, result) = Envelope::decode(&bytes);
        assert_eq!(sender.as_deref(), Some("node1#17"));
        assert_eq!(result, Err(EnvelopeError::Version { found: 2 }));
    }
}
