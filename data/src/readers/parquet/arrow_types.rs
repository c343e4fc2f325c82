//! Durations and categories. Parquet stores them as bare values; pandas and polars record their types
//! only in the `ARROW:schema` metadata, a FlatBuffer (Arrow's `Message.fbs` and `Schema.fbs`).

use base64::prelude::{BASE64_STANDARD, Engine};
use parquet::file::metadata::FileMetaData;
use std::collections::{HashMap, HashSet};

const MESSAGE_HEADER: usize = 2;
const SCHEMA_FIELDS: usize = 1;
const FIELD_NAME: usize = 0;
const FIELD_TYPE_TAG: usize = 2;
const FIELD_TYPE: usize = 3;
const FIELD_DICTIONARY: usize = 4;
const DURATION_TAG: u8 = 18;
const DURATION_UNIT: usize = 0;

/// The types of top-level columns.
#[derive(Default)]
pub(crate) struct ArrowTypes {
    /// With their ticks per second.
    pub(crate) durations: HashMap<String, i64>,
    pub(crate) categories: HashSet<String>,
}

/// `None` without a readable schema.
pub(crate) fn read(metadata: &FileMetaData) -> Option<ArrowTypes> {
    let entry = metadata.key_value_metadata()?.iter().find(|entry| entry.key == "ARROW:schema")?;
    let bytes = BASE64_STANDARD.decode(entry.value.as_ref()?).ok()?;
    let buffer = Buffer(bytes.strip_prefix(&[0xff; 4]).unwrap_or(&bytes).get(4..)?);
    let fields = buffer.child(buffer.child(buffer.follow(0)?, MESSAGE_HEADER)?, SCHEMA_FIELDS)?;
    let mut types = ArrowTypes::default();
    for number in 1..=buffer.length(fields)? {
        let field = buffer.follow(fields + 4 * number)?;
        let name = || {
            let name = buffer.child(field, FIELD_NAME)?;
            Some(
                String::from_utf8_lossy(buffer.0.get(name + 4..)?.get(..buffer.length(name)?)?)
                    .into(),
            )
        };
        if buffer.slot(field, FIELD_DICTIONARY).is_some() {
            types.categories.insert(name()?);
        }
        if buffer.read(buffer.slot(field, FIELD_TYPE_TAG)?)? == [DURATION_TAG] {
            // The default, milliseconds, is not stored.
            let [unit] = buffer
                .slot(buffer.child(field, FIELD_TYPE)?, DURATION_UNIT)
                .map_or(Some([1]), |at| buffer.read(at))?;
            types.durations.insert(name()?, 1000i64.checked_pow(unit.into())?);
        }
    }
    Some(types)
}

struct Buffer<'a>(&'a [u8]);

impl Buffer<'_> {
    fn read<const N: usize>(&self, at: usize) -> Option<[u8; N]> {
        self.0.get(at..)?.first_chunk().copied()
    }

    fn length(&self, at: usize) -> Option<usize> {
        Some(u32::from_le_bytes(self.read(at)?) as usize)
    }

    fn follow(&self, at: usize) -> Option<usize> {
        at.checked_add(self.length(at)?)
    }

    /// Where a field of a table is, if it is stored.
    fn slot(&self, table: usize, field: usize) -> Option<usize> {
        let vtable = table.checked_add_signed(-(i32::from_le_bytes(self.read(table)?) as isize))?;
        let entry = |at: usize| Some(usize::from(u16::from_le_bytes(self.read(vtable + at)?)));
        let at = 4 + 2 * field;
        (at < entry(0)?)
            .then(|| entry(at))?
            .filter(|offset| *offset > 0)
            .map(|offset| table + offset)
    }

    fn child(&self, table: usize, field: usize) -> Option<usize> {
        self.follow(self.slot(table, field)?)
    }
}
