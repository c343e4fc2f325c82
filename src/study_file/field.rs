//! Typed access to one key of the file. A value of the wrong type is reported, and the caller
//! continues with `None`.

use super::sink::DiagnosticSink;
use super::synonyms;
use super::tree::{NodeValue, Origin, TreeNode};
use crate::format::nearest;
use std::fmt::Display;
use std::ops::RangeInclusive;
use wallaby_mirror::Location;

/// The longest value shown in a message, in characters.
const SHOWN_CHARS_MAX: usize = 60;

/// The accepted strings of an enum-valued key, with their values.
pub(crate) type EnumNames<T> = [(&'static str, T)];

/// A value under its dotted key.
#[derive(Clone)]
pub(crate) struct Field<'a> {
    pub(crate) key: String,
    pub(crate) node: &'a TreeNode,
}

impl<'a> Field<'a> {
    /// Wraps an element of this list or table, so that its errors use this key.
    pub(crate) fn item(&self, node: &'a TreeNode) -> Field<'a> {
        Field { key: self.key.clone(), node }
    }

    /// The elements of a list. Any other value counts as a list of one.
    pub(crate) fn items(&self) -> impl Iterator<Item = Field<'a>> {
        let items = match &self.node.content {
            NodeValue::List(items) => items.as_slice(),
            _ => std::slice::from_ref(self.node),
        };
        items.iter().map(|item| self.item(item))
    }

    /// Reports an error that shows the key and its value.
    pub(crate) fn reject(&self, problem: impl Into<String>, report: &mut DiagnosticSink) {
        self.reject_with_hint(problem, None, report);
    }

    /// Like [`Field::reject`], with a "did you mean" suggestion.
    pub(crate) fn reject_with_hint(
        &self,
        problem: impl Into<String>,
        hint: Option<String>,
        report: &mut DiagnosticSink,
    ) {
        report.add(self.node.origin, &self.key, Some(self.display_value()), problem, hint);
    }

    /// Reports an error that shows the key without its value.
    pub(crate) fn reject_key(&self, problem: impl Into<String>, report: &mut DiagnosticSink) {
        report.add(self.node.origin, &self.key, None, problem, None);
    }

    fn display_value(&self) -> String {
        let text = self.node.content.to_string();
        match text.char_indices().nth(SHOWN_CHARS_MAX) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text,
        }
    }

    /// A non-empty string. `expected` describes it in the error.
    pub(crate) fn text(&self, expected: &str, report: &mut DiagnosticSink) -> Option<&'a str> {
        match &self.node.content {
            NodeValue::Text(text) if !text.is_empty() => Some(text),
            _ => {
                self.reject(format!("expected {expected}"), report);
                None
            }
        }
    }

    /// A bucket or a folder. A path in the file starts at `folder`.
    pub(crate) fn mirror(
        &self,
        folder: &std::path::Path,
        report: &mut DiagnosticSink,
    ) -> Option<Location> {
        let is_from_file = matches!(self.node.origin, Origin::Line(..) | Origin::File);
        let base = if is_from_file { folder } else { "".as_ref() };
        let location = Location::parse(
            self.text(Location::EXPECTED.trim_start_matches("expected "), report)?,
            base,
        );
        if location.is_none() {
            self.reject(Location::EXPECTED, report);
        }
        location
    }

    /// A path on this machine.
    pub(crate) fn local_path(
        &self,
        expected: &str,
        report: &mut DiagnosticSink,
    ) -> Option<&'a str> {
        let text = self.text(expected, report)?;
        if let Err(problem) = wallaby_util::local_path::check(text.as_ref()) {
            self.reject(problem, report);
            return None;
        }
        Some(text)
    }

    pub(crate) fn boolean(&self, report: &mut DiagnosticSink) -> Option<bool> {
        match self.node.content {
            NodeValue::Bool(flag) => Some(flag),
            _ => {
                self.reject("expected true or false", report);
                None
            }
        }
    }

    /// A finite number.
    pub(crate) fn number(&self, report: &mut DiagnosticSink) -> Option<f64> {
        let number = match self.node.content {
            NodeValue::Int(number) => Some(number as f64),
            NodeValue::Float(number) => Some(number).filter(|number| number.is_finite()),
            _ => None,
        };
        if number.is_none() {
            self.reject("expected a number", report);
        }
        number
    }

    /// An integer within `range`.
    pub(crate) fn integer<T>(
        &self,
        range: RangeInclusive<T>,
        report: &mut DiagnosticSink,
    ) -> Option<T>
    where
        T: TryFrom<i128> + PartialOrd + Display,
    {
        let number = match self.node.content {
            NodeValue::Int(number) => T::try_from(number).ok(),
            _ => None,
        };
        let in_range = number.filter(|number| range.contains(number));
        if in_range.is_none() {
            let low = range.start();
            let high = range.end();
            self.reject(format!("expected an integer from {low} to {high}"), report);
        }
        in_range
    }

    /// The value whose name in `variants` matches. An error suggests a synonym or the nearest name.
    pub(crate) fn enum_value<T: Clone>(
        &self,
        variants: &EnumNames<T>,
        report: &mut DiagnosticSink,
    ) -> Option<T> {
        let names = variants.iter().map(|(name, _)| *name);
        let given = match &self.node.content {
            NodeValue::Text(text) => text.as_str(),
            _ => "",
        };
        if let Some((_, value)) = variants.iter().find(|(name, _)| *name == given) {
            return Some(value.clone());
        }
        let synonym = synonyms::lookup(given, names.clone()).filter(|name| !name.contains('.'));
        let hint =
            synonym.or_else(|| nearest(given, names.clone())).map(|name| format!("{name:?}"));
        let names: Vec<&str> = names.collect();
        self.reject_with_hint(format!("expected one of {}", names.join(", ")), hint, report);
        None
    }
}

/// The name of `value` in the table.
pub(crate) fn enum_name<T: PartialEq>(variants: &EnumNames<T>, value: &T) -> &'static str {
    let found = variants.iter().find(|(_, other)| other == value);
    found.map(|(name, _)| *name).expect("every value has a name in its table")
}
