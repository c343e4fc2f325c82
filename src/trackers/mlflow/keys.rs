//! Maps names of metrics, parameters and files to keys that MLflow accepts, one key for each name.

use std::collections::{BTreeMap, BTreeSet};

/// MLflow's limit is 250; the rest is reserved for a disambiguating suffix.
const LENGTH_MAX: usize = 240;

#[derive(Default)]
pub(super) struct KeyMap {
    by_name: BTreeMap<String, String>,
    taken: BTreeSet<String>,
}

impl KeyMap {
    pub(super) fn key_for(&mut self, name: &str) -> String {
        self.unique(name, sanitize)
    }

    /// The server rejects `#`, and decodes `%` more than once.
    pub(super) fn key_for_file(&mut self, name: &str) -> String {
        self.unique(name, |name| name.replace(['#', '%', '\\'], "_"))
    }

    fn unique(&mut self, name: &str, sanitize_name: fn(&str) -> String) -> String {
        if let Some(key) = self.by_name.get(name) {
            return key.clone();
        }
        let base = sanitize_name(name);
        let numbered = (2..).map(|number| format!("{base}_{number}"));
        let mut keys = std::iter::once(base.clone()).chain(numbered);
        let key = keys.find(|key| self.taken.insert(key.clone())).unwrap_or_default();
        self.by_name.insert(name.to_owned(), key.clone());
        key
    }
}

/// Makes a name valid as a key, which is also a relative path on the server.
fn sanitize(name: &str) -> String {
    let name = name.replace('@', "_at_");
    let replace_invalid =
        |c: char| if c.is_alphanumeric() || "-. :/".contains(c) { c } else { '_' };
    let name: String = name.chars().map(replace_invalid).take(LENGTH_MAX).collect();
    let is_path = !name.starts_with("..")
        && name.split('/').all(|component| !matches!(component, "" | "." | ".."));
    if is_path { name } else { format!("_{}", name.replace('/', "_")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn different_names_keep_different_keys() {
        let mut keys = KeyMap::default();
        let names = ["val/loss", "recall@10", "f[1]", "f(1)", "f[1]", "../up", "a//b", ""];
        let expected =
            ["val/loss", "recall_at_10", "f_1_", "f_1__2", "f_1_", "_.._up", "_a__b", "_"];
        assert_eq!(names.map(|name| keys.key_for(name)), expected);
    }
}
