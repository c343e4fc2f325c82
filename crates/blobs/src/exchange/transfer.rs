//! One incoming blob transfer. It tries the sources in turn, resumes where the last one stopped,
//! and identifies sources that send wrong bytes. It runs once for all callers that want the blob.

mod chunked;

use super::announced::AnnouncedBody;
use super::error::{FetchError, SourceFailure};
use super::routes::RECIPE;
use super::sink::{Sink, blocking};
use super::{FAILOVER_DIVISOR, Inner};
use crate::BlobError;
use bytes::Bytes;
use http::{Method, StatusCode};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use wallaby_core::ids::Digest;
use wallaby_links::peers::LinkError;

/// The maximum number of rounds over the sources, while they keep delivering bytes.
const ROUNDS_MAX: u32 = 8;

/// A blob to fetch, and its sources.
pub(super) struct FetchRequest {
    pub(super) digest: Digest,
    pub(super) sources: Vec<String>,
    pub(super) durable: bool,
}

/// Which sources supplied the bytes received so far.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Provenance {
    /// All came from the source with this index.
    One(usize),
    /// Several sources, or unknown.
    Several,
}

/// The result of one request to a source.
enum PullResult {
    /// All bytes have been received.
    Complete,
    /// The blob arrived as chunks and is committed; this many bytes were transferred.
    Chunked(u64),
    /// The source has fewer bytes than have already been received.
    OffsetOutOfRange,
    /// The source cannot supply the blob, and is not tried again.
    Unusable(String),
    /// The request failed or was interrupted; the source may be retried.
    Stopped(String),
}

struct Source {
    address: String,
    last_failure: String,
    /// Whether it may still be tried.
    trusted: bool,
}

/// Fetches a blob unless it is stored already. Returns its length, minus the chunks that were
/// already here.
///
/// # Errors
/// `Sources` if no source delivered it, `Store` if it cannot be stored.
pub(super) async fn run(exchange: &Inner, request: &FetchRequest) -> Result<u64, FetchError> {
    let store = |error| FetchError::store(request.digest, error);
    let blobs = Arc::clone(&exchange.blobs);
    let digest = request.digest;
    match blocking(move || blobs.len(&digest)).await {
        Ok(bytes) => return Ok(bytes),
        Err(BlobError::Missing { .. }) => {}
        Err(error) => return Err(store(error)),
    }
    let mut transfer = Transfer::new(exchange, request);
    for round in 0..ROUNDS_MAX {
        let mut progressed = false;
        let mut used_short_timeout = false;
        for index in 0..transfer.sources.len() {
            if !transfer.sources[index].trusted {
                continue;
            }
            transfer.fails_fast =
                round == 0 && transfer.sources[index + 1..].iter().any(|s| s.trusted);
            used_short_timeout |= transfer.fails_fast;
            let _permit = exchange.limits.acquire(&transfer.sources[index].address).await;
            match transfer.try_source(index).await.map_err(store)? {
                AttemptResult::Done(bytes) => return Ok(bytes),
                AttemptResult::Progress => progressed = true,
                AttemptResult::NoProgress => {}
            }
        }
        if !progressed && !used_short_timeout {
            break;
        }
    }
    Err(transfer.failure())
}

/// The result of one attempt with a source.
enum AttemptResult {
    Done(u64),
    Progress,
    NoProgress,
}

struct Transfer<'a> {
    exchange: &'a Inner,
    request: &'a FetchRequest,
    sources: Vec<Source>,
    /// Whether to use the short timeout, because untried sources remain.
    fails_fast: bool,
    provenance: Provenance,
    /// The bytes received, including discarded ones.
    received: u64,
}

impl<'a> Transfer<'a> {
    fn new(exchange: &'a Inner, request: &'a FetchRequest) -> Self {
        let mut sources: Vec<Source> = Vec::new();
        for address in &request.sources {
            if sources.iter().all(|source| source.address != *address) {
                let reason = "was not tried".to_owned();
                sources.push(Source {
                    address: address.clone(),
                    last_failure: reason,
                    trusted: true,
                });
            }
        }
        Self {
            exchange,
            request,
            sources,
            fails_fast: false,
            provenance: Provenance::Several,
            received: 0,
        }
    }

    /// How long the current source may be idle.
    fn idle_timeout(&self) -> Duration {
        let idle_timeout = self.exchange.idle_timeout;
        if self.fails_fast { idle_timeout / FAILOVER_DIVISOR } else { idle_timeout }
    }

    /// Makes one attempt with a source. The file is open only meanwhile, because many transfers may
    /// be waiting for a permit.
    async fn try_source(&mut self, index: usize) -> Result<AttemptResult, BlobError> {
        let before = self.received;
        let mut sink = self.open_sink().await?;
        let stopped = match self.pull_all(&mut sink, index).await? {
            Ok(bytes) => return Ok(AttemptResult::Done(bytes)),
            Err(stopped) => stopped,
        };
        sink.close().await?;
        tracing::debug!(
            digest = %self.request.digest,
            source = self.sources[index].address,
            why = stopped,
            "cannot fetch a blob from a source"
        );
        self.sources[index].last_failure = stopped;
        Ok(if self.received > before { AttemptResult::Progress } else { AttemptResult::NoProgress })
    }

    async fn open_sink(&self) -> Result<Sink, BlobError> {
        Sink::resumable(&self.exchange.blobs, self.request.digest).await
    }

    /// Requests the remaining bytes from a source, and the whole blob if bytes from several sources
    /// fail verification. Returns the length of the committed blob, or why the source failed.
    async fn pull_all(
        &mut self,
        sink: &mut Sink,
        index: usize,
    ) -> Result<Result<u64, String>, BlobError> {
        loop {
            if sink.length() == 0 {
                self.provenance = Provenance::One(index);
            } else if self.provenance != Provenance::One(index) {
                self.provenance = Provenance::Several;
            }
            let is_sole_source = self.provenance == Provenance::One(index);
            match self.pull(sink, index).await? {
                PullResult::Complete => match sink.finish(self.request.durable).await {
                    Ok(bytes) => return Ok(Ok(bytes)),
                    Err(error @ BlobError::Mismatch { .. }) => {
                        *sink = self.open_sink().await?;
                        if self.provenance == Provenance::One(index) {
                            self.sources[index].trusted = false;
                            return Ok(Err(format!("sent corrupt data: {error}")));
                        }
                    }
                    Err(error) => return Err(error),
                },
                PullResult::Chunked(bytes) => return Ok(Ok(bytes)),
                PullResult::OffsetOutOfRange if is_sole_source => {
                    return Ok(Err("has fewer bytes than it already sent".to_owned()));
                }
                PullResult::OffsetOutOfRange => sink.restart().await?,
                PullResult::Stopped(reason) => return Ok(Err(reason)),
                PullResult::Unusable(reason) => {
                    self.sources[index].trusted = false;
                    return Ok(Err(reason));
                }
            }
        }
    }

    /// Requests and receives the missing bytes from a source.
    async fn pull(&mut self, sink: &mut Sink, index: usize) -> Result<PullResult, BlobError> {
        let from = sink.length();
        let address = &self.sources[index].address;
        let path = format!("/v1/blobs/{}", self.request.digest);
        let header =
            if from > 0 { ("range", format!("bytes={from}-")) } else { (RECIPE, "1".to_owned()) };
        let wait = self.idle_timeout();
        let Some(peers) = &self.exchange.peers else {
            return Ok(PullResult::Unusable("this node has no peers".to_owned()));
        };
        let opened = peers.open(address, Method::GET, &path, &[header], Bytes::new(), wait).await;
        let response = match opened {
            Ok(response) => response,
            Err(error) => return Ok(classify_error(&error)),
        };
        if response.headers().contains_key(RECIPE) {
            return self.receive_chunks(index, response.into_body()).await;
        }
        match AnnouncedBody::read(response.status(), response.headers(), from) {
            Ok(AnnouncedBody::Rest(bytes)) => self.receive(sink, response.into_body(), bytes).await,
            Ok(AnnouncedBody::All(bytes)) => {
                // The source ignored the range, so start from the beginning.
                sink.restart().await?;
                self.provenance = Provenance::One(index);
                self.receive(sink, response.into_body(), bytes).await
            }
            Err(reason) => Ok(PullResult::Stopped(reason)),
        }
    }

    /// Receives `bytes` bytes into the sink, unless the source stops or times out.
    async fn receive(
        &mut self,
        sink: &mut Sink,
        mut body: Incoming,
        bytes: u64,
    ) -> Result<PullResult, BlobError> {
        let idle_timeout = self.idle_timeout();
        let mut received = 0;
        while received < bytes {
            let stopped = match timeout(idle_timeout, body.frame()).await {
                Err(_) => format!("sent nothing for {idle_timeout:?}"),
                Ok(None) => "ended too early".to_owned(),
                Ok(Some(Err(error))) => format!("was interrupted: {error}"),
                Ok(Some(Ok(frame))) => {
                    let data = frame.into_data().unwrap_or_default();
                    let length = data.len() as u64;
                    if length <= bytes - received {
                        received += length;
                        self.received += length;
                        sink.write(data).await?;
                        continue;
                    }
                    "sent more than it announced".to_owned()
                }
            };
            return Ok(PullResult::Stopped(format!(
                "{stopped}, after {received} of {bytes} bytes"
            )));
        }
        Ok(PullResult::Complete)
    }

    /// The error with each source's failure. The bytes received so far are kept for the next
    /// attempt.
    fn failure(self) -> FetchError {
        let said = self.sources.into_iter();
        let said = said
            .map(|Source { address, last_failure: reason, .. }| SourceFailure {
                source: address,
                reason,
            })
            .collect();
        FetchError::Sources { digest: self.request.digest, said }
    }
}

fn classify_error(error: &LinkError) -> PullResult {
    match error.status() {
        Some(StatusCode::NOT_FOUND) => PullResult::Unusable("does not have it".to_owned()),
        Some(StatusCode::RANGE_NOT_SATISFIABLE) => PullResult::OffsetOutOfRange,
        _ => PullResult::Stopped(describe_link_error(error)),
    }
}

/// Describes a link error without the peer's address.
pub(super) fn describe_link_error(error: &LinkError) -> String {
    error.to_string().replacen(error.address(), "it", 1)
}
