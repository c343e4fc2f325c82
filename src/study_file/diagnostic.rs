//! Study file errors, and how they are displayed.

use super::excerpt::excerpt;
use super::tree::Origin;
use std::fmt;
use thiserror::Error;

/// One error in a study file: its position, the offending value, and what was expected.
///
/// Shown as `digits.toml:14: search.sampler = "randm": expected one of grid, random, sobol;
/// did you mean "random"?`, or with `--set` in place of file and line.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub struct Diagnostic {
    pub(super) file: String,
    pub(super) origin: Origin,
    pub(super) key: String,
    pub(super) value: Option<String>,
    pub(super) problem: String,
    pub(super) hint: Option<String>,
    /// The key itself is wrong, so the carets go under it instead of under the value.
    pub(super) is_about_key: bool,
    /// The source line, with carets.
    pub(super) excerpt: Option<String>,
}

impl Diagnostic {
    /// The one-based line number. `None` for an override or a missing key.
    pub fn line(&self) -> Option<u32> {
        match self.origin {
            Origin::Line(line, _) => Some(line),
            _ => None,
        }
    }

    /// The dotted key; empty for a syntax error.
    pub fn key(&self) -> &str {
        &self.key
    }
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.origin {
            Origin::File => write!(f, "{}: ", self.file)?,
            Origin::Line(line, _) => write!(f, "{}:{line}: ", self.file)?,
            Origin::Override => f.write_str("--set ")?,
            other => write!(f, "{other}: ")?,
        }
        match (&self.value, self.key.is_empty()) {
            (Some(value), _) => write!(f, "{} = {value}: ", self.key)?,
            (None, false) => write!(f, "{}: ", self.key)?,
            (None, true) => {}
        }
        f.write_str(&self.problem)?;
        if let Some(hint) = &self.hint {
            write!(f, "; did you mean {hint}?")?;
        }
        if let Some(excerpt) = &self.excerpt {
            write!(f, "\n{excerpt}")?;
        }
        Ok(())
    }
}

/// All errors of a study file, in line order. Never empty.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub struct Diagnostics(pub(super) Vec<Diagnostic>);

impl Diagnostics {
    /// Attaches each error's source line from `text`, the file that was parsed.
    pub(crate) fn with_source(mut self, text: &str) -> Self {
        for diagnostic in &mut self.0 {
            let Origin::Line(line, offset) = diagnostic.origin else { continue };
            let key = diagnostic.key.rsplit('.').next().filter(|_| diagnostic.is_about_key);
            diagnostic.excerpt = excerpt(text, line, offset, key);
        }
        self
    }

    /// The errors in line order, with those of overrides last.
    pub fn iter(&self) -> impl Iterator<Item = &Diagnostic> {
        self.0.iter()
    }
}

impl fmt::Display for Diagnostics {
    /// One per line, without a trailing newline.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (index, diagnostic) in self.0.iter().enumerate() {
            let line_break = if index == 0 { "" } else { "\n" };
            write!(f, "{line_break}{diagnostic}")?;
        }
        Ok(())
    }
}
