//! The scalars of a TensorBoard event file: protobuf `Event` messages in TFRecord frames.

use super::rows::{Record, Rows};
use std::io::{BufReader, Read, Seek};

/// Larger events are images or graphs.
const EVENT_BYTES_MAX: u64 = 1 << 20;

/// Reads up to the first frame that is not yet complete.
///
/// Lightning logs placeholders for metrics before it trains, right before the hyperparameters. Such
/// scalars count only in a file that has no other row.
pub(super) fn read(
    mut source: BufReader<impl Read + Seek>,
    rows: &mut Rows,
    is_final: bool,
) -> Result<(), String> {
    rows.merges_steps = true;
    // The scalars of step 0, while nothing else has come.
    let mut leading = Some(Vec::new());
    let mut placeholders = Vec::new();
    let mut head = [0; 12];
    while source.read_exact(&mut head).is_ok() {
        let length = u64::from_le_bytes(checked(&head)?.try_into().unwrap_or_default());
        if length > EVENT_BYTES_MAX {
            source
                .seek_relative(length.min(1 << 40) as i64 + 4)
                .map_err(|error| error.to_string())?;
            continue;
        }
        let mut frame = vec![0; length as usize + 4];
        if source.read_exact(&mut frame).is_err() {
            break;
        }
        let event = checked(&frame)?;
        let values = || field(event, 5).flat_map(|summary| field(summary, 1));
        if values().any(|value| field(value, 1).any(|tag| tag.starts_with(b"_hparams_/"))) {
            placeholders.extend(leading.iter_mut().flat_map(std::mem::take));
        }
        let mut record = Record::default();
        record.numbers.extend(values().filter_map(scalar));
        if record.numbers.is_empty() {
            continue;
        }
        let step = field(event, 2).next().and_then(|mut bytes| varint(&mut bytes)).unwrap_or(0);
        record.numbers.insert("step".to_owned(), step as i64 as f64);
        match leading.as_mut().filter(|_| step == 0) {
            Some(leading) => leading.push(record),
            None => leading
                .take()
                .into_iter()
                .flatten()
                .chain([record])
                .try_for_each(|it| rows.add(it))?,
        }
    }
    let objective = rows.objective().to_owned();
    let is_real =
        |record: &Record| ![Some(&-1.0), Some(&0.0)].contains(&record.numbers.get(&objective));
    // The hyperparameters may not be written yet.
    leading
        .into_iter()
        .flatten()
        .filter(|it| is_final || is_real(it))
        .try_for_each(|it| rows.add(it))?;
    let are_results = is_final && rows.complete.is_empty();
    placeholders.into_iter().filter(|it| are_results && is_real(it)).try_for_each(|it| rows.add(it))
}

/// The bytes before their masked CRC-32C.
fn checked(frame: &[u8]) -> Result<&[u8], String> {
    let (bytes, checksum) = frame.split_at(frame.len() - 4);
    let expected = crc32c::crc32c(bytes).rotate_right(15).wrapping_add(0xa282_ead8);
    if checksum == expected.to_le_bytes() {
        Ok(bytes)
    } else {
        Err("an event has a wrong checksum".to_owned())
    }
}

/// The tag of a `Summary.Value`, with its `simple_value` or its tensor of one float.
fn scalar(value: &[u8]) -> Option<(String, f64)> {
    let tag = str::from_utf8(field(value, 1).next()?).ok()?;
    let (dtype, bytes) = match field(value, 8).next() {
        Some(tensor) => {
            (field(tensor, 1).next()?, (4..=6).find_map(|number| field(tensor, number).next())?)
        }
        None => (&[1][..], field(value, 2).next()?),
    };
    let number = match dtype {
        [1] => f32::from_le_bytes(bytes.try_into().ok()?).into(),
        [2] => f64::from_le_bytes(bytes.try_into().ok()?),
        _ => return None,
    };
    Some((tag.to_owned(), number))
}

/// The encoded values of one field of a message.
fn field(mut rest: &[u8], number: u64) -> impl Iterator<Item = &[u8]> {
    let all = std::iter::from_fn(move || {
        let key = varint(&mut rest)?;
        let length = match key & 7 {
            0 => rest.iter().position(|byte| *byte < 0x80)? + 1,
            1 => 8,
            2 => usize::try_from(varint(&mut rest)?).ok()?,
            5 => 4,
            _ => return None,
        };
        Some((key >> 3, rest.split_off(..length)?))
    });
    all.filter_map(move |(found, bytes)| (found == number).then_some(bytes))
}

fn varint(rest: &mut &[u8]) -> Option<u64> {
    let bytes = rest.split_off(..=rest.iter().take(10).position(|byte| *byte < 0x80)?)?;
    Some(bytes.iter().rev().fold(0, |value, byte| value << 7 | u64::from(byte & 0x7f)))
}
