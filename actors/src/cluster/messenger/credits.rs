//! The receiver's side of flow control. For each sender, it tracks the queued bytes and the
//! consumed bytes that have not been credited yet.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};

use super::windows::Windows;
use super::{CREDIT_BYTES, Envelope, PEERS_MAX, QUEUE_BYTES_MAX, Wire, endpoint};

/// The accounts of all senders.
#[derive(Debug)]
pub(super) struct Credits {
    me: String,
    windows: Arc<Windows>,
    accounts: Mutex<BTreeMap<String, Account>>,
}

#[derive(Clone, Copy, Debug, Default)]
struct Account {
    queued: u64,
    uncredited: u64,
}

impl Credits {
    pub(super) fn new(me: &str, windows: Arc<Windows>) -> Self {
        Self { me: me.to_owned(), windows, accounts: Mutex::default() }
    }

    /// Counts an incoming message. Returns false if it exceeds the limit and must be dropped.
    /// Dropped messages are credited too.
    pub(super) fn arrived(&self, from: &str, cost: u64) -> bool {
        let mut fits = true;
        self.change(from, |account| {
            fits = account.queued + cost <= QUEUE_BYTES_MAX;
            if fits {
                account.queued += cost;
            } else {
                account.uncredited += cost;
            }
        });
        fits
    }

    /// A message has left the queue.
    pub(super) fn taken(&self, from: &str, cost: u64) {
        self.change(from, |account| {
            account.queued = account.queued.saturating_sub(cost);
            account.uncredited += cost;
        });
    }

    fn change(&self, from: &str, change: impl FnOnce(&mut Account)) {
        let mut accounts = self.accounts.lock().unwrap_or_else(PoisonError::into_inner);
        if accounts.len() >= PEERS_MAX && !accounts.contains_key(from) {
            accounts.retain(|from, account| account.queued > 0 || endpoint(from).is_some());
        }
        let account = accounts.entry(from.to_owned()).or_default();
        change(account);
        if account.uncredited >= CREDIT_BYTES {
            let uncredited = std::mem::take(&mut account.uncredited);
            drop(accounts);
            self.send_credit(from, uncredited);
        }
    }

    fn send_credit(&self, from: &str, uncredited: u64) {
        if from == self.me {
            return self.windows.credit(from, uncredited);
        }
        // Without a session there is no window any more either.
        if let Some(member) = endpoint(from) {
            let _ = member.send_message(Wire(Envelope::Credit(uncredited).encode(&self.me)));
        }
    }
}
