//! People who may use a cluster from a browser or by programs, without its secret.

use crate::ids::{Digest, Moment};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// What somebody may do; each may also do what those before it may.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
pub enum Rights {
    /// See everything.
    Viewer,
    /// Steer studies.
    User,
    /// Steer the cluster.
    Admin,
}

impl fmt::Display for Rights {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Rights::Viewer => "viewer",
            Rights::User => "user",
            Rights::Admin => "admin",
        })
    }
}

/// Somebody who has a token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// What the token is good for.
    pub rights: Rights,
    /// The digest of the token, which is kept nowhere.
    pub token: Digest,
    /// When it ends.
    pub until: Moment,
}
