//! A request that can be repeated: it follows redirects, and is retried after transient failures.

use crate::agent;
use crate::retry::{RetryPolicy, is_transient_error, is_transient_status};
use crate::url::{origin, resolved};
use std::fs::File;
use std::io::{self, Read};
use std::path::Path;
use thiserror::Error;

const REDIRECTS_MAX: usize = 10;

/// How much of an error response is kept.
const EXCERPT_BYTES: u64 = 600;

/// A response whose body is still to be read.
pub type Response = ureq::http::Response<ureq::Body>;

/// The body of a request.
#[derive(Debug, Clone, Copy)]
pub enum Payload<'a> {
    /// No body.
    Empty,
    /// Bytes in memory.
    Bytes(&'a [u8]),
    /// A file, which is streamed.
    File(&'a Path),
}

/// A repeatable request, which follows redirects and is retried after transient failures.
#[derive(Debug, Clone, Copy)]
pub struct Request<'a> {
    /// Such as `GET`.
    pub method: &'a str,
    /// An `http` or `https` URL.
    pub url: &'a str,
    /// Names and values.
    pub headers: &'a [(&'a str, String)],
    /// The body.
    pub payload: Payload<'a>,
}

/// Why a request has failed, after all retries. It never holds the URL, which may be secret.
#[derive(Debug, Error)]
pub enum Error {
    /// No response.
    #[error("{0}")]
    Transport(#[from] ureq::Error),
    /// The file to send cannot be opened.
    #[error("{0}")]
    File(io::Error),
    /// A response that is not a success.
    #[error("HTTP {status}")]
    Status {
        /// Its status.
        status: ureq::http::StatusCode,
        /// The start of its body.
        body: String,
    },
}

impl Error {
    /// Whether the same request may succeed later.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Transport(error) => is_transient_error(error),
            Self::File(_) => false,
            Self::Status { status, .. } => is_transient_status(status.as_u16()),
        }
    }
}

impl Request<'_> {
    /// The final response, whatever its status.
    ///
    /// # Errors
    /// No response was received.
    pub fn send(self) -> Result<Response, Error> {
        retried(|| self.follow_redirects(self.send_once()?))
    }

    /// The body of a successful response.
    ///
    /// # Errors
    /// No response, or an error status.
    pub fn bytes(self) -> Result<Vec<u8>, Error> {
        let (head, body) = self.send()?.into_parts();
        if head.status.is_success() {
            return Ok(body.into_with_config().limit(u64::MAX).read_to_vec()?);
        }
        let mut excerpt = Vec::new();
        // The status is what matters; a failure to read the body is ignored.
        let _ = body.into_reader().take(EXCERPT_BYTES).read_to_end(&mut excerpt);
        Err(Error::Status { status: head.status, body: String::from_utf8_lossy(&excerpt).into() })
    }

    pub(crate) fn send_once(self) -> Result<Response, Error> {
        let head = agent::head(self.method, self.url, self.headers);
        Ok(match self.payload {
            Payload::Empty => agent::run(head, (), false),
            Payload::Bytes(bytes) => agent::run(head, bytes, false),
            Payload::File(path) => agent::run(head, File::open(path).map_err(Error::File)?, false),
        }?)
    }

    /// The final response, given the first one.
    pub(crate) fn follow_redirects(self, response: Response) -> Result<Response, Error> {
        self.follow(response, REDIRECTS_MAX)
    }

    /// Each hop chooses its own proxy, and credentials stay with their origin.
    fn follow(self, response: Response, redirects: usize) -> Result<Response, Error> {
        let (method, payload) = match response.status().as_u16() {
            301..=303 => ("GET", Payload::Empty),
            307 | 308 => (self.method, self.payload),
            _ => return Ok(response),
        };
        let Some(location) = header(&response, "location") else { return Ok(response) };
        // As a GET, the request would succeed without having delivered its body.
        if method != self.method && response.status() == 301 {
            return Ok(response);
        }
        let url = &resolved(self.url, location);
        let mut headers = self.headers.to_vec();
        headers.retain(|(name, _)| {
            let is_secret = ["authorization", "x-amz-security-token"]
                .iter()
                .any(|it| name.eq_ignore_ascii_case(it));
            !is_secret || origin(url) == origin(self.url)
        });
        let remaining = redirects.checked_sub(1).ok_or(ureq::Error::TooManyRedirects)?;
        let next = Request { method, url, headers: &headers, payload };
        next.follow(next.send_once()?, remaining)
    }
}

/// Repeats `attempt` after transient failures.
pub(crate) fn retried(
    mut attempt: impl FnMut() -> Result<Response, Error>,
) -> Result<Response, Error> {
    let mut policy = RetryPolicy::default();
    loop {
        let result = attempt();
        let delay = match &result {
            Ok(response) if is_transient_status(response.status().as_u16()) => {
                policy.after_status(header(response, "retry-after"))
            }
            Err(error) if error.is_transient() => policy.without_response(),
            _ => None,
        };
        let Some(delay) = delay else { return result };
        drop(result);
        std::thread::sleep(delay);
    }
}

/// The value of a response header.
pub fn header<'a>(response: &'a Response, name: &str) -> Option<&'a str> {
    response.headers().get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::serve;

    fn post(url: &str) -> Result<Vec<u8>, Error> {
        let headers = &[("Authorization", "Bearer key".to_owned())];
        Request { method: "POST", url, headers, payload: Payload::Bytes(b"body") }.bytes()
    }

    #[test]
    fn a_busy_server_gets_the_same_request_again() {
        let (url, server) = serve(&["429 Busy / retry-after: 0|", "200 OK|done"]);
        assert_eq!(post(&url).unwrap(), b"done");
        let requests = server.join().unwrap();
        assert!(requests[0] == requests[1] && requests[1].ends_with("\r\n\r\nbody"));
    }

    #[test]
    fn a_rejection_is_final_and_keeps_its_reason() {
        for response in ["400 Bad Request|why", "301 Moved Permanently / location: /x|why"] {
            let error = post(&serve(&[response]).0).unwrap_err();
            assert!(matches!(&error, Error::Status { body, .. } if body == "why"), "{error}");
            assert!(!error.is_transient());
        }
    }

    #[test]
    fn a_redirect_to_another_origin_keeps_the_body_and_drops_credentials() {
        let (other, second) = serve(&["200 OK|"]);
        let moved = format!("307 Moved / location: {other}/new|");
        let (url, first) = serve(&["308 Moved / location: /near|", &moved]);
        post(&url).unwrap();
        assert!(first.join().unwrap()[1].contains("authorization: bearer key"));
        let request = &second.join().unwrap()[0];
        assert!(request.starts_with("post /new ") && request.ends_with("body"));
        assert!(!request.contains("authorization"));
    }
}
