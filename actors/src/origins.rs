//! Where a study's shards are in S3, and how a node downloads one again. The leader decides when
//! and on which node; a node still reads only what its own data roots allow.

use crate::cluster::api_types::{ShardsRequest, ShardsResponse};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::sync::Arc;
use wallaby_blobs::{BlobStore, Evictable};
use wallaby_core::cluster::Origin;
use wallaby_core::ids::Digest;
use wallaby_core::record::{Creation, Shard};

const S3_SCHEME: &str = "s3://";

/// Reads users' shards from the folders and S3 prefixes in `node.data_roots`, and from nowhere else.
/// What it can evict is its cache of S3 objects.
pub trait ShardReader: Evictable {
    /// Whether `pattern` is under one of the roots.
    fn allows(&self, pattern: &str) -> bool;

    /// Lists the shards that match, and adds the requested ones to `blobs`. Blocks.
    fn register(
        &self,
        request: &ShardsRequest,
        blobs: &Arc<BlobStore>,
    ) -> Result<ShardsResponse, String>;

    /// Stores the object as the blob `digest`, if it still has that hash. Blocks.
    fn download(
        &self,
        origin: &Origin,
        digest: Digest,
        blobs: &Arc<BlobStore>,
    ) -> Result<(), String>;
}

/// The origin of each of a study's shards that is an S3 object.
pub(crate) fn find(creation: &Creation) -> BTreeMap<Digest, Origin> {
    let mut origins = BTreeMap::new();
    let document: Json = serde_json::from_str(&creation.document).unwrap_or_default();
    let data = &document["data"];
    let Some(shards) = &creation.manifest.shards else { return origins };
    // The shards of a raw table are made by Wallaby, and are not the objects that it has read.
    if data["format"] != "files" {
        return origins;
    }
    let mut add = |key: &str, shards: &[Shard]| {
        // A held-out set that is given as a fraction consists of files from `path`.
        let pattern = data[key].as_str().or(data["path"].as_str());
        let Some(pattern) = pattern.filter(|pattern| pattern.starts_with(S3_SCHEME)) else {
            return;
        };
        for shard in shards {
            let origin = Origin { pattern: pattern.to_owned(), name: shard.name.clone() };
            origins.insert(shard.blob.digest, origin);
        }
    };
    for partition in &shards.partitions {
        add("path", partition);
    }
    add("validation", &shards.validation);
    add("test", &shards.test);
    origins
}
