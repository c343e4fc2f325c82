//! Logs rejected connections at most once a minute per address, so that a flood cannot fill the
//! disk.

use std::hash::Hash;
use std::io;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustls::Error as TlsError;

use crate::warning_limiter::{DueWarning, WarningLimiter};

/// Why a connection was rejected.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionRejection {
    /// It presents no certificate of this cluster, or does not accept ours.
    #[error("it has another cluster secret, or none")]
    Unauthenticated,
    /// It does not speak TLS 1.3.
    #[error("it does not use TLS 1.3 ({0})")]
    NotTls(String),
    /// It did not finish its handshake.
    #[error("its handshake took more than {0:?}")]
    HandshakeTimedOut(Duration),
    /// It requests an unsupported ALPN protocol, or none.
    #[error("it requested no supported protocol; it may be a different version")]
    NoProtocol,
    /// There are too many connections of its kind.
    #[error("there are too many {0}")]
    Full(&'static str),
    /// It disconnected.
    #[error("it was lost: {0}")]
    Lost(io::Error),
}

impl ConnectionRejection {
    /// Classifies the error of a failed handshake.
    pub(super) fn from_handshake(error: io::Error) -> Self {
        let tls = error.get_ref().and_then(|inner| inner.downcast_ref::<TlsError>());
        match tls {
            None => Self::Lost(error),
            Some(TlsError::NoApplicationProtocol) => Self::NoProtocol,
            Some(
                TlsError::InvalidCertificate(_)
                | TlsError::NoCertificatesPresented
                | TlsError::AlertReceived(_),
            ) => Self::Unauthenticated,
            Some(other) => Self::NotTls(other.to_string()),
        }
    }
}

/// A rate-limited log of rejections.
#[derive(Debug, Default)]
pub(super) struct RejectionLog {
    by_peer: Mutex<WarningLimiter<IpAddr>>,
    accept_errors: Mutex<WarningLimiter<()>>,
}

impl RejectionLog {
    /// Logs why a connection from `address` was rejected, subject to the rate limit.
    pub(super) fn report(&self, address: IpAddr, rejection: &ConnectionRejection) {
        if let ConnectionRejection::Lost(error) = rejection {
            // Scans and health checks connect and go away.
            return tracing::debug!(
                peer = %address,
                "lost a connection during its handshake: {error}"
            );
        }
        let Some(DueWarning { key, times }) = record(&self.by_peer, address) else { return };
        match key {
            Some(address) => {
                tracing::warn!(times, "rejected a connection from {address}: {rejection}");
            }
            None => {
                tracing::warn!(times, "rejected connections from many other addresses: {rejection}")
            }
        }
    }

    /// Logs an `accept` error, subject to the rate limit.
    pub(super) fn report_accept(&self, error: &io::Error) {
        if let Some(DueWarning { times, .. }) = record(&self.accept_errors, ()) {
            tracing::error!(times, "cannot accept connections at the moment: {error}");
        }
    }
}

fn record<K: Eq + Hash + Clone>(
    limiter: &Mutex<WarningLimiter<K>>,
    key: K,
) -> Option<DueWarning<K>> {
    limiter.lock().unwrap_or_else(PoisonError::into_inner).record(Instant::now(), key)
}
