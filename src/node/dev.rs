//! A development cluster on one machine: processes of this executable on free loopback ports. All
//! state is in the folder, so any process can stop or restart a node.

mod layout;
mod ports;
mod process;
mod settings;

pub(crate) use layout::{DevClusterSpec, DevFolder};
pub(crate) use process::{NodeProcess, describe_exit};
pub(crate) use settings::SharedSettings;

use crate::cluster::config::{ClusterConfig, ConfigOverrides};
use crate::cluster::{Client, ClusterError};
use crate::error::Error;
use std::process::Child;
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState, Role};
use wallaby_actors::cluster::operations;

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How long a node has to exit before it is killed.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(10);

/// A client for the cluster in `folder` that fails at once if there is no leader.
///
/// # Errors
/// The configuration or the secret cannot be read.
fn client(folder: &DevFolder) -> Result<Client, Error> {
    let config = ClusterConfig::read(folder.path(), &ConfigOverrides::none())?;
    Ok(Client::new(config)?.with_leader_timeout(Duration::ZERO))
}

/// Waits until all `nodes` are alive and there is a leader, and returns the cluster's node list.
/// `children` are the nodes that this process started.
///
/// # Errors
/// A child exited, or the wait timed out.
pub(crate) async fn wait_until_ready(
    folder: &DevFolder,
    nodes: &[NodeProcess],
    children: &mut [(NodeProcess, Child)],
    timeout: Duration,
) -> Result<Vec<NodeInfo>, Error> {
    let client = client(folder)?;
    let started_at = Instant::now();
    loop {
        for (node, child) in children.iter_mut() {
            let exit_status = child.try_wait().map_err(|e| Error::Unexpected(e.to_string()))?;
            if let Some(status) = exit_status {
                return Err(node.startup_error(status));
            }
        }
        let problem = match nodes_under_leader(&client).await {
            Ok(members) if is_ready(&members, nodes) => return Ok(members),
            Ok(members) => {
                format!("{} of {} nodes are up", alive_count(&members, nodes), nodes.len())
            }
            Err(error) if error.is_outage() => error.to_string(),
            Err(error) => return Err(error.into()),
        };
        if started_at.elapsed() > timeout {
            let seconds = timeout.as_secs();
            return Err(Error::TimedOut(format!("not ready after {seconds} s: {problem}")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The node list, once a leader serves requests. The list alone may name a Raft leader whose
/// cluster is not bootstrapped yet.
async fn nodes_under_leader(client: &Client) -> Result<Vec<NodeInfo>, ClusterError> {
    client.call(operations::list_members()).await?;
    client.nodes().await
}

fn alive_count(members: &[NodeInfo], nodes: &[NodeProcess]) -> usize {
    let is_alive = |node: &&NodeProcess| {
        let has_name = |info: &&NodeInfo| info.name == node.name();
        let member = members.iter().find(has_name);
        // After a restart the cluster may still list the previous incarnation.
        member.is_some_and(|info| {
            info.state == NodeState::Alive && Some(info.pid) == node.running_pid().ok().flatten()
        })
    };
    nodes.iter().filter(is_alive).count()
}

fn is_ready(members: &[NodeInfo], nodes: &[NodeProcess]) -> bool {
    members.iter().any(|info| info.role == Role::Leader)
        && alive_count(members, nodes) == nodes.len()
}

/// Sends SIGTERM to the running nodes, kills those that do not exit in time, and returns the names
/// of all that were running.
///
/// # Errors
/// A process cannot be signalled.
pub(crate) async fn stop(nodes: &[NodeProcess]) -> Result<Vec<String>, Error> {
    let mut signalled = Vec::new();
    for node in nodes {
        if node.terminate()? {
            signalled.push(node);
        }
    }
    let started_at = Instant::now();
    for node in &signalled {
        while node.running_pid()?.is_some() {
            if started_at.elapsed() > SHUTDOWN_TIMEOUT {
                node.kill()?;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    Ok(signalled.into_iter().map(|node| node.name().to_owned()).collect())
}
