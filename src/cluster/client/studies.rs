//! What a client asks of studies: to take one, to tell of it, to steer it.

use super::access::Access;
use super::{ANSWER_WAIT, Client, ClusterError, ORDER_WAIT, Question, decode, refused, words};
use bytes::{Bytes, BytesMut};
use http::{Method, StatusCode};
use http_body_util::BodyExt;
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;
use wallaby_actors::cluster::api_types::{
    BLOB_FROM_HEADER, Created, Holder, LogPart, PlanAnswer, PlanRequest, PriorityBody, RunningInfo,
    StudyInfo, WebhookTold,
};
use wallaby_actors::cluster::format_of;
use wallaby_core::cluster::label::LabelChange;
use wallaby_core::encoding::{Versioned, encode};
use wallaby_core::ids::Digest;
use wallaby_core::ids::TrialId;
use wallaby_core::record::{Creation, Entry};
use wallaby_core::spec::Budget;
use wallaby_core::value::Config;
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

/// What can be told to a study.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Steer {
    /// Start no more units.
    Pause,
    /// Go on.
    Resume,
    /// End.
    Cancel,
}

impl Client {
    /// Where a study's data is to go.
    ///
    /// # Errors
    /// No answer, or another study of that name.
    pub(crate) async fn plan(&self, request: &PlanRequest) -> Result<PlanAnswer, ClusterError> {
        let body = serde_json::to_vec(request).expect("texts and numbers are JSON");
        let (path, wait) = ("/v1/studies/plan", ORDER_WAIT);
        let question =
            Question { method: Method::POST, path, body: body.into(), wait, tells: None };
        let (address, answer) = self.ask(question).await?;
        let plan: PlanAnswer = decode(&address, &answer.body)?;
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
        let path = format!("/v1/blobs/{}", blob.digest);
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
        let priority = priority.map(|priority| format!("&priority={priority}"));
        let path = format!("/v1/studies?name={}{}", segment(name), priority.unwrap_or_default());
        let body = self.body(creation).await?;
        let (tells, wait) = (status_of(name), ORDER_WAIT);
        let (method, tells) = (Method::POST, Some(tells.as_str()));
        let question = Question { method, path: &path, body: body.into(), wait, tells };
        let (address, answer) = self.ask(question).await?;
        decode(&address, &answer.body)
    }

    /// A request body that every node of the cluster can decode.
    async fn body(&self, value: &impl Versioned) -> Result<Vec<u8>, ClusterError> {
        Ok(encode(value, format_of(self.protocol().await?.min(Protocols::own().newest))))
    }

    /// All studies.
    ///
    /// # Errors
    /// No answer.
    pub(crate) async fn studies(&self) -> Result<Vec<StudyInfo>, ClusterError> {
        self.get("/v1/studies").await
    }

    /// One study.
    ///
    /// # Errors
    /// No answer, or no such study.
    pub(crate) async fn study(&self, name: &str) -> Result<StudyInfo, ClusterError> {
        self.get(&of(name, "")).await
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
        let known = known.iter().map(|(node, after)| format!("{}={after}", segment(node)));
        let known = known.collect::<Vec<_>>().join("&");
        self.get(&of(name, &format!("/trials/{trial}/log?{known}"))).await
    }

    /// What the slots run of a study.
    ///
    /// # Errors
    /// No answer, or no such study.
    pub(crate) async fn running(&self, name: &str) -> Result<Vec<RunningInfo>, ClusterError> {
        self.get(&of(name, "/running")).await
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
        let path =
            of(name, &format!("/records?from={from}&wait={}&format={format}", wait.as_millis()));
        let wait = ANSWER_WAIT + wait;
        let (method, body) = (Method::GET, Bytes::new());
        let question = Question { method, path: &path, body, wait, tells: None };
        let (address, answer) = self.ask(question).await?;
        let garbled = |what: String| ClusterError::Garbled { address: address.clone(), what };
        let records: Vec<Vec<u8>> =
            postcard::from_bytes(&answer.body).map_err(|error| garbled(error.to_string()))?;
        let entries = records.iter().map(|record| Entry::decode(record));
        entries.collect::<Result<_, _>>().map_err(|error| garbled(error.to_string()))
    }

    /// Tells a study what to do.
    ///
    /// # Errors
    /// No answer, no such study, or one that has ended.
    pub(crate) async fn steer(&self, name: &str, steer: Steer) -> Result<(), ClusterError> {
        let verb = match steer {
            Steer::Pause => "/pause",
            Steer::Resume => "/resume",
            Steer::Cancel => "/cancel",
        };
        self.order(Method::POST, &of(name, verb), Bytes::new(), &status_of(name)).await
    }

    /// Gives a study another budget; one that has ended goes on.
    ///
    /// # Errors
    /// No answer, no such study, one that was cancelled, or a budget that it cannot have.
    pub(crate) async fn extend(
        &self,
        name: &str,
        budget: &Budget,
        key: Option<Digest>,
    ) -> Result<(), ClusterError> {
        self.set(name, &keyed("/budget", key), budget).await
    }

    /// Runs failed trials again.
    ///
    /// # Errors
    /// No response, no such study, or one that was cancelled.
    pub(crate) async fn retry(&self, name: &str, trials: &[TrialId]) -> Result<(), ClusterError> {
        self.set(name, "/retry", &trials).await
    }

    /// Has a study try a configuration next.
    ///
    /// # Errors
    /// No answer, no such study, or one that was cancelled.
    pub(crate) async fn enqueue(
        &self,
        name: &str,
        config: &Config,
        key: Option<Digest>,
    ) -> Result<(), ClusterError> {
        let body = self.body(config).await?;
        self.order(Method::POST, &of(name, &keyed("/trials", key)), body.into(), &status_of(name))
            .await
    }

    /// Removes a study that has ended.
    ///
    /// # Errors
    /// No answer, no such study, or one that is under way.
    pub(crate) async fn remove(&self, name: &str) -> Result<(), ClusterError> {
        self.order(Method::DELETE, &of(name, ""), Bytes::new(), &status_of(name)).await
    }

    /// Gives a study another share of the slots.
    ///
    /// # Errors
    /// No answer, no such study, or one that has ended.
    pub(crate) async fn set_priority(&self, name: &str, priority: u32) -> Result<(), ClusterError> {
        self.set(name, "/priority", &PriorityBody { priority }).await
    }

    /// Keeps what somebody says anew of a study.
    ///
    /// # Errors
    /// No answer, no such study, or a text that is too long.
    pub(crate) async fn change_label(
        &self,
        name: &str,
        change: &LabelChange,
    ) -> Result<(), ClusterError> {
        self.set(name, "/label", change).await
    }

    /// Notes that the address that a study names was told of it.
    ///
    /// # Errors
    /// No answer, or no such study.
    pub(crate) async fn set_told(
        &self,
        name: &str,
        told: &WebhookTold,
    ) -> Result<(), ClusterError> {
        self.set(name, "/told", told).await
    }

    async fn set(
        &self,
        name: &str,
        part: &str,
        value: &impl Serialize,
    ) -> Result<(), ClusterError> {
        let body = serde_json::to_vec(value).expect("texts and numbers are JSON");
        self.order(Method::PUT, &of(name, part), body.into(), &status_of(name)).await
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
            let without: String = damaged.iter().map(|node| format!("&not={node}")).collect();
            let path = format!("/v1/blobs/{digest}?anywhere=1{without}");
            let (bytes, from) = match self.download(address, &path).await {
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

/// The command that shows what has become of a study.
fn status_of(study: &str) -> String {
    format!("wallaby status {study}")
}

/// A path with an idempotency key. In the query, because proxies drop headers.
fn keyed(path: &str, key: Option<Digest>) -> String {
    key.map_or(path.to_owned(), |key| format!("{path}?key={key}"))
}

fn of(study: &str, rest: &str) -> String {
    format!("/v1/studies/{}{rest}", segment(study))
}

/// A name as a part of a path or a query: what may not stand there is written as `%XX`.
pub(super) fn segment(name: &str) -> String {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    let write = |byte: u8| match plain(byte) {
        true => char::from(byte).to_string(),
        false => format!("%{byte:02X}"),
    };
    name.bytes().map(write).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_name_leaves_its_place_in_a_path() {
        assert_eq!(of("digits-2", "/pause"), "/v1/studies/digits-2/pause");
        assert_eq!(segment("../a b?é"), "..%2Fa%20b%3F%C3%A9");
    }
}
