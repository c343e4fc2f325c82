//! Labels: those of a node, and `resources.labels`, which selects nodes by them.

use super::field::Field;
use super::section::Section;
use super::sink::DiagnosticSink;
use super::tree::{NodeValue, Table};
use wallaby_core::resources::{Labels, Selector};

const CHARS_MAX: usize = 63;
const LABELS_MAX: usize = 32;

fn is_valid(text: &str) -> bool {
    let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_./ ".contains(it);
    text.len() <= CHARS_MAX && text.chars().all(is_allowed) && text.contains(char::is_alphanumeric)
}

/// Each label with each of its values, from a table or from a list of `name=value`.
fn pairs(field: &Field<'_>, example: &str, report: &mut DiagnosticSink) -> Vec<(String, String)> {
    let expected = format!("labels, such as {example}");
    let mut pairs = Vec::new();
    let mut add = |field: &Field<'_>, pair: Option<(&str, &str)>, report: &mut DiagnosticSink| {
        match pair {
        Some((name, value)) if is_valid(name) && is_valid(value) => {
            pairs.push((name.trim().to_owned(), value.trim().to_owned()));
        }
        _ => field.reject(
            format!("expected {expected}; a name or value is a text of 1 to {CHARS_MAX} letters, digits, spaces and -_./"),
            report,
        ),
    }
    };
    let text = |field: &Field<'_>| match &field.node.content {
        NodeValue::Text(text) => Some(text.clone()),
        _ => None,
    };
    if let NodeValue::Table(table) = &field.node.content {
        for (name, node) in table {
            let label = Field { key: format!("{}.{name}", field.key), node };
            if label.items().next().is_none() {
                add(&label, None, report);
            }
            label.items().for_each(|it| {
                add(&it, text(&it).as_deref().map(|it| (name.as_str(), it)), report)
            });
        }
    } else {
        field.items().for_each(|it| {
            add(&it, text(&it).as_deref().and_then(|it| it.split_once('=')), report)
        });
    }
    if pairs.len() > LABELS_MAX {
        field.reject_key(
            format!("has {} values, expected at most {LABELS_MAX}", pairs.len()),
            report,
        );
    }
    pairs
}

/// `resources.labels`, if it selects anything.
pub(super) fn selector(root: &Table, report: &mut DiagnosticSink) -> Option<Selector> {
    let field = Section::of(root, "resources", report).get("labels")?;
    let mut selector = Selector::default();
    for (name, value) in pairs(&field, r#"{ gpu = ["A100", "H100"], zone = "a" }"#, report) {
        selector.0.entry(name).or_default().push(value);
    }
    Some(selector).filter(|it| !it.0.is_empty())
}

/// `node.labels`.
pub(crate) fn of_node(field: &Field<'_>, report: &mut DiagnosticSink) -> Labels {
    let pairs = pairs(field, r#"{ zone = "a" }, or zone=a in a flag"#, report);
    let labels: Labels = pairs.iter().cloned().collect();
    if labels.len() < pairs.len() {
        field.reject("expected one value for each label", report);
    }
    labels
}
