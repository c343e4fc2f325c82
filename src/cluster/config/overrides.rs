//! Flags and environment variables that override the configuration file. They are merged into its
//! tree with their origin, so that an error names the flag or variable. Both are named after the
//! key: `node.slots` is `--slots` and `WALLABY_NODE_SLOTS`.

use super::{IGNORED_KEY, SECTIONS};
use crate::study_file::tree::{NodeValue, Origin, Table, TreeNode};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use std::collections::BTreeMap;

/// The configuration flags given on the command line, by key.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConfigFlags(pub(super) BTreeMap<&'static str, String>);

/// Every key as (section, key, help text).
fn keys() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    SECTIONS
        .iter()
        .flat_map(|(section, keys)| keys.iter().map(move |(key, help)| (*section, *key, *help)))
}

impl Args for ConfigFlags {
    fn augment_args(command: Command) -> Command {
        let ignored = Arg::new(IGNORED_KEY).long(IGNORED_KEY.replace('_', "-")).hide(true);
        command.arg(ignored).args(keys().map(|(section, key, help)| {
            let flag = Origin::Flag(key).to_string();
            let variable = Origin::Variable(section, key);
            let arg = Arg::new(key).long(flag.trim_start_matches('-').to_owned());
            arg.value_name(key.to_uppercase()).help(format!("{help} [variable: {variable}]"))
        }))
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl FromArgMatches for ConfigFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let value_of = |(_, key, _)| Some((key, matches.get_one::<String>(key)?.clone()));
        Ok(Self(keys().filter_map(value_of).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}

/// The overriding values as (section, key, value), at most one per key.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConfigOverrides(Vec<(&'static str, &'static str, TreeNode)>);

impl ConfigOverrides {
    /// No overrides.
    pub(crate) fn none() -> Self {
        Self::default()
    }

    /// Merges flags with the variables that `variable` reads; flags win. An empty variable counts
    /// as unset, for environments that can pass variables on but not remove them.
    pub(crate) fn new(settings: &ConfigFlags, variable: impl Fn(&str) -> Option<String>) -> Self {
        let value = |(section, key, _)| {
            let flag = settings.0.get(key).map(|text| (Origin::Flag(key), text.clone()));
            let name = Origin::Variable(section, key);
            let variable = || variable(&name.to_string()).filter(|text| !text.is_empty());
            let (origin, text) = flag.or_else(|| variable().map(|text| (name, text)))?;
            Some((section, key, node(key, origin, &text)))
        };
        Self(keys().filter_map(value).collect())
    }

    /// These flags, over this process's environment.
    pub(crate) fn from_environment(settings: &ConfigFlags) -> Self {
        Self::new(settings, |name| std::env::var(name).ok())
    }

    pub(super) fn contains(&self, section: &str, key: &str) -> bool {
        self.0.iter().any(|(in_section, name, _)| *in_section == section && *name == key)
    }

    /// Writes the overrides into the file's tree.
    pub(super) fn overlay(&self, root: &mut Table) {
        for (section, key, node) in &self.0 {
            let empty =
                || TreeNode { origin: Origin::File, content: NodeValue::Table(Table::new()) };
            let table = root.entry((*section).to_owned()).or_insert_with(empty);
            // Validation reports a section that is not a table.
            if let NodeValue::Table(table) = &mut table.content {
                table.insert((*key).to_owned(), node.clone());
            }
        }
    }
}

/// Converts an override's text to the key's type. Invalid text is kept for validation to report.
fn node(key: &str, origin: Origin, text: &str) -> TreeNode {
    let part = |text: &str| TreeNode { origin, content: NodeValue::Text(text.trim().to_owned()) };
    let content = match (key, text.trim().parse()) {
        ("archive", _) if matches!(text.trim(), "true" | "false") => {
            NodeValue::Bool(text.trim() == "true")
        }
        ("cpus" | "replicas" | "slots" | "user" | "voters", Ok(number)) => NodeValue::Int(number),
        ("groups", _) => {
            NodeValue::List(text.split(',').map(|id| node("user", origin, id)).collect())
        }
        ("voters", _) if text.trim() == "auto" => return part(text),
        ("data_roots" | "env" | "labels" | "seeds" | "voters", _) => {
            NodeValue::List(text.split(',').map(part).collect())
        }
        _ => NodeValue::Text(text.to_owned()),
    };
    TreeNode { origin, content }
}
