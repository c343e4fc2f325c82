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
pub mod upgrade;

pub use api::operations;
pub use identity::IdentityError;

use wallaby_core::encoding::Format;

/// The format of records and messages in a protocol version.
pub fn format_of(version: u32) -> Format {
    match version {
        ..=1 => Format::V2,
        2 | 3 => Format::V3,
        4 => Format::V4,
        5 => Format::V5,
        _ => Format::V6,
    }
}
