//! Wallaby's network layer: carries bytes between the nodes of a cluster.
//!
//! It provides mutual TLS from one shared secret, a single port for all protocols, a client for
//! peers, and encrypted gossip. Nothing here knows about studies, trials or the journal. It
//! connects processes that hold the same secret, and rejects all others cheaply. See
//! `ARCHITECTURE.md`.

pub mod gossip;
pub mod peers;
pub mod port;
pub mod protocol;
pub mod secret;
mod socket;
pub mod tls;
pub mod warning_limiter;

#[cfg(test)]
mod testing;
