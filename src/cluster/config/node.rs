//! Parses and validates the configuration that a node starts from.

use super::{ClusterConfig, ConfigFlags, ConfigOverrides, DEFAULT_VOTERS, NO_FILE, SECTIONS};
use super::{address, cluster, folder_of, merged_tree, names, path, read_text};
use crate::error::Error;
use crate::study_file::Diagnostics;
use crate::study_file::budget_section::duration;
use crate::study_file::cloud::{CLOUDS, Cloud};
use crate::study_file::field::Field;
use crate::study_file::labels;
use crate::study_file::memory_size::memory_bytes;
use crate::study_file::run_section::DEVICES;
use crate::study_file::section::{Section, reject_unknown_sections};
use crate::study_file::sink::DiagnosticSink;
use crate::study_file::tree::{NodeValue, TreeNode};
use std::path::{Path, PathBuf};
use std::time::Duration;
use wallaby_core::cluster::{Housekeeping, is_valid_voter_count};
use wallaby_core::resources::Labels;
use wallaby_train::DeviceKind;

const REPLICAS_MAX: u32 = 16;

const DEFAULT_REPLACE_AFTER_SECONDS: u64 = 10;
const SLOTS_MAX: u32 = 1024;
const USER_MAX: u32 = i32::MAX as u32;

/// A node's complete configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct NodeConfig {
    /// The settings shared by all nodes.
    pub(crate) cluster: ClusterConfig,
    /// How many nodes vote in a new cluster.
    pub(crate) voters: u32,
    /// How long a voter may be down before it is replaced.
    pub(crate) replace_after: Duration,
    /// After this long without a quorum, the survivors continue from the mirror.
    pub(crate) recover_after: Option<Duration>,
    /// The cloud whose preemption notice it watches.
    pub(crate) notice: Option<Cloud>,
    /// How many nodes hold each partition.
    pub(crate) replicas: u32,
    /// Its name.
    pub(crate) name: String,
    /// The node's data folder.
    pub(crate) data: PathBuf,
    pub(crate) listen: String,
    /// The address at which other nodes reach it.
    pub(crate) advertise: String,
    /// Concurrent units; `None` for the number of cores.
    pub(crate) slots: Option<u32>,
    /// `None` for the best available device.
    pub(crate) device: Option<DeviceKind>,
    /// The folder through which the nodes of a host take different GPUs.
    pub(crate) gpu_locks: Option<PathBuf>,
    /// The address that serves metrics without TLS.
    pub(crate) metrics: Option<String>,
    /// The dashboard's listen address.
    pub(crate) web: Option<String>,
    /// The dashboard's base URL for browsers. Its port may be a range.
    pub(crate) web_advertise: Option<String>,
    /// The dashboard's TLS certificate and private key files.
    pub(crate) web_tls: Option<(PathBuf, PathBuf)>,
    /// The memory budget in bytes; `None` for the system's limit.
    pub(crate) memory: Option<u64>,
    /// The interpreter for user code; `None` if the node runs none.
    pub(crate) python: Option<PathBuf>,
    /// The first uid that user code runs as.
    pub(crate) user: Option<u32>,
    /// The environment variables that user code inherits.
    pub(crate) env: Vec<String>,
    /// The folder for the home directories of user code.
    pub(crate) cache: Option<PathBuf>,
    /// Where studies may find shards.
    pub(crate) data_roots: Vec<String>,
    /// Supplementary groups of user code, besides those of the GPUs.
    pub(crate) groups: Vec<u32>,
    /// The cores that its trials share; `None` for all.
    pub(crate) cpus: Option<u32>,
    /// Whether this is an archive node, whose folder outlasts those of all other nodes.
    pub(crate) archive: bool,
    pub(crate) housekeeping: Housekeeping,
    /// Besides the model of its GPUs.
    pub(crate) labels: Labels,
}

impl NodeConfig {
    /// The node's configuration from `file` (or else `WALLABY_CLUSTER`), environment variables and
    /// `flags`.
    ///
    /// # Errors
    /// The file is missing, or the configuration is invalid.
    pub(crate) fn from_command_line(
        file: Option<&Path>,
        flags: &ConfigFlags,
    ) -> Result<Self, Error> {
        let variable = std::env::var_os("WALLABY_CLUSTER").filter(|path| !path.is_empty());
        let path = file.map(Path::to_owned).or_else(|| variable.map(PathBuf::from));
        Self::read(path.as_deref(), &ConfigOverrides::from_environment(flags))
    }

    /// Reads a node's configuration from an optional file, with overrides.
    ///
    /// # Errors
    /// The file is missing, or the configuration is invalid.
    pub(crate) fn read(path: Option<&Path>, overrides: &ConfigOverrides) -> Result<Self, Error> {
        let (text, name) = match path {
            Some(path) => (read_text(path)?, path.to_string_lossy().into_owned()),
            None => (String::new(), NO_FILE.to_owned()),
        };
        Self::parse(&text, &name, overrides, names::host()).map_err(Error::Configuration)
    }

    /// Parses `text`, the content of the file `name`, with overrides. `host` is the hostname.
    pub(crate) fn parse(
        text: &str,
        name: &str,
        overrides: &ConfigOverrides,
        host: Option<String>,
    ) -> Result<Self, Diagnostics> {
        let mut report = DiagnosticSink::new(name, SECTIONS);
        let Some(root) = merged_tree(text, overrides, &mut report) else {
            return Err(report.into_diagnostics());
        };
        reject_unknown_sections(&root, &mut report);
        let folder = folder_of(name);
        let section = Section::of(&root, "cluster", &mut report);
        section.reject_unknown_keys(&mut report);
        let cluster = cluster(&section, folder, &mut report);
        let voters =
            section.get("voters").and_then(|field| voters(&field, &cluster.seeds, &mut report));
        let replace_after = section.get("replace_after");
        let replace_after = replace_after.and_then(|field| duration(&field, &mut report));
        let recover_after = section.get("recover_after").and_then(|field| {
            if section.get("mirror").is_none() {
                field.reject("expected it only with cluster.mirror", &mut report);
            }
            duration(&field, &mut report)
        });
        let clean_after =
            section.get("clean_after").and_then(|field| duration(&field, &mut report));
        let housekeeping = Housekeeping {
            clean_after_millis: clean_after.map(|seconds| seconds.saturating_mul(1000)),
        };
        let replicas = section.get("replicas");
        let replicas = replicas.and_then(|field| field.integer(1..=REPLICAS_MAX, &mut report));
        let section = Section::of(&root, "node", &mut report);
        section.reject_unknown_keys(&mut report);
        let listen = section.require("listen", address::EXPECTED, &mut report);
        let listen = listen.and_then(|field| address::parse(&field, &mut report));
        let slots = section.get("slots");
        let device = section.get("device");
        let numbered = section.get("data").is_some_and(|data| is_numbered(&data));
        let metrics = section.get("metrics");
        let memory = section.get("memory");
        let web = section.get("web").and_then(|field| address::parse(&field, &mut report));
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
            let explicit = section.get("web_advertise");
            let explicit = explicit.and_then(|field| dashboard_address(&field, &mut report));
            let default = || {
                let host = advertise.rsplit_once(':').map_or("", |(host, _)| host);
                format!("{host}:{}", web.rsplit_once(':').map_or("", |(_, port)| port))
            };
            let scheme = if web_keys.is_some() { "https" } else { "http" };
            format!("{scheme}://{}", explicit.unwrap_or_else(default))
        });
        // Port 0 is assigned by the system, so it cannot be advertised.
        let web_advertise = web_advertise.filter(|address| !address.ends_with(":0"));
        let python = section.get("python");
        let user = section.get("user");
        let config = Self {
            cluster,
            voters: voters.unwrap_or(DEFAULT_VOTERS),
            housekeeping,
            labels: section
                .get("labels")
                .map(|it| labels::of_node(&it, &mut report))
                .unwrap_or_default(),
            recover_after: recover_after.map(Duration::from_secs),
            notice: section.get("notice").and_then(|field| field.enum_value(CLOUDS, &mut report)),
            replace_after: Duration::from_secs(
                replace_after.unwrap_or(DEFAULT_REPLACE_AFTER_SECONDS),
            ),
            replicas: replicas.unwrap_or(2),
            name: node_name(&section, host.clone(), numbered, &mut report),
            data: path(&section, "data", "a folder for what the node stores", folder, &mut report),
            advertise,
            listen: listen.unwrap_or_default(),
            slots: slots.and_then(|field| field.integer(0..=SLOTS_MAX, &mut report)),
            device: device
                .and_then(|field| field.enum_value(DEVICES, &mut report))
                .unwrap_or(Some(DeviceKind::Cpu)),
            gpu_locks: section
                .get("gpu_locks")
                .map(|_| path(&section, "gpu_locks", "a folder", folder, &mut report)),
            metrics: metrics.and_then(|field| address::parse(&field, &mut report)),
            web,
            web_advertise,
            web_tls: web_keys,
            memory: memory.and_then(|field| memory_bytes(&field, &mut report)),
            python: python.and_then(|field| {
                let expected = "expected an interpreter, such as /usr/bin/python3";
                field.local_path(expected, &mut report).map(PathBuf::from)
            }),
            user: user.and_then(|field| field.integer(0..=USER_MAX, &mut report)),
            env: section
                .get("env")
                .iter()
                .flat_map(Field::items)
                .filter_map(|item| variable_name(&item, &mut report))
                .collect(),
            groups: section
                .get("groups")
                .iter()
                .flat_map(Field::items)
                .filter_map(|item| item.integer(0..=USER_MAX, &mut report))
                .collect(),
            cpus: section.get("cpus").and_then(|field| field.integer(1..=SLOTS_MAX, &mut report)),
            archive: section.get("archive").and_then(|field| field.boolean(&mut report))
                == Some(true),
            cache: section
                .get("cache")
                .map(|_| path(&section, "cache", "a folder", folder, &mut report)),
            data_roots: section
                .get("data_roots")
                .iter()
                .flat_map(Field::items)
                .filter_map(|item| data_root(&item, &mut report))
                .collect(),
        };
        report.finish(config)
    }
}

fn data_root(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<String> {
    let expected = "an absolute path, or a prefix such as s3://bucket/sets";
    let root = field.text(expected, report)?;
    if !root.starts_with('/') && !wallaby_data::shards::is_s3(root) {
        field.reject(format!("expected {expected}"), report);
    }
    Some(root.to_owned())
}

fn variable_name(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<String> {
    let expected = "a list of variable names without values, such as [\"HF_TOKEN\", \"WANDB_*\"]";
    let name = field.text(expected, report)?;
    if !name.trim_end_matches('*').chars().all(|c| c.is_alphanumeric() || c == '_') {
        field.reject_key(format!("expected {expected}"), report);
    }
    Some(name.to_owned())
}

/// `host:port` or `host:from-to`.
fn dashboard_address(field: &Field<'_>, report: &mut DiagnosticSink) -> Option<String> {
    let expected = "host:port or host:from-to, such as 10.0.0.1:7780";
    let text = field.text(expected, report)?;
    let is_port = |port: &str| port.parse::<u16>().is_ok();
    let is_valid = text.rsplit_once(':').is_some_and(|(host, ports)| {
        let (from, to) = ports.split_once('-').unwrap_or((ports, ports));
        !host.is_empty()
            && !host.contains(['/', '@', '?', '#', ' '])
            && is_port(from)
            && is_port(to)
    });
    if !is_valid {
        field.reject(format!("expected {expected}"), report);
    }
    is_valid.then(|| text.to_owned())
}

/// Whether `node.data` contains `{n}`, so that several nodes can share the configuration.
fn is_numbered(data: &Field<'_>) -> bool {
    matches!(&data.node.content, NodeValue::Text(text) if text.contains(names::NUMBER))
}

/// How many nodes vote: a number, `auto`, or the length of a list of names. `auto` depends only on
/// the seeds, which all nodes share, so that they agree on it.
fn voters(field: &Field<'_>, seeds: &[String], report: &mut DiagnosticSink) -> Option<u32> {
    let is_name =
        |node: &TreeNode| matches!(&node.content, NodeValue::Text(name) if names::is_valid(name));
    let count = match &field.node.content {
        NodeValue::Int(number) => u32::try_from(*number).ok(),
        NodeValue::Text(text) if text == "auto" => match seeds {
            [seed] if address::is_loopback(seed) => Some(1),
            _ => Some(DEFAULT_VOTERS),
        },
        NodeValue::List(items) if items.iter().all(is_name) => {
            tracing::warn!(
                voters = items.len(),
                "cluster.voters lists names: only their number counts"
            );
            u32::try_from(items.len()).ok()
        }
        _ => None,
    };
    let count = count.filter(|count| is_valid_voter_count(*count));
    if count.is_none() {
        field.reject("expected 1, 3, 5 or 7", report);
    }
    count
}

fn node_name(
    section: &Section<'_>,
    host: Option<String>,
    numbered: bool,
    report: &mut DiagnosticSink,
) -> String {
    let name = match section.get("name") {
        Some(field) => names::parse(&field, numbered, report),
        None => {
            let usable = host.filter(|name| names::is_valid(name));
            if usable.is_none() {
                section.require("name", names::EXPECTED, report);
            }
            usable
        }
    };
    name.unwrap_or_default()
}

/// The advertised address. Defaults to `listen`, unless that is a wildcard address.
fn advertised(
    section: &Section<'_>,
    listen: Option<&str>,
    host: Option<&str>,
    report: &mut DiagnosticSink,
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
