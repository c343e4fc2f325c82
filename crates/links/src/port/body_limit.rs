//! Rejects a request by its announced length, before its body is sent.

use std::time::Duration;

use axum::extract::Request;
use http::header::{CONTENT_LENGTH, EXPECT};
use http_body_util::BodyExt as _;

/// How long the body of a rejected request is read and discarded.
const LINGER: Duration = Duration::from_secs(5);

/// Passes `request` through unless its `Content-Length` exceeds `bytes_max`.
///
/// # Errors
/// The announced length. The caller responds with 413.
pub fn check_announced_length(request: Request, bytes_max: u64) -> Result<Request, u64> {
    let header = request.headers().get(CONTENT_LENGTH);
    let length = header.and_then(|length| length.to_str().ok()?.parse::<u64>().ok());
    let Some(length) = length.filter(|length| *length > bytes_max) else { return Ok(request) };
    // Closing the connection under a client that is still sending would hide the response from it.
    // One that expects "100 Continue" is not sending, and reading would invite it to.
    if !request.headers().contains_key(EXPECT) {
        let mut body = request.into_body();
        let discard = async move { while let Some(Ok(_)) = body.frame().await {} };
        tokio::spawn(tokio::time::timeout(LINGER, discard));
    }
    Err(length)
}
