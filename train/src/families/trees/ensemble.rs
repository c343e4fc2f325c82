//! The checkpoint of `trees`: one `hessboost` model for each unit, each fitted to the margins of those
//! before it. A unit appends its segment, and need not decode the others.
//!
//! Format 2 is the magic, the number of segments (u32, little-endian), and for each its length (u32), a
//! digest and the model. A digest covers the previous digest and the model, so it names the whole
//! prefix. Format 1 is the magic, a digest and one model.

use crate::checkpoint::CheckpointError;
use hessboost::model::{BoostedModel, ModelFormat};

const MAGIC_1: &[u8] = b"wallaby trees 1\n";
const MAGIC_2: &[u8] = b"wallaby trees 2\n";

/// A digest that identifies a segment together with all earlier ones.
pub(super) type Prefix = [u8; 32];

/// The trees of one unit.
#[derive(Debug, Clone, Copy)]
pub(super) struct Segment<'a> {
    pub(super) prefix: Prefix,
    model: &'a [u8],
}

impl<'a> Segment<'a> {
    /// The segment of an encoded model that follows `before`.
    pub(super) fn after(before: &[Self], model: &'a [u8]) -> Self {
        let previous = before.last().map_or(&[][..], |segment| &segment.prefix);
        Self {
            prefix: blake3::Hasher::new().update(previous).update(model).finalize().into(),
            model,
        }
    }

    pub(super) fn decode(&self) -> Result<BoostedModel, CheckpointError> {
        BoostedModel::decode(self.model, ModelFormat::Binary)
            .map_err(|error| CheckpointError::Unreadable(error.to_string()))
    }
}

/// Whether a checkpoint belongs to this family.
pub(super) fn is_ensemble(state: &[u8]) -> bool {
    state.starts_with(MAGIC_1) || state.starts_with(MAGIC_2)
}

/// The verified segments of a checkpoint; at least one.
pub(super) fn read(state: &[u8]) -> Result<Vec<Segment<'_>>, CheckpointError> {
    split(state).ok_or(CheckpointError::Corrupt)
}

fn split(state: &[u8]) -> Option<Vec<Segment<'_>>> {
    if let Some(rest) = state.strip_prefix(MAGIC_1) {
        let (digest, model) = rest.split_first_chunk::<32>()?;
        let segment = Segment::after(&[], model);
        return (segment.prefix == *digest).then(|| vec![segment]);
    }
    let (count, mut rest) = state.strip_prefix(MAGIC_2)?.split_first_chunk()?;
    let mut segments = Vec::new();
    for _ in 0..u32::from_le_bytes(*count) {
        let (length, after) = rest.split_first_chunk()?;
        let (digest, after) = after.split_first_chunk::<32>()?;
        let (model, after) = after.split_at_checked(u32::from_le_bytes(*length) as usize)?;
        let segment = Segment::after(&segments, model);
        if segment.prefix != *digest {
            return None;
        }
        segments.push(segment);
        rest = after;
    }
    (rest.is_empty() && !segments.is_empty()).then_some(segments)
}

/// Encodes these segments as a checkpoint.
pub(super) fn write(segments: &[Segment<'_>]) -> Result<Vec<u8>, CheckpointError> {
    let count = |count: usize| {
        let too_large =
            |_| CheckpointError::Unwritable("over 4 GiB of trees in one epoch".to_owned());
        u32::try_from(count).map(u32::to_le_bytes).map_err(too_large)
    };
    let size: usize =
        segments.iter().map(|segment| 4 + segment.prefix.len() + segment.model.len()).sum();
    let mut state = Vec::with_capacity(MAGIC_2.len() + 4 + size);
    state.extend(MAGIC_2.iter().chain(&count(segments.len())?));
    for Segment { prefix, model } in segments {
        state.extend(count(model.len())?.iter().chain(prefix));
        state.extend_from_slice(model);
    }
    Ok(state)
}
