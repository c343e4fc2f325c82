//! Transcodes format 2 (postcard) to CBOR, guided by a frozen [`Layout`]. A position in format 2 is the
//! same index in later formats, so today's types can gain fields freely.

use super::layouts::VALUE;
use minicbor::{Encode, Encoder};
use serde::Deserialize;
use std::convert::Infallible;

/// Bounds the recursion on untrusted input; above the limit that `Value` itself enforces.
const DEPTH_MAX: u8 = 16;

/// The structure of a postcard value.
#[derive(Debug)]
pub enum Layout {
    Bool,
    Uint,
    Int,
    Float,
    Text,
    Digest,
    /// A hyperparameter value, the only recursive type.
    Value,
    Optional(&'static Layout),
    List(&'static Layout),
    Map(&'static Layout, &'static Layout),
    Struct(&'static [Layout]),
    /// The fields of each variant.
    Enum(&'static [&'static [Layout]]),
}

type Result<T = ()> = std::result::Result<T, Box<dyn std::error::Error>>;

pub(crate) fn to_cbor(layout: &Layout, input: &[u8]) -> Result<Vec<u8>> {
    let output = Encoder::new(Buffer(Vec::with_capacity(input.len() * 3 / 2)));
    let mut transcoder = Transcoder { input, output };
    transcoder.value(layout, 0)?;
    match transcoder.input.len() {
        0 => Ok(transcoder.output.into_writer().0),
        rest => Err(format!("{rest} trailing bytes").into()),
    }
}

struct Transcoder<'a> {
    input: &'a [u8],
    output: Encoder<Buffer>,
}

/// Unlike minicbor's own writer for `Vec<u8>` this one is inlined, which matters for writes of one byte.
struct Buffer(Vec<u8>);

impl minicbor::encode::Write for Buffer {
    type Error = Infallible;

    #[inline]
    fn write_all(&mut self, bytes: &[u8]) -> std::result::Result<(), Infallible> {
        self.0.extend_from_slice(bytes);
        Ok(())
    }
}

impl<'a> Transcoder<'a> {
    fn take<T: Deserialize<'a>>(&mut self) -> Result<T> {
        let (value, rest) = postcard::take_from_bytes(self.input)?;
        self.input = rest;
        Ok(value)
    }

    fn copy<T: Deserialize<'a> + Encode<()>>(&mut self) -> Result {
        let value: T = self.take()?;
        Ok(self.output.encode(value)?.ok()?)
    }

    fn value(&mut self, layout: &Layout, depth: u8) -> Result {
        // The common case: both formats write an integer below 24 as that byte.
        if let (Layout::Uint, [small @ 0..24, rest @ ..]) = (layout, self.input) {
            self.output.writer_mut().0.push(*small);
            self.input = rest;
            return Ok(());
        }
        match layout {
            Layout::Bool => self.copy::<bool>(),
            Layout::Uint => self.copy::<u64>(),
            Layout::Int => self.copy::<i64>(),
            Layout::Float => self.copy::<f64>(),
            Layout::Text => self.copy::<&str>(),
            Layout::Digest => {
                let (digest, rest) = self.input.split_at_checked(32).ok_or("truncated digest")?;
                self.input = rest;
                Ok(self.output.bytes(digest)?.ok()?)
            }
            Layout::Value if depth == DEPTH_MAX => Err("lists are nested too deeply".into()),
            Layout::Value => self.value(&VALUE, depth + 1),
            Layout::Optional(inner) => match self.take()? {
                true => self.value(inner, depth),
                false => Ok(self.output.null()?.ok()?),
            },
            Layout::List(item) => {
                let length = self.take()?;
                self.output.array(length)?;
                (0..length).try_for_each(|_| self.value(item, depth))
            }
            Layout::Map(key, item) => {
                let length = self.take()?;
                self.output.map(length)?;
                (0..length)
                    .flat_map(|_| [key, item])
                    .try_for_each(|layout| self.value(layout, depth))
            }
            Layout::Struct(fields) => {
                self.output.array(fields.len() as u64)?;
                fields.iter().try_for_each(|field| self.value(field, depth))
            }
            Layout::Enum(variants) => {
                let index: u32 = self.take()?;
                let fields = variants.get(index as usize).ok_or("unknown variant")?;
                self.output.array(2)?.u32(index)?.array(fields.len() as u64)?;
                fields.iter().try_for_each(|field| self.value(field, depth))
            }
        }
    }
}
