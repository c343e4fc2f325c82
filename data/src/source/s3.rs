//! Addresses of objects in S3 and in stores that speak as it does. Makes them; asks nobody.
//!
//! Keys, region and endpoint are found where Amazon's own programs look first: in the variables
//! `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_SESSION_TOKEN`, `AWS_REGION` and
//! `AWS_ENDPOINT_URL`, the keys also in `~/.aws/credentials`. Without keys an object must be public.

use rusty_s3::{Bucket, Credentials, S3Action, UrlStyle};
use std::io::{self, ErrorKind};
use std::path::Path;
use std::time::Duration;

/// How long an address is valid: enough for the longest download.
const VALID: Duration = Duration::from_secs(12 * 60 * 60);

/// The web address of `bucket/key`.
pub(crate) fn signed(path: &str) -> io::Result<String> {
    let invalid = |reason: String| io::Error::new(ErrorKind::InvalidInput, reason);
    let Some((name, key)) = path.split_once('/').filter(|(_, key)| !key.is_empty()) else {
        return Err(invalid("expected s3://bucket/file".to_owned()));
    };
    let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
    let region = variable("AWS_REGION").or_else(|| variable("AWS_DEFAULT_REGION"));
    let region = region.unwrap_or_else(|| "us-east-1".to_owned());
    let own = variable("AWS_ENDPOINT_URL_S3").or_else(|| variable("AWS_ENDPOINT_URL"));
    // A dot in the name of a bucket would not fit its certificate.
    let by_path = own.is_some() || name.contains('.');
    let style = if by_path { UrlStyle::Path } else { UrlStyle::VirtualHost };
    let endpoint = own.unwrap_or_else(|| format!("https://s3.{region}.amazonaws.com"));
    let endpoint = endpoint.parse().map_err(|error| invalid(format!("{endpoint}: {error}")))?;
    let bucket = Bucket::new(endpoint, style, name.to_owned(), region);
    let bucket = bucket.map_err(|error| invalid(error.to_string()))?;
    let credentials = Credentials::from_env().or_else(|| {
        let home = variable("HOME").or_else(|| variable("USERPROFILE"))?;
        let file = std::fs::read_to_string(Path::new(&home).join(".aws/credentials")).ok()?;
        in_file(&file, &variable("AWS_PROFILE").unwrap_or_else(|| "default".to_owned()))
    });
    Ok(bucket.get_object(credentials.as_ref(), key).sign(VALID).to_string())
}

/// The keys of `profile` in a file of Amazon's programs.
fn in_file(file: &str, profile: &str) -> Option<Credentials> {
    let heading = format!("[{profile}]");
    let lines = file.lines().map(str::trim).skip_while(|line| *line != heading).skip(1);
    let lines: Vec<&str> = lines.take_while(|line| !line.starts_with('[')).collect();
    let value = |key: &str| {
        let pairs = lines.iter().filter_map(|line| line.split_once('='));
        pairs.map(|(name, value)| (name.trim(), value.trim())).find(|(name, _)| *name == key)
    };
    let (_, key) = value("aws_access_key_id")?;
    let (_, secret) = value("aws_secret_access_key")?;
    Some(match value("aws_session_token") {
        Some((_, token)) => Credentials::new_with_token(key, secret, token),
        None => Credentials::new(key, secret),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_found_by_profile() {
        let file = "[a]\naws_access_key_id = 1\naws_secret_access_key=2\n\n[b]\n\
                    aws_access_key_id = 3\naws_secret_access_key = 4=\naws_session_token = 5\n";
        let found = |profile| {
            let keys = in_file(file, profile)?;
            Some((keys.key().to_owned(), keys.secret().to_owned(), keys.token().is_some()))
        };
        assert_eq!(found("a"), Some(("1".into(), "2".into(), false)));
        assert_eq!(found("b"), Some(("3".into(), "4=".into(), true)));
        assert_eq!(found("c"), None);
    }

    #[test]
    fn a_bucket_without_a_file_is_refused() {
        for path in ["bucket", "bucket/"] {
            assert_eq!(signed(path).unwrap_err().to_string(), "expected s3://bucket/file");
        }
    }
}
