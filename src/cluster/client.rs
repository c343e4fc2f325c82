//! The cluster client. Tries the nodes in turn, sticks with the one that responded, and retries for
//! a while if there is no leader. Never prints.
//!
//! [`Client::call`] sends any request of [`wallaby_actors::cluster::operations`]. The other methods
//! are shorthands for frequent requests, or need more than one.

mod access;
mod backup;
mod memory;
mod nodes;
pub(crate) mod studies;

use super::config::{ClusterConfig, host_name};
use crate::error::ClusterError;
use access::Access;
pub(crate) use access::BODY_BYTES_MAX;
use bytes::Bytes;
use http::{Method, StatusCode};
use memory::Memory;
pub(crate) use memory::forget_cluster;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};
use wallaby_actors::cluster::format_of;
use wallaby_actors::cluster::operations::{Body, Request, ResponseBody};
use wallaby_links::peers::{Answer, LinkError};
use wallaby_links::protocol::Protocols;
use wallaby_util::backoff::Backoff;

/// The default time to wait for a leader.
pub(crate) const PATIENCE: Duration = Duration::from_secs(15);

/// The timeout of a read request to one node.
const ANSWER_WAIT: Duration = Duration::from_secs(6);

/// The delay before a read is hedged to the next node.
const HEDGE_WAIT: Duration = Duration::from_millis(1_000);

/// The timeout of a write request, which goes through the leader into the journal.
const ORDER_WAIT: Duration = Duration::from_secs(15);

/// The delay before all nodes are tried again.
const PAUSE: Duration = Duration::from_millis(200);

const ADDRESSES_MAX: usize = 1024;

/// A request to a cluster. It must be idempotent, since it may be retried.
struct Question<'a> {
    method: Method,
    path: &'a str,
    body: Bytes,
    /// The timeout per node.
    wait: Duration,
    /// For a write: the command that shows whether it was applied.
    tells: Option<&'a str>,
}

impl Question<'_> {
    /// Sends the request to one node.
    fn put_to(
        &self,
        access: Access,
        address: String,
    ) -> impl Future<Output = (String, Result<Answer, LinkError>)> + Send + 'static {
        let method = self.method.clone();
        let path = self.path.to_owned();
        let body = self.body.clone();
        let wait = self.wait;
        async move {
            let answer = access.request(&address, method, &path, body, wait).await;
            (address, answer)
        }
    }
}

/// A client of one cluster. Clones share their connections and known addresses.
#[derive(Clone)]
pub(crate) struct Client {
    access: Access,
    config: ClusterConfig,
    memory: Arc<Memory>,
    /// Known node addresses, most recently responsive first.
    addresses: Arc<Mutex<Vec<String>>>,
    patience: Duration,
}

impl Client {
    /// Creates a client without connecting.
    ///
    /// # Errors
    /// The secret cannot be read.
    pub(crate) fn new(config: ClusterConfig) -> Result<Self, ClusterError> {
        let access = Access::of(&config, &user())?;
        let addresses = Arc::new(Mutex::new(config.seeds.clone()));
        let memory = Arc::new(Memory::of(&config.secret_file));
        Ok(Self { access, config, memory, addresses, patience: PATIENCE })
    }

    pub(crate) fn with_patience(mut self, patience: Duration) -> Self {
        self.patience = patience;
        self
    }

    /// A client whose actions appear under this user's name in the event log.
    pub(crate) fn on_behalf_of(&self, name: &str) -> Self {
        let access = match self.access.clone() {
            Access::Secret(peers) => Access::Secret(peers.on_behalf_of(&at_this_host(name))),
            token => token,
        };
        Self { access, ..self.clone() }
    }

    pub(crate) fn config(&self) -> &ClusterConfig {
        &self.config
    }

    /// Adds node addresses that a node has reported.
    fn learn<'a>(&self, addresses: impl Iterator<Item = &'a str>) {
        // Token users reach the nodes at other addresses.
        if matches!(self.access, Access::Token(_)) {
            return;
        }
        let mut known = self.addresses();
        for address in addresses {
            if known.len() < ADDRESSES_MAX && !known.iter().any(|other| other == address) {
                known.push(address.to_owned());
            }
        }
    }

    fn prefer(&self, address: &str) {
        let mut known = self.addresses();
        if let Some(at) = known.iter().position(|other| other == address) {
            known[..=at].rotate_right(1);
        }
    }

    fn addresses(&self) -> MutexGuard<'_, Vec<String>> {
        self.addresses.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Sends a request, and decodes the response.
    ///
    /// # Errors
    /// No node responds, or the cluster rejects the request.
    pub(crate) async fn call<R: ResponseBody>(
        &self,
        request: Request<'_, R>,
    ) -> Result<R::Value, ClusterError> {
        let (_, response) = self.exchange(request, Duration::ZERO).await?;
        Ok(response)
    }

    /// As [`Client::call`], allowing `extra_wait` beyond the usual timeout. Also returns the address
    /// of the node that responded.
    async fn exchange<R: ResponseBody>(
        &self,
        request: Request<'_, R>,
        extra_wait: Duration,
    ) -> Result<(String, R::Value), ClusterError> {
        let body = match request.body {
            Body::Bytes(bytes) => bytes,
            Body::Versioned(encode) => {
                // Boxed, because asking for the protocol calls this function again.
                let protocol = Box::pin(self.protocol()).await?;
                encode(format_of(protocol.min(Protocols::own().newest))).into()
            }
        };
        let timeout = if request.method == Method::GET { ANSWER_WAIT } else { ORDER_WAIT };
        let question = Question {
            method: request.method,
            path: &request.path,
            body,
            wait: timeout + extra_wait,
            tells: request.verify_command.as_deref(),
        };
        let (address, answer) = self.ask(question).await?;
        match R::decode(answer.body) {
            Ok(response) => Ok((address, response)),
            Err(error) => Err(ClusterError::Garbled { address, what: error.to_string() }),
        }
    }

    /// Sends a request, retrying until the leader timeout. Returns the responding node's address
    /// and its response.
    async fn ask(&self, question: Question<'_>) -> Result<(String, Answer), ClusterError> {
        let began = Instant::now();
        // Set once a write may have been applied without confirmation.
        let mut doubt: Option<String> = None;
        let mut backoff = Backoff::constant(PAUSE);
        loop {
            let round = Instant::now();
            let said = match self.ask_each(&question).await {
                Ok(Round::Answered(address, answer)) => return Ok((address, answer)),
                Ok(Round::Leaderless(words)) => words,
                Ok(Round::Doubtful(words)) => doubt.insert(words).clone(),
                Err(error) if doubt.is_some() && error.is_outage() => error.to_string(),
                // An earlier attempt has deleted it.
                Err(ClusterError::Refused { status: 404, .. })
                    if doubt.is_some() && question.method == Method::DELETE =>
                {
                    let (headers, body) = Default::default();
                    return Ok((
                        String::new(),
                        Answer { status: StatusCode::NO_CONTENT, headers, body },
                    ));
                }
                Err(error) => return Err(error),
            };
            let waited = began.elapsed();
            // A leader without a quorum is slow to fail, and another round would take as long.
            let more = if doubt.is_some() { round.elapsed() } else { Duration::ZERO };
            if waited + more >= self.patience {
                return Err(match (doubt, question.tells) {
                    (Some(words), Some(tells)) => {
                        ClusterError::OutcomeUnknown { words, tells: tells.to_owned() }
                    }
                    _ => ClusterError::NoLeader { waited, words: said },
                });
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Tries each node once. Reads are hedged: if a node is slow, the next is queried in parallel.
    async fn ask_each(&self, question: &Question<'_>) -> Result<Round, ClusterError> {
        let mut addresses = self.addresses().clone().into_iter().peekable();
        let mut asking = JoinSet::new();
        let mut troubles = Vec::new();
        let mut leaderless = None;
        let mut doubt = None;
        let mut stranger = None;
        // Long polls get their extra time before they are hedged.
        let alone = question.wait.saturating_sub(ANSWER_WAIT) + HEDGE_WAIT;
        loop {
            if let Some(address) = addresses.next() {
                asking.spawn(question.put_to(self.access.clone(), address));
            }
            let others = addresses.peek().is_some();
            let hedges = question.method == Method::GET && (others || leaderless.is_some());
            let answered = tokio::select! {
                answered = asking.join_next() => answered,
                () = sleep(alone), if hedges => if others { continue } else { break },
            };
            let Some(answered) = answered else { break };
            let (address, answer) =
                answered.expect("request tasks neither panic nor are cancelled");
            match answer {
                Ok(answer) => match self.memory.check(&address, &answer) {
                    Ok(()) => {
                        self.prefer(&address);
                        return Ok(Round::Answered(address, answer));
                    }
                    Err(other) => stranger = Some(other),
                },
                Err(LinkError::Refused {
                    status: StatusCode::SERVICE_UNAVAILABLE, words, ..
                }) => {
                    leaderless = Some(words);
                }
                // A leader has received the request, and may still apply it.
                Err(LinkError::Refused { status: StatusCode::GATEWAY_TIMEOUT, words, .. }) => {
                    doubt = Some(words);
                }
                Err(LinkError::Refused { status, words, .. }) => {
                    self.prefer(&address);
                    return Err(refused(status, words));
                }
                Err(trouble) => {
                    if question.tells.is_some() && may_be_done(&trouble) {
                        doubt = Some(format!("{address}: {}", words(&trouble)));
                    }
                    troubles.push((address, trouble));
                }
            }
        }
        if let Some(words) = doubt {
            return Ok(Round::Doubtful(words));
        }
        match (leaderless, stranger) {
            (_, Some(other)) => Err(other),
            (Some(words), _) => Ok(Round::Leaderless(words)),
            (None, None) => Err(self.unanswered(troubles)),
        }
    }

    /// The most significant of the nodes' errors. A wrong secret or protocol outranks unreachable
    /// nodes.
    fn unanswered(&self, troubles: Vec<(String, LinkError)>) -> ClusterError {
        for (address, trouble) in &troubles {
            match trouble {
                LinkError::OtherSecret { .. } => {
                    let secret_file = self.config.secret_file.clone();
                    return ClusterError::OtherSecret { address: address.clone(), secret_file };
                }
                LinkError::OtherProtocol { words, .. } => {
                    let address = address.clone();
                    let words = words.clone();
                    return ClusterError::OtherProtocol { address, words };
                }
                _ => {}
            }
        }
        let tried = troubles.into_iter().map(|(address, trouble)| (address, words(&trouble)));
        ClusterError::NoAnswer { tried: tried.collect() }
    }
}

/// The current user as `name@host`, for the cluster's event log.
fn user() -> String {
    let names = ["USER", "LOGNAME", "USERNAME"].into_iter();
    let user = names.filter_map(|name| std::env::var(name).ok()).find(|name| !name.is_empty());
    at_this_host(&user.unwrap_or_else(user_number))
}

fn at_this_host(user: &str) -> String {
    format!("{user}@{}", host_name().unwrap_or_else(|| "?".to_owned()))
}

/// The fallback if the environment has no user name.
#[cfg(unix)]
fn user_number() -> String {
    format!("uid-{}", rustix::process::getuid().as_raw())
}

#[cfg(not(unix))]
fn user_number() -> String {
    "?".to_owned()
}

/// The outcome of trying every node once.
enum Round {
    Answered(String, Answer),
    /// Nodes respond, but there is no leader. Holds the last node's message.
    Leaderless(String),
    /// The write was not confirmed, but may have been applied.
    Doubtful(String),
}

/// Whether the node may have applied the request despite this error.
fn may_be_done(trouble: &LinkError) -> bool {
    matches!(trouble, LinkError::TimedOut { .. } | LinkError::Broken { .. })
}

fn refused(status: StatusCode, words: String) -> ClusterError {
    let words = match words.is_empty() {
        true => format!("the cluster rejects the request with {status}"),
        false => words,
    };
    ClusterError::Refused { status: status.as_u16(), words }
}

/// Describes an error without the address, which the caller prefixes.
fn words(trouble: &LinkError) -> String {
    match trouble {
        LinkError::Unreachable { source, .. } if source.kind() == ErrorKind::ConnectionRefused => {
            "connection refused".to_owned()
        }
        LinkError::Unreachable { source, .. } => source.to_string(),
        LinkError::TimedOut { after, .. } => format!("no response within {} s", after.as_secs()),
        LinkError::Broken { detail, .. } => format!("the connection broke: {detail}"),
        other => other.to_string(),
    }
}

#[cfg(test)]
#[path = "client_tests.rs"]
mod tests;
