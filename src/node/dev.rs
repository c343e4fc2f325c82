//! A development cluster on one machine: processes of this executable on free loopback ports. All
//! state is in the folder, so any process can stop or restart a node.

mod layout;
mod ports;
mod process;

pub(crate) use layout::{DevFolder, Plan};
pub(crate) use process::{NodeProcess, ending};

use crate::cluster::Client;
use crate::cluster::config::{ClusterConfig, Given};
use crate::error::Error;
use std::process::Child;
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState, Role};

const EVERY: Duration = Duration::from_millis(50);

/// How long a node has to exit before it is killed.
const FAREWELL: Duration = Duration::from_secs(10);

/// A client for the cluster in `folder` that fails at once if there is no leader.
///
/// # Errors
/// The configuration or the secret cannot be read.
fn client(folder: &DevFolder) -> Result<Client, Error> {
    let config = ClusterConfig::read(folder.path(), &Given::nothing())?;
    Ok(Client::new(config)?.with_patience(Duration::ZERO))
}

/// Waits until all `nodes` are alive and there is a leader, and returns the cluster's node list.
/// `children` are the nodes that this process started.
///
/// # Errors
/// A child exited, or the wait timed out.
pub(crate) async fn ready(
    folder: &DevFolder,
    nodes: &[NodeProcess],
    children: &mut [(NodeProcess, Child)],
    time: Duration,
) -> Result<Vec<NodeInfo>, Error> {
    let client = client(folder)?;
    let began = Instant::now();
    loop {
        for (node, child) in children.iter_mut() {
            let ended = child.try_wait().map_err(|e| Error::Unexpected(e.to_string()))?;
            if let Some(status) = ended {
                return Err(node.did_not_start(status));
            }
        }
        let trouble = match client.nodes().await {
            Ok(seen) if is_ready(&seen, nodes) => return Ok(seen),
            Ok(seen) => format!("{} of {} nodes are up", alive(&seen, nodes), nodes.len()),
            Err(error) if error.is_outage() => error.to_string(),
            Err(error) => return Err(error.into()),
        };
        if began.elapsed() > time {
            let seconds = time.as_secs();
            return Err(Error::TimedOut(format!("not ready after {seconds} s: {trouble}")));
        }
        tokio::time::sleep(EVERY).await;
    }
}

fn alive(seen: &[NodeInfo], nodes: &[NodeProcess]) -> usize {
    let lives = |node: &&NodeProcess| {
        let of_name = |info: &&NodeInfo| info.name == node.name();
        let seen = seen.iter().find(of_name);
        // After a restart the cluster may still list the previous incarnation.
        seen.is_some_and(|info| {
            info.state == NodeState::Alive && Some(info.pid) == node.running().ok().flatten()
        })
    };
    nodes.iter().filter(lives).count()
}

fn is_ready(seen: &[NodeInfo], nodes: &[NodeProcess]) -> bool {
    seen.iter().any(|info| info.role == Role::Leader) && alive(seen, nodes) == nodes.len()
}

/// Sends SIGTERM to the running nodes, kills those that do not exit in time, and returns the names
/// of all that were running.
///
/// # Errors
/// A process cannot be signalled.
pub(crate) async fn stop(nodes: &[NodeProcess]) -> Result<Vec<String>, Error> {
    let mut asked = Vec::new();
    for node in nodes {
        if node.ask_to_end()? {
            asked.push(node);
        }
    }
    let began = Instant::now();
    for node in &asked {
        while node.running()?.is_some() {
            if began.elapsed() > FAREWELL {
                node.kill()?;
            }
            tokio::time::sleep(EVERY).await;
        }
    }
    Ok(asked.into_iter().map(|node| node.name().to_owned()).collect())
}
