//! Decodes values with bounded depth. Lists may contain lists, and without a bound a few megabytes
//! from a peer could overflow the stack.

use super::Value;
use minicbor::{Decoder, decode};

/// The maximum nesting depth of lists.
pub const DEPTH_MAX: u8 = 8;

impl<C> minicbor::Decode<'_, C> for Value {
    fn decode(decoder: &mut Decoder<'_>, _: &mut C) -> Result<Self, decode::Error> {
        decode_within(decoder, DEPTH_MAX)
    }
}

fn decode_within(decoder: &mut Decoder<'_>, depth: u8) -> Result<Value, decode::Error> {
    match (decoder.array()?, decoder.u32()?, decoder.array()?) {
        (Some(2), 0, Some(1)) => decoder.bool().map(Value::Bool),
        (Some(2), 1, Some(1)) => decoder.i64().map(Value::Int),
        (Some(2), 2, Some(1)) => decoder.f64().map(Value::Float),
        (Some(2), 3, Some(1)) => decoder.decode().map(Value::Text),
        (Some(2), 5, Some(0)) => Ok(Value::Null),
        (Some(2), 4, Some(1)) if depth > 0 => {
            let length = decoder.array()?;
            let length = length.ok_or_else(|| decode::Error::message("list without a length"))?;
            let items = (0..length).map(|_| decode_within(decoder, depth - 1));
            items.collect::<Result<_, _>>().map(Value::List)
        }
        _ => Err(decode::Error::message(format!("expected a value of depth {DEPTH_MAX} at most"))),
    }
}
