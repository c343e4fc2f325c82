//! An HTTP client that queries individual nodes.

use bytes::Bytes;
use http::Method;
use serde::de::DeserializeOwned;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use wallaby::wallaby_core::record::JournalEntry;
use wallaby_actors::cluster::api_types::{Hello, NodeInfo, RunningInfo, StudyInfo};
use wallaby_core::encoding::FORMAT;
use wallaby_links::peers::Peers;
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

/// The timeout of a query; generous, for loaded machines.
const QUERY_TIMEOUT: Duration = Duration::from_secs(10);

/// The timeout of a command; longer than the leader's own wait for other nodes.
const COMMAND_TIMEOUT: Duration = Duration::from_secs(20);

/// A client with the cluster's secret.
pub(crate) struct Api {
    runtime: Runtime,
    peers: Peers,
}

impl Api {
    pub(crate) fn new(secret_file: &Path) -> Self {
        let runtime = Runtime::new().unwrap();
        let runtime_guard = runtime.enter();
        let identity = Identity::new(&Secret::read(secret_file).unwrap()).unwrap();
        let peers = Peers::new(Arc::new(identity));
        drop(runtime_guard);
        Self { runtime, peers }
    }

    fn request(&self, node: SocketAddr, method: Method, path: &str) -> Result<Bytes, String> {
        self.request_with_timeout(node, method, path, QUERY_TIMEOUT)
    }

    fn request_with_timeout(
        &self,
        node: SocketAddr,
        method: Method,
        path: &str,
        timeout: Duration,
    ) -> Result<Bytes, String> {
        let address = node.to_string();
        let pending = self.peers.request(&address, method, path, Bytes::new(), timeout);
        let result = self.runtime.block_on(pending);
        result.map(|response| response.body).map_err(|error| error.to_string())
    }

    fn json<T: DeserializeOwned>(&self, node: SocketAddr, path: &str) -> Result<T, String> {
        let body = self.request(node, Method::GET, path)?;
        serde_json::from_slice(&body).map_err(|error| format!("{path}: {error}"))
    }

    /// The value of a metric without labels.
    pub(crate) fn metric(&self, node: SocketAddr, name: &str) -> Result<f64, String> {
        let page = self.request(node, Method::GET, "/metrics")?;
        let page = String::from_utf8(page.to_vec()).map_err(|error| error.to_string())?;
        let value = page.lines().find_map(|line| line.strip_prefix(name)?.trim().parse().ok());
        value.ok_or_else(|| format!("no {name} in {page}"))
    }

    pub(crate) fn hello(&self, node: SocketAddr) -> Result<Hello, String> {
        self.json(node, "/v1/hello")
    }

    pub(crate) fn nodes(&self, node: SocketAddr) -> Result<Vec<NodeInfo>, String> {
        self.json(node, "/v1/nodes")
    }

    pub(crate) fn study(&self, node: SocketAddr, study: &str) -> Result<StudyInfo, String> {
        self.json(node, &format!("/v1/studies/{study}"))
    }

    pub(crate) fn studies(&self, node: SocketAddr) -> Result<Vec<StudyInfo>, String> {
        self.json(node, "/v1/studies")
    }

    /// Pauses a study through this node. Returns `Ok` once the pause is durable.
    pub(crate) fn pause(&self, node: SocketAddr, study: &str) -> Result<(), String> {
        let path = format!("/v1/studies/{study}/pause");
        self.request_with_timeout(node, Method::POST, &path, COMMAND_TIMEOUT).map(drop)
    }

    pub(crate) fn running(
        &self,
        node: SocketAddr,
        study: &str,
    ) -> Result<Vec<RunningInfo>, String> {
        self.json(node, &format!("/v1/studies/{study}/running"))
    }

    /// All records of a study that the cluster has now.
    pub(crate) fn records(
        &self,
        node: SocketAddr,
        study: &str,
    ) -> Result<Vec<JournalEntry>, String> {
        let mut entries = Vec::new();
        loop {
            let path =
                format!("/v1/studies/{study}/records?from={}&format={FORMAT}", entries.len());
            let body = self.request(node, Method::GET, &path)?;
            let records: Vec<Vec<u8>> =
                postcard::from_bytes(&body).map_err(|error| error.to_string())?;
            if records.is_empty() {
                return Ok(entries);
            }
            for record in records {
                entries.push(JournalEntry::decode(&record).map_err(|error| error.to_string())?);
            }
        }
    }
}
