//! Signed requests to S3 and to stores that speak its protocol.
//!
//! Credentials, region and endpoint come from where the AWS CLI finds them. Without credentials,
//! requests are anonymous.

mod platform;
mod settings;

use crate::agent::has_silent_metadata;
use crate::request::{Error, Payload, Request, Response, header, retried};
use crate::retry::RetryPolicy;
use crate::url::encoded;
use futures_executor::block_on;
use reqsign_aws_v4::{DefaultCredentialProvider, RequestSigner};
use reqsign_core::Signer;
use serde::Deserialize;
use settings::Settings;
use std::collections::BTreeMap;
use std::io::{self, Read};
use std::sync::{Mutex, PoisonError};
use ureq::http::request::Parts;

/// The buckets that turned out to be in another region than the configured one.
static REGIONS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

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
    #[serde(default)]
    common_prefixes: Vec<CommonPrefix>,
    next_continuation_token: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct CommonPrefix {
    prefix: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ErrorResponse {
    code: String,
    #[serde(default)]
    message: String,
    region: Option<String>,
}

/// A bucket, how to reach it, and what to send it.
struct Bucket<'a> {
    method: &'a str,
    payload: Payload<'a>,
    name: &'a str,
    settings: Settings,
}

impl<'a> Bucket<'a> {
    fn new(name: &'a str) -> io::Result<Self> {
        if !is_name(name) {
            return Err(io::Error::other(format!("{name:?} is not the name of a bucket")));
        }
        let mut settings = Settings::load()?;
        if let Some(region) = REGIONS.lock().unwrap_or_else(PoisonError::into_inner).get(name) {
            settings.region.clone_from(region);
        }
        Ok(Self { name, settings, method: "GET", payload: Payload::Empty })
    }

    /// The URL that gets `key`, or with an empty one lists the bucket. `query` is encoded already.
    fn url(&self, key: &str, query: &str) -> String {
        let (bucket, region) = (self.name, &self.settings.region);
        let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
        let base = match &self.settings.endpoint {
            Some(endpoint) => format!("{}/{bucket}", endpoint.trim_end_matches('/')),
            // A dot in the host name would not fit the certificate.
            None if bucket.contains('.') => format!("https://s3.{region}.{domain}/{bucket}"),
            None => format!("https://{bucket}.s3.{region}.{domain}"),
        };
        let path: Vec<String> = key.split('/').map(encoded).collect();
        format!("{base}/{}{query}", path.join("/"))
    }

    /// Signs a request in its headers.
    fn sign(&self, url: &str) -> io::Result<Parts> {
        let request = ureq::http::Request::builder()
            .method(self.method)
            .uri(url)
            .body(())
            .map_err(io::Error::other)?;
        let mut head = request.into_parts().0;
        if let Some(credential) = &self.settings.credential {
            let signer = RequestSigner::new("s3", &self.settings.region);
            let signer = Signer::new(platform::context(), DefaultCredentialProvider::new(), signer);
            block_on(signer.sign_with_credential(&mut head, credential, None))
                .map_err(io::Error::other)?;
        }
        Ok(head)
    }

    /// Each attempt is signed again. A signature in headers tolerates a clock that is 15 minutes off.
    fn send(&self, url: &str, headers: &[(&str, String)]) -> Result<Response, Error> {
        retried(|| {
            let signed = self.sign(url).map_err(|e| ureq::Error::BadUri(e.to_string()))?;
            let mut headers = headers.to_vec();
            for (name, value) in signed.headers.iter().filter(|(name, _)| *name != "host") {
                headers.push((name.as_str(), String::from_utf8_lossy(value.as_bytes()).into()));
            }
            let url = &signed.uri.to_string();
            let request =
                Request { method: self.method, url, headers: &headers, payload: self.payload };
            let response = request.send_once()?;
            match header(&response, "x-amz-bucket-region") {
                Some(region) if region != self.settings.region => Ok(response),
                // As a GET, a write would seem to succeed.
                _ if self.method != "GET" && matches!(response.status().as_u16(), 302 | 303) => {
                    Ok(response)
                }
                _ => request.follow_redirects(response),
            }
        })
    }

    /// Repeats the request once if the store names another region for the bucket.
    fn request(
        &mut self,
        key: &str,
        query: &str,
        headers: &[(&str, String)],
    ) -> io::Result<Response> {
        let mut may_move = true;
        loop {
            let mut response =
                self.send(&self.url(key, query), headers).map_err(io::Error::other)?;
            let status = response.status();
            if status.is_success() || matches!(status.as_u16(), 304 | 416) {
                return Ok(response);
            }
            let body = response.body_mut().read_to_string().unwrap_or_default();
            let problem = quick_xml::de::from_str::<ErrorResponse>(&body).ok();
            let region = header(&response, "x-amz-bucket-region")
                .or(problem.as_ref().and_then(|problem| problem.region.as_deref()))
                .filter(|region| may_move && is_name(region) && *region != self.settings.region);
            let Some(region) = region else { return Err(self.explain(status, problem)) };
            (self.settings.region, may_move) = (region.to_owned(), false);
            let mut regions = REGIONS.lock().unwrap_or_else(PoisonError::into_inner);
            regions.insert(self.name.to_owned(), region.to_owned());
        }
    }

    fn read(&mut self, key: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
        let mut retries = RetryPolicy::default();
        loop {
            let (body, mut bytes) = (self.request(key, "", &[])?.into_body(), Vec::new());
            match body.into_reader().take(bytes_max).read_to_end(&mut bytes) {
                Ok(_) => return Ok(bytes),
                Err(error) => std::thread::sleep(retries.after_status(None).ok_or(error)?),
            }
        }
    }

    fn explain(&self, status: ureq::http::StatusCode, problem: Option<ErrorResponse>) -> io::Error {
        let hint = match (status.as_u16(), problem.as_ref().map(|problem| problem.code.as_str())) {
            (_, Some("RequestTimeTooSkewed")) => "; correct this machine's clock",
            (301, _) => "; AWS_REGION must be the bucket's region",
            (401 | 403, _) if self.settings.credential.is_none() => match has_silent_metadata() {
                true => {
                    "; no AWS credentials were found, and the metadata service sent no token: for a \
                     container on EC2, raise the instance's metadata hop limit to 2"
                }
                false => "; no AWS credentials were found",
            },
            _ => "",
        };
        let detail = problem.map_or(String::new(), |it| format!(", {}: {}", it.code, it.message));
        let kind = match status.as_u16() {
            404 => io::ErrorKind::NotFound,
            401 | 403 => io::ErrorKind::PermissionDenied,
            _ => io::ErrorKind::Other,
        };
        io::Error::new(kind, format!("HTTP {status}{detail}{hint}"))
    }
}

/// Whether it can be part of a host name.
pub fn is_name(name: &str) -> bool {
    let is_allowed =
        |character: char| character.is_ascii_alphanumeric() || "-._".contains(character);
    !name.is_empty() && name.chars().all(is_allowed)
}

/// Requests an object. The response is a success, "not modified", or "range not satisfiable".
///
/// # Errors
/// The store's explanation; its kind is `NotFound` for a missing object or bucket.
pub fn get(bucket: &str, key: &str, headers: &[(&str, String)]) -> io::Result<Response> {
    Bucket::new(bucket)?.request(key, "", headers)
}

/// The whole of an object, or its first `bytes_max`. A body that is cut off is requested again.
///
/// # Errors
/// As [`get`].
pub fn get_bytes(bucket: &str, key: &str, bytes_max: u64) -> io::Result<Vec<u8>> {
    Bucket::new(bucket)?.read(key, bytes_max)
}

/// Creates or replaces an object. Returns whether the bucket has versioning, and so keeps what is deleted.
///
/// # Errors
/// No response, or the store's explanation.
pub fn put(bucket: &str, key: &str, bytes: &[u8]) -> io::Result<bool> {
    let mut bucket =
        Bucket { method: "PUT", payload: Payload::Bytes(bytes), ..Bucket::new(bucket)? };
    let response = bucket.request(key, "", &[])?;
    Ok(header(&response, "x-amz-version-id").is_some_and(|version| version != "null"))
}

/// Deletes an object, if it exists.
///
/// # Errors
/// No response, or the store's explanation.
pub fn delete(bucket: &str, key: &str) -> io::Result<()> {
    Bucket { method: "DELETE", ..Bucket::new(bucket)? }.request(key, "", &[]).map(drop)
}

/// The names of the objects and folders directly under `prefix`, which is empty or ends in a slash.
///
/// # Errors
/// No response, or the store's explanation.
pub fn children(bucket: &str, prefix: &str) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    list_pages(bucket, prefix, "&delimiter=%2F", |page| {
        let keys = page
            .contents
            .iter()
            .map(|it| &it.key)
            .chain(page.common_prefixes.iter().map(|it| &it.prefix));
        names.extend(
            keys.filter_map(|key| Some(key.strip_prefix(prefix)?.trim_end_matches('/').to_owned())),
        );
        Ok(())
    })?;
    Ok(names)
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
    list_pages(bucket, prefix, "", |page| page.contents.into_iter().try_for_each(&mut each))
}

fn list_pages(
    bucket: &str,
    prefix: &str,
    options: &str,
    mut each: impl FnMut(Page) -> io::Result<()>,
) -> io::Result<()> {
    let mut continuation = String::new();
    loop {
        let query = format!("?list-type=2&prefix={}{options}{continuation}", encoded(prefix));
        let body = Bucket::new(bucket)?.request("", &query, &[])?.into_body().into_reader();
        let mut page: Page =
            quick_xml::de::from_reader(io::BufReader::new(body)).map_err(io::Error::other)?;
        let token = page.next_continuation_token.take();
        each(page)?;
        let Some(token) = token.filter(|token| !token.is_empty()) else {
            return Ok(());
        };
        continuation = format!("&continuation-token={}", encoded(&token));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::serve;
    use reqsign_aws_v4::Credential;

    fn bucket(endpoint: String) -> Bucket<'static> {
        let (access_key_id, secret_access_key) = ("id".to_owned(), "secret".to_owned());
        let credential =
            Some(Credential { access_key_id, secret_access_key, ..Default::default() });
        let region = "us-east-1".to_owned();
        Bucket {
            method: "GET",
            payload: Payload::Empty,
            name: "sets",
            settings: Settings { region, endpoint: Some(endpoint), credential },
        }
    }

    #[test]
    fn a_request_is_signed_again_for_the_region_that_the_store_names() {
        for wrong_region in [
            "301 Moved / x-amz-bucket-region: eu-west-1|",
            "307 Moved / x-amz-bucket-region: eu-west-1 / location: /elsewhere|",
            "400 Bad|<Error><Code>AuthorizationHeaderMalformed</Code><Region>eu-west-1</Region></Error>",
        ] {
            let (url, server) = serve(&[wrong_region, "200 OK|rows"]);
            assert_eq!(bucket(url).request("a b", "", &[]).unwrap().status(), 200);
            let request = &server.join().unwrap()[1];
            assert!(request.starts_with("get /sets/a%20b "), "{request}");
            assert!(request.contains("/eu-west-1/s3/aws4_request"), "{request}");
        }
    }

    #[test]
    fn a_body_that_is_cut_off_is_requested_again() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        std::thread::spawn(move || {
            for (body, stream) in ["ro", "rows"].into_iter().zip(listener.incoming()) {
                let mut stream = io::BufReader::new(stream.unwrap());
                io::BufRead::lines(&mut stream).find(|line| line.as_ref().unwrap().is_empty());
                let response = format!("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\n{body}");
                io::Write::write_all(stream.get_mut(), response.as_bytes()).unwrap();
            }
        });
        assert_eq!(bucket(url).read("a", 100).unwrap(), b"rows");
    }

    #[test]
    fn an_error_keeps_the_explanation_of_the_store() {
        let (url, _server) = serve(&[
            "403 No|<Error><Code>RequestTimeTooSkewed</Code><Message>Late</Message></Error>",
        ]);
        let error = bucket(url).request("a", "", &[]).unwrap_err().to_string();
        assert_eq!(
            error,
            "HTTP 403 Forbidden, RequestTimeTooSkewed: Late; correct this machine's clock"
        );
    }
}
