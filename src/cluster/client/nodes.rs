//! What a client asks of nodes: who they are, which shards they read, and what has happened.

use super::{Client, ClusterError, WRITE_TIMEOUT};
use std::time::Duration;
use wallaby_actors::cluster::api_types::{
    EventInfo, NodeInfo, NodeState, ShardsRequest, ShardsResponse,
};
use wallaby_actors::cluster::operations;
use wallaby_actors::cluster::upgrade::upgrade_required;
use wallaby_core::compat::Feature;

/// What releases 0.1 to 0.3 report as their version.
const UNNUMBERED_VERSION: &str = "0.1.0";

impl Client {
    /// All nodes that the cluster knows. The client also remembers their addresses.
    ///
    /// # Errors
    /// No node responds.
    pub(crate) async fn nodes(&self) -> Result<Vec<NodeInfo>, ClusterError> {
        let nodes = self.call(operations::list_nodes()).await?;
        self.add_addresses(nodes.iter().map(|node| node.api.as_str()));
        let is_up = |address: &String| {
            nodes.iter().any(|it| it.api == *address && it.state != NodeState::Left)
        };
        // The first one has just responded.
        self.addresses()[1..].sort_by_key(|address| !is_up(address));
        if let super::Access::Secret(_) = self.access {
            super::members::remember(&self.config, &nodes);
        }
        Ok(nodes)
    }

    /// The newest protocol that all nodes speak.
    pub(crate) async fn protocol(&self) -> Result<u32, ClusterError> {
        Ok(self.call(operations::hello()).await?.protocol)
    }

    /// Why `feature` cannot be used yet, if some node lacks its protocol.
    pub(crate) async fn missing_upgrade(
        &self,
        feature: Feature,
    ) -> Result<Option<String>, ClusterError> {
        let hello = self.call(operations::hello()).await?;
        if hello.protocol >= feature.protocol() {
            return Ok(None);
        }
        let mut outdated = hello.outdated;
        if outdated.is_empty() {
            // The node that answered is older than 0.4, and does not say which nodes are behind.
            // Releases before 0.4 share one version number, so all such nodes are named.
            for node in self.nodes().await? {
                if node.version == UNNUMBERED_VERSION {
                    outdated.insert(node.name, hello.protocol);
                }
            }
        }
        Ok(Some(upgrade_required(feature, &outdated)))
    }

    /// The shards that a node can read, once it has registered those that are asked for.
    pub(crate) async fn shards(
        &self,
        node: &str,
        request: &ShardsRequest,
    ) -> Result<ShardsResponse, ClusterError> {
        loop {
            let (_, response) =
                self.exchange(operations::register_shards(node, request), WRITE_TIMEOUT).await?;
            if response.done {
                return Ok(response);
            }
        }
    }

    /// What draining a node would do to running studies; nothing from a leader of an older release.
    pub(crate) async fn drain_warnings(&self, node: &str) -> Result<Vec<String>, ClusterError> {
        match self.call(operations::drain_warnings(node)).await {
            Err(ClusterError::Refused { .. }) => Ok(Vec::new()),
            warnings => warnings,
        }
    }

    /// The entries from number `from` on; if there is none yet, waits up to `wait` for the first. May
    /// be none, and need not be all.
    ///
    /// # Errors
    /// No answer.
    pub(crate) async fn events(
        &self,
        from: u64,
        wait: Duration,
    ) -> Result<Vec<EventInfo>, ClusterError> {
        let request = operations::list_events().query("from", from).query("wait", wait.as_millis());
        let (_, events) = self.exchange(request, wait).await?;
        Ok(events)
    }
}
