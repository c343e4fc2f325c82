//! Parses TOML into the tree that is validated. Checks syntax only.

use super::line_index::LineIndex;
use super::syntax;
use super::tree::{NodeValue, Origin, Table, TreeNode};
use std::ops::Range;
use toml::Spanned;
use toml::de::{DeInteger, DeString, DeTable, DeValue};

/// Parses a document, or returns the position and message of its first syntax error.
pub(crate) fn parse(text: &str) -> Result<TreeNode, (Origin, String)> {
    let lines = LineIndex::of(text);
    let document = DeTable::parse(text).map_err(|error| {
        let span = error.span().unwrap_or(text.len()..text.len());
        (lines.origin(span.start), error_message(text, &lines, span, error.message()))
    })?;
    let content = table(document.get_ref(), &|offset| lines.origin(offset));
    Ok(TreeNode { origin: Origin::File, content })
}

pub(super) fn is_toml(text: &str) -> bool {
    DeTable::parse(text).is_ok()
}

fn error_message(text: &str, lines: &LineIndex, span: Range<usize>, message: &str) -> String {
    if message == "duplicate key" {
        return duplicate_key_message(text, lines, span);
    }
    let expected = match text.trim_start().starts_with('{') {
        true => "TOML; this is JSON, which needs a file name that ends in .json",
        false => "TOML, as in `key = value`",
    };
    syntax::error_message(text, span.start, message, expected)
}

/// The message for the duplicate key at `span`, with its first line if the preceding text shows it.
fn duplicate_key_message(text: &str, lines: &LineIndex, span: Range<usize>) -> String {
    let key = text.get(span.clone()).unwrap_or_default().trim_matches(['"', '\'']);
    let before = text.get(..span.start).and_then(|before| before.rfind('\n'));
    let before = before.and_then(|end| DeTable::parse(&text[..=end]).ok());
    let first = before.and_then(|before| last_offset(before.get_ref(), key));
    let first =
        first.map_or_else(String::new, |offset| format!(", first at {}", lines.origin(offset)));
    format!("key {key:?} is given twice{first}; expected it once")
}

/// The byte offset of the last key called `name`, at any depth.
fn last_offset(table: &DeTable<'_>, name: &str) -> Option<usize> {
    let offset_in = |(key, value): (&Spanned<_>, &Spanned<DeValue<'_>>)| {
        let key: &Spanned<DeString<'_>> = key;
        let here = (key.get_ref().as_ref() == name).then(|| key.span().start);
        match value.get_ref() {
            DeValue::Table(below) => here.max(last_offset(below, name)),
            _ => here,
        }
    };
    table.iter().filter_map(offset_in).max()
}

/// Parses a command-line value as TOML, falling back to a plain string.
pub(crate) fn parse_override(text: &str) -> TreeNode {
    let value = DeValue::parse(text).ok().map(Spanned::into_inner);
    let content = match value {
        // `2024-01-01` is more likely to be a name than a date here.
        None | Some(DeValue::Datetime(_)) => NodeValue::Text(text.to_owned()),
        Some(value) => content(&value, &|_| Origin::Override),
    };
    TreeNode { origin: Origin::Override, content }
}

fn table(entries: &DeTable<'_>, origin: &dyn Fn(usize) -> Origin) -> NodeValue {
    let entry = |key: &str, value: &Spanned<DeValue<'_>>| (key.to_owned(), node(value, origin));
    let entries = entries.iter().map(|(key, value)| entry(key.get_ref().as_ref(), value));
    NodeValue::Table(entries.collect::<Table>())
}

fn node(value: &Spanned<DeValue<'_>>, origin: &dyn Fn(usize) -> Origin) -> TreeNode {
    TreeNode { origin: origin(value.span().start), content: content(value.get_ref(), origin) }
}

fn content(value: &DeValue<'_>, origin: &dyn Fn(usize) -> Origin) -> NodeValue {
    match value {
        DeValue::String(text) => NodeValue::Text(text.to_string()),
        DeValue::Integer(number) => integer(number),
        DeValue::Float(number) => NodeValue::Float(number.as_str().parse().unwrap_or(f64::NAN)),
        DeValue::Boolean(flag) => NodeValue::Bool(*flag),
        DeValue::Datetime(date) => NodeValue::Other(date.to_string()),
        DeValue::Array(items) => {
            NodeValue::List(items.iter().map(|item| node(item, origin)).collect())
        }
        DeValue::Table(entries) => table(entries, origin),
    }
}

/// Saturates at the bounds of `i128`, which no key accepts either.
fn integer(number: &DeInteger<'_>) -> NodeValue {
    let saturated = if number.as_str().starts_with('-') { i128::MIN } else { i128::MAX };
    NodeValue::Int(i128::from_str_radix(number.as_str(), number.radix()).unwrap_or(saturated))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(node: &TreeNode, path: &[&str]) -> (Origin, String) {
        match (path, &node.content) {
            ([], content) => (node.origin, content.to_string()),
            ([first, rest @ ..], NodeValue::Table(table)) => at(&table[*first], rest),
            (_, other) => panic!("{other} is no table"),
        }
    }

    #[test]
    fn every_value_knows_its_line() {
        let tree = parse("[a]\nb = 1_000\n\n[c.d]\ne = [\n 0x10,\n 'x']\nf.g = 1e-3\n").unwrap();
        assert_eq!(at(&tree, &["a", "b"]), (Origin::Line(2, 8), "1000".into()));
        assert_eq!(at(&tree, &["c", "d", "e"]), (Origin::Line(5, 25), "[16, \"x\"]".into()));
        assert_eq!(at(&tree, &["c", "d", "f", "g"]), (Origin::Line(8, 46), "0.001".into()));
        assert_eq!(at(&tree, &["a"]).0, Origin::Line(1, 0));
        assert_eq!(at(&tree, &["c"]).0.to_string(), "line 4");
    }

    #[test]
    fn syntax_error_shows_its_line_and_what_was_expected() {
        let error_of = |text| parse(text).unwrap_err();
        let (origin, message) = error_of("a = 1\nname == \"p\"\n");
        assert_eq!(origin.to_string(), "line 2");
        assert!(message.starts_with("`name == \"p\"`: "), "{message}");
        assert!(message.ends_with("; expected TOML, as in `key = value`"), "{message}");
        let (_, message) = error_of("{ \"study\": {} }");
        assert!(message.ends_with("which needs a file name that ends in .json"), "{message}");
    }

    #[test]
    fn duplicate_key_error_names_the_first_occurrence() {
        let error_of = |text| parse(text).unwrap_err();
        let expected = |key: &str, line| {
            (format!("line {line}"), format!("key \"{key}\" is given twice, first at line "))
        };
        for (text, key, first, second) in [
            ("[b]\ne = 1\n[c]\ne = 1\nf = 2\ne = 3\n", "e", 4, 6),
            ("[b]\n\n[c]\n[b]\n", "b", 1, 4),
            ("[b]\n\"e\" = 1\ne = 2\n", "e", 2, 3),
        ] {
            let (origin, prefix) = expected(key, second);
            let (found, message) = error_of(text);
            assert_eq!(
                (found.to_string(), message),
                (origin, format!("{prefix}{first}; expected it once")),
                "{text}"
            );
        }
        let inline = error_of("a = { low = 1, low = 2 }\n").1;
        assert_eq!(inline, "key \"low\" is given twice; expected it once");
    }

    #[test]
    fn an_override_is_a_value_or_else_a_text() {
        let shown = |text| parse_override(text).content.to_string();
        assert_eq!(shown("[64, 32]"), "[64, 32]");
        assert_eq!(shown("1e-3"), "0.001");
        assert_eq!(shown("asha"), "\"asha\"");
        assert_eq!(shown("2024-01-01"), "\"2024-01-01\"");
        assert_eq!(shown("[64"), "\"[64\"");
        assert_eq!(shown(""), "\"\"");
    }

    #[test]
    fn overflowing_numbers_saturate() {
        let huge = "9".repeat(60);
        assert_eq!(parse_override(&huge).content, NodeValue::Int(i128::MAX));
        assert_eq!(parse_override("1e999").content, NodeValue::Float(f64::INFINITY));
    }
}
