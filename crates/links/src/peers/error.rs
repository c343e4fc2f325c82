//! Errors of requests to a peer, classified by their remedy.

use std::error::Error;
use std::io;
use std::time::Duration;

use http::StatusCode;
use hyper_util::client::legacy::Error as ClientError;
use rustls::Error as TlsError;

use super::dial::DialError;

/// Why a request to a peer failed.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// No connection: nothing listens there, the name does not resolve, or the network is
    /// partitioned.
    #[error("cannot reach {address}: {source}")]
    Unreachable { address: String, source: io::Error },
    /// The peer belongs to another cluster, or this process does.
    #[error("{address} has another cluster secret")]
    OtherSecret { address: String },
    /// The peer speaks another protocol version, or is not a Wallaby node.
    #[error("{address} runs a different version: {message}")]
    OtherProtocol { address: String, message: String },
    /// The peer did not respond in time. The request may still have been executed.
    #[error("{address} did not respond within {after:?}")]
    TimedOut {
        address: String,
        /// The timeout that expired.
        after: Duration,
    },
    /// The peer responded with an error status.
    #[error("{address} rejects the request with {status}: {message}")]
    Rejected { address: String, status: StatusCode, message: String },
    /// The connection broke. The request may still have been executed.
    #[error("the connection to {address} broke: {detail}")]
    Broken { address: String, detail: String },
}

impl LinkError {
    /// The peer's address.
    #[must_use]
    pub fn address(&self) -> &str {
        match self {
            Self::Unreachable { address, .. }
            | Self::OtherSecret { address }
            | Self::OtherProtocol { address, .. }
            | Self::TimedOut { address, .. }
            | Self::Rejected { address, .. }
            | Self::Broken { address, .. } => address,
        }
    }

    /// The HTTP status, if the peer rejected the request.
    #[must_use]
    pub fn status(&self) -> Option<StatusCode> {
        match self {
            Self::Rejected { status, .. } => Some(*status),
            _ => None,
        }
    }

    /// Whether the peer's host accepted the connection and then ended it.
    pub(super) fn is_broken(&self) -> bool {
        match self {
            Self::Unreachable { source, .. } => source.kind() == io::ErrorKind::ConnectionReset,
            _ => matches!(self, Self::Broken { .. }),
        }
    }

    pub(super) fn timed_out(address: &str, after: Duration) -> Self {
        Self::TimedOut { address: address.to_owned(), after }
    }

    pub(super) fn not_an_address(address: &str, error: &http::Error) -> Self {
        let message = format!("expected host:port and a path: {error}");
        let source = io::Error::new(io::ErrorKind::InvalidInput, message);
        Self::Unreachable { address: address.to_owned(), source }
    }

    pub(super) fn broken(address: &str, error: &(dyn Error + 'static)) -> Self {
        match find::<TlsError>(error) {
            Some(tls) => Self::from_tls(address, tls),
            None => Self::Broken { address: address.to_owned(), detail: chain(error) },
        }
    }

    pub(super) fn from_dial(address: &str, error: DialError) -> Self {
        let address = address.to_owned();
        match error {
            DialError::Address(error) | DialError::Connect(error) => {
                Self::Unreachable { address, source: error }
            }
            DialError::HandshakeTimedOut(after) => Self::TimedOut { address, after },
            DialError::Handshake(error) => Self::broken(&address, &error),
        }
    }

    pub(super) fn from_client(address: &str, error: &ClientError) -> Self {
        match find::<DialError>(error) {
            Some(dial) => Self::from_dial(address, dial.duplicate()),
            None => Self::broken(address, error),
        }
    }

    fn from_tls(address: &str, error: &TlsError) -> Self {
        let address = address.to_owned();
        match error {
            TlsError::InvalidCertificate(_) | TlsError::NoCertificatesPresented => {
                Self::OtherSecret { address }
            }
            TlsError::AlertReceived(rustls::AlertDescription::NoApplicationProtocol) => {
                let message = "it does not support the requested protocol".to_owned();
                Self::OtherProtocol { address, message }
            }
            TlsError::AlertReceived(alert) if is_about_certificates(*alert) => {
                Self::OtherSecret { address }
            }
            other => Self::Broken { address, detail: format!("TLS: {other}") },
        }
    }
}

fn is_about_certificates(alert: rustls::AlertDescription) -> bool {
    use rustls::AlertDescription as Alert;
    matches!(
        alert,
        Alert::BadCertificate
            | Alert::CertificateRequired
            | Alert::CertificateUnknown
            | Alert::DecryptError
            | Alert::AccessDenied
            | Alert::UnknownCA
    )
}

/// The first error of type `E` in an error's source chain. An I/O error omits the error that it
/// wraps from its chain, so that is searched too.
fn find<'a, E: Error + 'static>(error: &'a (dyn Error + 'static)) -> Option<&'a E> {
    let mut current = Some(error);
    while let Some(error) = current {
        if let Some(found) = error.downcast_ref::<E>() {
            return Some(found);
        }
        let wrapped = error.downcast_ref::<io::Error>().and_then(io::Error::get_ref);
        if let Some(found) = wrapped.and_then(|inner| find::<E>(inner)) {
            return Some(found);
        }
        current = error.source();
    }
    None
}

/// An error and its sources on one line, without repetition.
fn chain(error: &dyn Error) -> String {
    let mut message = error.to_string();
    let mut current = error.source();
    while let Some(cause) = current {
        let text = cause.to_string();
        if !message.contains(&text) {
            message = format!("{message}: {text}");
        }
        current = cause.source();
    }
    message
}
