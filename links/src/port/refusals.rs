//! Why connections were refused, said once a minute for each address: a stranger that tries a
//! thousand times a second does not fill a disk.

use std::hash::Hash;
use std::io;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustls::Error as TlsError;

use crate::complaints::{Complaints, Due};

/// Why a connection was refused.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    /// It shows no certificate of this cluster, or does not take ours for one of its own.
    #[error("it has another cluster secret, or none")]
    Stranger,
    /// What it says is not TLS 1.3.
    #[error("it does not use TLS 1.3 ({0})")]
    NotTls(String),
    /// It did not finish its handshake.
    #[error("its handshake took more than {0:?}")]
    Silent(Duration),
    /// It asks for a protocol that is not spoken here, or for none.
    #[error("it requested no supported protocol; it may be a different version")]
    NoProtocol,
    /// There are too many connections of its kind.
    #[error("there are too many {0}")]
    Full(&'static str),
    /// It went away.
    #[error("it was lost: {0}")]
    Lost(io::Error),
}

impl Refusal {
    /// What a handshake that failed says about the peer.
    pub(super) fn from_handshake(error: io::Error) -> Self {
        let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<TlsError>());
        match tls {
            None => Self::Lost(error),
            Some(TlsError::NoApplicationProtocol) => Self::NoProtocol,
            Some(
                TlsError::InvalidCertificate(_)
                | TlsError::NoCertificatesPresented
                | TlsError::AlertReceived(_),
            ) => Self::Stranger,
            Some(other) => Self::NotTls(other.to_string()),
        }
    }
}

/// Writes refusals into the log, seldom.
#[derive(Debug, Default)]
pub(super) struct Refusals {
    of_peers: Mutex<Complaints<IpAddr>>,
    of_the_system: Mutex<Complaints<()>>,
}

impl Refusals {
    /// Says why a connection from `address` was refused, unless that was said a moment ago.
    pub(super) fn report(&self, address: IpAddr, refusal: &Refusal) {
        if let Refusal::Lost(error) = refusal {
            // Scans and health checks connect and go away.
            return tracing::debug!(
                peer = %address,
                "lost a connection during its handshake: {error}"
            );
        }
        let Some(Due { about, times }) = note(&self.of_peers, address) else { return };
        match about {
            Some(address) => {
                tracing::warn!(times, "rejected a connection from {address}: {refusal}");
            }
            None => {
                tracing::warn!(times, "rejected connections from many other addresses: {refusal}")
            }
        }
    }

    /// Says why no connection can be accepted, unless that was said a moment ago.
    pub(super) fn report_accept(&self, error: &io::Error) {
        if let Some(Due { times, .. }) = note(&self.of_the_system, ()) {
            tracing::error!(times, "cannot accept connections at the moment: {error}");
        }
    }
}

fn note<K: Eq + Hash + Clone>(complaints: &Mutex<Complaints<K>>, about: K) -> Option<Due<K>> {
    complaints.lock().unwrap_or_else(PoisonError::into_inner).note(Instant::now(), about)
}
