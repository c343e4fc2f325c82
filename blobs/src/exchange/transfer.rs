//! One incoming blob transfer. It tries the sources in turn, resumes where the last one stopped,
//! and identifies sources that send wrong bytes. It runs once for all callers that want the blob.

mod chunked;

use super::announced::Announced;
use super::error::{FetchError, Said};
use super::routes::RECIPE;
use super::sink::{Sink, blocking};
use super::{HURRY, Inner};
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
pub(super) struct Order {
    pub(super) digest: Digest,
    pub(super) sources: Vec<String>,
    pub(super) durable: bool,
}

/// Which sources supplied the bytes received so far.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Givers {
    /// All came from the source with this index.
    One(usize),
    /// Several sources, or unknown.
    Several,
}

/// The result of one request to a source.
enum Pulled {
    /// All bytes have been received.
    All,
    /// The blob arrived as chunks and is committed; this many bytes were transferred.
    Chunked(u64),
    /// The source has fewer bytes than have already been received.
    TooMany,
    /// The source cannot supply the blob, and is not tried again.
    Never(String),
    /// The request failed or was interrupted; the source may be retried.
    Stopped(String),
}

struct Source {
    address: String,
    why: String,
    /// Whether it may still be tried.
    trusted: bool,
}

/// Fetches a blob unless it is stored already. Returns its length, minus the chunks that were
/// already here.
///
/// # Errors
/// `Sources` if no source delivered it, `Store` if it cannot be stored.
pub(super) async fn run(exchange: &Inner, order: &Order) -> Result<u64, FetchError> {
    let store = |error| FetchError::store(order.digest, error);
    let blobs = Arc::clone(&exchange.blobs);
    let digest = order.digest;
    match blocking(move || blobs.len(&digest)).await {
        Ok(bytes) => return Ok(bytes),
        Err(BlobError::Missing { .. }) => {}
        Err(error) => return Err(store(error)),
    }
    let mut transfer = Transfer::new(exchange, order);
    for round in 0..ROUNDS_MAX {
        let mut gained = false;
        let mut hurried = false;
        for place in 0..transfer.sources.len() {
            if !transfer.sources[place].trusted {
                continue;
            }
            transfer.hurries =
                round == 0 && transfer.sources[place + 1..].iter().any(|s| s.trusted);
            hurried |= transfer.hurries;
            let _turn = exchange.limits.turn(&transfer.sources[place].address).await;
            match transfer.visit(place).await.map_err(store)? {
                Visited::Done(bytes) => return Ok(bytes),
                Visited::Gained => gained = true,
                Visited::InVain => {}
            }
        }
        if !gained && !hurried {
            break;
        }
    }
    Err(transfer.failure())
}

/// The result of one attempt with a source.
enum Visited {
    Done(u64),
    Gained,
    InVain,
}

struct Transfer<'a> {
    exchange: &'a Inner,
    order: &'a Order,
    sources: Vec<Source>,
    /// Whether to use the short timeout, because untried sources remain.
    hurries: bool,
    givers: Givers,
    /// The bytes received, including discarded ones.
    taken: u64,
}

impl<'a> Transfer<'a> {
    fn new(exchange: &'a Inner, order: &'a Order) -> Self {
        let mut sources: Vec<Source> = Vec::new();
        for address in &order.sources {
            if sources.iter().all(|source| source.address != *address) {
                let why = "was not tried".to_owned();
                sources.push(Source { address: address.clone(), why, trusted: true });
            }
        }
        Self { exchange, order, sources, hurries: false, givers: Givers::Several, taken: 0 }
    }

    /// How long the current source may be idle.
    fn patience(&self) -> Duration {
        let patience = self.exchange.patience;
        if self.hurries { patience / HURRY } else { patience }
    }

    /// Makes one attempt with a source. The file is open only meanwhile, because many transfers may
    /// be waiting for a permit.
    async fn visit(&mut self, place: usize) -> Result<Visited, BlobError> {
        let before = self.taken;
        let mut sink = self.begin().await?;
        let stopped = match self.pull_all(&mut sink, place).await? {
            Ok(bytes) => return Ok(Visited::Done(bytes)),
            Err(stopped) => stopped,
        };
        sink.close().await?;
        tracing::debug!(
            digest = %self.order.digest,
            source = self.sources[place].address,
            why = stopped,
            "cannot fetch a blob from a source"
        );
        self.sources[place].why = stopped;
        Ok(if self.taken > before { Visited::Gained } else { Visited::InVain })
    }

    async fn begin(&self) -> Result<Sink, BlobError> {
        Sink::begin(&self.exchange.blobs, self.order.digest).await
    }

    /// Requests the remaining bytes from a source, and the whole blob if bytes from several sources
    /// fail verification. Returns the length of the committed blob, or why the source failed.
    async fn pull_all(
        &mut self,
        sink: &mut Sink,
        place: usize,
    ) -> Result<Result<u64, String>, BlobError> {
        loop {
            if sink.length() == 0 {
                self.givers = Givers::One(place);
            } else if self.givers != Givers::One(place) {
                self.givers = Givers::Several;
            }
            let alone = self.givers == Givers::One(place);
            match self.pull(sink, place).await? {
                Pulled::All => match sink.finish(self.order.durable).await {
                    Ok(bytes) => return Ok(Ok(bytes)),
                    Err(error @ BlobError::Mismatch { .. }) => {
                        *sink = self.begin().await?;
                        if self.givers == Givers::One(place) {
                            self.sources[place].trusted = false;
                            return Ok(Err(format!("sent corrupt data: {error}")));
                        }
                    }
                    Err(error) => return Err(error),
                },
                Pulled::Chunked(bytes) => return Ok(Ok(bytes)),
                Pulled::TooMany if alone => {
                    return Ok(Err("has fewer bytes than it already sent".to_owned()));
                }
                Pulled::TooMany => sink.restart().await?,
                Pulled::Stopped(why) => return Ok(Err(why)),
                Pulled::Never(why) => {
                    self.sources[place].trusted = false;
                    return Ok(Err(why));
                }
            }
        }
    }

    /// Requests and receives the missing bytes from a source.
    async fn pull(&mut self, sink: &mut Sink, place: usize) -> Result<Pulled, BlobError> {
        let from = sink.length();
        let address = &self.sources[place].address;
        let path = format!("/v1/blobs/{}", self.order.digest);
        let header =
            if from > 0 { ("range", format!("bytes={from}-")) } else { (RECIPE, "1".to_owned()) };
        let wait = self.patience();
        let Some(peers) = &self.exchange.peers else {
            return Ok(Pulled::Never("this node has no peers".to_owned()));
        };
        let opened = peers.open(address, Method::GET, &path, &[header], Bytes::new(), wait).await;
        let answer = match opened {
            Ok(answer) => answer,
            Err(error) => return Ok(refused(&error)),
        };
        if answer.headers().contains_key(RECIPE) {
            return self.take_chunks(place, answer.into_body()).await;
        }
        match Announced::read(answer.status(), answer.headers(), from) {
            Ok(Announced::Rest(bytes)) => self.take(sink, answer.into_body(), bytes).await,
            Ok(Announced::All(bytes)) => {
                // The source ignored the range, so start from the beginning.
                sink.restart().await?;
                self.givers = Givers::One(place);
                self.take(sink, answer.into_body(), bytes).await
            }
            Err(why) => Ok(Pulled::Stopped(why)),
        }
    }

    /// Receives `bytes` bytes into the sink, unless the source stops or times out.
    async fn take(
        &mut self,
        sink: &mut Sink,
        mut body: Incoming,
        bytes: u64,
    ) -> Result<Pulled, BlobError> {
        let patience = self.patience();
        let mut taken = 0;
        while taken < bytes {
            let stopped = match timeout(patience, body.frame()).await {
                Err(_) => format!("sent nothing for {patience:?}"),
                Ok(None) => "ended too early".to_owned(),
                Ok(Some(Err(error))) => format!("was interrupted: {error}"),
                Ok(Some(Ok(frame))) => {
                    let data = frame.into_data().unwrap_or_default();
                    let length = data.len() as u64;
                    if length <= bytes - taken {
                        taken += length;
                        self.taken += length;
                        sink.write(data).await?;
                        continue;
                    }
                    "sent more than it announced".to_owned()
                }
            };
            return Ok(Pulled::Stopped(format!("{stopped}, after {taken} of {bytes} bytes")));
        }
        Ok(Pulled::All)
    }

    /// The error with each source's failure. The bytes received so far are kept for the next
    /// attempt.
    fn failure(self) -> FetchError {
        let said = self.sources.into_iter();
        let said = said.map(|Source { address, why, .. }| Said { source: address, why }).collect();
        FetchError::Sources { digest: self.order.digest, said }
    }
}

fn refused(error: &LinkError) -> Pulled {
    match error.status() {
        Some(StatusCode::NOT_FOUND) => Pulled::Never("does not have it".to_owned()),
        Some(StatusCode::RANGE_NOT_SATISFIABLE) => Pulled::TooMany,
        _ => Pulled::Stopped(why(error)),
    }
}

/// Describes a link error without the peer's address.
pub(super) fn why(error: &LinkError) -> String {
    error.to_string().replacen(error.address(), "it", 1)
}
