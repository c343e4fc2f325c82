//! Measures blob throughput: upload to a node, and download over the node-to-node path.

use super::local::LocalCluster;
use super::row::{Row, median};
use crate::cluster::{BlobUpload, ClusterError};
use crate::error::Error;
use std::sync::Arc;
use tokio::time::Instant;
use wallaby_actors::cluster::api_types::Holder;
use wallaby_blobs::BlobStore;
use wallaby_blobs::exchange::Exchange;
use wallaby_core::ids::Digest;
use wallaby_links::peers::Peers;
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

/// Pairs of blob size in megabytes (10⁶ bytes) and number of transfers.
const SIZES: [(usize, usize); 3] = [(1, 9), (10, 5), (100, 3)];

/// The additional size that `--full` measures.
const LARGEST: (usize, usize) = (1000, 1);

/// Makes this process a peer that fetches blobs.
pub(super) struct HopBenchmark {
    store: Arc<BlobStore>,
    exchange: Exchange,
    /// The number of blobs generated so far; seeds the next one, so that all differ.
    generated: u64,
}

impl HopBenchmark {
    /// Opens a separate blob store on the same disk as the nodes.
    ///
    /// # Errors
    /// The folder cannot be created, or the secret cannot be read.
    pub(super) fn new(local: &LocalCluster) -> Result<Self, Error> {
        let secret = Secret::read(local.secret_file()).map_err(ClusterError::from)?;
        let identity = Identity::new(&secret).map_err(ClusterError::from)?;
        let store = BlobStore::open(&local.path("fetched"))?;
        let store = Arc::new(store);
        let peers = Peers::new(Arc::new(identity));
        let exchange = Exchange::new(Arc::clone(&store), Some(peers));
        Ok(Self { store, exchange, generated: 0 })
    }

    /// Returns two rows per size: upload and download. Failed transfers are logged and skipped.
    ///
    /// # Errors
    /// The list of nodes cannot be fetched.
    pub(super) async fn measure(
        &mut self,
        local: &LocalCluster,
        full: bool,
        name_suffix: &str,
        log: &dyn Fn(&str),
    ) -> Result<Vec<Row>, Error> {
        let nodes = local.client().nodes().await?;
        let mut rows = Vec::new();
        for (megabytes, count) in SIZES.into_iter().chain(full.then_some(LARGEST)) {
            let mut puts = Vec::new();
            let mut fetches = Vec::new();
            for node in nodes.iter().cycle().take(count) {
                let holder = Holder { name: node.name.clone(), api: node.api.clone() };
                match self.round_trip(local, megabytes, &holder).await {
                    Ok((put, fetch)) => {
                        puts.push(put);
                        fetches.push(fetch);
                    }
                    Err(error) => log(&format!("{megabytes} MB by {}: {error}", holder.name)),
                }
            }
            for (direction, rates) in [("put", &puts), ("hop", &fetches)] {
                let name = format!("{direction} {megabytes} MB{name_suffix}");
                rows.push(Row::new(&name, median(rates), "MB/s"));
            }
        }
        Ok(rows)
    }

    /// Uploads a new blob to a node and fetches it back. Returns both rates in MB/s.
    async fn round_trip(
        &mut self,
        local: &LocalCluster,
        megabytes: usize,
        holder: &Holder,
    ) -> Result<(f64, f64), Error> {
        self.generated += 1;
        let bytes = random_bytes(megabytes * 1_000_000, self.generated);
        let digest = Digest::of(&bytes);
        let blob = BlobUpload { digest, path: local.path("blob"), bytes: bytes.len() as u64 };
        std::fs::write(&blob.path, bytes).map_err(|source| Error::file(&blob.path, source))?;
        let rate = |started: Instant| megabytes as f64 / started.elapsed().as_secs_f64();
        let started = Instant::now();
        local.client().put(&blob, std::slice::from_ref(holder)).await?;
        let put = rate(started);
        let sources = [holder.api.clone()];
        let started = Instant::now();
        let fetched = self.exchange.fetch(digest, &sources, true).await;
        fetched.map_err(|error| Error::Unexpected(error.to_string()))?;
        let fetch = rate(started);
        self.store.remove(&digest)?;
        Ok((put, fetch))
    }
}

/// Incompressible bytes that differ for each seed (Marsaglia, "Xorshift RNGs", 2003).
fn random_bytes(length: usize, seed: u64) -> Vec<u8> {
    let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1;
    let mut next = || {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        state.to_le_bytes()
    };
    let mut bytes = Vec::with_capacity(length + 8);
    while bytes.len() < length {
        bytes.extend(next());
    }
    bytes.truncate(length);
    bytes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn random_bytes_have_the_requested_length_and_depend_on_the_seed() {
        let one = random_bytes(1001, 1);
        let two = random_bytes(1001, 2);
        assert_eq!((one.len(), two.len()), (1001, 1001));
        assert_ne!(one, two);
        assert_eq!(one, random_bytes(1001, 1));
    }
}
