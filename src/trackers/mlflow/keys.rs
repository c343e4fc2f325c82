//! Maps names of metrics, parameters and files to keys that MLflow accepts, one key for each name.

use std::collections::{BTreeMap, BTreeSet};

/// MLflow's limit is 250; the rest is reserved for a disambiguating suffix.
const LENGTH_MAX: usize = 240;

#[derive(Default)]
pub(super) struct Keys {
    by_name: BTreeMap<String, String>,
    taken: BTreeSet<String>,
}

impl Keys {
    pub(super) fn of(&mut self, name: &str) -> String {
        self.unique(name, accepted)
    }

    /// The server rejects `#`, and decodes `%` more than once.
    pub(super) fn of_file(&mut self, name: &str) -> String {
        self.unique(name, |name| name.replace(['#', '%', '\\'], "_"))
    }

    fn unique(&mut self, name: &str, accepted: fn(&str) -> String) -> String {
        if let Some(key) = self.by_name.get(name) {
            return key.clone();
        }
        let base = accepted(name);
        let numbered = (2..).map(|number| format!("{base}_{number}"));
        let mut keys = std::iter::once(base.clone()).chain(numbered);
        let key = keys.find(|key| self.taken.insert(key.clone())).unwrap_or_default();
        self.by_name.insert(name.to_owned(), key.clone());
        key
    }
}

/// Makes a name valid as a key, which is also a relative path on the server.
fn accepted(name: &str) -> String {
    let name = name.replace('@', "_at_");
    let letter = |it: char| if it.is_alphanumeric() || "-. :/".contains(it) { it } else { '_' };
    let name: String = name.chars().map(letter).take(LENGTH_MAX).collect();
    let is_path =
        !name.starts_with("..") && name.split('/').all(|it| !matches!(it, "" | "." | ".."));
    if is_path { name } else { format!("_{}", name.replace('/', "_")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_names_keep_different_keys() {
        let mut keys = Keys::default();
        let names = ["val/loss", "recall@10", "f[1]", "f(1)", "f[1]", "../up", "a//b", ""];
        let expected =
            ["val/loss", "recall_at_10", "f_1_", "f_1__2", "f_1_", "_.._up", "_a__b", "_"];
        assert_eq!(names.map(|name| keys.of(name)), expected);
    }
}
