//! Fetches a blob that its source stores as chunks: only those that this node lacks.

use super::super::announced::BLOB_BYTES_MAX;
use super::super::routes::LIMIT;
use super::super::sink::blocking;
use super::{PullResult, Transfer, classify_error};
use crate::{BlobError, Chunk, Recipe};
use bytes::{Bytes, BytesMut};
use http::Method;
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

/// Enough for the largest blob.
const RECIPE_BYTES_MAX: usize = 96 << 20;

/// Appends frames to `buffer` until it has `bytes` bytes, or the body ends.
async fn fill(
    buffer: &mut BytesMut,
    body: &mut Incoming,
    bytes: usize,
    idle_timeout: Duration,
) -> Result<(), String> {
    while buffer.len() < bytes {
        match timeout(idle_timeout, body.frame()).await {
            Err(_) => return Err(format!("sent nothing for {idle_timeout:?}")),
            Ok(None) => break,
            Ok(Some(Err(error))) => return Err(format!("was interrupted: {error}")),
            Ok(Some(Ok(frame))) => buffer.extend_from_slice(&frame.into_data().unwrap_or_default()),
        }
    }
    Ok(())
}

impl Transfer<'_> {
    /// Fetches the missing chunks of the recipe in `body`, and commits the blob.
    pub(super) async fn receive_chunks(
        &mut self,
        index: usize,
        mut body: Incoming,
    ) -> Result<PullResult, BlobError> {
        let mut text = BytesMut::new();
        if let Err(reason) = fill(&mut text, &mut body, RECIPE_BYTES_MAX, self.idle_timeout()).await
        {
            return Ok(PullResult::Stopped(reason));
        }
        let Some(recipe) = Recipe::decode(&text).filter(|recipe| recipe.bytes() <= BLOB_BYTES_MAX)
        else {
            return Ok(PullResult::Unusable("sent an invalid list of chunks".to_owned()));
        };
        let digest = self.request.digest;
        let durable = self.request.durable;
        let recipe = Arc::new(recipe);
        let owned = || (Arc::clone(&self.exchange.blobs), Arc::clone(&recipe));
        let list_missing = || {
            let (blobs, recipe) = owned();
            blocking(move || Ok(blobs.begin_chunks(digest, &recipe)))
        };
        let wanted = list_missing().await?.iter().map(|(_, chunk)| chunk.digest).collect();
        let _claim = self.exchange.claims.claim(wanted).await;
        // Another transfer may have brought some of them meanwhile.
        let missing = list_missing().await?;
        let (store, whole) = owned();
        for run in missing.chunk_by(|(offset, chunk), (next, _)| offset + chunk.bytes == *next) {
            if let Some(stopped) = self.receive_run(index, run).await? {
                return Ok(stopped);
            }
        }
        match blocking(move || store.finish_chunks(digest, &whole, durable)).await {
            Ok(_) => Ok(PullResult::Chunked(self.received)),
            Err(error @ BlobError::Mismatch { .. }) => {
                Ok(PullResult::Unusable(format!("sent corrupt data: {error}")))
            }
            Err(error @ BlobError::Corrupt { .. }) => {
                // Dropping the corrupt chunks is progress: the next round fetches them.
                self.received += 1;
                Ok(PullResult::Stopped(error.to_string()))
            }
            Err(error) => Err(error),
        }
    }

    /// Fetches consecutive chunks in one request. Returns `None` if all arrived.
    async fn receive_run(
        &mut self,
        index: usize,
        run: &[(u64, Chunk)],
    ) -> Result<Option<PullResult>, BlobError> {
        let peers = self.exchange.peers.as_ref().expect("a peer has sent the recipe");
        let address = &self.sources[index].address;
        let idle_timeout = self.idle_timeout();
        let bytes: u64 = run.iter().map(|(_, chunk)| chunk.bytes).sum();
        let headers = [("range", format!("bytes={}-", run[0].0)), (LIMIT, bytes.to_string())];
        let path = format!("/v1/blobs/{}", self.request.digest);
        let opened = peers.open(address, Method::GET, &path, &headers, Bytes::new(), idle_timeout);
        let (mut body, mut buffer) = match opened.await {
            Ok(response) => (response.into_body(), BytesMut::new()),
            Err(error) => return Ok(Some(classify_error(&error))),
        };
        for &(_, Chunk { digest, bytes }) in run {
            let filled = fill(&mut buffer, &mut body, bytes as usize, idle_timeout).await;
            if filled.is_err() || buffer.len() < bytes as usize {
                let reason = filled.err().unwrap_or_else(|| "ended too early".to_owned());
                return Ok(Some(PullResult::Stopped(reason)));
            }
            let data = buffer.split_to(bytes as usize);
            let blobs = Arc::clone(&self.exchange.blobs);
            match blocking(move || blobs.put_chunk(digest, &data)).await {
                Err(error @ BlobError::Mismatch { .. }) => {
                    return Ok(Some(PullResult::Unusable(format!("sent corrupt data: {error}"))));
                }
                stored => stored?,
            }
            self.received += bytes;
        }
        Ok(None)
    }
}
