//! The blocking HTTP client for downloads, trackers and webhooks: proxies, certificates, redirects
//! and one retry rule. Knows nothing of what a response means.

mod agent;
mod proxy;
mod request;
mod retry;
pub mod s3;
pub mod testing;
mod url;

pub use agent::{ask, ask_metadata, send};
pub use request::{Error, Payload, Request, Response, header};
pub use url::{encoded, origin, redacted};
