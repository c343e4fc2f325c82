//! A study file as a tree of values with source positions. TOML, JSON and overrides all become this
//! tree, so that one validator serves them all. Knows nothing about the keys.

use serde_json::{Value as Json, json};
use std::collections::BTreeMap;
use std::fmt;

/// Where a value was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Origin {
    /// No position, as for a missing key.
    File,
    /// A one-based line number, and a byte offset in the file.
    Line(u32, usize),
    /// A `--set` override.
    Override,
    /// The command-line flag for this key.
    Flag(&'static str),
    /// The environment variable for this section and key.
    Variable(&'static str, &'static str),
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Origin::File => f.write_str("the file"),
            Origin::Line(line, _) => write!(f, "line {line}"),
            Origin::Override => f.write_str("--set"),
            Origin::Flag(key) => write!(f, "--{}", key.replace('_', "-")),
            Origin::Variable(section, key) => {
                write!(f, "WALLABY_{}_{}", section.to_uppercase(), key.to_uppercase())
            }
        }
    }
}

/// A value and its origin.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct TreeNode {
    pub(crate) origin: Origin,
    pub(crate) content: NodeValue,
}

/// Keys in alphabetical order.
pub(crate) type Table = BTreeMap<String, TreeNode>;

/// A TOML or JSON value.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum NodeValue {
    Bool(bool),
    /// Wide enough for both `i64` and `u64`.
    Int(i128),
    Float(f64),
    Text(String),
    /// A TOML date or a JSON `null`, as written.
    Other(String),
    List(Vec<TreeNode>),
    Table(Table),
}

impl fmt::Display for NodeValue {
    /// As in a TOML file, on one line.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            NodeValue::Bool(flag) => write!(f, "{flag}"),
            NodeValue::Int(number) => write!(f, "{number}"),
            NodeValue::Float(number) => write!(f, "{number:?}"),
            NodeValue::Text(text) => write!(f, "{text:?}"),
            NodeValue::Other(text) => f.write_str(text),
            NodeValue::List(items) => {
                let items: Vec<String> =
                    items.iter().map(|item| item.content.to_string()).collect();
                write!(f, "[{}]", items.join(", "))
            }
            NodeValue::Table(table) if table.is_empty() => f.write_str("{}"),
            NodeValue::Table(table) => {
                let entry = |(key, node): (&String, &TreeNode)| format!("{key} = {}", node.content);
                let entries: Vec<String> = table.iter().map(entry).collect();
                write!(f, "{{ {} }}", entries.join(", "))
            }
        }
    }
}

/// Converts a value to JSON without interpreting it.
pub(crate) fn to_json(content: &NodeValue) -> Json {
    match content {
        NodeValue::Bool(flag) => json!(flag),
        NodeValue::Int(number) => i64::try_from(*number).map_or(Json::Null, Into::into),
        NodeValue::Float(number) => json!(number),
        NodeValue::Text(text) | NodeValue::Other(text) => json!(text),
        NodeValue::List(items) => items.iter().map(|item| to_json(&item.content)).collect(),
        NodeValue::Table(table) => {
            let entry = |(key, node): (&String, &TreeNode)| (key.clone(), to_json(&node.content));
            Json::Object(table.iter().map(entry).collect())
        }
    }
}
