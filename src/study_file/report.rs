//! Collects the errors found while validating a file.

use super::field::Field;
use super::mistake::{Mistake, Mistakes};
use super::node::Origin;
use super::section::Sections;

/// The errors found so far.
pub(crate) struct Report {
    file: String,
    /// The valid sections and keys, for hints about misplaced keys.
    pub(crate) sections: Sections,
    mistakes: Vec<Mistake>,
}

impl Report {
    pub(crate) fn new(file: &str, sections: Sections) -> Self {
        Self { file: file.to_owned(), sections, mistakes: Vec::new() }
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
        self.mistakes.push(Mistake {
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

    /// Adds a mistake about the name of a field, rather than its value.
    pub(super) fn add_about_key(
        &mut self,
        field: &Field<'_>,
        problem: String,
        hint: Option<String>,
    ) {
        field.wrong_with_hint(problem, hint, self);
        self.mistakes.last_mut().expect("one was just added").is_about_key = true;
    }

    /// Returns `checked` if there were no errors.
    pub(crate) fn finish<T>(self, checked: T) -> Result<T, Mistakes> {
        if self.mistakes.is_empty() { Ok(checked) } else { Err(self.into_mistakes()) }
    }

    /// The errors in line order.
    pub(crate) fn into_mistakes(mut self) -> Mistakes {
        let line = |it: &Mistake| it.line().map_or(it.origin, |line| Origin::Line(line, 0));
        self.mistakes.sort_by(|a, b| (line(a), &a.key).cmp(&(line(b), &b.key)));
        Mistakes(self.mistakes)
    }
}
