//! What a client asks of nodes: who they are, and to leave.

use super::{Client, ClusterError, ORDER_WAIT, Question, decode};
use bytes::Bytes;
use http::Method;
use wallaby_actors::cluster::api_types::{
    Hello, MembersInfo, NodeInfo, ShardsAnswer, ShardsRequest, VotersBody,
};
use wallaby_actors::cluster::upgrade::upgrade_required;

/// What releases 0.1 to 0.3 report as their version.
const UNNUMBERED_VERSION: &str = "0.1.0";

impl Client {
    /// All nodes that the cluster knows. Their addresses are tried from now on, too.
    ///
    /// # Errors
    /// No answer.
    pub(crate) async fn nodes(&self) -> Result<Vec<NodeInfo>, ClusterError> {
        let nodes: Vec<NodeInfo> = self.get("/v1/nodes").await?;
        self.learn(nodes.iter().map(|node| node.api.as_str()));
        Ok(nodes)
    }

    /// The newest protocol that all nodes speak.
    pub(crate) async fn protocol(&self) -> Result<u32, ClusterError> {
        self.get("/v1/hello").await.map(|hello: Hello| hello.protocol)
    }

    /// Why `feature` cannot be used yet, if some node lacks `protocol`.
    pub(crate) async fn missing_upgrade(
        &self,
        feature: &str,
        protocol: u32,
    ) -> Result<Option<String>, ClusterError> {
        let hello: Hello = self.get("/v1/hello").await?;
        if hello.protocol >= protocol {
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
        Ok(Some(upgrade_required(feature, protocol, &outdated)))
    }

    /// The shards that a node can read, once it has registered those that are asked for.
    pub(crate) async fn shards(
        &self,
        node: &str,
        request: &ShardsRequest,
    ) -> Result<ShardsAnswer, ClusterError> {
        let path = format!("/v1/nodes/{}/shards", super::studies::segment(node));
        let body = Bytes::from(serde_json::to_vec(request).expect("texts are JSON"));
        loop {
            let (method, wait) = (Method::POST, 2 * ORDER_WAIT);
            let question = Question { method, path: &path, body: body.clone(), wait, tells: None };
            let (address, answer) = self.ask(question).await?;
            let answer: ShardsAnswer = decode(&address, &answer.body)?;
            if answer.done {
                return Ok(answer);
            }
        }
    }

    /// Who belongs to the cluster.
    ///
    /// # Errors
    /// No answer.
    pub(crate) async fn members(&self) -> Result<MembersInfo, ClusterError> {
        self.get("/v1/members").await
    }

    /// So many nodes are to vote.
    ///
    /// # Errors
    /// No answer, or a number that cannot be.
    pub(crate) async fn set_voters(&self, voters: u32) -> Result<(), ClusterError> {
        let body = serde_json::to_vec(&VotersBody { voters }).expect("a number is JSON");
        self.order(Method::PUT, "/v1/members/voters", body.into(), "wallaby members").await
    }

    /// A node is to vote, not to vote, or to go: `promote`, `demote` or `remove`.
    ///
    /// # Errors
    /// No answer, no such node, or the cluster needs it as it is.
    pub(crate) async fn change_member(
        &self,
        node: &str,
        command: &str,
    ) -> Result<(), ClusterError> {
        let path = format!("/v1/members/{}/{command}", super::studies::segment(node));
        self.order(Method::POST, &path, Bytes::new(), "wallaby members").await
    }

    /// What draining a node would do to running studies; nothing from a leader of an older release.
    pub(crate) async fn drain_warnings(&self, node: &str) -> Result<Vec<String>, ClusterError> {
        match self.get(&format!("/v1/nodes/{}/drain", super::studies::segment(node))).await {
            Err(ClusterError::Refused { .. }) => Ok(Vec::new()),
            warnings => warnings,
        }
    }

    /// A node finishes the units at hand, hands over, and takes no more.
    ///
    /// # Errors
    /// No answer, or no such node.
    pub(crate) async fn drain(&self, node: &str) -> Result<(), ClusterError> {
        let path = format!("/v1/nodes/{}/drain", super::studies::segment(node));
        self.order(Method::POST, &path, Bytes::new(), "wallaby nodes").await
    }
}
