//! Decodes and dispatches messages from other nodes, with rate-limited warnings for undecodable
//! ones.

use crate::lead::Lead;
use crate::mail::{Mail, deliver};
use crate::supervisor::SupervisorMsg;
use ractor::ActorRef;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{mpsc, watch};
use wallaby_core::cluster::{Letter, Life};
use wallaby_links::complaints::Complaints;

/// Runs until the Supervisor stops or the inbox closes.
pub(super) async fn read_letters(
    mut letters: mpsc::Receiver<(String, Vec<u8>)>,
    supervisor: ActorRef<SupervisorMsg>,
    mail: Arc<dyn Mail>,
    lead: watch::Receiver<Lead>,
) {
    let mut unreadable = Complaints::default();
    while let Some((from, bytes)) = letters.recv().await {
        let life = Life::parse(&from).ok_or_else(|| "its sender name is invalid".to_owned());
        match life.and_then(|life| Ok((life, Letter::decode(&bytes)?))) {
            Ok((from, letter)) => {
                let lead = lead.borrow().clone();
                if !deliver(letter, from, &supervisor, &lead, &*mail) {
                    return;
                }
            }
            Err(why) => {
                if let Some(due) = unreadable.note(Instant::now(), from) {
                    let from = due.about.as_deref().unwrap_or("many");
                    tracing::warn!(from, why, times = due.times, "received an undecodable message");
                }
            }
        }
    }
}
