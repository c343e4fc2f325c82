//! An async writer for an incoming blob. It batches bytes into parts, and hashes and writes each on
//! a blocking thread while the next arrives. At most two parts are in memory.

use crate::{BlobError, BlobStore, BlobWriter, Buffer};
use bytes::Bytes;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::task::{JoinError, JoinHandle};
use wallaby_core::ids::Digest;

/// The size of one write, if the memory budget allows.
const PART_BYTES: usize = 1 << 20;

/// The destination of one blob's bytes. Every call fails after it has finished or failed.
pub(super) struct Sink {
    state: SinkState,
    part: Vec<Bytes>,
    part_bytes: usize,
    length: u64,
    buffer: Buffer,
}

enum SinkState {
    Idle(BlobWriter),
    Writing(JoinHandle<Result<BlobWriter, BlobError>>),
    Ended,
}

impl Sink {
    /// Starts or resumes a blob, like [`BlobStore::resumable_writer`].
    ///
    /// # Errors
    /// As [`BlobStore::resumable_writer`].
    pub(super) async fn resumable(
        blobs: &Arc<BlobStore>,
        digest: Digest,
    ) -> Result<Self, BlobError> {
        let buffer = blobs.buffer();
        let blobs = Arc::clone(blobs);
        Ok(Self::new(blocking(move || blobs.resumable_writer(digest)).await?, buffer))
    }

    /// Starts a blob in a temporary file, like [`BlobStore::temporary_writer`].
    ///
    /// # Errors
    /// As [`BlobStore::temporary_writer`].
    pub(super) async fn temporary(
        blobs: &Arc<BlobStore>,
        digest: Digest,
    ) -> Result<Self, BlobError> {
        let buffer = blobs.buffer();
        let blobs = Arc::clone(blobs);
        Ok(Self::new(blocking(move || blobs.temporary_writer(digest)).await?, buffer))
    }

    fn new(writer: BlobWriter, buffer: Buffer) -> Self {
        let length = writer.length();
        Self { state: SinkState::Idle(writer), part: Vec::new(), part_bytes: 0, length, buffer }
    }

    /// The bytes received so far, whether written or still buffered.
    pub(super) fn length(&self) -> u64 {
        self.length
    }

    /// Appends bytes. Waits only if the disk is slower than the network.
    ///
    /// # Errors
    /// As [`BlobWriter::write`], possibly for earlier bytes.
    pub(super) async fn write(&mut self, bytes: Bytes) -> Result<(), BlobError> {
        self.length += bytes.len() as u64;
        self.part_bytes += bytes.len();
        self.part.push(bytes);
        if self.part_bytes < self.buffer.part_bytes(PART_BYTES) {
            return Ok(());
        }
        let writer = self.take_writer().await?;
        let part = std::mem::take(&mut self.part);
        self.part_bytes = 0;
        let writing = tokio::task::spawn_blocking(move || write_all(writer, &part));
        self.state = SinkState::Writing(writing);
        Ok(())
    }

    /// Discards all bytes.
    ///
    /// # Errors
    /// As [`BlobWriter::restart`].
    pub(super) async fn restart(&mut self) -> Result<(), BlobError> {
        let mut writer = self.take_writer().await?;
        self.part.clear();
        (self.part_bytes, self.length) = (0, 0);
        let restarted = blocking(move || writer.restart().map(|()| writer)).await?;
        self.state = SinkState::Idle(restarted);
        Ok(())
    }

    /// Verifies and commits the blob, like [`BlobWriter::finish`].
    ///
    /// # Errors
    /// As [`BlobWriter::finish`].
    pub(super) async fn finish(&mut self, durable: bool) -> Result<u64, BlobError> {
        let writer = self.take_writer().await?;
        let part = std::mem::take(&mut self.part);
        blocking(move || write_all(writer, &part)?.finish(durable)).await
    }

    /// Flushes and closes the file. A resumable one can be continued later.
    ///
    /// # Errors
    /// As [`BlobWriter::write`].
    pub(super) async fn close(&mut self) -> Result<(), BlobError> {
        let writer = self.take_writer().await?;
        let part = std::mem::take(&mut self.part);
        blocking(move || write_all(writer, &part).map(drop)).await
    }

    /// Takes the writer, after waiting for any pending write.
    async fn take_writer(&mut self) -> Result<BlobWriter, BlobError> {
        match std::mem::replace(&mut self.state, SinkState::Ended) {
            SinkState::Idle(writer) => Ok(writer),
            SinkState::Writing(writing) => {
                writing.await.unwrap_or_else(|join_error| Err(task_failed(&join_error)))
            }
            SinkState::Ended => Err(storage(io::Error::other("the write has already ended"))),
        }
    }
}

fn write_all(mut writer: BlobWriter, part: &[Bytes]) -> Result<BlobWriter, BlobError> {
    for bytes in part {
        writer.write(bytes)?;
    }
    Ok(writer)
}

/// Runs file I/O on a blocking thread.
///
/// # Errors
/// Those of `work`, or `Storage` if it panicked or was cancelled.
pub(super) async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, BlobError> + Send + 'static,
) -> Result<T, BlobError> {
    let done = tokio::task::spawn_blocking(work).await;
    done.unwrap_or_else(|join_error| Err(task_failed(&join_error)))
}

fn task_failed(join_error: &JoinError) -> BlobError {
    storage(io::Error::other(join_error.to_string()))
}

fn storage(source: io::Error) -> BlobError {
    BlobError::Storage { path: PathBuf::from("an incoming blob"), source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tempfile::TempDir;

    #[tokio::test]
    async fn at_most_one_part_is_buffered() {
        let folder = TempDir::new().unwrap();
        let blobs = Arc::new(BlobStore::open(folder.path()).unwrap());
        let frame = Bytes::from(vec![7; 300_000]);
        let blob = frame.repeat(60);
        let digest = Digest::of(&blob);
        let mut sink = Sink::resumable(&blobs, digest).await.unwrap();
        for count in 1..=60 {
            sink.write(frame.clone()).await.unwrap();
            assert!(sink.part_bytes < PART_BYTES);
            assert_eq!(sink.length(), 300_000 * count);
        }
        assert_eq!(sink.finish(true).await.unwrap(), 18_000_000);
        assert_eq!(blobs.get(&digest).unwrap(), blob);
        let late = sink.write(frame.repeat(4).into()).await.unwrap_err();
        assert!(late.to_string().ends_with("the write has already ended"), "{late}");
    }

    #[tokio::test]
    async fn closed_sink_is_resumed() {
        let folder = TempDir::new().unwrap();
        let blobs = Arc::new(BlobStore::open(folder.path()).unwrap());
        let digest = Digest::of(b"one two");
        let mut sink = Sink::resumable(&blobs, digest).await.unwrap();
        sink.write(Bytes::from("one ")).await.unwrap();
        sink.close().await.unwrap();
        let mut sink = Sink::resumable(&blobs, digest).await.unwrap();
        assert_eq!(sink.length(), 4);
        sink.write(Bytes::from("two")).await.unwrap();
        assert_eq!(sink.finish(false).await.unwrap(), 7);
    }
}
