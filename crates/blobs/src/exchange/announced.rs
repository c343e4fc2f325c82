//! Parses and validates the length and range headers of a blob response. Does no I/O.

use http::header::{CONTENT_LENGTH, CONTENT_RANGE, HeaderName};
use http::{HeaderMap, StatusCode};

/// The largest blob that can be transferred, in bytes.
pub(super) const BLOB_BYTES_MAX: u64 = 1 << 40;

/// The body that a response's headers announce.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum AnnouncedBody {
    /// This many bytes, from the requested offset.
    Rest(u64),
    /// This many bytes, from the start of the blob: the server ignored the range.
    All(u64),
}

impl AnnouncedBody {
    /// Reads the headers of the response to a request for the bytes from offset `from`.
    ///
    /// # Errors
    /// Why the response is unusable.
    pub(super) fn read(status: StatusCode, headers: &HeaderMap, from: u64) -> Result<Self, String> {
        if status == StatusCode::PARTIAL_CONTENT {
            return read_partial_content(headers, from);
        }
        if status != StatusCode::OK {
            return Err(format!("responded with {status}, expected 200 or 206"));
        }
        match text(headers, CONTENT_LENGTH).and_then(|text| text.parse().ok()) {
            Some(length) if length > BLOB_BYTES_MAX => Err(too_large(length)),
            Some(length) if from == 0 => Ok(Self::Rest(length)),
            Some(length) => Ok(Self::All(length)),
            None => Err("responded without a content length".to_owned()),
        }
    }
}

fn read_partial_content(headers: &HeaderMap, from: u64) -> Result<AnnouncedBody, String> {
    let range = text(headers, CONTENT_RANGE).unwrap_or_default();
    match parse_range(range) {
        Some((_, _, length)) if length > BLOB_BYTES_MAX => Err(too_large(length)),
        Some((first, last, length))
            if first == from && first <= last && length.checked_sub(1) == Some(last) =>
        {
            Ok(AnnouncedBody::Rest(length - from))
        }
        _ => Err(format!("returned range {range:?}, expected bytes {from}-")),
    }
}

/// Parses the first byte, last byte and length from a header like `bytes 5-9/10`.
fn parse_range(range: &str) -> Option<(u64, u64, u64)> {
    let (part, length) = range.strip_prefix("bytes ")?.split_once('/')?;
    let (first, last) = part.split_once('-')?;
    Some((first.parse().ok()?, last.parse().ok()?, length.parse().ok()?))
}

fn too_large(length: u64) -> String {
    format!("announced {length} bytes, expected at most {BLOB_BYTES_MAX}")
}

fn text(headers: &HeaderMap, name: HeaderName) -> Option<&str> {
    headers.get(name)?.to_str().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(
        status: u16,
        header: Option<(HeaderName, &str)>,
        from: u64,
    ) -> Result<AnnouncedBody, String> {
        let mut headers = HeaderMap::new();
        headers.extend(header.map(|(name, value)| (name, value.parse().unwrap())));
        AnnouncedBody::read(StatusCode::from_u16(status).unwrap(), &headers, from)
    }

    #[test]
    fn headers_give_the_body_length() {
        let length = Some((CONTENT_LENGTH, "7"));
        assert_eq!(read(200, length.clone(), 0), Ok(AnnouncedBody::Rest(7)));
        assert_eq!(read(200, length, 3), Ok(AnnouncedBody::All(7)));
        let range = Some((CONTENT_RANGE, "bytes 3-6/7"));
        assert_eq!(read(206, range, 3), Ok(AnnouncedBody::Rest(4)));
    }

    #[test]
    fn invalid_or_oversized_responses_are_rejected() {
        let large = (BLOB_BYTES_MAX + 1).to_string();
        let part = format!("bytes 0-{BLOB_BYTES_MAX}/{large}");
        let cases = [
            (200, None, 0),
            (200, Some((CONTENT_LENGTH, large.as_str())), 0),
            (206, Some((CONTENT_RANGE, part.as_str())), 0),
            (206, None, 3),
            (206, Some((CONTENT_RANGE, "bytes 2-6/7")), 3),
            (206, Some((CONTENT_RANGE, "bytes 3-5/7")), 3),
            (206, Some((CONTENT_RANGE, "bytes 3-18446744073709551615/0")), 3),
            (204, None, 0),
        ];
        for (status, header, from) in cases {
            assert!(read(status, header.clone(), from).is_err(), "{status} {header:?}");
        }
    }
}
