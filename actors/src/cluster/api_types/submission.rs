//! The JSON types of a submission: placing a study's data, registering shards, creating the study.

use serde::{Deserialize, Serialize};

/// `POST /v1/studies/plan`: a study that is about to be submitted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanRequest {
    pub name: String,
    /// The digest of everything that determines its result, 64 hexadecimal digits.
    pub fingerprint: String,
    /// Its data: the partitions in order, then the validation rows.
    pub blobs: Vec<PlannedBlob>,
}

/// A blob that is to be placed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlannedBlob {
    /// Its BLAKE3, 64 hexadecimal digits.
    pub digest: String,
    pub bytes: u64,
}

/// The response to [`PlanRequest`]. Both lists have one element per requested blob.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PlanResponse {
    /// The name of the study, if there is one of this name and fingerprint already.
    pub study: Option<String>,
    /// The planned holders of each blob. Upload it to the first.
    pub holders: Vec<Vec<Holder>>,
    /// For each blob, whether no node has it yet.
    pub missing: Vec<bool>,
}

/// A node that is to hold a blob.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// Its name.
    pub name: String,
    /// Its address, `host:port`.
    pub api: String,
}

/// The response to `POST /v1/studies`: 201 for a new study, 200 for an existing one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Created {
    pub name: String,
    pub id: u64,
}

/// `POST /v1/nodes/{name}/shards`: the shards of a pattern that a node can read.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardsRequest {
    /// An absolute path or an `s3://` address, with wildcards.
    pub pattern: String,
    /// The names of those that the node is to hash and hold.
    pub register: Vec<String>,
}

/// The response to [`ShardsRequest`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardsResponse {
    /// Whether the pattern is under the node's `data_roots`.
    pub allowed: bool,
    /// Whether all are registered; if not, the request is to be repeated.
    pub done: bool,
    /// What matches.
    pub shards: Vec<ShardInfo>,
    /// The indices of the pattern's brace alternatives that match something.
    pub matched: Vec<u32>,
    /// The bytes of S3 objects that the node's cache can hold at once; `None` if it has no cache.
    pub cache_bytes: Option<u64>,
}

/// A shard that a node can read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardInfo {
    /// Its path below the pattern's fixed prefix.
    pub name: String,
    /// Its length.
    pub bytes: u64,
    /// Set if the node holds it.
    pub digest: Option<String>,
    /// The ETag of an S3 object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub e_tag: Option<String>,
}
