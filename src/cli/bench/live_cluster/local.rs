//! A local three-node cluster for one measurement. Dropping it kills the nodes and removes the
//! folder.

use super::WAIT_TIMEOUT;
use super::study::SyntheticStudy;
use crate::cluster::Client;
use crate::cluster::config::{ClusterConfig, ConfigOverrides};
use crate::error::Error;
use crate::node::dev::{DevClusterSpec, DevFolder, NodeProcess, wait_until_ready};
use crate::run::launch::{prepare_quietly, read_study};
use crate::service::Submission;
use crate::system::scratch::ScratchDir;
use rustix::process::Signal;
use std::path::{Path, PathBuf};
use std::process::Child;
use std::sync::Arc;
use std::time::Duration;
use wallaby_actors::cluster::api_types::{NodeInfo, Role};
use wallaby_actors::cluster::operations;
use wallaby_train::Registry;

/// The number of nodes. Each has one slot and is a voter.
pub(super) const NODES: u32 = 3;

/// The fault-injection variable, used here to slow units down.
const FAULTS_VARIABLE: &str = "WALLABY_FAULTS";

/// A cluster whose nodes are child processes of this one.
pub(super) struct LocalCluster {
    folder: DevFolder,
    config: ClusterConfig,
    client: Arc<Client>,
    children: Vec<(NodeProcess, Child)>,
    faults: String,
    scratch: ScratchDir,
}

impl LocalCluster {
    /// Starts a cluster in a new folder and waits until it is ready. `faults` sets
    /// `WALLABY_FAULTS`.
    ///
    /// # Errors
    /// The nodes do not form a cluster.
    pub(super) async fn start(faults: &str) -> Result<Self, Error> {
        let scratch = ScratchDir::new(Path::new("."))?;
        let plan = DevClusterSpec { nodes: NODES, voters: None, slots: 1, replicas: 2 };
        let folder = DevFolder::open_or_create(&scratch.join("cluster"), plan, true)?;
        let config = ClusterConfig::read(folder.path(), &ConfigOverrides::none())?;
        let client = Arc::new(Client::new(config.clone())?);
        let children = Vec::new();
        let faults = faults.to_owned();
        let mut local = Self { folder, config, client, children, faults, scratch };
        for node in local.folder.nodes()? {
            local.launch(node)?;
        }
        local.wait_until_ready().await?;
        Ok(local)
    }

    fn launch(&mut self, node: NodeProcess) -> Result<(), Error> {
        // Set even when empty, to override a value inherited from this process.
        let child = node.start_with(&[(FAULTS_VARIABLE, &self.faults)])?;
        self.children.push((node, child));
        Ok(())
    }

    /// Waits until all nodes are alive and there is a leader.
    pub(super) async fn wait_until_ready(&mut self) -> Result<Vec<NodeInfo>, Error> {
        let nodes = self.folder.nodes()?;
        wait_until_ready(&self.folder, &nodes, &mut self.children, WAIT_TIMEOUT).await
    }

    /// A client of the whole cluster, which waits for a leader.
    pub(super) fn client(&self) -> &Client {
        &self.client
    }

    /// A client that contacts only the node at `address` and does not retry.
    pub(super) fn client_for(&self, address: &str) -> Result<Client, Error> {
        let config = self.config_for(address);
        Ok(Client::new(config)?.with_leader_timeout(Duration::ZERO))
    }

    fn config_for(&self, address: &str) -> ClusterConfig {
        ClusterConfig { seeds: vec![address.to_owned()], ..self.config.clone() }
    }

    /// The file that holds the secret.
    pub(super) fn secret_file(&self) -> &Path {
        &self.config.secret_file
    }

    /// A path beside the cluster, removed with it.
    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.scratch.join(name)
    }

    /// Kills a node with SIGKILL.
    pub(super) fn kill(&mut self, name: &str) -> Result<(), Error> {
        let to_error = |error: std::io::Error| Error::Unexpected(format!("{name}: {error}"));
        let index = self.children.iter().position(|(node, _)| node.name() == name);
        let Some(index) = index else { return Ok(()) };
        let (_, mut child) = self.children.swap_remove(index);
        child.kill().map_err(to_error)?;
        child.wait().map_err(to_error)?;
        Ok(())
    }

    /// Restarts a killed node and waits until the cluster is ready.
    pub(super) async fn restart(&mut self, name: &str) -> Result<(), Error> {
        self.launch(self.folder.node(name)?)?;
        self.wait_until_ready().await.map(|_| ())
    }

    /// Freezes a node with SIGSTOP.
    pub(super) fn freeze(&self, name: &str) -> Result<(), Error> {
        self.folder.node(name)?.signal(Signal::STOP).map(|_| ())
    }

    /// Resumes a frozen node with SIGCONT and waits until the cluster is ready.
    pub(super) async fn thaw(&mut self, name: &str) -> Result<(), Error> {
        self.folder.node(name)?.signal(Signal::CONT)?;
        self.wait_until_ready().await.map(|_| ())
    }

    /// Writes a synthetic study and submits it.
    ///
    /// # Errors
    /// The study cannot be written, or the submission fails.
    pub(super) async fn submit(
        &self,
        synthetic: &SyntheticStudy,
        registry: &Registry,
    ) -> Result<(), Error> {
        let file = synthetic.write(&self.path(synthetic.name))?;
        let prepared = prepare_quietly(read_study(&file, &[], registry)?)?;
        Submission::new(&prepared, None, None).send(&self.client, |_| ()).await?;
        Ok(())
    }

    pub(super) async fn cancel(&self, name: &str) -> Result<(), Error> {
        Ok(self.client.call(operations::cancel_study(name)).await?)
    }
}

impl Drop for LocalCluster {
    fn drop(&mut self) {
        for (_, child) in &mut self.children {
            // Ignore errors: the child may have exited already. SIGKILL also ends a frozen one.
            let _ = child.kill();
        }
        for (_, child) in &mut self.children {
            let _ = child.wait();
        }
    }
}

/// Finds the leader among `nodes`.
///
/// # Errors
/// There is no leader.
pub(super) fn leader(nodes: &[NodeInfo]) -> Result<&NodeInfo, Error> {
    let is_leader = |node: &&NodeInfo| node.role == Role::Leader;
    let leader = nodes.iter().find(is_leader);
    leader.ok_or_else(|| Error::TimedOut("the cluster has lost its leader".to_owned()))
}
