//! Tests of downloads from a scripted server that records its requests.

use super::*;
use std::thread::JoinHandle;

fn serve(responses: &[&str]) -> (String, JoinHandle<Vec<String>>) {
    let (origin, server) = wallaby_http::testing::serve(responses);
    (format!("{origin}/data/t.csv?key=1"), server)
}

fn cached(url: &str, folder: &Path) -> CachedDownload {
    CachedDownload::for_url(url, folder).unwrap()
}

#[test]
fn a_file_is_fetched_again_only_if_it_has_changed() {
    let folder = tempfile::tempdir().unwrap();
    let (url, server) = serve(&[
        "200 OK / etag: \"1\" / content-length: 4|a\n1\n",
        "304 Not Modified / etag: \"1\"|",
        "200 OK / etag: \"2\" / content-length: 4|a\n2\n",
    ]);
    let file = cached(&url, folder.path());
    for text in ["a\n1\n", "a\n1\n", "a\n2\n"] {
        file.refresh(&url).unwrap();
        assert_eq!(fs::read_to_string(&file.path).unwrap(), text);
    }
    let requests = server.join().unwrap();
    assert!(!requests[0].contains("if-none-match"));
    assert!(requests[1].contains("if-none-match: \"1\"\r\n"));
    // The server has stopped, so the cached file is kept.
    assert!(file.refresh(&url).unwrap().is_some());
    assert_eq!(fs::read_to_string(&file.path).unwrap(), "a\n2\n");
}

#[test]
fn interrupted_download_is_resumed() {
    let folder = tempfile::tempdir().unwrap();
    let (url, server) = serve(&[
        "200 OK / etag: \"1\" / content-length: 8|a\n1\n",
        "206 Partial Content / etag: \"1\" / content-range: bytes 4-7/8 / content-length: 4|2\n3\n",
    ]);
    let file = cached(&url, folder.path());
    file.refresh(&url).unwrap();
    assert_eq!(fs::read_to_string(&file.path).unwrap(), "a\n1\n2\n3\n");
    let request = &server.join().unwrap()[1];
    assert!(request.contains("range: bytes=4-\r\n") && request.contains("if-range: \"1\"\r\n"));
}

#[test]
fn a_range_of_another_version_is_never_appended() {
    for version in [" / etag: \"2\"", ""] {
        let folder = tempfile::tempdir().unwrap();
        let (url, _server) = serve(&[
            "200 OK / etag: \"1\" / content-length: 8|a\n1\n",
            &format!(
                "206 Partial{version} / content-range: bytes 4-7/8 / content-length: 4|8\n9\n"
            ),
            "200 OK / etag: \"2\" / content-length: 8|a\n7\n8\n9\n",
        ]);
        let file = cached(&url, folder.path());
        file.refresh(&url).unwrap();
        assert_eq!(fs::read_to_string(&file.path).unwrap(), "a\n7\n8\n9\n");
    }
}

#[test]
fn a_missing_file_is_an_error() {
    let (url, _server) = serve(&["404 Not Found / content-length: 0|"]);
    let folder = tempfile::tempdir().unwrap();
    let error = cached(&url, folder.path()).refresh(&url).unwrap_err();
    assert_eq!(error.to_string(), "there is no such file");
}

#[test]
fn cached_copy_is_used_with_the_reason() {
    let (url, _server) = serve(&["403 Forbidden|", "429 Busy|", "200 OK|a\n1\n", "403 Forbidden|"]);
    let folder = tempfile::tempdir().unwrap();
    let file = cached(&url, folder.path());
    assert_eq!(file.refresh(&url).unwrap_err().to_string(), "HTTP 403 Forbidden");
    assert_eq!(file.refresh(&url).unwrap(), None);
    assert_eq!(file.refresh(&url).unwrap().unwrap(), "HTTP 403 Forbidden");
}

#[test]
fn cached_file_names_keep_their_extension() {
    let folder = tempfile::tempdir().unwrap();
    let name = |url| cached(url, folder.path()).path.display().to_string();
    assert!(name("https://host/a b/x:y.tar.gz?z=/q").ends_with("-x-y.tar.gz"));
    assert_ne!(name("https://host/1/a.csv"), name("https://host/2/a.csv"));
}
