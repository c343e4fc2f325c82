//! The vocabulary that the service shares with the CLI and the REST API: requests, responses, errors
//! and authorisation. No I/O.

pub(crate) mod error;
pub(crate) mod requests;
pub(crate) mod responses;
pub(crate) mod roles;
