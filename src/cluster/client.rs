//! The cluster client. Tries the nodes in turn, sticks with one that has a leader, and retries for
//! a while if there is none. Never prints.
//!
//! [`Client::call`] sends any request of [`wallaby_actors::cluster::operations`]. The other methods
//! are shorthands for frequent requests, or need more than one.

mod access;
mod backup;
mod members;
mod nodes;
mod pin;
mod round;
pub(crate) mod studies;

use super::config::{ClusterConfig, host_name};
use crate::error::ClusterError;
use access::Access;
pub(crate) use access::BODY_BYTES_MAX;
use bytes::Bytes;
use http::{Method, StatusCode};
pub(crate) use members::remembered_members;
use pin::ClusterPin;
pub(crate) use pin::forget_cluster;
use round::Round;
use std::io::ErrorKind;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use wallaby_actors::cluster::api_types::{FORCE, NodeInfo, Role};
use wallaby_actors::cluster::operations::{self, Request, ResponseBody};
use wallaby_links::peers::{LinkError, PeerResponse};
use wallaby_util::backoff::Backoff;

/// The default time to wait for a leader.
pub(crate) const LEADER_TIMEOUT: Duration = Duration::from_secs(15);

/// The timeout of a read request to one node.
const READ_TIMEOUT: Duration = Duration::from_secs(6);

/// The timeout for asking a node without a leader which other nodes there are.
const LEARN_TIMEOUT: Duration = Duration::from_secs(2);

/// The timeout of a write request, which goes through the leader into the journal.
const WRITE_TIMEOUT: Duration = Duration::from_secs(15);

/// The delay before all nodes are tried again.
const RETRY_DELAY: Duration = Duration::from_millis(200);

const ADDRESSES_MAX: usize = 1024;

/// A request to a cluster. It must be idempotent, since it may be retried.
struct ApiRequest<'a> {
    method: Method,
    path: &'a str,
    body: Bytes,
    /// The timeout per node.
    wait: Duration,
    /// For a write: the command that shows whether it was applied.
    status_command: Option<&'a str>,
}

impl ApiRequest<'_> {
    /// Sends the request to one node.
    fn send_to(
        &self,
        access: Access,
        address: String,
    ) -> impl Future<Output = (String, Result<PeerResponse, LinkError>)> + Send + 'static {
        let method = self.method.clone();
        let path = self.path.to_owned();
        let body = self.body.clone();
        let wait = self.wait;
        async move {
            let response = access.request(&address, method, &path, body, wait).await;
            (address, response)
        }
    }
}

/// What to do with a read that only nodes without a leader respond to. They may lack acknowledged
/// changes, above all after a restart.
#[derive(Clone)]
pub(crate) enum StaleReads {
    Accept,
    /// Accept it, and call this.
    Report(Arc<dyn Fn() + Send + Sync>),
    /// Wait for a leader, up to the leader timeout.
    Reject,
}

/// A client of one cluster. Clones share their connections and known addresses.
#[derive(Clone)]
pub(crate) struct Client {
    access: Access,
    config: ClusterConfig,
    cluster_pin: Arc<ClusterPin>,
    /// Known node addresses, most recently responsive first.
    addresses: Arc<Mutex<Vec<String>>>,
    leader_timeout: Duration,
    stale_reads: StaleReads,
    /// Its changes apply to other users' studies too.
    is_forcing: bool,
}

impl Client {
    /// Creates a client without connecting.
    ///
    /// # Errors
    /// The secret cannot be read.
    pub(crate) fn new(config: ClusterConfig) -> Result<Self, ClusterError> {
        let access = Access::of(&config, &user())?;
        let addresses = Arc::new(Mutex::new(config.seeds.clone()));
        let memory = Arc::new(ClusterPin::of(&config.secret_file));
        Ok(Self {
            access,
            config,
            cluster_pin: memory,
            addresses,
            leader_timeout: LEADER_TIMEOUT,
            stale_reads: StaleReads::Accept,
            is_forcing: false,
        })
    }

    pub(crate) fn with_leader_timeout(mut self, timeout: Duration) -> Self {
        self.leader_timeout = timeout;
        self
    }

    pub(crate) fn with_stale_reads(&self, stale_reads: StaleReads) -> Self {
        Self { stale_reads, ..self.clone() }
    }

    /// A client that may change other users' studies.
    pub(crate) fn forcing(&self) -> Self {
        Self { is_forcing: true, ..self.clone() }
    }

    pub(crate) fn is_forcing(&self) -> bool {
        self.is_forcing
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
    fn add_addresses<'a>(&self, addresses: impl Iterator<Item = &'a str>) {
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
        if let Some(index) = known.iter().position(|other| other == address) {
            known[..=index].rotate_right(1);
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
        request: Request<R>,
    ) -> Result<R::Value, ClusterError> {
        let (_, response) = self.exchange(request, Duration::ZERO).await?;
        Ok(response)
    }

    /// As [`Client::call`], allowing `extra_wait` beyond the usual timeout. Also returns the address
    /// of the node that responded.
    async fn exchange<R: ResponseBody>(
        &self,
        request: Request<R>,
        extra_wait: Duration,
    ) -> Result<(String, R::Value), ClusterError> {
        let is_forced = self.is_forcing && request.method != Method::GET;
        let request = if is_forced { request.query(FORCE, true) } else { request };
        let body = request.body;
        let timeout = if request.method == Method::GET { READ_TIMEOUT } else { WRITE_TIMEOUT };
        let call = ApiRequest {
            method: request.method,
            path: &request.path,
            body,
            wait: timeout + extra_wait,
            status_command: request.verify_command.as_deref(),
        };
        let (address, response) = self.send(call).await?;
        match R::decode(response.body) {
            Ok(response) => Ok((address, response)),
            Err(error) => Err(ClusterError::Garbled { address, what: error.to_string() }),
        }
    }

    /// Sends a request, retrying until the leader timeout. Returns the responding node's address
    /// and its response.
    async fn send(&self, call: ApiRequest<'_>) -> Result<(String, PeerResponse), ClusterError> {
        if call.status_command.is_some() {
            self.find_leader().await;
        }
        let started_at = Instant::now();
        // Set once a write may have been applied without confirmation.
        let mut unconfirmed: Option<String> = None;
        let mut backoff = Backoff::constant(RETRY_DELAY);
        loop {
            let round = Instant::now();
            let last_message = match self.try_cluster(&call).await {
                Ok(Round::Responded(address, response)) => return Ok((address, response)),
                Ok(Round::Stale(address, response)) => match &self.stale_reads {
                    StaleReads::Accept => return Ok((address, response)),
                    StaleReads::Report(report) => {
                        report();
                        return Ok((address, response));
                    }
                    StaleReads::Reject => format!("{address} may lack the newest records"),
                },
                Ok(Round::Leaderless(message)) => message,
                Ok(Round::Unconfirmed(message)) => unconfirmed.insert(message).clone(),
                Err(error) if unconfirmed.is_some() && error.is_outage() => error.to_string(),
                // An earlier attempt has deleted it.
                Err(ClusterError::Refused { status: 404, .. })
                    if unconfirmed.is_some() && call.method == Method::DELETE =>
                {
                    let (headers, body) = Default::default();
                    return Ok((
                        String::new(),
                        PeerResponse { status: StatusCode::NO_CONTENT, headers, body },
                    ));
                }
                Err(error) => return Err(error),
            };
            let waited = started_at.elapsed();
            // A leader without a quorum is slow to fail, and another round would take as long.
            let next_round = if unconfirmed.is_some() { round.elapsed() } else { Duration::ZERO };
            if waited + next_round >= self.leader_timeout {
                return Err(match (unconfirmed, call.status_command) {
                    (Some(message), Some(status_command)) => ClusterError::OutcomeUnknown {
                        words: message,
                        tells: status_command.to_owned(),
                    },
                    _ => ClusterError::NoLeader { waited, words: last_message },
                });
            }
            sleep(backoff.next_delay()).await;
        }
    }

    /// Tries each node once. If none has a leader, they may all be cut off from the other voters, so
    /// those are tried too, seeds or not.
    async fn try_cluster(&self, call: &ApiRequest<'_>) -> Result<Round, ClusterError> {
        let round = match self.try_each_node(call).await {
            Err(error @ ClusterError::NoAnswer { .. }) if call.status_command.is_none() => {
                self.try_elsewhere(call, error).await?
            }
            round => round?,
        };
        if matches!(round, Round::Stale(..) | Round::Leaderless(_)) && self.learn_voters().await {
            return self.try_each_node(call).await;
        }
        Ok(round)
    }

    /// Tries the members of earlier commands, and then those that the mirror names. By now, another cluster
    /// may have their addresses. `unanswered` is the error so far.
    async fn try_elsewhere(
        &self,
        call: &ApiRequest<'_>,
        unanswered: ClusterError,
    ) -> Result<Round, ClusterError> {
        let Access::Secret(_) = self.access else { return Err(unanswered) };
        let remembered = self.try_others(call, remembered_members(&self.config)).await;
        if matches!(remembered, Ok(_) | Err(ClusterError::Refused { .. })) {
            return remembered;
        }
        let Some(mirror) = &self.config.mirror else { return Err(unanswered) };
        let why = match members::in_mirror(mirror, &self.config).await {
            Ok(members) => match self.try_others(call, members).await {
                round @ (Ok(_)
                | Err(ClusterError::Refused { .. } | ClusterError::OtherCluster { .. })) => {
                    return round;
                }
                Err(_) => "it names no node with this secret that responds".to_owned(),
            },
            Err(why) => why,
        };
        Err(unanswered.with_attempt((format!("the mirror {mirror}"), why)))
    }

    /// Tries further addresses, and keeps one that responds.
    async fn try_others(
        &self,
        call: &ApiRequest<'_>,
        mut others: Vec<String>,
    ) -> Result<Round, ClusterError> {
        others.retain(|address| !self.addresses().contains(address));
        let client = Self { addresses: Arc::new(Mutex::new(others)), ..self.clone() };
        let round = client.try_each_node(call).await;
        if matches!(round, Ok(_) | Err(ClusterError::Refused { .. })) {
            let responder = client.addresses().first().cloned();
            self.addresses().splice(..0, responder);
        }
        round
    }

    /// Changes when the cluster is recovered or restored, which may undo its newest records.
    pub(crate) fn cluster_id(&self) -> Option<String> {
        self.cluster_pin.id()
    }

    /// Asks the preferred node for the voters' addresses. Returns whether any of them is new.
    async fn learn_voters(&self) -> bool {
        let known = self.addresses().clone();
        let Some(address) = known.first() else { return false };
        let path = operations::list_nodes().path;
        let request = self.access.request(address, Method::GET, &path, Bytes::new(), LEARN_TIMEOUT);
        let Ok(response) = request.await else { return false };
        let nodes: Vec<NodeInfo> = serde_json::from_slice(&response.body).unwrap_or_default();
        let voters = nodes.iter().filter(|node| matches!(node.role, Role::Leader | Role::Voter));
        self.add_addresses(voters.map(|node| node.api.as_str()));
        self.addresses().len() > known.len()
    }

    /// Prefers a node that has a leader, if there is one. Writes are not hedged, and a leader that
    /// is cut off holds one for many seconds.
    async fn find_leader(&self) {
        let path = operations::hello().path;
        let hello = ApiRequest {
            method: Method::GET,
            path: &path,
            body: Bytes::new(),
            wait: READ_TIMEOUT,
            status_command: None,
        };
        // The write meets the same errors, and reports them.
        let _ = self.try_cluster(&hello).await;
    }

    /// The most significant of the nodes' errors. A wrong secret or protocol outranks unreachable
    /// nodes.
    fn combine_errors(&self, failures: Vec<(String, LinkError)>) -> ClusterError {
        for (address, link_error) in &failures {
            match link_error {
                LinkError::OtherSecret { .. } => {
                    let secret_file = self.config.secret_file.clone();
                    return ClusterError::OtherSecret { address: address.clone(), secret_file };
                }
                LinkError::OtherProtocol { message, .. } => {
                    let address = address.clone();
                    let message = message.clone();
                    return ClusterError::OtherProtocol { address, words: message };
                }
                _ => {}
            }
        }
        let tried = failures
            .into_iter()
            .map(|(address, link_error)| (address, describe_link_error(&link_error)));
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

/// Whether the node may have applied the request despite this error.
fn may_have_applied(link_error: &LinkError) -> bool {
    matches!(link_error, LinkError::TimedOut { .. } | LinkError::Broken { .. })
}

fn rejection(status: StatusCode, message: String) -> ClusterError {
    let message = match message.is_empty() {
        true => format!("the cluster rejects the request with {status}"),
        false => message,
    };
    ClusterError::Refused { status: status.as_u16(), words: message }
}

/// Describes an error without the address, which the caller prefixes.
fn describe_link_error(link_error: &LinkError) -> String {
    match link_error {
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
