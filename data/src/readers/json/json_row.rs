//! Parses one JSON object as a row: a string for each key. A list of numbers is joined with
//! commas; other lists and objects are noted and skipped.

use crate::readers::list_length::ListLength;
use serde::Deserializer;
use serde::de::{DeserializeSeed, Error, IgnoredAny, MapAccess, SeqAccess, Visitor};
use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt::{self, Write};

/// The keys of all objects so far, in order of first appearance.
#[derive(Debug, Clone, Default)]
pub(crate) struct JsonKeys {
    indices: HashMap<String, usize>,
    /// Each key and, if it has nested values, their description.
    pub(crate) all: Vec<(String, Option<&'static str>)>,
    /// For each key, the length of its lists; `None` once it has had any other value than numbers.
    pub(crate) list_lengths: Vec<Option<ListLength>>,
}

/// What a JSON value is.
#[derive(Clone, Copy, PartialEq)]
enum Shape {
    Null,
    Number,
    OtherScalar,
    Numbers(usize),
    /// Any other list or object, with its description.
    Nested(&'static str),
}

/// The cells of a row, by key index. Empty ones are missing.
pub(crate) type Row = Vec<String>;

impl JsonKeys {
    /// Reads the object in `bytes`. Unknown keys are added.
    pub(crate) fn read(&mut self, bytes: &[u8], row: &mut Row) -> Result<(), serde_json::Error> {
        let bytes = bytes.trim_ascii_end();
        row.iter_mut().for_each(String::clear);
        let read = |keys: &mut Self, bytes: &[u8], row: &mut Row| {
            serde_json::Deserializer::from_slice(bytes).deserialize_map(RowVisitor { keys, row })
        };
        let Err(error) = read(self, bytes, row) else { return Ok(()) };
        let Cow::Owned(bytes) = replace_non_finite(bytes) else { return Err(error) };
        row.iter_mut().for_each(String::clear);
        read(self, &bytes, row)
    }

    fn index_of(&mut self, key: &str) -> usize {
        if let Some(index) = self.indices.get(key) {
            return *index;
        }
        self.indices.insert(key.to_owned(), self.all.len());
        self.all.push((key.to_owned(), None));
        self.list_lengths.push(Some(ListLength::Unknown));
        self.all.len() - 1
    }
}

/// Python writes `NaN` and `Infinity`, which are not JSON. The first becomes null, the second a
/// string.
fn replace_non_finite(bytes: &[u8]) -> Cow<'_, [u8]> {
    const WORDS: [(&[u8], &[u8]); 3] =
        [(b"NaN", b"null"), (b"-Infinity", b"\"-inf\""), (b"Infinity", b"\"inf\"")];
    let mut written = Vec::new();
    let mut rest = bytes;
    let mut in_text = false;
    let mut escaped = false;
    let mut any = false;
    while let [byte, after @ ..] = rest {
        let word = WORDS.iter().find(|(word, _)| !in_text && rest.starts_with(word));
        if let Some((word, instead)) = word {
            written.extend_from_slice(instead);
            rest = &rest[word.len()..];
            any = true;
            continue;
        }
        in_text ^= *byte == b'"' && !escaped;
        escaped = *byte == b'\\' && !escaped;
        written.push(*byte);
        rest = after;
    }
    if any { Cow::Owned(written) } else { Cow::Borrowed(bytes) }
}

struct RowVisitor<'a> {
    keys: &'a mut JsonKeys,
    row: &'a mut Row,
}

impl<'de> Visitor<'de> for RowVisitor<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while let Some(index) = map.next_key_seed(KeyVisitor(self.keys))? {
            if self.row.len() <= index {
                self.row.resize(index + 1, String::new());
            }
            self.row[index].clear();
            let shape =
                map.next_value_seed(CellVisitor { text: &mut self.row[index], is_element: false })?;
            match (shape, &mut self.keys.list_lengths[index]) {
                (Shape::Null, _) => {}
                (Shape::Numbers(count), Some(length)) => length.add(count),
                (_, length) => *length = None,
            }
            let nested = match shape {
                Shape::Numbers(_) => Some("a list"),
                Shape::Nested(description) => Some(description),
                _ => None,
            };
            let nesting = &mut self.keys.all[index].1;
            *nesting = nesting.or(nested);
        }
        Ok(())
    }
}

/// Resolves a key to its index.
struct KeyVisitor<'a>(&'a mut JsonKeys);

impl<'de> DeserializeSeed<'de> for KeyVisitor<'_> {
    type Value = usize;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<usize, D::Error> {
        deserializer.deserialize_str(self)
    }
}

impl Visitor<'_> for KeyVisitor<'_> {
    type Value = usize;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a key")
    }

    fn visit_str<E: Error>(self, key: &str) -> Result<usize, E> {
        Ok(self.0.index_of(key))
    }
}

/// Appends a value to `text`.
struct CellVisitor<'a> {
    text: &'a mut String,
    /// Lists inside lists are skipped, which bounds the recursion.
    is_element: bool,
}

impl CellVisitor<'_> {
    fn write<E: Error>(self, value: impl fmt::Display, shape: Shape) -> Result<Shape, E> {
        write!(self.text, "{value}").map_err(E::custom)?;
        Ok(shape)
    }
}

impl<'de> DeserializeSeed<'de> for CellVisitor<'_> {
    type Value = Shape;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Self::Value, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for CellVisitor<'_> {
    type Value = Shape;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(Shape::Null)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Self::Value, E> {
        self.write(value, Shape::OtherScalar)
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Self::Value, E> {
        self.write(value, Shape::Number)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Self::Value, E> {
        self.write(value, Shape::Number)
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Self::Value, E> {
        self.write(value, Shape::Number)
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Self::Value, E> {
        self.text.push_str(value);
        Ok(Shape::OtherScalar)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        if !self.is_element {
            for count in 0.. {
                match list.next_element_seed(CellVisitor { text: self.text, is_element: true })? {
                    Some(Shape::Number | Shape::Null) => self.text.push(','),
                    Some(_) => break,
                    None => return Ok(Shape::Numbers(count)),
                }
            }
        }
        while list.next_element::<IgnoredAny>()?.is_some() {}
        Ok(Shape::Nested("a list"))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        while map.next_entry::<IgnoredAny, IgnoredAny>()?.is_some() {}
        Ok(Shape::Nested("an object"))
    }
}
