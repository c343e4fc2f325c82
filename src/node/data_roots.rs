//! Reads users' shards under a node's data roots: files are linked, S3 objects are downloaded.

use std::collections::BTreeMap;
use std::sync::Arc;
use thiserror::Error;
use wallaby_actors::cluster::api_types::{ShardInfo, ShardsRequest, ShardsResponse};
use wallaby_actors::origins::ShardReader;
use wallaby_blobs::{BlobError, BlobStore, Evictable};
use wallaby_core::cluster::Origin;
use wallaby_core::ids::Digest;
use wallaby_data::shards::cache::ShardCache;
use wallaby_data::shards::{self, Location, Shard, full_name, is_s3};

/// The folders and S3 prefixes of `node.data_roots`, and the cache of the latter.
#[derive(Debug)]
pub(super) struct DataRoots(pub(super) Vec<String>, pub(super) Arc<ShardCache>);

impl Evictable for DataRoots {
    fn bytes(&self) -> u64 {
        self.1.bytes()
    }

    fn evict(&self) -> bool {
        self.1.give_way()
    }

    fn evict_for(&self, bytes: u64, spares_save: bool) {
        self.1.free_up(bytes, spares_save);
    }
}

impl ShardReader for DataRoots {
    fn allows(&self, pattern: &str) -> bool {
        shards::is_allowed(pattern, &self.0)
    }

    fn register(
        &self,
        request: &ShardsRequest,
        blobs: &Arc<BlobStore>,
    ) -> Result<ShardsResponse, String> {
        let response = list_and_register(request, &self.0, blobs)?;
        Ok(ShardsResponse { cache_bytes: Some(self.1.capacity()), ..response })
    }

    fn download(
        &self,
        origin: &Origin,
        digest: Digest,
        blobs: &Arc<BlobStore>,
    ) -> Result<(), String> {
        download(origin, digest, &self.0, blobs).map_err(|error| error.to_string())
    }
}

fn list_and_register(
    request: &ShardsRequest,
    roots: &[String],
    blobs: &Arc<BlobStore>,
) -> Result<ShardsResponse, String> {
    let listing = shards::list(&request.pattern, Some(roots))?;
    let mut registered = BTreeMap::new();
    for name in &request.register {
        let shard = listing.shards.get(name).ok_or_else(|| format!("shard {name} is gone"))?;
        registered
            .insert(name, store_shard(shard, blobs).map_err(|why| format!("shard {name}: {why}"))?);
    }
    let info = |shard: &Shard| {
        let held = || shard.known_hash().map(Digest).filter(|digest| blobs.contains(digest));
        let digest = registered.get(&shard.name).copied().or_else(held);
        ShardInfo {
            name: shard.name.clone(),
            bytes: shard.bytes,
            digest: digest.map(|digest| digest.to_string()),
            e_tag: shard.e_tag().map(str::to_owned),
        }
    };
    let shards = listing.shards.values().map(info).collect();
    Ok(ShardsResponse {
        allowed: true,
        done: true,
        shards,
        matched: listing.matched.into_iter().collect(),
        cache_bytes: None,
    })
}

fn store_shard(
    shard: &Shard,
    blobs: &Arc<BlobStore>,
) -> Result<Digest, Box<dyn std::error::Error>> {
    if let Location::File(_) = shard.location {
        let (path, digest) = shard.open(None)?;
        blobs.link(&path, Digest(digest))?;
        return Ok(Digest(digest));
    }
    if let Some(digest) =
        shard.known_hash().map(Digest).filter(|digest| blobs.renew(digest).is_some())
    {
        return Ok(digest);
    }
    let downloads = blobs.scratch()?;
    let (path, digest) = shard.open(Some(downloads.path()))?;
    blobs.put_file(&path, Digest(digest))?;
    Ok(Digest(digest))
}

#[derive(Debug, Error)]
enum DownloadError {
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

/// Stores the object as the blob `digest`, if it still has that hash. Blocks.
fn download(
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
