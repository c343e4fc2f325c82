//! The client's downloads for a backup: all records, and blobs of any size.

use super::studies::IDLE_TIMEOUT;
use super::{Client, ClusterError, describe_link_error, rejection};
use crate::error::Error;
use axum::body::Body;
use http::StatusCode;
use http_body_util::BodyExt;
use std::sync::Arc;
use tokio::time::timeout;
use wallaby_actors::cluster::operations;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::Digest;
use wallaby_links::peers::LinkError;

impl Client {
    /// Streams a consistent snapshot of all cluster and study records to `on_chunk`, as length-prefixed
    /// bytes.
    ///
    /// # Errors
    /// No node responds, the stream breaks off, or `on_chunk` fails.
    pub(crate) async fn all_records(
        &self,
        on_chunk: impl FnMut(&[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        // Waits for a leader, and moves a responsive node to the front.
        self.studies().await?;
        let addresses = self.addresses().clone();
        let mut tried = Vec::new();
        for address in addresses {
            match self.read(&address, &operations::export_journal().path).await {
                Ok(body) => return stream_body(&address, body, on_chunk).await,
                Err(LinkError::Rejected { status, message, .. })
                    if status == StatusCode::FORBIDDEN =>
                {
                    return Err(rejection(status, message).into());
                }
                Err(link_error) => tried.push((address, describe_link_error(&link_error))),
            }
        }
        Err(ClusterError::NoAnswer { tried }.into())
    }

    /// Streams a blob into `store`. Returns false if no reachable node has it.
    ///
    /// # Errors
    /// No node responds, or the disk is full.
    pub(crate) async fn download_to_store(
        &self,
        digest: Digest,
        store: &Arc<BlobStore>,
    ) -> Result<bool, Error> {
        let path = operations::get_blob(digest).query("anywhere", 1).path;
        let addresses = self.addresses().clone();
        let mut tried = Vec::new();
        for address in addresses {
            let body = match self.read(&address, &path).await {
                Ok(body) => body,
                // 503 means that an unreachable node may have it.
                Err(LinkError::Rejected {
                    status: StatusCode::NOT_FOUND | StatusCode::SERVICE_UNAVAILABLE,
                    ..
                }) => return Ok(false),
                Err(link_error) => {
                    tried.push((address, describe_link_error(&link_error)));
                    continue;
                }
            };
            let mut blob = store.temporary_writer(digest)?;
            let streamed = stream_body(&address, body, |bytes| Ok(blob.write(bytes)?)).await;
            match streamed.and_then(|()| Ok(blob.finish(false)?)) {
                Ok(_) => return Ok(true),
                // Another node may have an intact copy.
                Err(error @ (Error::Cluster(_) | Error::Blob(_))) => {
                    tried.push((address, error.to_string()));
                }
                Err(error) => return Err(error),
            }
        }
        Err(ClusterError::NoAnswer { tried }.into())
    }

    async fn read(&self, address: &str, path: &str) -> Result<Body, LinkError> {
        Ok(self.access.open(address, path).await?.into_body())
    }
}

/// Passes a body to `on_chunk` chunk by chunk, with an idle timeout.
async fn stream_body(
    address: &str,
    mut body: Body,
    mut on_chunk: impl FnMut(&[u8]) -> Result<(), Error>,
) -> Result<(), Error> {
    let broken = |what: String| ClusterError::Garbled { address: address.to_owned(), what };
    loop {
        let frame = timeout(IDLE_TIMEOUT, body.frame()).await;
        let Some(frame) = frame.map_err(|_| broken("nothing more came of it".to_owned()))? else {
            return Ok(());
        };
        let frame = frame.map_err(|error| broken(format!("it broke off: {error}")))?;
        if let Ok(data) = frame.into_data() {
            on_chunk(&data)?;
        }
    }
}
