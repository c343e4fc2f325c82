//! What a client asks of nodes: who they are, which shards they read, and what has happened.

use super::{Client, ClusterError, WRITE_TIMEOUT};
use std::time::Duration;
use wallaby_actors::cluster::api_types::{
    EventInfo, NodeInfo, NodeState, ShardsRequest, ShardsResponse,
};
use wallaby_actors::cluster::operations;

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

    /// What draining a node would do to running studies.
    pub(crate) async fn drain_warnings(&self, node: &str) -> Result<Vec<String>, ClusterError> {
        self.call(operations::drain_warnings(node)).await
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
