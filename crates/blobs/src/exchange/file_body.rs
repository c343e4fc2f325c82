//! Streams an outgoing blob as an HTTP body. It reads one part ahead on a blocking thread, so at
//! most two parts are in memory, whatever the blob's size.

use crate::Buffer;
use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::task::JoinHandle;

/// The size of one read, if the memory budget allows.
pub(super) const PART_BYTES: usize = 512 << 10;

type Source = Box<dyn Read + Send>;

/// An HTTP body that streams a blob.
pub(super) struct FileBody {
    /// The pending read, which returns the source and the part; `None` at the end and after an
    /// error.
    reading: Option<JoinHandle<io::Result<(Source, Bytes)>>>,
    /// The bytes not yet yielded.
    remaining: u64,
    /// This transfer's memory share; without one, parts have the maximum size.
    buffer: Option<Buffer>,
}

impl FileBody {
    /// Streams the next `remaining` bytes of `source`. Must be called inside a Tokio runtime.
    pub(super) fn new(
        source: impl Read + Send + 'static,
        remaining: u64,
        buffer: Option<Buffer>,
    ) -> Self {
        let mut body = Self { reading: None, remaining, buffer };
        if remaining > 0 {
            body.reading = Some(read(Box::new(source), body.next_part()));
        }
        body
    }

    /// The size of the next read.
    fn next_part(&self) -> u64 {
        let max_bytes =
            self.buffer.as_ref().map_or(PART_BYTES, |buffer| buffer.part_bytes(PART_BYTES));
        self.remaining.min(max_bytes as u64)
    }
}

impl Body for FileBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let Some(reading) = &mut self.reading else { return Poll::Ready(None) };
        let read_out = ready!(Pin::new(reading).poll(context));
        self.reading = None;
        let (file, part) =
            match read_out.unwrap_or_else(|join_error| Err(io::Error::other(join_error))) {
                Ok(read_out) => read_out,
                Err(error) => return Poll::Ready(Some(Err(error))),
            };
        let bytes = part.len() as u64;
        self.remaining = self.remaining.saturating_sub(bytes);
        if self.remaining > 0 {
            self.reading = Some(read(file, self.next_part()));
        }
        Poll::Ready(Some(Ok(Frame::data(part))))
    }

    fn is_end_stream(&self) -> bool {
        self.remaining == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining)
    }
}

/// A file of `length` bytes as the body of a request.
pub fn file_body(file: File, length: u64) -> impl Body<Data = Bytes, Error = io::Error> + Send {
    FileBody::new(file, length, None)
}

/// Reads exactly `length` bytes on a blocking thread.
fn read(mut file: Source, length: u64) -> JoinHandle<io::Result<(Source, Bytes)>> {
    tokio::task::spawn_blocking(move || {
        let mut part = Vec::with_capacity(length as usize);
        (&mut file).take(length).read_to_end(&mut part)?;
        if (part.len() as u64) < length {
            return Err(io::Error::new(ErrorKind::UnexpectedEof, "the blob file was truncated"));
        }
        Ok((file, Bytes::from(part)))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::BodyExt as _;
    use std::io::{Seek, Write};

    fn file_of(bytes: &[u8]) -> File {
        let mut file = tempfile::tempfile().unwrap();
        file.write_all(bytes).unwrap();
        file.rewind().unwrap();
        file
    }

    #[tokio::test]
    async fn file_is_streamed_in_bounded_parts() {
        let bytes: Vec<u8> = (0..3_000_000_u32).map(|index| (index % 251) as u8).collect();
        for from in [0, 1, 2_999_999] {
            let length = bytes.len() as u64;
            let mut body = FileBody::new(file_of(&bytes[from as usize..]), length - from, None);
            assert_eq!(body.size_hint().exact(), Some(length - from));
            let mut sent = Vec::new();
            while let Some(frame) = body.frame().await {
                let part = frame.unwrap().into_data().unwrap();
                assert!((1..=PART_BYTES).contains(&part.len()));
                sent.extend_from_slice(&part);
            }
            assert!(body.is_end_stream());
            assert_eq!(sent, bytes[from as usize..]);
        }
    }

    #[tokio::test]
    async fn truncated_file_is_an_error() {
        let body = FileBody::new(file_of(b"four"), 5, None);
        let error = body.collect().await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::UnexpectedEof);
    }
}
