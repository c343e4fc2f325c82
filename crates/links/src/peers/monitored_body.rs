//! A request body that records upload progress and enforces its declared length.

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tokio::time::Instant;

use super::BodyError;

/// When an upload last made progress.
#[derive(Clone, Debug)]
pub(super) struct UploadProgress(Arc<Mutex<Instant>>);

impl Default for UploadProgress {
    fn default() -> Self {
        Self(Arc::new(Mutex::new(Instant::now())))
    }
}

impl UploadProgress {
    fn touch(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    fn last(&self) -> Instant {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Resolves when nothing was sent for `idle`.
    pub(super) async fn stalled(&self, idle: Duration) {
        loop {
            let deadline = self.last() + idle;
            if deadline <= Instant::now() {
                return;
            }
            tokio::time::sleep_until(deadline).await;
        }
    }
}

/// A body with a declared length.
pub(super) struct MonitoredBody<B> {
    body: Pin<Box<B>>,
    remaining: u64,
    progress: UploadProgress,
}

impl<B> MonitoredBody<B> {
    pub(super) fn new(body: B, length: u64, progress: UploadProgress) -> Self {
        Self { body: Box::pin(body), remaining: length, progress }
    }
}

impl<B> Body for MonitoredBody<B>
where
    B: Body<Data = Bytes>,
    B::Error: Into<BodyError>,
{
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let polled = self.body.as_mut().poll_frame(context);
        let Poll::Ready(frame) = polled else { return Poll::Pending };
        self.progress.touch();
        Poll::Ready(match frame {
            Some(Ok(frame)) => {
                let bytes = frame.data_ref().map_or(0, |data| data.len() as u64);
                match self.remaining.checked_sub(bytes) {
                    Some(left) => {
                        self.remaining = left;
                        Some(Ok(frame))
                    }
                    None => Some(Err("the body is longer than its declared length".into())),
                }
            }
            Some(Err(error)) => Some(Err(error.into())),
            None if self.remaining > 0 => {
                Some(Err(format!("the body ends {} bytes too early", self.remaining).into()))
            }
            None => None,
        })
    }

    fn is_end_stream(&self) -> bool {
        self.remaining == 0
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining)
    }
}
