//! Paths, ranges and heads of transfers for the fuzz targets in `fuzz/`.

use super::announced::{AnnouncedBody, BLOB_BYTES_MAX};
use super::routes::parse_range_start;
use http::header::{CONTENT_LENGTH, CONTENT_RANGE, HeaderValue};
use http::{HeaderMap, StatusCode};
use wallaby_core::ids::Digest;

pub fn transfer(text: &str) {
    if let Some(digest) = Digest::from_hex(text) {
        assert_eq!(digest.to_string(), text.to_lowercase());
        assert!(text.bytes().all(|digit| digit.is_ascii_hexdigit()), "it becomes a file's name");
    }
    if let Ok(start) = parse_range_start(text.as_bytes()) {
        assert!(
            parse_range_start(format!("bytes={start}-").as_bytes())
                .is_ok_and(|again| again == start)
        );
    }
    let Ok(value) = HeaderValue::from_str(text) else { return };
    for (status, name) in
        [(StatusCode::OK, CONTENT_LENGTH), (StatusCode::PARTIAL_CONTENT, CONTENT_RANGE)]
    {
        for from in [0, 3, u64::MAX] {
            let headers = HeaderMap::from_iter([(name.clone(), value.clone())]);
            match AnnouncedBody::read(status, &headers, from) {
                Ok(AnnouncedBody::Rest(bytes) | AnnouncedBody::All(bytes)) => {
                    assert!(bytes <= BLOB_BYTES_MAX);
                }
                Err(_) => {}
            }
        }
    }
}

pub fn seeds() -> Vec<(&'static str, Vec<u8>)> {
    let digest = Digest::of(b"blob").to_string();
    let texts = [
        digest.as_str(),
        "bytes=17-",
        "bytes 3-6/7",
        "17179869184",
        "bytes 3-18446744073709551615/0",
    ];
    texts.iter().map(|text| ("transfer", text.as_bytes().to_vec())).collect()
}
