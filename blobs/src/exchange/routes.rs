//! A node's blob endpoints: `GET`, `HEAD` and `PUT` of `/v1/blobs/{digest}`. They use only this
//! node's store. Errors are JSON: `{"error": "…"}`.

use super::announced::BLOB_BYTES_MAX;
use super::file_body::FileBody;
use super::sink::{Sink, blocking};
use crate::{BlobError, BlobStore};
use axum::Json;
use axum::body::Body;
use axum::extract::rejection::PathRejection;
use axum::extract::{Path, State};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use http::header::{
    ACCEPT_RANGES, ALLOW, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG, RANGE,
};
use http::{HeaderMap, HeaderName, StatusCode};
use http_body_util::BodyExt as _;
use std::num::NonZeroU64;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;
use wallaby_core::ids::Digest;

/// How long an uploading peer may be idle.
const PATIENCE: Duration = Duration::from_secs(30);
/// How much of a request body is drained after an early response, and for how long. Closing the
/// connection at once could lose the response.
const LINGER_BYTES: u64 = 64 << 20;
const LINGER: Duration = Duration::from_secs(5);

type Blobs = State<Arc<BlobStore>>;

/// The routes of a node's blobs.
pub fn routes(blobs: Arc<BlobStore>) -> axum::Router {
    let methods = get(send).head(tell).put(receive).fallback(not_allowed);
    axum::Router::new().route("/v1/blobs/{digest}", methods).with_state(blobs)
}

/// An error response.
pub(super) struct Refusal {
    status: StatusCode,
    error: String,
    header: Option<(HeaderName, String)>,
}

impl Refusal {
    fn new(status: StatusCode, error: impl Into<String>) -> Self {
        Self { status, error: error.into(), header: None }
    }
}

impl From<BlobError> for Refusal {
    fn from(error: BlobError) -> Self {
        let status = match &error {
            BlobError::Missing { .. } => StatusCode::NOT_FOUND,
            BlobError::Mismatch { .. } => StatusCode::UNPROCESSABLE_ENTITY,
            BlobError::Busy { .. } => StatusCode::SERVICE_UNAVAILABLE,
            BlobError::Full { .. } => StatusCode::INSUFFICIENT_STORAGE,
            BlobError::Damaged { .. } | BlobError::Storage { .. } => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
        };
        Self::new(status, error.to_string())
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let words = Json(serde_json::json!({ "error": self.error }));
        let header = self.header.map(|header| [header]);
        match header {
            Some(header) => (self.status, header, words).into_response(),
            None => (self.status, words).into_response(),
        }
    }
}

type Named = Result<Path<String>, PathRejection>;

fn digest_of(named: Named) -> Result<Digest, Refusal> {
    let digits = named.map(|Path(digits)| digits).unwrap_or_default();
    Digest::from_hex(&digits).ok_or_else(|| {
        let shown: String = digits.chars().take(80).collect();
        let error = format!("blob {shown:?}: expected 64 hexadecimal digits");
        Refusal::new(StatusCode::BAD_REQUEST, error)
    })
}

/// The header that carries a blob's [`Stamp`](wallaby_core::ids::Stamp).
pub const STAMP: HeaderName = HeaderName::from_static("wallaby-stamp");

/// `HEAD`: whether a blob is here, its length and its stamp.
async fn tell(State(blobs): Blobs, named: Named) -> Result<Response, Refusal> {
    let digest = digest_of(named)?;
    let found =
        blocking(move || Ok((blobs.len(&digest)?, blobs.stamp(&digest).unwrap_or_default())));
    let (length, stamp) = found.await?;
    let stamp = [(STAMP, stamp.0.to_string())];
    Ok((about(&digest, length), stamp, Body::empty()).into_response())
}

/// In a request: the sender takes a [`Recipe`](crate::Recipe) in place of a blob's bytes. In the
/// response: it is one.
pub(super) const RECIPE: &str = "wallaby-recipe";

/// With a `Range`: the maximum number of bytes to return.
pub(super) const LIMIT: &str = "wallaby-limit";

/// `GET`: a blob, a part of it, or its recipe.
async fn send(State(blobs): Blobs, named: Named, headers: HeaderMap) -> Result<Response, Refusal> {
    let digest = digest_of(named)?;
    let from = headers.get(RANGE).map(|range| start_of(range.as_bytes())).transpose()?;
    if from.is_none() && headers.contains_key(RECIPE) {
        let blobs = Arc::clone(&blobs);
        if let Ok(recipe) = blocking(move || blobs.recipe(&digest)).await {
            return Ok(([(RECIPE, "1")], recipe.encode()).into_response());
        }
    }
    let buffer = blobs.buffer();
    let start = from.unwrap_or(0);
    let (reader, length) = blocking(move || blobs.reader(&digest, start)).await?;
    if from.is_some_and(|from| from >= length) {
        let error = format!("blob {digest} has {length} bytes, so offset {start} is out of range");
        let mut refusal = Refusal::new(StatusCode::RANGE_NOT_SATISFIABLE, error);
        refusal.header = Some((CONTENT_RANGE, format!("bytes */{length}")));
        return Err(refusal);
    }
    let limit = from.and(headers.get(LIMIT)).and_then(|it| it.to_str().ok()?.parse().ok());
    let bytes = limit.map_or(u64::MAX, NonZeroU64::get).min(length - start);
    let about = about(&digest, bytes);
    let body = Body::new(FileBody::new(reader, bytes, Some(buffer)));
    Ok(match from {
        None => (about, body).into_response(),
        Some(from) => {
            let part = format!("bytes {from}-{}/{length}", from + bytes - 1);
            (StatusCode::PARTIAL_CONTENT, about, [(CONTENT_RANGE, part)], body).into_response()
        }
    })
}

/// Parses the start offset of a `Range` header of the form `bytes=N-`.
pub(super) fn start_of(range: &[u8]) -> Result<u64, Refusal> {
    let text = std::str::from_utf8(range).ok();
    let place = text.and_then(|text| text.strip_prefix("bytes=")?.strip_suffix('-'));
    let digits = place.filter(|place| place.bytes().all(|digit| digit.is_ascii_digit()));
    digits.and_then(|digits| digits.parse().ok()).ok_or_else(|| {
        let error = format!("range \"{}\": expected bytes=N-", range.escape_ascii());
        Refusal::new(StatusCode::BAD_REQUEST, error)
    })
}

/// The response headers for `length` bytes of a blob.
fn about(digest: &Digest, length: u64) -> [(HeaderName, String); 4] {
    [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_LENGTH, length.to_string()),
        (ACCEPT_RANGES, "bytes".to_owned()),
        (ETAG, format!("\"{digest}\"")),
    ]
}

/// `PUT`: stores a blob. A successful response means that it is durable.
async fn receive(
    State(blobs): Blobs,
    named: Named,
    headers: HeaderMap,
    mut body: Body,
) -> Response {
    let taken = async {
        let digest = digest_of(named)?;
        let length = length_of(&headers)?;
        if is_here(&blobs, digest).await? {
            return Ok(StatusCode::OK);
        }
        take(&blobs, digest, length, &mut body).await.map(|()| StatusCode::CREATED)
    };
    let answer = match taken.await {
        Ok(status) => (status, Json(serde_json::json!({}))).into_response(),
        Err(refusal) => Refusal::into_response(refusal),
    };
    linger(body);
    answer
}

fn length_of(headers: &HeaderMap) -> Result<u64, Refusal> {
    let length = headers.get(CONTENT_LENGTH).and_then(|length| length.to_str().ok()?.parse().ok());
    match length {
        Some(length) if length <= BLOB_BYTES_MAX => Ok(length),
        Some(length) => {
            let error = format!("content-length {length}: expected at most {BLOB_BYTES_MAX} bytes");
            Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, error))
        }
        None => {
            let error = "content-length: expected the blob size in bytes";
            Err(Refusal::new(StatusCode::LENGTH_REQUIRED, error))
        }
    }
}

/// Whether an intact copy is stored. If so, syncs it and renews its stamp, so that no earlier
/// removal command deletes it. A corrupt copy is overwritten: the upload is probably its repair.
async fn is_here(blobs: &Arc<BlobStore>, digest: Digest) -> Result<bool, BlobError> {
    let blobs = Arc::clone(blobs);
    let here = blocking(move || {
        if !blobs.is_whole(&digest)? {
            return Ok(false);
        }
        blobs.make_durable(&digest)?;
        Ok(blobs.renew(&digest).is_some())
    });
    match here.await {
        Ok(here) => Ok(here),
        Err(BlobError::Missing { .. }) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Writes, verifies and commits an uploaded blob.
async fn take(
    blobs: &Arc<BlobStore>,
    digest: Digest,
    length: u64,
    body: &mut Body,
) -> Result<(), Refusal> {
    let mut sink = Sink::begin_aside(blobs, digest).await?;
    while sink.length() < length {
        let stopped = match timeout(PATIENCE, body.frame()).await {
            Err(_) => {
                let error = format!("blob {digest}: received nothing for {PATIENCE:?}");
                return Err(Refusal::new(StatusCode::REQUEST_TIMEOUT, error));
            }
            Ok(Some(Ok(frame))) => {
                sink.write(frame.into_data().unwrap_or_default()).await?;
                continue;
            }
            Ok(Some(Err(error))) => error.to_string(),
            Ok(None) => "the body ended".to_owned(),
        };
        let came = sink.length();
        let error = format!("blob {digest}: received {came} of {length} bytes: {stopped}");
        return Err(Refusal::new(StatusCode::BAD_REQUEST, error));
    }
    sink.finish(true).await?;
    Ok(())
}

/// Drains the rest of the request body in the background, after an early response.
fn linger(mut body: Body) {
    if http_body::Body::is_end_stream(&body) {
        return;
    }
    let listen = async move {
        let mut heard = 0;
        while heard < LINGER_BYTES {
            let Some(Ok(frame)) = body.frame().await else { return };
            heard += frame.data_ref().map_or(0, |data| data.len() as u64);
        }
    };
    tokio::spawn(timeout(LINGER, listen));
}

async fn not_allowed() -> Refusal {
    let error = "method not allowed: expected GET or HEAD to read a blob, or PUT to write it";
    let mut refusal = Refusal::new(StatusCode::METHOD_NOT_ALLOWED, error);
    refusal.header = Some((ALLOW, "GET, HEAD, PUT".to_owned()));
    refusal
}
