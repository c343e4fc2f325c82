//! The folder layout of a development cluster:
//!
//! ```text
//! DIR/cluster.toml      for clients
//! DIR/cluster.secret
//! DIR/node1/node.toml   the node's configuration
//! DIR/node1/data/       its data folder
//! DIR/node1/log         its stdout and stderr
//! DIR/node1/pid         its process id; locked while the process runs
//! ```

use super::ports::free_addresses;
use super::{NodeProcess, SharedSettings};
use crate::cluster::config::FILE;
use crate::error::Error;
use crate::node::create::{SECRET, secret, write_new};
use rustix::process::geteuid;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::Command;
use wallaby_actors::memory::granted;
use wallaby_core::memory::MEMORY_MIN;

const NODE_FILE: &str = "node.toml";

/// The size of a new development cluster.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct DevClusterSpec {
    pub(crate) nodes: u32,
    /// 1, 3 or 5. Defaults to 1 for up to two nodes, otherwise 3.
    pub(crate) voters: Option<u32>,
    /// Concurrent units per node.
    pub(crate) slots: u32,
    /// How many nodes hold each partition.
    pub(crate) replicas: u32,
}

impl DevClusterSpec {
    fn voters(&self) -> u32 {
        self.voters.unwrap_or(if self.nodes < 3 { 1 } else { 3 })
    }
}

/// The folder of a cluster on one machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct DevFolder(PathBuf);

impl DevFolder {
    /// Opens an existing cluster.
    ///
    /// # Errors
    /// `path` holds no cluster.
    pub(crate) fn open(path: &Path) -> Result<Self, Error> {
        if !path.join(FILE).is_file() {
            let path = path.display();
            return Err(Error::Usage(format!(
                "{path} holds no cluster: it has no {FILE}; `wallaby dev --dir {path}` makes one"
            )));
        }
        Ok(Self(path.to_owned()))
    }

    /// Opens the cluster in `path`, or creates one from `plan`. If `is_size_explicit`, an existing cluster
    /// must have the requested number of nodes.
    ///
    /// # Errors
    /// The existing cluster has another size, or the folder is not writable.
    pub(crate) fn open_or_create(
        path: &Path,
        plan: DevClusterSpec,
        is_size_explicit: bool,
    ) -> Result<Self, Error> {
        if !path.join(FILE).exists() {
            return Self::create(path, plan);
        }
        let folder = Self::open(path)?;
        let found = folder.nodes()?.len();
        if is_size_explicit && found != plan.nodes as usize {
            let path = path.display();
            let nodes = plan.nodes;
            return Err(Error::Usage(format!(
                "{path} holds a cluster of {found} nodes, expected one of {nodes} (--nodes): \
                 choose another --dir"
            )));
        }
        Ok(folder)
    }

    fn create(path: &Path, plan: DevClusterSpec) -> Result<Self, Error> {
        if plan.voters() > plan.nodes {
            let voters = plan.voters();
            let nodes = plan.nodes;
            return Err(Error::Usage(format!(
                "--voters {voters}: expected at most the number of nodes, {nodes}"
            )));
        }
        let file_error = |source| Error::file(path, source);
        std::fs::create_dir_all(path).map_err(file_error)?;
        let addresses = free_addresses(plan.nodes as usize).map_err(file_error)?;
        secret(&path.join(SECRET))?;
        for (index, address) in addresses.iter().enumerate() {
            let name = node_name(index);
            let folder = path.join(&name);
            std::fs::create_dir_all(&folder).map_err(|source| Error::file(&folder, source))?;
            let cluster = cluster_section(&format!("../{SECRET}"), &addresses, plan);
            let node = node_section(&name, *address, plan);
            write_new(&folder.join(NODE_FILE), &(cluster + "\n" + &node))?;
        }
        // Written last, so that its presence marks a complete folder.
        write_new(&path.join(FILE), &cluster_section(SECRET, &addresses, plan))?;
        Ok(Self(path.to_owned()))
    }

    /// Writes settings into every node's file. Returns the running nodes that lack them until they
    /// restart.
    ///
    /// # Errors
    /// A value is invalid.
    pub(crate) fn configure(&self, settings: &SharedSettings) -> Result<Vec<String>, Error> {
        let mut outdated = Vec::new();
        for node in self.nodes()? {
            let has_changed = settings.apply_to(&self.0.join(node.name()).join(NODE_FILE))?;
            if has_changed && node.running_pid()?.is_some() {
                outdated.push(node.name().to_owned());
            }
        }
        Ok(outdated)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0
    }

    /// All nodes, in numeric order.
    ///
    /// # Errors
    /// The folder cannot be read.
    pub(crate) fn nodes(&self) -> Result<Vec<NodeProcess>, Error> {
        let entries = std::fs::read_dir(&self.0).map_err(|e| Error::file(&self.0, e))?;
        let names = entries.flatten().filter_map(|entry| entry.file_name().into_string().ok());
        let is_node = |name: &String| self.0.join(name).join(NODE_FILE).is_file();
        let mut names: Vec<String> = names.filter(is_node).collect();
        names.sort_by_key(|name| (name.len(), name.clone()));
        let node = |name: String| NodeProcess::new(self.0.join(&name), name);
        Ok(names.into_iter().map(node).collect())
    }

    /// Looks up a node by name.
    ///
    /// # Errors
    /// There is no such node.
    pub(crate) fn node(&self, name: &str) -> Result<NodeProcess, Error> {
        let mut nodes = self.nodes()?;
        match nodes.iter().position(|node| node.name() == name) {
            Some(index) => Ok(nodes.swap_remove(index)),
            None => {
                let known: Vec<&str> = nodes.iter().map(NodeProcess::name).collect();
                let path = self.0.display();
                let known = known.join(", ");
                Err(Error::Usage(format!("{path} has no node {name:?}, expected one of {known}")))
            }
        }
    }
}

fn node_name(index: usize) -> String {
    format!("node{}", index + 1)
}

fn cluster_section(secret_file: &str, addresses: &[SocketAddr], plan: DevClusterSpec) -> String {
    let seeds: Vec<String> =
        addresses.iter().map(|address| format!("{:?}", address.to_string())).collect();
    format!(
        "[cluster]\nsecret_file = {secret_file:?}\nseeds = [{}]\nvoters = {}\nreplicas = {}\n",
        seeds.join(", "),
        plan.voters(),
        plan.replicas
    )
}

/// All nodes share the memory of this machine.
fn node_section(name: &str, address: SocketAddr, plan: DevClusterSpec) -> String {
    let slots = plan.slots;
    let memory = (granted() / u64::from(plan.nodes)).max(MEMORY_MIN);
    format!(
        "[node]\nname = {name:?}\ndata = \"data\"\nlisten = \"{address}\"\nslots = {slots}\n\
         memory = {memory}\n{}",
        python_settings()
    )
}

/// Enables user code if Python is available. It runs as the user who starts the cluster.
fn python_settings() -> String {
    let interpreter = std::env::var("WALLABY_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let works = Command::new(&interpreter)
        .arg("--version")
        .output()
        .is_ok_and(|output| output.status.success());
    let user = geteuid().as_raw();
    if works { format!("python = {interpreter:?}\nuser = {user}\n") } else { String::new() }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cluster::config::{ClusterConfig, ConfigOverrides, NodeConfig};

    const PLAN: DevClusterSpec = DevClusterSpec { nodes: 4, voters: None, slots: 2, replicas: 2 };

    #[test]
    fn new_cluster_has_valid_and_consistent_configurations() {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join("dev");
        let folder = DevFolder::open_or_create(&path, PLAN, true).unwrap();
        let client = ClusterConfig::read(&path, &ConfigOverrides::none()).unwrap();
        let names: Vec<String> =
            folder.nodes().unwrap().iter().map(|node| node.name().to_owned()).collect();
        assert_eq!(names, ["node1", "node2", "node3", "node4"]);
        for (name, seed) in names.iter().zip(&client.seeds) {
            let file = path.join(name).join(NODE_FILE);
            let node = NodeConfig::read(Some(&file), &ConfigOverrides::none()).unwrap();
            assert_eq!((&node.name, &node.listen, node.slots), (name, seed, Some(2)));
            assert_eq!(node.voters, 3);
            assert_eq!(node.data, path.join(name).join("data"));
            assert_eq!(node.cluster.seeds, client.seeds);
        }
        assert_eq!(DevFolder::open_or_create(&path, PLAN, true).unwrap(), folder);
        let other = DevFolder::open_or_create(&path, DevClusterSpec { nodes: 2, ..PLAN }, true);
        assert!(other.unwrap_err().to_string().contains("holds a cluster of 4 nodes"));
        let error = folder.node("node9").unwrap_err().to_string();
        assert!(error.ends_with("expected one of node1, node2, node3, node4"), "{error}");
    }

    #[test]
    fn missing_cluster_and_too_many_voters_are_rejected() {
        let root = tempfile::tempdir().unwrap();
        assert!(DevFolder::open(root.path()).is_err());
        let plan = DevClusterSpec { nodes: 2, voters: Some(3), ..PLAN };
        let error = DevFolder::open_or_create(root.path(), plan, true).unwrap_err().to_string();
        assert_eq!(error, "--voters 3: expected at most the number of nodes, 2");
    }
}
