//! Parses memory sizes: `800MB`, `1.5GiB`, or a number of bytes.

use super::field::Field;
use super::sink::DiagnosticSink;
use super::tree::NodeValue;
use wallaby_core::memory::MEMORY_MIN;

const UNITS: [(&str, u64); 9] = [
    ("B", 1),
    ("kB", 1_000),
    ("KiB", 1 << 10),
    ("MB", 1_000_000),
    ("GB", 1_000_000_000),
    ("TB", 1_000_000_000_000),
    ("MiB", 1 << 20),
    ("GiB", 1 << 30),
    ("TiB", 1 << 40),
];

/// The size in bytes, which must be at least a node's minimum.
pub(crate) fn memory_bytes(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<u64> {
    let bytes = match &field.node.content {
        NodeValue::Int(number) => u64::try_from(*number).ok(),
        NodeValue::Text(text) => parse_size(text),
        _ => None,
    };
    let enough = bytes.filter(|bytes| *bytes >= MEMORY_MIN);
    if enough.is_none() {
        field.reject("expected an amount of memory of at least \"64MiB\", such as \"4GB\"", report);
    }
    enough
}

pub(super) fn parse_size(text: &str) -> Option<u64> {
    let text = text.trim();
    let (number, unit) = text.split_at(text.find(|c: char| c.is_ascii_alphabetic())?);
    let (_, bytes) = UNITS.iter().find(|(name, _)| *name == unit)?;
    let number = number.trim_end();
    if !number.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
        return None;
    }
    let bytes = number.parse::<f64>().ok()? * *bytes as f64;
    (bytes < u64::MAX as f64).then_some(bytes as u64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_have_a_number_and_a_unit() {
        let cases = [
            ("800MB", Some(800_000_000)),
            ("1.5 GiB", Some(3 << 29)),
            (" 2TB", Some(2_000_000_000_000)),
        ];
        for (text, bytes) in cases {
            assert_eq!(parse_size(text), bytes, "{text}");
        }
        for text in ["", "GB", "5", "5gb", "-1GB", "1e9GB", "1GB2", "1..5GB", "99999999999TB"] {
            assert_eq!(parse_size(text), None, "{text}");
        }
    }
}
