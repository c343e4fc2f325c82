//! What is given beside the file: flags and variables. Puts them into the tree that is checked,
//! with their origin, so that a mistake names the flag or the variable. Both are named after the
//! key: `node.slots` is `--slots` and `WALLABY_NODE_SLOTS`.

use super::SECTIONS;
use crate::study_file::node::{Content, Node, Origin, Table};
use clap::{Arg, ArgMatches, Args, Command, FromArgMatches};
use std::collections::BTreeMap;

/// The keys of a configuration as flags: what the command line says, by key.
#[derive(Debug, Clone, Default)]
pub(crate) struct Settings(pub(super) BTreeMap<&'static str, String>);

/// Each key after its section, with what it is for.
fn keys() -> impl Iterator<Item = (&'static str, &'static str, &'static str)> {
    SECTIONS
        .iter()
        .flat_map(|(section, keys)| keys.iter().map(move |(key, help)| (*section, *key, *help)))
}

impl Args for Settings {
    fn augment_args(command: Command) -> Command {
        command.args(keys().map(|(section, key, help)| {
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

impl FromArgMatches for Settings {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = |(_, key, _)| Some((key, matches.get_one::<String>(key)?.clone()));
        Ok(Self(keys().filter_map(given).collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.extend(Self::from_arg_matches(matches)?.0);
        Ok(())
    }
}

/// Values beside the file, each the strongest of its key.
#[derive(Debug, Clone, Default)]
pub(crate) struct Given(Vec<(&'static str, &'static str, Node)>);

impl Given {
    /// Nothing: the file alone counts.
    pub(crate) fn nothing() -> Self {
        Self::default()
    }

    /// Variables, read by `variable`, and flags, which are stronger. An empty variable is none:
    /// that is how it is taken away where variables are only handed on.
    pub(crate) fn of(settings: &Settings, variable: impl Fn(&str) -> Option<String>) -> Self {
        let value = |(section, key, _)| {
            let flag = settings.0.get(key).map(|text| (Origin::Flag(key), text.clone()));
            let name = Origin::Variable(section, key);
            let variable = || variable(&name.to_string()).filter(|text| !text.is_empty());
            let (origin, text) = flag.or_else(|| variable().map(|text| (name, text)))?;
            Some((section, key, node(key, origin, &text)))
        };
        Self(keys().filter_map(value).collect())
    }

    /// The variables of this process, and these flags.
    pub(crate) fn of_process(settings: &Settings) -> Self {
        Self::of(settings, |name| std::env::var(name).ok())
    }

    /// Whether a key is given.
    pub(super) fn names(&self, section: &str, key: &str) -> bool {
        self.0.iter().any(|(in_section, name, _)| *in_section == section && *name == key)
    }

    /// Over what the file says.
    pub(super) fn overlay(&self, root: &mut Table) {
        for (section, key, node) in &self.0 {
            let empty = || Node { origin: Origin::File, content: Content::Table(Table::new()) };
            let table = root.entry((*section).to_owned()).or_insert_with(empty);
            // A section that is no table is reported as such.
            if let Content::Table(table) = &mut table.content {
                table.insert((*key).to_owned(), node.clone());
            }
        }
    }
}

/// What is no number stays a text: that it is none is for the checker to say.
fn node(key: &str, origin: Origin, text: &str) -> Node {
    let part = |text: &str| Node { origin, content: Content::Text(text.trim().to_owned()) };
    let content = match (key, text.trim().parse()) {
        ("archive", _) if matches!(text.trim(), "true" | "false") => {
            Content::Bool(text.trim() == "true")
        }
        ("cpus" | "replicas" | "slots" | "user" | "voters", Ok(number)) => Content::Int(number),
        ("data_roots" | "env" | "seeds" | "voters", _) => {
            Content::List(text.split(',').map(part).collect())
        }
        _ => Content::Text(text.to_owned()),
    };
    Node { origin, content }
}
