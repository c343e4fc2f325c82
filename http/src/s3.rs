//! Signed requests to S3 and to stores that speak its protocol.
//!
//! Credentials, region and endpoint come from where the AWS CLI finds them. Without credentials,
//! requests are anonymous.

mod platform;

use crate::request::{Error, Payload, Request};
use crate::url::encoded;
use futures_executor::block_on;
use reqsign_aws_v4::{Credential, DefaultCredentialProvider, RequestSigner, SharedConfig};
use reqsign_core::{ProvideCredential, Signer, SigningCredential};
use serde::Deserialize;
use std::io;
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

/// A signature only has to be valid when its request starts.
const SIGNATURE_VALIDITY: Duration = Duration::from_secs(60);

/// How long credentials, or their absence, are cached.
const CREDENTIALS_REUSE: Duration = Duration::from_secs(60);

static CREDENTIALS: Mutex<Option<(Instant, Option<Credential>)>> = Mutex::new(None);

/// An object in a listing.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Object {
    /// Its key in the bucket.
    pub key: String,
    /// Its length.
    pub size: u64,
    /// Changes with its content.
    #[serde(default)]
    pub e_tag: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Page {
    #[serde(default)]
    contents: Vec<Object>,
    next_continuation_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ErrorResponse {
    code: String,
    #[serde(default)]
    message: String,
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn credential() -> io::Result<Option<Credential>> {
    let mut cached = CREDENTIALS.lock().unwrap_or_else(PoisonError::into_inner);
    let is_fresh = |(at, found): &(Instant, Option<Credential>)| {
        at.elapsed() < CREDENTIALS_REUSE && found.as_ref().is_none_or(SigningCredential::is_valid)
    };
    if let Some((_, found)) = cached.as_ref().filter(|entry| is_fresh(entry)) {
        return Ok(found.clone());
    }
    let found = block_on(DefaultCredentialProvider::new().provide_credential(&platform::context()));
    let found = found.map_err(|error| io::Error::other(format!("AWS credentials: {error}")))?;
    *cached = Some((Instant::now(), found.clone()));
    Ok(found)
}

/// A URL that gets `key`, or with an empty one lists the bucket. `query` is encoded already.
fn signed(bucket: &str, key: &str, query: &str) -> io::Result<String> {
    let is_name = |character: char| character.is_ascii_alphanumeric() || "-._".contains(character);
    if bucket.is_empty() || !bucket.chars().all(is_name) {
        return Err(io::Error::other(format!("{bucket:?} is not the name of a bucket")));
    }
    let context = platform::context();
    let profile = block_on(SharedConfig::new().load(&context)).map_err(io::Error::other)?;
    let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
    let region = region.as_deref().or(profile.region()).unwrap_or("us-east-1");
    let endpoint = variable("AWS_ENDPOINT_URL_S3");
    let base = match endpoint.as_deref().or(profile.endpoint_url()) {
        Some(endpoint) => format!("{}/{bucket}", endpoint.trim_end_matches('/')),
        // A dot in the host name would not fit the certificate.
        None if bucket.contains('.') => format!("https://s3.{region}.amazonaws.com/{bucket}"),
        None => format!("https://{bucket}.s3.{region}.amazonaws.com"),
    };
    let path: Vec<String> = key.split('/').map(encoded).collect();
    let url = format!("{base}/{}{query}", path.join("/"));
    let Some(credential) = credential()? else { return Ok(url) };
    let request = ureq::http::Request::get(&url).body(()).map_err(io::Error::other)?;
    let mut head = request.into_parts().0;
    let signer =
        Signer::new(context, DefaultCredentialProvider::new(), RequestSigner::new("s3", region));
    block_on(signer.sign_with_credential(&mut head, &credential, Some(SIGNATURE_VALIDITY)))
        .map_err(io::Error::other)?;
    Ok(head.uri.to_string())
}

/// A URL that gets an object, for a request that starts now.
///
/// # Errors
/// The configuration or the credentials cannot be read.
pub fn object_url(bucket: &str, key: &str) -> io::Result<String> {
    signed(bucket, key, "")
}

/// Passes all objects whose keys start with `prefix` to `each`, until that fails.
///
/// # Errors
/// The store's error response, or the first error of `each`.
pub fn list(
    bucket: &str,
    prefix: &str,
    mut each: impl FnMut(Object) -> io::Result<()>,
) -> io::Result<()> {
    let mut continuation = String::new();
    loop {
        let query = format!("?list-type=2&prefix={}{continuation}", encoded(prefix));
        let url = &signed(bucket, "", &query)?;
        let request = Request { method: "GET", url, headers: &[], payload: Payload::Empty };
        let body = request.bytes().map_err(with_hint)?;
        let page: Page = quick_xml::de::from_reader(&body[..]).map_err(io::Error::other)?;
        page.contents.into_iter().try_for_each(&mut each)?;
        let Some(token) = page.next_continuation_token.filter(|token| !token.is_empty()) else {
            return Ok(());
        };
        continuation = format!("&continuation-token={}", encoded(&token));
    }
}

fn with_hint(error: Error) -> io::Error {
    let Error::Status { status, body } = &error else { return io::Error::other(error) };
    let problem = quick_xml::de::from_str::<ErrorResponse>(body);
    let detail = problem
        .map_or(String::new(), |response| format!(", {}: {}", response.code, response.message));
    let hint = match status.as_u16() {
        301 | 400 => "; AWS_REGION must be the bucket's region",
        401 | 403 if matches!(credential(), Ok(None)) => "; no AWS credentials were found",
        _ => "",
    };
    io::Error::other(format!("{error}{detail}{hint}"))
}
