//! Connects a node to the rest of its cluster. Messages travel over `ractor_cluster` sessions,
//! blobs and requests over HTTP, and membership by gossip.

mod api;
pub mod api_types;
pub mod bootstrap;
mod envelope;
mod exposition;
pub(crate) mod fuzzing;
mod identity;
pub mod messenger;
pub mod node;
mod raft_transport;
pub mod sessions;

pub use api::operations;
pub use identity::IdentityError;
