//! What a client asks of studies: to take one, to tell of it, to send its blobs.

use super::access::Access;
use super::{Client, ClusterError, refused, words};
use bytes::BytesMut;
use http::StatusCode;
use http_body_util::BodyExt;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;
use wallaby_actors::cluster::api_types::{
    BLOB_FROM_HEADER, Created, Holder, LogPart, PlanAnswer, PlanRequest, RunningInfo, StudyInfo,
};
use wallaby_actors::cluster::format_of;
use wallaby_actors::cluster::operations;
use wallaby_core::ids::Digest;
use wallaby_core::record::{Creation, Entry};
use wallaby_links::peers::LinkError;
use wallaby_links::protocol::Protocols;

/// How long a transfer may stand still.
pub(super) const IDLE: Duration = Duration::from_secs(20);

/// A blob on its way.
#[derive(Debug, Clone)]
pub(crate) struct Blob {
    /// Its name.
    pub(crate) digest: Digest,
    /// Where its bytes are.
    pub(crate) path: PathBuf,
    /// How many they are.
    pub(crate) bytes: u64,
}

impl Client {
    /// Where a study's data is to go.
    ///
    /// # Errors
    /// No answer, or another study of that name.
    pub(crate) async fn plan(&self, request: &PlanRequest) -> Result<PlanAnswer, ClusterError> {
        let (address, plan) =
            self.exchange(operations::plan_study(request), Duration::ZERO).await?;
        let blobs = request.blobs.len();
        if plan.holders.len() != blobs || plan.missing.len() != blobs {
            let what = format!("a plan that is not of {blobs} blobs");
            return Err(ClusterError::Garbled { address, what });
        }
        Ok(plan)
    }

    /// Brings a blob to the first of its holders that takes it. Some clusters have addresses that
    /// only their nodes can reach: then to any node that answers, and the nodes pass it on.
    ///
    /// # Errors
    /// None does, with the reason of each.
    pub(crate) async fn put(&self, blob: &Blob, holders: &[Holder]) -> Result<(), ClusterError> {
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
                Err(LinkError::Refused { status, words, .. }) if status.is_client_error() => {
                    return Err(refused(status, words));
                }
                Err(trouble) => tried.push((address.clone(), words(&trouble))),
            }
        }
        Err(ClusterError::NoAnswer { tried })
    }

    /// Creates a study whose data is there; one that is there already is left as it is.
    ///
    /// # Errors
    /// No answer, or another study of that name.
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
    /// No answer.
    pub(crate) async fn studies(&self) -> Result<Vec<StudyInfo>, ClusterError> {
        self.call(operations::list_studies()).await
    }

    /// One study.
    ///
    /// # Errors
    /// No answer, or no such study.
    pub(crate) async fn study(&self, name: &str) -> Result<StudyInfo, ClusterError> {
        self.call(operations::show_study(name)).await
    }

    /// What the program of a trial has printed on each node, after what is `known` of it.
    ///
    /// # Errors
    /// No answer, or no such study.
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

    /// What the slots run of a study.
    ///
    /// # Errors
    /// No answer, or no such study.
    pub(crate) async fn running(&self, name: &str) -> Result<Vec<RunningInfo>, ClusterError> {
        self.call(operations::list_units(name)).await
    }

    /// The records of a study from number `from` on; if there is none yet, waits up to `wait` for
    /// the first. May be none, and need not be all.
    ///
    /// # Errors
    /// No answer, no such study, or records that this version does not know.
    pub(crate) async fn records(
        &self,
        name: &str,
        from: u64,
        wait: Duration,
    ) -> Result<Vec<Entry>, ClusterError> {
        let format = format_of(Protocols::own().newest) as u16;
        let request = operations::read_records(name)
            .query("from", from)
            .query("wait", wait.as_millis())
            .query("format", format);
        let (address, body) = self.exchange(request, wait).await?;
        let garbled = |what: String| ClusterError::Garbled { address: address.clone(), what };
        let records: Vec<Vec<u8>> =
            postcard::from_bytes(&body).map_err(|error| garbled(error.to_string()))?;
        let entries = records.iter().map(|record| Entry::decode(record));
        entries.collect::<Result<_, _>>().map_err(|error| garbled(error.to_string()))
    }

    /// A blob, from whichever node has a copy that is whole.
    ///
    /// # Errors
    /// No answer, no node has it, those that may have it cannot be asked, or all copies are damaged.
    pub(crate) async fn blob(&self, digest: Digest) -> Result<Vec<u8>, ClusterError> {
        let addresses = self.addresses().clone();
        let (mut damaged, mut away, mut tried) = (BTreeSet::new(), None, Vec::new());
        for address in addresses {
            match self.blob_by(&address, digest, &mut damaged).await {
                Ok(Some(bytes)) => return Ok(bytes),
                Ok(None) if damaged.is_empty() => {
                    return Err(ClusterError::NoBlob { digest: digest.to_string() });
                }
                Ok(None) => {
                    let (digest, nodes) = (digest.to_string(), damaged.into_iter().collect());
                    return Err(ClusterError::BlobDamaged { digest, nodes });
                }
                Err(LinkError::Refused {
                    status: StatusCode::SERVICE_UNAVAILABLE, words, ..
                }) => away = Some(words),
                Err(LinkError::Refused {
                    status: status @ StatusCode::FORBIDDEN, words, ..
                }) => {
                    return Err(super::refused(status, words));
                }
                Err(trouble) => tried.push((address, words(&trouble))),
            }
        }
        Err(match away {
            Some(words) => ClusterError::BlobAway { digest: digest.to_string(), words },
            None => ClusterError::NoAnswer { tried },
        })
    }

    /// The same by way of one node; `None` if no node has a copy, except for the `damaged` ones.
    async fn blob_by(
        &self,
        address: &str,
        digest: Digest,
        damaged: &mut BTreeSet<String>,
    ) -> Result<Option<Vec<u8>>, LinkError> {
        loop {
            let mut request = operations::get_blob(digest).query("anywhere", 1);
            for node in damaged.iter() {
                request = request.query("not", node);
            }
            let (bytes, from) = match self.download(address, &request.path).await {
                Err(LinkError::Refused { status: StatusCode::NOT_FOUND, .. }) => return Ok(None),
                answered => answered?,
            };
            if Digest::of(&bytes) == digest {
                return Ok(Some(bytes));
            }
            if !damaged.insert(from) {
                let detail = format!("it gave other bytes than those of {digest}");
                return Err(LinkError::Broken { address: address.to_owned(), detail });
            }
        }
    }

    /// The whole body of an answer of any size, as long as it gets on, and the node it comes from.
    async fn download(&self, address: &str, path: &str) -> Result<(Vec<u8>, String), LinkError> {
        let (parts, mut body) = self.access.open(address, path).await?.into_parts();
        let from = parts.headers.get(BLOB_FROM_HEADER).and_then(|name| name.to_str().ok());
        let from = from.unwrap_or(address).to_owned();
        let mut whole = BytesMut::new();
        loop {
            let timed_out = |_| LinkError::TimedOut { address: address.to_owned(), after: IDLE };
            let frame = tokio::time::timeout(IDLE, body.frame()).await.map_err(timed_out)?;
            let Some(frame) = frame else { return Ok((whole.into(), from)) };
            let broken = |detail: String| LinkError::Broken { address: address.to_owned(), detail };
            if let Ok(data) = frame.map_err(|error| broken(error.to_string()))?.into_data() {
                whole.extend_from_slice(&data);
            }
        }
    }
}
