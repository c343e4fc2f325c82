//! The configuration of a cluster and of a node, checked as a whole like a study file: every
//! mistake at once, each with its place, its value and what was expected. Reads one file and the
//! environment; never opens a connection.
//!
//! Every key is also a flag and a variable: a flag beats a variable, a variable beats the file.
//! `wallaby cluster init` writes a sample (`create.rs`).

mod address;
mod given;
mod names;

pub(crate) use given::{Given, Settings};
pub(crate) use names::host as host_name;

use crate::error::Error;
use crate::study_file::budget_section::duration;
use crate::study_file::field::Field;
use crate::study_file::memory_size::bytes_of;
use crate::study_file::node::{Content, Node, Origin, Table};
use crate::study_file::report::Report;
use crate::study_file::run_section::DEVICES;
use crate::study_file::section::{Section, Sections, refuse_other_sections};
use crate::study_file::{Mistakes, toml_tree};
use serde::{Deserialize, Serialize};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;
use wallaby_core::cluster::is_voters;
use wallaby_train::DeviceKind;

/// The name of the configuration in a cluster's folder.
pub(crate) const FILE: &str = "cluster.toml";

/// The sections, their keys and what these are for.
const SECTIONS: Sections = &[
    (
        "cluster",
        &[
            ("secret_file", "The file with the cluster's secret"),
            ("seeds", "Seed node addresses, host:port, comma-separated"),
            (
                "voters",
                "Number of voters in a new cluster, which bootstraps once that many nodes are up; \
                 default: 3",
            ),
            ("replicas", "Replicas of each partition; default: 2"),
            (
                "replace_after",
                "How long a voter may be down before another node replaces it; default: 10m",
            ),
        ],
    ),
    (
        "node",
        &[
            (
                "name",
                "The node's name; default: the hostname. Here and in `data`, an n in braces \
                 stands for the number of the node's folder",
            ),
            ("data", "The node's data folder"),
            ("listen", "The address to listen on, host:port, for TCP and UDP"),
            (
                "advertise",
                "The address at which other nodes reach this one; default: `listen`. \":7701\" \
                 means the hostname with this port",
            ),
            (
                "slots",
                "Number of concurrent units, 0 for a node that only coordinates; default: one per CPU core or GPU",
            ),
            (
                "device",
                "The training device: cpu, wgpu, cuda, or auto for the best available; default: \
                 cpu",
            ),
            (
                "metrics",
                "The address, host:port, that serves GET /metrics without TLS or authentication; \
                 by default only `listen` serves it",
            ),
            (
                "web",
                "The address, host:port, of the dashboard and REST API, for users added with \
                 `wallaby user`; default: disabled",
            ),
            (
                "web_advertise",
                "The address, host:port, at which browsers reach the dashboard, or host:from-to \
                 for a port in that range; default: the host of `advertise` and the port of `web`",
            ),
            (
                "web_certificate",
                "The dashboard's TLS certificate, in PEM; without one it uses plain HTTP",
            ),
            ("web_key", "The private key of `web_certificate`"),
            (
                "memory",
                "The node's memory limit, such as 4GB; default: 3/4 of the container's or \
                 machine's memory",
            ),
            (
                "python",
                "The Python interpreter for user code, such as /usr/bin/python3; without it the \
                 node runs no user code",
            ),
            (
                "user",
                "The first of 1000 UIDs that run user code, one per submitter; default: 60000 if \
                 the node runs as root, else the node's own user",
            ),
            (
                "env",
                "Environment variables that user code inherits from the node, such as \
                 HF_TOKEN,WANDB_*",
            ),
            (
                "data_roots",
                "Folders and s3:// prefixes whose files any study may use as shards, such as \
                 /data,s3://bucket/sets; default: none",
            ),
            (
                "cache",
                "The folder for the home directories and download caches of user code; default: \
                 inside `data`, or /var/cache/wallaby if it runs as other users",
            ),
            ("cpus", "The CPU cores that its trials share; default: all that it may use"),
            (
                "archive",
                "true for the only voter of a cluster whose other nodes may all vanish: it keeps every \
                 trial's last epoch, and never hands over its vote; default: false",
            ),
        ],
    ),
];

/// What stands for the name of the file where there is none.
const NO_FILE: &str = "configuration";

const REPLICAS_MAX: u32 = 16;

/// How many nodes vote in a new cluster, if nobody says otherwise.
pub(crate) const VOTERS: u32 = 3;

/// After how many seconds a voter is replaced, if nobody says otherwise.
const REPLACE_AFTER_SECONDS: u64 = 600;
const SLOTS_MAX: u32 = 1024;
const SEEDS_MAX: usize = 64;
const USER_MAX: u32 = i32::MAX as u32;

/// What a client needs of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ClusterConfig {
    /// The file that holds the secret.
    pub(crate) secret_file: PathBuf,
    /// Addresses of some nodes.
    pub(crate) seeds: Vec<String>,
}

/// Everything that a node is started from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeConfig {
    /// What it shares with all others.
    pub(crate) cluster: ClusterConfig,
    /// How many nodes vote in a new cluster.
    pub(crate) voters: u32,
    /// A voter that has been gone for so long is replaced.
    pub(crate) replace_after: Duration,
    /// How many nodes hold each partition.
    pub(crate) replicas: u32,
    /// Its name.
    pub(crate) name: String,
    /// Its folder.
    pub(crate) data: PathBuf,
    /// The address it listens on.
    pub(crate) listen: String,
    /// The address under which others reach it.
    pub(crate) advertise: String,
    /// Units that it runs at the same time; `None` for the number of cores.
    pub(crate) slots: Option<u32>,
    /// What computes them.
    pub(crate) device: Option<DeviceKind>,
    /// The address for metrics without encryption.
    pub(crate) metrics: Option<String>,
    /// The address of the pages for a browser.
    pub(crate) web: Option<String>,
    /// Where browsers find them: the beginning of an address, whose port may be a range.
    pub(crate) web_advertise: Option<String>,
    /// The files of their certificate and of its key.
    pub(crate) web_keys: Option<(PathBuf, PathBuf)>,
    /// Bytes of memory that it may take; `None` for what the system grants.
    pub(crate) memory: Option<u64>,
    /// The interpreter for programs of users; `None` if it runs none.
    pub(crate) python: Option<PathBuf>,
    /// The number of the user that runs them.
    pub(crate) user: Option<u32>,
    /// The variables that they inherit.
    pub(crate) env: Vec<String>,
    /// The folder for their home directories.
    pub(crate) cache: Option<PathBuf>,
    /// Where studies may find shards.
    pub(crate) data_roots: Vec<String>,
    /// The cores that its trials share; `None` for all.
    pub(crate) cpus: Option<u32>,
    /// Its folder outlasts those of all other nodes.
    pub(crate) archive: bool,
}

impl ClusterConfig {
    /// The cluster of a configuration file, or of a folder that holds one.
    ///
    /// # Errors
    /// No such file, or mistakes in it.
    pub(crate) fn read(path: &Path, given: &Given) -> Result<Self, Error> {
        let path = if path.is_dir() { path.join(FILE) } else { path.to_owned() };
        let text = read_text(&path)?;
        Self::parse(&text, &path.to_string_lossy(), given).map_err(Error::Configuration)
    }

    /// A cluster that is told by variables alone; `None` if they say nothing of it.
    ///
    /// # Errors
    /// Mistakes in the variables.
    pub(crate) fn from_variables(given: &Given) -> Result<Option<Self>, Error> {
        if !given.names("cluster", "seeds") || !given.names("cluster", "secret_file") {
            return Ok(None);
        }
        Self::parse("", NO_FILE, given).map(Some).map_err(Error::Configuration)
    }

    /// The text of the file `name`, with what is given besides. A node's file does as well.
    pub(crate) fn parse(text: &str, name: &str, given: &Given) -> Result<Self, Mistakes> {
        let mut report = Report::new(name, SECTIONS);
        let Some(root) = tree(text, given, &mut report) else {
            return Err(report.into_mistakes());
        };
        refuse_other_sections(&root, &mut report);
        let section = Section::of(&root, "cluster", &mut report);
        section.refuse_unknown(&mut report);
        Section::of(&root, "node", &mut report).refuse_unknown(&mut report);
        let cluster = cluster(&section, folder_of(name), &mut report);
        report.finish(cluster)
    }
}

impl NodeConfig {
    /// The configuration of the node that a command line means: a file that it or a variable names,
    /// variables and flags.
    ///
    /// # Errors
    /// No such file, or mistakes.
    pub(crate) fn of_command_line(file: Option<&Path>, flags: &Settings) -> Result<Self, Error> {
        let variable = std::env::var_os("WALLABY_CLUSTER").filter(|path| !path.is_empty());
        let path = file.map(Path::to_owned).or_else(|| variable.map(PathBuf::from));
        Self::read(path.as_deref(), &Given::of_process(flags))
    }

    /// A node's configuration: of a file, if there is one, and what is given besides.
    ///
    /// # Errors
    /// No such file, or mistakes.
    pub(crate) fn read(path: Option<&Path>, given: &Given) -> Result<Self, Error> {
        let (text, name) = match path {
            Some(path) => (read_text(path)?, path.to_string_lossy().into_owned()),
            None => (String::new(), NO_FILE.to_owned()),
        };
        Self::parse(&text, &name, given, names::host()).map_err(Error::Configuration)
    }

    /// The text of the file `name`, with what is given besides; `host` is the host's name.
    pub(crate) fn parse(
        text: &str,
        name: &str,
        given: &Given,
        host: Option<String>,
    ) -> Result<Self, Mistakes> {
        let mut report = Report::new(name, SECTIONS);
        let Some(root) = tree(text, given, &mut report) else {
            return Err(report.into_mistakes());
        };
        refuse_other_sections(&root, &mut report);
        let folder = folder_of(name);
        let section = Section::of(&root, "cluster", &mut report);
        section.refuse_unknown(&mut report);
        let cluster = cluster(&section, folder, &mut report);
        let voters = section.get("voters").and_then(|field| voters(&field, &mut report));
        let replace_after = section.get("replace_after");
        let replace_after = replace_after.and_then(|field| duration(&field, &mut report));
        let replicas = section.get("replicas");
        let replicas = replicas.and_then(|field| field.whole(1..=REPLICAS_MAX, &mut report));
        let section = Section::of(&root, "node", &mut report);
        section.refuse_unknown(&mut report);
        let listen = section.require("listen", address::EXPECTED, &mut report);
        let listen = listen.and_then(|field| address::of(&field, &mut report));
        let slots = section.get("slots");
        let device = section.get("device");
        let numbered = section.get("data").is_some_and(|data| is_numbered(&data));
        let (metrics, memory) = (section.get("metrics"), section.get("memory"));
        let web = section.get("web").and_then(|field| address::of(&field, &mut report));
        let web_keys = ["web_certificate", "web_key"].map(|key| section.get(key).is_some());
        let web_keys = web_keys.contains(&true).then(|| {
            let certificate = "the file of the certificate for node.web";
            let key = "the file of the key to node.web_certificate";
            (
                path(&section, "web_certificate", certificate, folder, &mut report),
                path(&section, "web_key", key, folder, &mut report),
            )
        });
        let advertise = advertised(&section, listen.as_deref(), host.as_deref(), &mut report);
        let web_advertise = web.as_ref().map(|web| {
            let given = section.get("web_advertise");
            let given = given.and_then(|field| browsers_address(&field, &mut report));
            let usual = || {
                let host = advertise.rsplit_once(':').map_or("", |(host, _)| host);
                format!("{host}:{}", web.rsplit_once(':').map_or("", |(_, port)| port))
            };
            let scheme = if web_keys.is_some() { "https" } else { "http" };
            format!("{scheme}://{}", given.unwrap_or_else(usual))
        });
        // Nobody knows a port that is any free one.
        let web_advertise = web_advertise.filter(|address| !address.ends_with(":0"));
        let (python, user) = (section.get("python"), section.get("user"));
        let config = Self {
            cluster,
            voters: voters.unwrap_or(VOTERS),
            replace_after: Duration::from_secs(replace_after.unwrap_or(REPLACE_AFTER_SECONDS)),
            replicas: replicas.unwrap_or(2),
            name: node_name(&section, host.clone(), numbered, &mut report),
            data: path(&section, "data", "a folder for what the node stores", folder, &mut report),
            advertise,
            listen: listen.unwrap_or_default(),
            slots: slots.and_then(|field| field.whole(0..=SLOTS_MAX, &mut report)),
            device: device
                .and_then(|field| field.word(DEVICES, &mut report))
                .unwrap_or(Some(DeviceKind::Cpu)),
            metrics: metrics.and_then(|field| address::of(&field, &mut report)),
            web,
            web_advertise,
            web_keys,
            memory: memory.and_then(|field| bytes_of(&field, &mut report)),
            python: python.and_then(|field| {
                let expected = "expected an interpreter, such as /usr/bin/python3";
                field.text(expected, &mut report).map(PathBuf::from)
            }),
            user: user.and_then(|field| field.whole(0..=USER_MAX, &mut report)),
            env: section
                .get("env")
                .iter()
                .flat_map(Field::items)
                .filter_map(|it| variable_name(&it, &mut report))
                .collect(),
            cpus: section.get("cpus").and_then(|field| field.whole(1..=SLOTS_MAX, &mut report)),
            archive: section.get("archive").and_then(|field| field.flag(&mut report)) == Some(true),
            cache: section
                .get("cache")
                .map(|_| path(&section, "cache", "a folder", folder, &mut report)),
            data_roots: section
                .get("data_roots")
                .iter()
                .flat_map(Field::items)
                .filter_map(|it| data_root(&it, &mut report))
                .collect(),
        };
        report.finish(config)
    }
}

fn data_root(field: &Field<'_>, report: &mut Report) -> Option<String> {
    let expected = "an absolute path, or a prefix such as s3://bucket/sets";
    let root = field.text(expected, report)?;
    if !root.starts_with('/') && !wallaby_data::shards::is_s3(root) {
        field.wrong(format!("expected {expected}"), report);
    }
    Some(root.to_owned())
}

fn variable_name(field: &Field<'_>, report: &mut Report) -> Option<String> {
    let expected = "a list of variable names without values, such as [\"HF_TOKEN\", \"WANDB_*\"]";
    let name = field.text(expected, report)?;
    if !name.trim_end_matches('*').chars().all(|it| it.is_alphanumeric() || it == '_') {
        field.remark(format!("expected {expected}"), report);
    }
    Some(name.to_owned())
}

/// `host:port` or `host:from-to`.
fn browsers_address(field: &Field<'_>, report: &mut Report) -> Option<String> {
    let expected = "host:port or host:from-to, such as 10.0.0.1:7780";
    let text = field.text(expected, report)?;
    let is_port = |port: &str| port.parse::<u16>().is_ok();
    let is_fine = text.rsplit_once(':').is_some_and(|(host, ports)| {
        let (from, to) = ports.split_once('-').unwrap_or((ports, ports));
        !host.is_empty()
            && !host.contains(['/', '@', '?', '#', ' '])
            && is_port(from)
            && is_port(to)
    });
    if !is_fine {
        field.wrong(format!("expected {expected}"), report);
    }
    is_fine.then(|| text.to_owned())
}

/// Whether many nodes can be started with this folder.
fn is_numbered(data: &Field<'_>) -> bool {
    matches!(&data.node.content, Content::Text(text) if text.contains(names::NUMBER))
}

/// How many nodes vote: a number, or the length of a list of names.
fn voters(field: &Field<'_>, report: &mut Report) -> Option<u32> {
    let is_name = |node: &Node| matches!(&node.content, Content::Text(it) if names::is_usable(it));
    let count = match &field.node.content {
        Content::Int(number) => u32::try_from(*number).ok(),
        Content::List(items) if items.iter().all(is_name) => {
            tracing::warn!(
                voters = items.len(),
                "cluster.voters lists names: only their number counts"
            );
            u32::try_from(items.len()).ok()
        }
        _ => None,
    };
    let count = count.filter(|count| is_voters(*count));
    if count.is_none() {
        field.wrong("expected 1, 3, 5 or 7", report);
    }
    count
}

fn read_text(path: &Path) -> Result<String, Error> {
    std::fs::read_to_string(path).map_err(|source| {
        let (shown, expected) = (path.display(), "expected the configuration of a cluster, TOML");
        match source.kind() {
            ErrorKind::NotFound => Error::Usage(format!("{shown}: no such file, {expected}")),
            ErrorKind::IsADirectory => Error::Usage(format!("{shown}: is a folder, {expected}")),
            ErrorKind::InvalidData => Error::Usage(format!("{shown}: not UTF-8, {expected}")),
            _ => Error::file(path, source),
        }
    })
}

/// What file, variables and flags say together; where each stands is not forgotten.
fn tree(text: &str, given: &Given, report: &mut Report) -> Option<Table> {
    match toml_tree::parse(text) {
        Ok(Node { content: Content::Table(mut root), .. }) => {
            given.overlay(&mut root);
            Some(root)
        }
        // A document of TOML is always a table.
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

/// What is missing is empty; the report makes sure that nobody sees it.
fn cluster(section: &Section<'_>, folder: &Path, report: &mut Report) -> ClusterConfig {
    let expected = "the file that holds the cluster's secret; `wallaby cluster init` makes one";
    let seeds = section.require("seeds", address::SEEDS, report);
    ClusterConfig {
        secret_file: path(section, "secret_file", expected, folder, report),
        seeds: seeds.and_then(|field| address::seeds(&field, report)).unwrap_or_default(),
    }
}

/// A path; one of the file is relative to it, any other to where the program was started.
fn path(
    section: &Section<'_>,
    key: &str,
    expected: &str,
    folder: &Path,
    report: &mut Report,
) -> PathBuf {
    let field = section.require(key, expected, report);
    let read = |field: Field<'_>| {
        let text = field.text(expected, report)?;
        let of_file = matches!(field.node.origin, Origin::Line(..) | Origin::File);
        Some(if of_file { folder.join(text) } else { PathBuf::from(text) })
    };
    field.and_then(read).unwrap_or_default()
}

fn node_name(
    section: &Section<'_>,
    host: Option<String>,
    numbered: bool,
    report: &mut Report,
) -> String {
    let given = match section.get("name") {
        Some(field) => names::of(&field, numbered, report),
        None => {
            let usable = host.filter(|name| names::is_usable(name));
            if usable.is_none() {
                section.require("name", names::EXPECTED, report);
            }
            usable
        }
    };
    given.unwrap_or_default()
}

/// `listen` is what others dial, unless it means every address of the host.
fn advertised(
    section: &Section<'_>,
    listen: Option<&str>,
    host: Option<&str>,
    report: &mut Report,
) -> String {
    match (section.get("advertise"), listen) {
        (Some(field), _) => address::advertised(&field, host, report).unwrap_or_default(),
        (None, Some(listen)) if address::is_unspecified(listen) => {
            let expected = format!(
                "the address under which others reach this node, since node.listen = {listen:?} \
                 means every address"
            );
            section.require("advertise", &expected, report);
            String::new()
        }
        (None, listen) => listen.unwrap_or_default().to_owned(),
    }
}

#[cfg(test)]
#[path = "config_tests.rs"]
mod tests;
