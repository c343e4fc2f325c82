//! Users who access a cluster through the dashboard or the REST API, without its secret.

use crate::ids::{Digest, Timestamp};
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// A user's role. Each role includes the permissions of those before it.
#[derive(
    Debug,
    Clone,
    Copy,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Serialize,
    Deserialize,
    JsonSchema,
    Encode,
    Decode,
)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "Rights")]
pub enum UserRole {
    /// May view everything.
    #[n(0)]
    Viewer,
    /// May also manage studies.
    #[n(1)]
    User,
    /// May also manage the cluster.
    #[n(2)]
    Admin,
}

impl fmt::Display for UserRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            UserRole::Viewer => "viewer",
            UserRole::User => "user",
            UserRole::Admin => "admin",
        })
    }
}

/// A user with an access token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub struct User {
    /// The role that the token grants.
    #[n(0)]
    #[serde(rename = "rights")]
    pub role: UserRole,
    /// The token's hash. The token itself is not stored.
    #[n(1)]
    pub token: Digest,
    /// When the token expires.
    #[n(2)]
    pub until: Timestamp,
}
