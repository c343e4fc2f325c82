//! The binary encoding of records, node messages, requests and order files.
//!
//! Format 3 is CBOR (`minicbor`). Every field and variant has a permanent index, `#[n(…)]`. Readers
//! skip unknown fields and read absent ones as `None`, so an added optional field needs no
//! migration. Any other change needs a new format: see `docs/compatibility.md`. Do not use
//! `#[cbor(flat)]`: its unit variants cannot gain fields.
//!
//! [`Feature`] lists what each later format adds. Only the values that use such a feature carry its
//! number, so other studies stay readable for nodes and clients of format 3.

mod format2;
mod layouts;

use crate::cluster::{ClusterRecord, LeaderMessage, Message, StudyId};
use crate::compat::Feature;
use crate::engine::{Event, UnitAttempt};
use crate::record::{Creation, DecodeError, JournalEntry};
use crate::unit::Metrics;
use crate::value::Config;
use format2::Layout;
use minicbor::encode::{self, Write};
use minicbor::{Decode, Decoder, Encode, Encoder};

/// A format that this build reads and writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Format {
    /// Untagged postcard. Written only for peers that speak nothing newer.
    V2 = 2,
    /// Tagged CBOR.
    V3 = 3,
    /// Format 3 with revisions, and rollbacks to an old end of an epoch.
    V4 = 4,
    /// Format 4 with rollbacks to an old mid-epoch checkpoint.
    V5 = 5,
    /// Format 5 with more search settings, repeats, and the steering of single trials.
    V6 = 6,
    /// Format 6 with snapshots of a program between two epochs.
    V7 = 7,
    /// Format 7 with the decisions of a search that is made for many slots.
    V8 = 8,
    /// Format 8 with a shuffled order of partitions, complete model state, and functions that hop.
    V9 = 9,
    /// Format 9 with other arithmetic in the built-in networks.
    V10 = 10,
    /// Format 10 with programs' curves, the files of their failures, and trials of open length.
    V11 = 11,
}

impl Format {
    /// The newest format.
    pub const NEWEST: Self = Self::V11;

    /// The newest format that a reader of formats up to `number` understands.
    pub fn at_most(number: u16) -> Self {
        match number {
            ..=2 => Self::V2,
            3 => Self::V3,
            4 => Self::V4,
            5 => Self::V5,
            6 => Self::V6,
            7 => Self::V7,
            8 => Self::V8,
            9 => Self::V9,
            10 => Self::V10,
            _ => Self::V11,
        }
    }
}

/// How an encoded value announces its format.
#[derive(Debug, Clone, Copy)]
pub enum Prefix {
    /// The format number, as two little-endian bytes.
    Record,
    /// One byte: the format number plus one.
    Message,
    /// Nothing in format 2; from format 3 on, the CBOR magic number, then as [`Prefix::Record`].
    Magic,
}

/// The self-described CBOR tag (RFC 8949, section 3.4.6). In format 2 these bytes would start a
/// length or an index of about two million or more, which no valid value starts with.
const MAGIC: [u8; 3] = [0xd9, 0xd9, 0xf7];

impl Prefix {
    fn write(self, format: Format) -> Vec<u8> {
        let number = (format as u16).to_le_bytes();
        let mut bytes = Vec::with_capacity(128);
        match (self, format) {
            (Self::Record, _) => bytes.extend(number),
            (Self::Message, _) => bytes.push(format as u8 + 1),
            (Self::Magic, Format::V2) => {}
            (Self::Magic, _) => bytes.extend(MAGIC.iter().chain(&number)),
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
                None => Some((Format::V2 as u16, bytes)),
            },
        }
    }
}

/// A type that is stored or sent on its own.
pub trait Versioned: Encode<()> + for<'a> Decode<'a, ()> {
    /// How it announces its format.
    const PREFIX: Prefix;
    /// Its layout in format 2.
    #[doc(hidden)]
    const FORMAT_2: &'static Layout;

    /// The format that it needs, if format 3 cannot express it.
    #[doc(hidden)]
    fn required_format(&self) -> Option<Format> {
        None
    }
}

macro_rules! versioned {
    ($($type:ty: $prefix:ident, $layout:ident, $features:expr;)*) => {$(
        impl Versioned for $type {
            const PREFIX: Prefix = Prefix::$prefix;
            const FORMAT_2: &'static Layout = &layouts::$layout;

            fn required_format(&self) -> Option<Format> {
                let features: fn(&Self) -> Vec<Feature> = $features;
                features(self).into_iter().map(Feature::format).max().filter(|it| *it > Format::V3)
            }
        }
    )*};
}

versioned! {
    JournalEntry: Record, ENTRY, |entry| Feature::of_record(&entry.record);
    ClusterRecord: Record, CLUSTER_RECORD, |record| match record {
        ClusterRecord::Study { entry, .. } => Feature::of_record(&entry.record),
        _ => Vec::new(),
    };
    Message: Message, MESSAGE, |message| match message {
        Message::Order(_, LeaderMessage::Start { start, .. }) if start.revision.is_some() => {
            vec![Feature::Revisions]
        }
        _ => Vec::new(),
    };
    Creation: Magic, CREATION, Feature::of_creation;
    Config: Magic, CONFIG, |_| Vec::new();
    Event: Magic, EVENT, Feature::of_event;
    (StudyId, UnitAttempt): Magic, UNIT_NOTE, |_| Vec::new();
}

/// Encodes `value` for a reader of `format`. Optional fields that the format lacks are dropped. A
/// variant that it lacks is written in a format that has it, which that reader reports as newer.
pub fn encode<T: Versioned>(value: &T, format: Format) -> Vec<u8> {
    let required = value.required_format();
    let mut bytes = T::PREFIX.write(required.unwrap_or(Format::V3));
    let body = bytes.len();
    minicbor::encode(value, &mut bytes).expect("writing to memory cannot fail");
    if format > Format::V2 || required.is_some() {
        return bytes;
    }
    format2::from_cbor(T::FORMAT_2, &bytes[body..], T::PREFIX.write(format)).unwrap_or(bytes)
}

/// The format of an encoded `T`, and the bytes after its prefix.
///
/// # Errors
/// A newer format, or no valid prefix.
pub fn split<T: Versioned>(bytes: &[u8]) -> Result<(Format, &[u8]), DecodeError> {
    match T::PREFIX.split(bytes).ok_or_else(|| malformed("too short"))? {
        (found @ (0 | 1), _) => Err(malformed(format!("format {found}"))),
        (found, body) if found <= Format::NEWEST as u16 => Ok((Format::at_most(found), body)),
        (found, _) => Err(DecodeError::Newer { found }),
    }
}

/// Decodes what [`encode()`] wrote, in any format.
///
/// # Errors
/// A newer format, or malformed bytes. Never panics.
pub fn decode<T: Versioned>(bytes: &[u8]) -> Result<T, DecodeError> {
    match split::<T>(bytes)? {
        (Format::V2, body) => from_cbor(&format2::to_cbor(T::FORMAT_2, body).map_err(malformed)?),
        (_, body) => from_cbor(body),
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
