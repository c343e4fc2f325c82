//! Where a study's shards are in S3, and how a node downloads one again. The leader decides when
//! and on which node; a node still reads only what its own data roots allow.

use crate::blobs::{BlobError, BlobStore};
use serde_json::Value as Json;
use std::collections::BTreeMap;
use std::sync::Arc;
use thiserror::Error;
use wallaby_core::cluster::Origin;
use wallaby_core::ids::Digest;
use wallaby_core::record::{Creation, Shard};
use wallaby_data::shards::{self, full_name, is_s3};

#[derive(Debug, Error)]
pub(crate) enum DownloadError {
    #[error("{0} is not under node.data_roots")]
    NotAllowed(String),
    #[error("{0} no longer exists")]
    Gone(String),
    #[error("{0} has changed since the study started")]
    Changed(String),
    #[error("{address} cannot be read: {reason}")]
    Unreadable { address: String, reason: String },
    #[error(transparent)]
    Store(#[from] BlobError),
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
        let Some(pattern) = pattern.filter(|pattern| is_s3(pattern)) else { return };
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

/// Stores the object as the blob `digest`, if it still has that hash. Blocks.
pub(crate) fn download(
    origin: &Origin,
    digest: Digest,
    roots: &[String],
    blobs: &Arc<BlobStore>,
) -> Result<(), DownloadError> {
    if blobs.contains(&digest) {
        return Ok(());
    }
    let address = full_name(&origin.pattern, &origin.name);
    if !is_s3(&origin.pattern) || !shards::is_allowed(&origin.pattern, roots) {
        return Err(DownloadError::NotAllowed(address));
    }
    let unreadable =
        |reason: String| DownloadError::Unreadable { address: address.clone(), reason };
    let Some(object) = shards::find_object(&origin.pattern, &origin.name).map_err(unreadable)?
    else {
        return Err(DownloadError::Gone(address));
    };
    // Without this, every retry would download the changed object again.
    if object.known_hash().is_some_and(|hash| hash != digest.0) {
        return Err(DownloadError::Changed(address));
    }
    let scratch = blobs.scratch().map_err(|error| unreadable(error.to_string()))?;
    let (path, hash) =
        object.open(Some(scratch.path())).map_err(|error| unreadable(error.to_string()))?;
    if hash != digest.0 {
        return Err(DownloadError::Changed(address));
    }
    Ok(blobs.put_file(&path, digest)?)
}
