//! People who may use a cluster from a browser or by programs, without its secret.

use crate::ids::{Digest, Moment};
use minicbor::{Decode, Encode};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::fmt;

/// What somebody may do; each may also do what those before it may.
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
pub enum Rights {
    /// See everything.
    #[n(0)]
    Viewer,
    /// Steer studies.
    #[n(1)]
    User,
    /// Steer the cluster.
    #[n(2)]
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
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Encode, Decode)]
pub struct User {
    /// What the token is good for.
    #[n(0)]
    pub rights: Rights,
    /// The digest of the token, which is kept nowhere.
    #[n(1)]
    pub token: Digest,
    /// When it ends.
    #[n(2)]
    pub until: Moment,
}
