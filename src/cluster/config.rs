//! The configuration of a cluster and of a node. Like a study file it is validated as a whole, and
//! all errors are reported at once. Reads one file and the environment; never opens a connection.
//!
//! Every key is also a flag and an environment variable. Flags override variables, which override
//! the file. `wallaby cluster init` writes a sample (`create.rs`).

mod address;
mod keys;
mod names;
mod node;
mod overrides;

pub(crate) use names::host as host_name;
pub(crate) use node::NodeConfig;
pub(crate) use overrides::{ConfigFlags, ConfigOverrides};

use crate::error::Error;
use crate::study_file::field::Field;
use crate::study_file::section::{Section, reject_unknown_sections};
use crate::study_file::sink::DiagnosticSink;
use crate::study_file::tree::{NodeValue, Origin, Table, TreeNode};
use crate::study_file::{Diagnostics, toml_tree};
use keys::SECTIONS;
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

/// The configuration's file name in a cluster's folder.
pub(crate) const FILE: &str = "cluster.toml";

/// The file name in error messages when there is no file.
const NO_FILE: &str = "configuration";

/// The default number of voters in a new cluster.
pub(crate) const DEFAULT_VOTERS: u32 = 3;

/// A key of `[cluster]` that is accepted, also as a flag, and has no effect.
const IGNORED_KEY: &str = "preempt_all";

const SEEDS_MAX: usize = 64;

/// The settings that a client needs to reach a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterConfig {
    pub(crate) secret_file: PathBuf,
    /// Addresses of some of the nodes.
    pub(crate) seeds: Vec<String>,
    /// It also says where the nodes are.
    #[serde(skip)]
    pub(crate) mirror: Option<wallaby_mirror::Location>,
}

impl ClusterConfig {
    /// Reads a configuration file, or the one in a cluster's folder.
    ///
    /// # Errors
    /// The file is missing or invalid.
    pub(crate) fn read(path: &Path, overrides: &ConfigOverrides) -> Result<Self, Error> {
        let path = if path.is_dir() { path.join(FILE) } else { path.to_owned() };
        let text = read_text(&path)?;
        Self::parse(&text, &path.to_string_lossy(), overrides).map_err(Error::Configuration)
    }

    /// A configuration from environment variables alone. `None` unless the secret file is set, and
    /// the seeds or the mirror.
    ///
    /// # Errors
    /// The variables are invalid.
    pub(crate) fn from_variables(overrides: &ConfigOverrides) -> Result<Option<Self>, Error> {
        let is_set = |key| overrides.contains("cluster", key);
        if !is_set("secret_file") || !is_set("seeds") && !is_set("mirror") {
            return Ok(None);
        }
        Self::parse("", NO_FILE, overrides).map(Some).map_err(Error::Configuration)
    }

    /// Parses `text`, the content of the file `name`, with overrides. Also accepts a node's file.
    pub(crate) fn parse(
        text: &str,
        name: &str,
        overrides: &ConfigOverrides,
    ) -> Result<Self, Diagnostics> {
        let mut report = DiagnosticSink::new(name, SECTIONS);
        let Some(root) = merged_tree(text, overrides, &mut report) else {
            return Err(report.into_diagnostics());
        };
        reject_unknown_sections(&root, &mut report);
        let section = Section::of(&root, "cluster", &mut report);
        section.reject_unknown_keys(&mut report);
        Section::of(&root, "node", &mut report).reject_unknown_keys(&mut report);
        let cluster = cluster(&section, folder_of(name), &mut report);
        report.finish(cluster)
    }
}

fn read_text(path: &Path) -> Result<String, Error> {
    std::fs::read_to_string(path).map_err(|source| {
        let shown = path.display();
        let expected = "expected the configuration of a cluster, TOML";
        match source.kind() {
            ErrorKind::NotFound => Error::Usage(format!("{shown}: no such file, {expected}")),
            ErrorKind::IsADirectory => Error::Usage(format!("{shown}: is a folder, {expected}")),
            ErrorKind::InvalidData => Error::Usage(format!("{shown}: not UTF-8, {expected}")),
            _ => Error::file(path, source),
        }
    })
}

/// Merges the file, variables and flags into one tree, keeping each value's origin.
fn merged_tree(
    text: &str,
    overrides: &ConfigOverrides,
    report: &mut DiagnosticSink,
) -> Option<Table> {
    match toml_tree::parse(text) {
        Ok(TreeNode { content: NodeValue::Table(mut root), .. }) => {
            if let Some(NodeValue::Table(cluster)) =
                root.get_mut("cluster").map(|node| &mut node.content)
            {
                cluster.remove(IGNORED_KEY);
            }
            overrides.overlay(&mut root);
            Some(root)
        }
        // A TOML document is always a table.
        Ok(_) => Some(Table::new()),
        Err((origin, problem)) => {
            report.add(origin, "", None, problem, None);
            None
        }
    }
}

fn folder_of(file: &str) -> &Path {
    Path::new(file).parent().unwrap_or(Path::new(""))
}

/// Missing values become empty placeholders, which never escape, because `report` then has an
/// error.
fn cluster(section: &Section<'_>, folder: &Path, report: &mut DiagnosticSink) -> ClusterConfig {
    let expected = "the file that holds the cluster's secret; `wallaby cluster init` makes one";
    let mirror = section.get("mirror");
    let seeds = match mirror {
        Some(_) => section.get("seeds"),
        None => section.require("seeds", address::SEEDS, report),
    };
    ClusterConfig {
        mirror: mirror.and_then(|field| field.mirror(folder, report)),
        secret_file: path(section, "secret_file", expected, folder, report),
        seeds: seeds.and_then(|field| address::seeds(&field, report)).unwrap_or_default(),
    }
}

/// A required path. One from the file is relative to that file, any other to the working directory.
fn path(
    section: &Section<'_>,
    key: &str,
    expected: &str,
    folder: &Path,
    report: &mut DiagnosticSink,
) -> PathBuf {
    let field = section.require(key, expected, report);
    let read = |field: Field<'_>| {
        let text = field.local_path(expected, report)?;
        let is_from_file = matches!(field.node.origin, Origin::Line(..) | Origin::File);
        Some(if is_from_file { folder.join(text) } else { PathBuf::from(text) })
    };
    field.and_then(read).unwrap_or_default()
}

#[cfg(test)]
#[path = "config_tests.rs"]
mod tests;
