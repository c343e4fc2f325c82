//! What a client asks of studies: to take one, to tell of it, to send its blobs.

use super::access::Access;
use super::{Client, ClusterError, describe_link_error, rejection};
use bytes::BytesMut;
use http::StatusCode;
use http_body_util::BodyExt;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;
use wallaby_actors::cluster::api_types::{
    BLOB_FROM_HEADER, Created, Holder, LogPart, PlanRequest, PlanResponse, RunningInfo, StudyInfo,
};
use wallaby_actors::cluster::operations;
use wallaby_core::encoding::FORMAT;
use wallaby_core::ids::Digest;
use wallaby_core::record::{Creation, JournalEntry};
use wallaby_links::peers::LinkError;

/// How long a transfer may go without progress.
pub(super) const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

/// A local file to upload as a blob.
#[derive(Debug, Clone)]
pub(crate) struct BlobUpload {
    pub(crate) digest: Digest,
    pub(crate) path: PathBuf,
    pub(crate) bytes: u64,
}

impl Client {
    /// Asks where to place a study's data.
    ///
    /// # Errors
    /// No node responds, or a different study has that name.
    pub(crate) async fn plan(&self, request: &PlanRequest) -> Result<PlanResponse, ClusterError> {
        let (address, plan) =
            self.exchange(operations::plan_study(request), Duration::ZERO).await?;
        let blobs = request.blobs.len();
        if plan.holders.len() != blobs || plan.missing.len() != blobs {
            let what = format!("a plan that is not of {blobs} blobs");
            return Err(ClusterError::Garbled { address, what });
        }
        Ok(plan)
    }

    /// Uploads a blob to the first of its holders that accepts it. The holders' addresses may be
    /// internal to the cluster, so it falls back to any reachable node, which forwards the blob.
    ///
    /// # Errors
    /// No node accepts it. The error lists each node's reason.
    pub(crate) async fn put(
        &self,
        blob: &BlobUpload,
        holders: &[Holder],
    ) -> Result<(), ClusterError> {
        let path = operations::put_blob(blob.digest).path;
        let mut tried: Vec<(String, String)> = Vec::new();
        let known = self.addresses().clone();
        let is_user = matches!(self.access, Access::Token(_));
        let holders = holders.iter().map(|holder| &holder.api).filter(|_| !is_user);
        for address in holders.chain(&known) {
            if tried.iter().any(|(earlier, _)| earlier == address) {
                continue;
            }
            let file = File::open(&blob.path).map_err(|source| {
                let path = blob.path.clone();
                ClusterError::Unreadable { path, source }
            })?;
            match self.access.put(address, &path, file, blob.bytes).await {
                Ok(()) => return Ok(()),
                Err(LinkError::Rejected { status, message, .. }) if status.is_client_error() => {
                    return Err(rejection(status, message));
                }
                Err(link_error) => tried.push((address.clone(), describe_link_error(&link_error))),
            }
        }
        Err(ClusterError::NoAnswer { tried })
    }

    /// Creates a study whose data has been uploaded. Does nothing if it already exists.
    ///
    /// # Errors
    /// No node responds, or a different study has that name.
    pub(crate) async fn create(
        &self,
        name: &str,
        priority: Option<u32>,
        creation: &Creation,
    ) -> Result<Created, ClusterError> {
        let mut request = operations::submit_study(creation).query("name", name);
        if let Some(priority) = priority {
            request = request.query("priority", priority);
        }
        self.call(request.verified_by(format!("wallaby status {name}"))).await
    }

    /// All studies.
    ///
    /// # Errors
    /// No node responds.
    pub(crate) async fn studies(&self) -> Result<Vec<StudyInfo>, ClusterError> {
        self.call(operations::list_studies()).await
    }

    /// One study.
    ///
    /// # Errors
    /// No node responds, or there is no such study.
    pub(crate) async fn study(&self, name: &str) -> Result<StudyInfo, ClusterError> {
        self.call(operations::show_study(name)).await
    }

    /// A trial's captured output on each node, after the offsets in `known`.
    ///
    /// # Errors
    /// No node responds, or there is no such study.
    pub(crate) async fn log(
        &self,
        name: &str,
        trial: u32,
        known: &BTreeMap<String, u64>,
    ) -> Result<Vec<LogPart>, ClusterError> {
        let mut request = operations::read_log(name, trial);
        for (node, after) in known {
            request = request.query(node, after);
        }
        self.call(request).await
    }

    /// A study's units in flight.
    ///
    /// # Errors
    /// No node responds, or there is no such study.
    pub(crate) async fn running(&self, name: &str) -> Result<Vec<RunningInfo>, ClusterError> {
        self.call(operations::list_units(name)).await
    }

    /// Long-polls for a study's records from index `from`, for up to `wait`. The result may be
    /// empty or partial.
    ///
    /// # Errors
    /// No node responds, there is no such study, or this version cannot decode the records.
    pub(crate) async fn records(
        &self,
        name: &str,
        from: u64,
        wait: Duration,
    ) -> Result<Vec<JournalEntry>, ClusterError> {
        // Without a format, a node of protocol 14 answers in format 2.
        let request = operations::read_records(name)
            .query("from", from)
            .query("wait", wait.as_millis())
            .query("format", FORMAT);
        let (address, body) = self.exchange(request, wait).await?;
        let garbled = |what: String| ClusterError::Garbled { address: address.clone(), what };
        let records: Vec<Vec<u8>> =
            postcard::from_bytes(&body).map_err(|error| garbled(error.to_string()))?;
        let entries = records.iter().map(|record| JournalEntry::decode(record));
        entries.collect::<Result<_, _>>().map_err(|error| garbled(error.to_string()))
    }

    /// Downloads a blob from any node that has an intact replica.
    ///
    /// # Errors
    /// No node responds, no node has it, its possible holders are unreachable, or all replicas are
    /// corrupt.
    pub(crate) async fn blob(&self, digest: Digest) -> Result<Vec<u8>, ClusterError> {
        let addresses = self.addresses().clone();
        let mut corrupt = BTreeSet::new();
        let mut unavailable = None;
        let mut tried = Vec::new();
        for address in addresses {
            match self.blob_via(&address, digest, &mut corrupt).await {
                Ok(Some(bytes)) => return Ok(bytes),
                // This node may have just started, and not know of the holder that is down.
                Ok(None) if unavailable.is_some() => {}
                Ok(None) if corrupt.is_empty() => {
                    return Err(ClusterError::NoBlob { digest: digest.to_string() });
                }
                Ok(None) => {
                    let digest = digest.to_string();
                    let nodes = corrupt.into_iter().collect();
                    return Err(ClusterError::CorruptBlob { digest, nodes });
                }
                Err(LinkError::Rejected {
                    status: StatusCode::SERVICE_UNAVAILABLE,
                    message,
                    ..
                }) => unavailable = Some(message),
                Err(LinkError::Rejected {
                    status: status @ StatusCode::FORBIDDEN,
                    message,
                    ..
                }) => {
                    return Err(super::rejection(status, message));
                }
                Err(link_error) => tried.push((address, describe_link_error(&link_error))),
            }
        }
        Err(match unavailable {
            Some(message) => ClusterError::BlobAway { digest: digest.to_string(), words: message },
            None => ClusterError::NoAnswer { tried },
        })
    }

    /// Downloads a blob through one node. `None` if the only replicas are the `corrupt` ones.
    async fn blob_via(
        &self,
        address: &str,
        digest: Digest,
        corrupt: &mut BTreeSet<String>,
    ) -> Result<Option<Vec<u8>>, LinkError> {
        loop {
            let mut request = operations::get_blob(digest).query("anywhere", 1);
            for node in corrupt.iter() {
                request = request.query("not", node);
            }
            let (bytes, from) = match self.download(address, &request.path).await {
                Err(LinkError::Rejected { status: StatusCode::NOT_FOUND, .. }) => return Ok(None),
                result => result?,
            };
            if Digest::of(&bytes) == digest {
                return Ok(Some(bytes));
            }
            if !corrupt.insert(from) {
                let detail = format!("it gave other bytes than those of {digest}");
                return Err(LinkError::Broken { address: address.to_owned(), detail });
            }
        }
    }

    /// Downloads a whole body of any size, with an idle timeout. Also returns the node that
    /// supplied it.
    async fn download(&self, address: &str, path: &str) -> Result<(Vec<u8>, String), LinkError> {
        let (parts, mut body) = self.access.open(address, path).await?.into_parts();
        let from = parts.headers.get(BLOB_FROM_HEADER).and_then(|name| name.to_str().ok());
        let from = from.unwrap_or(address).to_owned();
        let mut buffer = BytesMut::new();
        loop {
            let timed_out =
                |_| LinkError::TimedOut { address: address.to_owned(), after: IDLE_TIMEOUT };
            let frame =
                tokio::time::timeout(IDLE_TIMEOUT, body.frame()).await.map_err(timed_out)?;
            let Some(frame) = frame else { return Ok((buffer.into(), from)) };
            let broken = |detail: String| LinkError::Broken { address: address.to_owned(), detail };
            if let Ok(data) = frame.map_err(|error| broken(error.to_string()))?.into_data() {
                buffer.extend_from_slice(&data);
            }
        }
    }
}
