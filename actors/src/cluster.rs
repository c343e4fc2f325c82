//! A node among others: what connects it with them. Letters go over the sessions of
//! `ractor_cluster`, blobs and questions over HTTP, who is there is gossip.

mod api;
pub mod api_types;
mod envelope;
mod exposition;
pub mod founding;
pub(crate) mod fuzzing;
mod identity;
pub mod node;
pub mod post;
pub mod sessions;
mod transport;
pub mod upgrade;

pub use identity::IdentityError;
