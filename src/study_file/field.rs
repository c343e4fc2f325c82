//! Typed access to one key of the file. A value of the wrong type is reported, and the caller
//! continues with `None`.

use super::node::{Content, Node};
use super::report::Report;
use super::synonyms;
use crate::format::nearest;
use std::fmt::Display;
use std::ops::RangeInclusive;

/// The longest value shown in a message, in characters.
const SHOWN: usize = 60;

/// The accepted strings of an enum-valued key, with their values.
pub(crate) type Words<T> = [(&'static str, T)];

/// A value under its dotted key.
#[derive(Clone)]
pub(crate) struct Field<'a> {
    pub(crate) key: String,
    pub(crate) node: &'a Node,
}

impl<'a> Field<'a> {
    /// Wraps an element of this list or table, so that its errors use this key.
    pub(crate) fn item(&self, node: &'a Node) -> Field<'a> {
        Field { key: self.key.clone(), node }
    }

    /// The elements of a list. Any other value counts as a list of one.
    pub(crate) fn items(&self) -> impl Iterator<Item = Field<'a>> {
        let items = match &self.node.content {
            Content::List(items) => items.as_slice(),
            _ => std::slice::from_ref(self.node),
        };
        items.iter().map(|item| self.item(item))
    }

    /// Reports an error that shows the key and its value.
    pub(crate) fn wrong(&self, problem: impl Into<String>, report: &mut Report) {
        self.wrong_with_hint(problem, None, report);
    }

    /// Like [`Field::wrong`], with a "did you mean" suggestion.
    pub(crate) fn wrong_with_hint(
        &self,
        problem: impl Into<String>,
        hint: Option<String>,
        report: &mut Report,
    ) {
        report.add(self.node.origin, &self.key, Some(self.shown()), problem, hint);
    }

    /// Reports an error that shows the key without its value.
    pub(crate) fn remark(&self, problem: impl Into<String>, report: &mut Report) {
        report.add(self.node.origin, &self.key, None, problem, None);
    }

    fn shown(&self) -> String {
        let text = self.node.content.to_string();
        match text.char_indices().nth(SHOWN) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text,
        }
    }

    /// A non-empty string. `expected` describes it in the error.
    pub(crate) fn text(&self, expected: &str, report: &mut Report) -> Option<&'a str> {
        match &self.node.content {
            Content::Text(text) if !text.is_empty() => Some(text),
            _ => {
                self.wrong(format!("expected {expected}"), report);
                None
            }
        }
    }

    pub(crate) fn flag(&self, report: &mut Report) -> Option<bool> {
        match self.node.content {
            Content::Bool(flag) => Some(flag),
            _ => {
                self.wrong("expected true or false", report);
                None
            }
        }
    }

    /// A finite number.
    pub(crate) fn number(&self, report: &mut Report) -> Option<f64> {
        let number = match self.node.content {
            Content::Int(number) => Some(number as f64),
            Content::Float(number) => Some(number).filter(|number| number.is_finite()),
            _ => None,
        };
        if number.is_none() {
            self.wrong("expected a number", report);
        }
        number
    }

    /// An integer within `range`.
    pub(crate) fn whole<T>(&self, range: RangeInclusive<T>, report: &mut Report) -> Option<T>
    where
        T: TryFrom<i128> + PartialOrd + Display,
    {
        let number = match self.node.content {
            Content::Int(number) => T::try_from(number).ok(),
            _ => None,
        };
        let fitting = number.filter(|number| range.contains(number));
        if fitting.is_none() {
            let low = range.start();
            let high = range.end();
            self.wrong(format!("expected an integer from {low} to {high}"), report);
        }
        fitting
    }

    /// The value whose name in `words` matches. An error suggests a synonym or the nearest name.
    pub(crate) fn word<T: Clone>(&self, words: &Words<T>, report: &mut Report) -> Option<T> {
        let names = words.iter().map(|(name, _)| *name);
        let given = match &self.node.content {
            Content::Text(text) => text.as_str(),
            _ => "",
        };
        if let Some((_, meaning)) = words.iter().find(|(name, _)| *name == given) {
            return Some(meaning.clone());
        }
        let usual = synonyms::ours(given, names.clone()).filter(|it| !it.contains('.'));
        let hint = usual.or_else(|| nearest(given, names.clone())).map(|word| format!("{word:?}"));
        let names: Vec<&str> = names.collect();
        self.wrong_with_hint(format!("expected one of {}", names.join(", ")), hint, report);
        None
    }
}

/// The name of `meaning` in the table.
pub(crate) fn word_for<T: PartialEq>(words: &Words<T>, meaning: &T) -> &'static str {
    let found = words.iter().find(|(_, other)| other == meaning);
    found.map(|(name, _)| *name).expect("every value has a name in its table")
}
