//! Collects the errors found while validating a file.

use super::diagnostic::{Diagnostic, Diagnostics};
use super::field::Field;
use super::section::Sections;
use super::tree::Origin;

/// The errors found so far.
pub(crate) struct DiagnosticSink {
    file: String,
    /// The valid sections and keys, for hints about misplaced keys.
    pub(crate) sections: Sections,
    diagnostics: Vec<Diagnostic>,
}

impl DiagnosticSink {
    pub(crate) fn new(file: &str, sections: Sections) -> Self {
        Self { file: file.to_owned(), sections, diagnostics: Vec::new() }
    }

    /// Adds an error about `key`.
    pub(crate) fn add(
        &mut self,
        origin: Origin,
        key: &str,
        value: Option<String>,
        problem: impl Into<String>,
        hint: Option<String>,
    ) {
        let file = self.file.clone();
        let key = key.to_owned();
        let problem = problem.into();
        self.diagnostics.push(Diagnostic {
            file,
            origin,
            key,
            value,
            problem,
            hint,
            is_about_key: false,
            excerpt: None,
        });
    }

    /// Adds a diagnostic about the name of a field, rather than its value.
    pub(super) fn add_about_key(
        &mut self,
        field: &Field<'_>,
        problem: String,
        hint: Option<String>,
    ) {
        field.reject_with_hint(problem, hint, self);
        self.diagnostics.last_mut().expect("one was just added").is_about_key = true;
    }

    /// Returns `checked` if there were no errors.
    pub(crate) fn finish<T>(self, checked: T) -> Result<T, Diagnostics> {
        if self.diagnostics.is_empty() { Ok(checked) } else { Err(self.into_diagnostics()) }
    }

    /// The errors in line order.
    pub(crate) fn into_diagnostics(mut self) -> Diagnostics {
        let line = |diagnostic: &Diagnostic| {
            diagnostic.line().map_or(diagnostic.origin, |line| Origin::Line(line, 0))
        };
        self.diagnostics.sort_by(|a, b| (line(a), &a.key).cmp(&(line(b), &b.key)));
        Diagnostics(self.diagnostics)
    }
}
