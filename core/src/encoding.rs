//! The binary encoding of records, node messages, requests and order files.
//!
//! The encoding is CBOR (`minicbor`). Every field and variant has a permanent index, `#[n(…)]`. Readers
//! skip unknown fields and read absent ones as `None`, so an added optional field needs no
//! migration. Any other change needs a new format: see `docs/compatibility.md`. Do not use
//! `#[cbor(flat)]`: its unit variants cannot gain fields.
//!
//! Only a value that needs [`FORMAT`] carries that number. All others stay readable for the nodes and
//! clients of the previous release. [`crate::stored`] converts what earlier releases have written.

use crate::cluster::{ClusterRecord, Message, StudyId};
use crate::engine::{Event, UnitAttempt};
use crate::record::{Creation, DecodeError, JournalEntry, Record};
use crate::stored::format2::{self, Layout};
use crate::stored::layouts;
use crate::unit::Metrics;
use crate::value::Config;
use minicbor::encode::{self, Write};
use minicbor::{Decode, Decoder, Encode, Encoder};

/// The newest format.
pub const FORMAT: u16 = 12;

/// The newest format that the previous release reads.
const PREVIOUS_FORMAT: u16 = 11;

/// How an encoded value announces its format.
#[derive(Debug, Clone, Copy)]
pub enum Prefix {
    /// The format number, as two little-endian bytes.
    Record,
    /// One byte: the format number plus one.
    Message,
    /// Nothing in format 2; later, the CBOR magic number, then as [`Prefix::Record`].
    Magic,
}

/// The self-described CBOR tag (RFC 8949, section 3.4.6). No valid value of format 2 starts with it.
const MAGIC: [u8; 3] = [0xd9, 0xd9, 0xf7];

impl Prefix {
    fn write(self, format: u16) -> Vec<u8> {
        let number = format.to_le_bytes();
        let mut bytes = Vec::with_capacity(128);
        match self {
            Self::Record => bytes.extend(number),
            Self::Message => bytes.push(format as u8 + 1),
            Self::Magic => bytes.extend(MAGIC.iter().chain(&number)),
        }
        bytes
    }

    fn split(self, bytes: &[u8]) -> Option<(u16, &[u8])> {
        match self {
            Self::Record => {
                let (number, body) = bytes.split_first_chunk()?;
                Some((u16::from_le_bytes(*number), body))
            }
            Self::Message => {
                let (number, body) = bytes.split_first()?;
                Some((number.saturating_sub(1).into(), body))
            }
            Self::Magic => match bytes.strip_prefix(&MAGIC) {
                Some(rest) => Self::Record.split(rest),
                None => Some((2, bytes)),
            },
        }
    }
}

/// A type that is stored or sent on its own.
pub trait Versioned: Encode<()> + for<'a> Decode<'a, ()> {
    /// How it announces its format.
    const PREFIX: Prefix = Prefix::Magic;
    /// Its layout in format 2, if that stored it.
    const FORMAT_2: Option<&'static Layout> = None;

    /// Whether only readers of [`FORMAT`] understand it.
    fn needs_newest_format(&self) -> bool {
        false
    }
}

impl Versioned for JournalEntry {
    const PREFIX: Prefix = Prefix::Record;
    const FORMAT_2: Option<&'static Layout> = Some(&layouts::ENTRY);

    fn needs_newest_format(&self) -> bool {
        matches!(self.record, Record::StudyUpgraded | Record::TrialRestarted { .. })
    }
}

impl Versioned for ClusterRecord {
    const PREFIX: Prefix = Prefix::Record;
    const FORMAT_2: Option<&'static Layout> = Some(&layouts::CLUSTER_RECORD);

    fn needs_newest_format(&self) -> bool {
        matches!(self, Self::Study { entry, .. } if entry.needs_newest_format())
    }
}

impl Versioned for Message {
    const PREFIX: Prefix = Prefix::Message;
}

impl Versioned for Creation {}
impl Versioned for Config {}

impl Versioned for Event {
    const FORMAT_2: Option<&'static Layout> = Some(&layouts::EVENT);
}

impl Versioned for (StudyId, UnitAttempt) {
    const FORMAT_2: Option<&'static Layout> = Some(&layouts::UNIT_NOTE);
}

/// The bytes of `value`, behind the number of its format.
pub fn encode<T: Versioned>(value: &T) -> Vec<u8> {
    let format = if value.needs_newest_format() { FORMAT } else { PREVIOUS_FORMAT };
    let mut bytes = T::PREFIX.write(format);
    minicbor::encode(value, &mut bytes).expect("writing to memory cannot fail");
    bytes
}

/// Decodes what [`encode()`] wrote, in any format.
///
/// # Errors
/// A newer format, or malformed bytes. Never panics.
pub fn decode<T: Versioned>(bytes: &[u8]) -> Result<T, DecodeError> {
    let (found, body) = T::PREFIX.split(bytes).ok_or_else(|| malformed("too short"))?;
    match (found, T::FORMAT_2) {
        (2, Some(layout)) => from_cbor(&format2::to_cbor(layout, body).map_err(malformed)?),
        (..=2, _) => Err(malformed(format!("format {found}"))),
        (3..=FORMAT, _) => from_cbor(body),
        _ => Err(DecodeError::Newer { found }),
    }
}

fn from_cbor<T: Versioned>(body: &[u8]) -> Result<T, DecodeError> {
    let mut decoder = Decoder::new(body);
    let value = decoder.decode().map_err(malformed)?;
    match body.len() - decoder.position() {
        0 => Ok(value),
        rest => Err(malformed(format!("{rest} trailing bytes"))),
    }
}

fn malformed(reason: impl ToString) -> DecodeError {
    DecodeError::Malformed(reason.to_string())
}

/// Writes each metric in single precision where that is exact, as it is for row counts.
pub(crate) fn compact_metrics<C, W: Write>(
    metrics: &Metrics,
    encoder: &mut Encoder<W>,
    _: &mut C,
) -> Result<(), encode::Error<W::Error>> {
    encoder.map(metrics.len() as u64)?;
    for (name, &value) in metrics {
        let single = value as f32;
        match f64::from(single) == value {
            true => encoder.str(name)?.f32(single)?,
            false => encoder.str(name)?.f64(value)?,
        };
    }
    Ok(())
}

#[cfg(test)]
#[path = "encoding_tests.rs"]
mod tests;
