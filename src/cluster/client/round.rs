//! One attempt at a request: tries each known node once, and picks the response to use.

use super::{
    ApiRequest, Client, ClusterError, READ_TIMEOUT, describe_link_error, may_have_applied,
    rejection,
};
use http::{Method, StatusCode};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::sleep;
use wallaby_actors::cluster::api_types::LEADERLESS_HEADER;
use wallaby_core::cluster::leaderless::Leaderless;
use wallaby_links::peers::{LinkError, PeerResponse};

/// The delay before a read is hedged to the next node.
const HEDGE_DELAY: Duration = Duration::from_millis(1_000);

/// How long the other nodes may take once one without a leader has responded. Every read takes this
/// long while the cluster really has no leader and some of its hosts are down.
const SECOND_OPINION_TIMEOUT: Duration = Duration::from_secs(2);

/// The outcome of trying every node once.
pub(super) enum Round {
    Responded(String, PeerResponse),
    /// Only nodes without a leader responded to a read. Holds the most trusted response.
    Stale(String, PeerResponse),
    /// Nodes respond, but there is no leader. Holds the last node's message.
    Leaderless(String),
    /// The write was not confirmed, but may have been applied.
    Unconfirmed(String),
}

/// The responses that did not end the round.
#[derive(Default)]
struct Responses {
    stale: Option<(Leaderless, String, PeerResponse)>,
    leaderless: Option<String>,
    unconfirmed: Option<String>,
    other_cluster: Option<ClusterError>,
    failures: Vec<(String, LinkError)>,
}

impl Client {
    /// Tries each node once. Reads are hedged: if a node is slow, the next is queried in parallel,
    /// and if one has no leader, all others are.
    pub(super) async fn try_each_node(&self, call: &ApiRequest<'_>) -> Result<Round, ClusterError> {
        let mut addresses = self.addresses().clone().into_iter().peekable();
        let mut in_flight = JoinSet::new();
        let mut responses = Responses::default();
        // Long polls get their extra time before they are hedged.
        let extra_wait = call.wait.saturating_sub(READ_TIMEOUT);
        loop {
            let is_stale = responses.stale.is_some();
            let (count, delay) =
                if is_stale { (usize::MAX, SECOND_OPINION_TIMEOUT) } else { (1, HEDGE_DELAY) };
            for address in addresses.by_ref().take(count) {
                in_flight.spawn(call.send_to(self.access.clone(), address));
            }
            let others = addresses.peek().is_some();
            let may_give_up = is_stale || responses.leaderless.is_some();
            let hedges = call.method == Method::GET && (others || may_give_up);
            let result = tokio::select! {
                answered = in_flight.join_next() => answered,
                () = sleep(extra_wait + delay), if hedges => if others { continue } else { break },
            };
            let Some(result) = result else { break };
            let (address, response) =
                result.expect("request tasks neither panic nor are cancelled");
            if let Some(round) = self.record(call, address, response, &mut responses)? {
                return Ok(round);
            }
        }
        self.conclude(responses)
    }

    /// Returns the outcome if this response ends the round, and otherwise adds it to `responses`.
    fn record(
        &self,
        call: &ApiRequest<'_>,
        address: String,
        response: Result<PeerResponse, LinkError>,
        responses: &mut Responses,
    ) -> Result<Option<Round>, ClusterError> {
        match response {
            Ok(response) => {
                if let Err(other) = self.cluster_pin.check(&address, &response) {
                    responses.other_cluster = Some(other);
                    return Ok(None);
                }
                let Some(mark) = leaderless_mark(&response) else {
                    self.prefer(&address);
                    return Ok(Some(Round::Responded(address, response)));
                };
                if responses.stale.as_ref().is_none_or(|(best, ..)| mark > *best) {
                    responses.stale = Some((mark, address, response));
                }
            }
            Err(LinkError::Rejected { status, message, .. }) => match status {
                StatusCode::SERVICE_UNAVAILABLE => {
                    self.prefer(&address);
                    responses.leaderless = Some(message);
                }
                // A leader has received the request, and may still apply it.
                StatusCode::GATEWAY_TIMEOUT => responses.unconfirmed = Some(message),
                _ => {
                    self.prefer(&address);
                    return Err(rejection(status, message));
                }
            },
            Err(link_error) => {
                if call.status_command.is_some() && may_have_applied(&link_error) {
                    let description = describe_link_error(&link_error);
                    responses.unconfirmed = Some(format!("{address}: {description}"));
                }
                responses.failures.push((address, link_error));
            }
        }
        Ok(None)
    }

    /// The outcome of a round in which no node with a leader responded.
    fn conclude(&self, responses: Responses) -> Result<Round, ClusterError> {
        if let Some((_, address, response)) = responses.stale {
            self.prefer(&address);
            return Ok(Round::Stale(address, response));
        }
        if let Some(message) = responses.unconfirmed {
            return Ok(Round::Unconfirmed(message));
        }
        match (responses.leaderless, responses.other_cluster) {
            (_, Some(other)) => Err(other),
            (Some(message), _) => Ok(Round::Leaderless(message)),
            (None, None) => Err(self.combine_errors(responses.failures)),
        }
    }
}

fn leaderless_mark(response: &PeerResponse) -> Option<Leaderless> {
    let mark = response.headers.get(LEADERLESS_HEADER)?;
    Some(Leaderless::parse(mark.to_str().unwrap_or_default()))
}
