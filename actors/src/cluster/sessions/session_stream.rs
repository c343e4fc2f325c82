//! The stream under one session. It can be aborted from outside, and it has a read timeout, because
//! sessions ping each other every few seconds but never act on a missing response.

use std::future::Future as _;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use ractor_cluster::{BoxRead, BoxWrite, ClusterBidiStream};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::sync::oneshot;
use tokio::time::{Instant, Sleep};

/// The read timeout. A live peer pings every 1 to 5 s.
const READ_TIMEOUT: Duration = Duration::from_secs(15);

/// A session's stream, with a label that identifies it in session events.
pub(super) struct SessionStream {
    label: String,
    read: BoxRead,
    write: BoxWrite,
}

/// Aborts its stream when dropped.
#[derive(Debug)]
pub(super) struct StreamGuard {
    read: oneshot::Sender<()>,
    write: oneshot::Sender<()>,
}

impl StreamGuard {
    /// Whether both halves of the stream have been dropped.
    pub(super) fn is_closed(&self) -> bool {
        self.read.is_closed() && self.write.is_closed()
    }
}

/// Counts the opened streams, to generate unique labels.
pub(super) type StreamCounter = Arc<AtomicU64>;

/// Wraps `stream` with a unique label, and returns it with its guard.
pub(super) fn open<S>(counter: &StreamCounter, stream: S) -> (SessionStream, StreamGuard)
where
    S: AsyncRead + AsyncWrite + Send + 'static,
{
    SessionStream::new(
        format!("line {}", counter.fetch_add(1, Ordering::Relaxed)),
        stream,
        READ_TIMEOUT,
    )
}

impl SessionStream {
    fn new<S>(label: String, stream: S, read_timeout: Duration) -> (Self, StreamGuard)
    where
        S: AsyncRead + AsyncWrite + Send + 'static,
    {
        let (read, write) = tokio::io::split(stream);
        let (cut_read, read_cut) = oneshot::channel();
        let (cut_write, write_cut) = oneshot::channel();
        let silence = Box::pin(tokio::time::sleep(read_timeout));
        let read = Box::new(ReadHalf { read, aborted: read_cut, deadline: silence, read_timeout });
        let write = Box::new(WriteHalf { write, aborted: write_cut });
        (Self { label, read, write }, StreamGuard { read: cut_read, write: cut_write })
    }

    pub(super) fn label(&self) -> &str {
        &self.label
    }
}

impl ClusterBidiStream for SessionStream {
    fn split(self: Box<Self>) -> (BoxRead, BoxWrite) {
        (self.read, self.write)
    }

    fn peer_label(&self) -> Option<String> {
        Some(self.label.clone())
    }
}

struct ReadHalf<R> {
    read: R,
    aborted: oneshot::Receiver<()>,
    deadline: Pin<Box<Sleep>>,
    read_timeout: Duration,
}

impl<R: AsyncRead + Unpin> AsyncRead for ReadHalf<R> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        check_not_aborted(&mut self.aborted, context)?;
        let polled = Pin::new(&mut self.read).poll_read(context, buffer);
        if polled.is_ready() {
            let end = Instant::now() + self.read_timeout;
            self.deadline.as_mut().reset(end);
            return polled;
        }
        if self.deadline.as_mut().poll(context).is_ready() {
            let message = format!("the peer was silent for {:?}", self.read_timeout);
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, message)));
        }
        Poll::Pending
    }
}

struct WriteHalf<W> {
    write: W,
    aborted: oneshot::Receiver<()>,
}

impl<W: AsyncWrite + Unpin> AsyncWrite for WriteHalf<W> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        check_not_aborted(&mut self.aborted, context)?;
        Pin::new(&mut self.write).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        check_not_aborted(&mut self.aborted, context)?;
        Pin::new(&mut self.write).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.write).poll_shutdown(context)
    }
}

/// Fails once the stream is aborted. Until then, registers the task to be woken by the abort.
fn check_not_aborted(cut: &mut oneshot::Receiver<()>, context: &mut Context<'_>) -> io::Result<()> {
    // A completed receiver must not be polled again.
    if cut.is_terminated() || Pin::new(cut).poll(context).is_ready() {
        return Err(io::Error::new(io::ErrorKind::ConnectionAborted, "the session was ended"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    fn test_stream(
        read_timeout: Duration,
    ) -> (BoxRead, BoxWrite, StreamGuard, tokio::io::DuplexStream) {
        let (ours, theirs) = tokio::io::duplex(16);
        let (line, cut) = SessionStream::new("label".to_owned(), ours, read_timeout);
        let (read, write) = Box::new(line).split();
        (read, write, cut, theirs)
    }

    #[tokio::test]
    async fn abort_wakes_the_reader_and_the_writer() {
        let (mut read, mut write, cut, _theirs) = test_stream(READ_TIMEOUT);
        let reads = tokio::spawn(async move { read.read_u8().await });
        let writes = tokio::spawn(async move { write.write_all(&[0; 100]).await });
        tokio::task::yield_now().await;
        assert!(!reads.is_finished() && !writes.is_finished(), "nothing was cut yet");
        drop(cut);
        let aborted = io::ErrorKind::ConnectionAborted;
        assert_eq!(reads.await.unwrap().unwrap_err().kind(), aborted);
        assert_eq!(writes.await.unwrap().unwrap_err().kind(), aborted);
    }

    #[tokio::test]
    async fn read_times_out_after_the_last_byte() {
        let silence = Duration::from_millis(50);
        let (mut read, _write, _cut, mut theirs) = test_stream(silence);
        for _ in 0..1000 {
            theirs.write_u8(7).await.unwrap();
            assert_eq!(read.read_u8().await.unwrap(), 7);
        }
        let last = Instant::now();
        assert_eq!(read.read_u8().await.unwrap_err().kind(), io::ErrorKind::TimedOut);
        // The clock of timers has a resolution of 1 ms.
        assert!(last.elapsed() + Duration::from_millis(2) >= silence);
    }
}
