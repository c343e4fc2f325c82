//! Decodes and dispatches messages from other nodes, with rate-limited warnings for undecodable
//! ones.

use crate::scheduler_handle::SchedulerHandle;
use crate::supervisor::SupervisorMsg;
use crate::transport::{MessageTransport, deliver};
use ractor::ActorRef;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{mpsc, watch};
use wallaby_core::cluster::{Incarnation, Message};
use wallaby_links::warning_limiter::WarningLimiter;

/// Runs until the Supervisor stops or the inbox closes.
pub(super) async fn dispatch_messages(
    mut messages: mpsc::Receiver<(String, Vec<u8>)>,
    supervisor: ActorRef<SupervisorMsg>,
    transport: Arc<dyn MessageTransport>,
    lead: watch::Receiver<SchedulerHandle>,
) {
    let mut unreadable = WarningLimiter::default();
    while let Some((from, bytes)) = messages.recv().await {
        let incarnation =
            Incarnation::parse(&from).ok_or_else(|| "its sender name is invalid".to_owned());
        match incarnation.and_then(|incarnation| Ok((incarnation, Message::decode(&bytes)?))) {
            Ok((from, message)) => {
                let lead = lead.borrow().clone();
                if !deliver(message, from, &supervisor, &lead, &*transport) {
                    return;
                }
            }
            Err(why) => {
                if let Some(due) = unreadable.record(Instant::now(), from) {
                    let from = due.key.as_deref().unwrap_or("many");
                    tracing::warn!(from, why, times = due.times, "received an undecodable message");
                }
            }
        }
    }
}
