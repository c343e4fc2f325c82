//! Node settings that apply to every node of a development cluster. They are written into each
//! `node.toml`, so that a node keeps them when another shell restarts it.

use crate::cluster::config::{ConfigFlags, ConfigOverrides, NodeConfig};
use crate::error::Error;
use std::collections::BTreeMap;
use std::path::Path;
use toml::{Table, Value};
use wallaby_util::atomic_file::{self, Access};

/// The other keys differ between nodes, or have a flag of their own.
const SHARED_KEYS: [&str; 8] =
    ["data_roots", "python", "user", "env", "cache", "device", "cpus", "memory"];

/// Values by key of `[node]`, as a flag or variable spells them.
#[derive(Debug, Default)]
pub(crate) struct SharedSettings {
    values: BTreeMap<&'static str, String>,
    /// The `WALLABY_NODE_` variables that are not used.
    pub(crate) ignored: Vec<String>,
}

impl SharedSettings {
    /// `assignments` are `KEY=VALUE`, and win over variables.
    ///
    /// # Errors
    /// An assignment names no shared key.
    pub(crate) fn new(
        assignments: &[String],
        variables: impl Iterator<Item = (String, String)>,
    ) -> Result<Self, Error> {
        let shared = |key: &str| SHARED_KEYS.into_iter().find(|it| it.eq_ignore_ascii_case(key));
        let mut settings = Self::default();
        for (name, value) in variables.filter(|(_, value)| !value.is_empty()) {
            match name.strip_prefix("WALLABY_NODE_").map(shared) {
                Some(Some(key)) => drop(settings.values.insert(key, value)),
                Some(None) => settings.ignored.push(name),
                None => {}
            }
        }
        for assignment in assignments {
            let parsed = assignment.trim_start_matches("node.").split_once('=');
            let Some((key, value)) = parsed.and_then(|(key, value)| Some((shared(key)?, value)))
            else {
                return Err(Error::Usage(format!(
                    "--set {assignment}: expected KEY=VALUE with one of {}",
                    SHARED_KEYS.join(", ")
                )));
            };
            settings.values.insert(key, value.to_owned());
        }
        Ok(settings)
    }

    /// Writes the settings into a node's file, and returns whether that changed it.
    ///
    /// # Errors
    /// A value is invalid, in which case the file stays as it is.
    pub(super) fn apply_to(&self, file: &Path) -> Result<bool, Error> {
        if self.values.is_empty() {
            return Ok(false);
        }
        let spelled = |name: &str| {
            let key = name.strip_prefix("WALLABY_NODE_")?.to_ascii_lowercase();
            self.values.get(key.as_str()).cloned()
        };
        NodeConfig::read(Some(file), &ConfigOverrides::new(&ConfigFlags::default(), spelled))?;
        let text = std::fs::read_to_string(file).map_err(|source| Error::file(file, source))?;
        let before: Table = text.parse().map_err(|error| Error::Usage(format!("{error}")))?;
        let mut after = before.clone();
        if let Some(node) = after.get_mut("node").and_then(Value::as_table_mut) {
            node.extend(
                self.values.iter().map(|(key, text)| ((*key).to_owned(), typed(key, text))),
            );
        }
        if after != before {
            atomic_file::write(file, after.to_string().as_bytes(), Access::Umask)
                .map_err(|source| Error::file(file, source))?;
        }
        Ok(after != before)
    }
}

/// Paths become absolute, since the file is in another folder than the shell.
fn typed(key: &str, text: &str) -> Value {
    let text_or_path = |text: &str| {
        let is_path = match key {
            "data_roots" => !text.contains("://"),
            "python" => text.contains('/'),
            _ => key == "cache",
        };
        let absolute = std::path::absolute(text).ok().filter(|_| is_path);
        Value::String(absolute.map_or(text.to_owned(), |path| path.to_string_lossy().into_owned()))
    };
    match (key, text.trim().parse()) {
        ("data_roots" | "env", _) => {
            text.split(',').map(|it| text_or_path(it.trim())).collect::<Vec<_>>().into()
        }
        ("cpus" | "user" | "memory", Ok(number)) => Value::Integer(number),
        _ => text_or_path(text),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::dev::{DevClusterSpec, DevFolder};

    #[test]
    fn flags_and_variables_reach_the_file_and_others_are_named() {
        let root = tempfile::tempdir().unwrap();
        let plan = DevClusterSpec { nodes: 1, voters: None, slots: 1, replicas: 1 };
        let folder = DevFolder::open_or_create(root.path(), plan, true).unwrap();
        let variables = [("DATA_ROOTS", "s3://sets"), ("CPUS", "1"), ("LISTEN", "a:1")]
            .map(|(key, value)| (format!("WALLABY_NODE_{key}"), value.to_owned()));
        let settings = SharedSettings::new(&["cpus=2".to_owned()], variables.into_iter()).unwrap();
        assert_eq!(settings.ignored, ["WALLABY_NODE_LISTEN"]);
        folder.configure(&settings).unwrap();
        let file = root.path().join("node1/node.toml");
        let text = std::fs::read_to_string(&file).unwrap();
        assert!(
            text.contains("data_roots = [\"s3://sets\"]") && text.contains("cpus = 2"),
            "{text}"
        );
        NodeConfig::read(Some(&file), &ConfigOverrides::none()).unwrap();

        let set = |text: &str| SharedSettings::new(&[text.to_owned()], std::iter::empty());
        assert!(set("name=a").is_err());
        assert!(folder.configure(&set("cpus=many").unwrap()).is_err());
        assert_eq!(std::fs::read_to_string(&file).unwrap(), text);
    }
}
