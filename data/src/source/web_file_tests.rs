//! Tests of downloads from a scripted server that records its requests.

use super::*;
use std::thread::JoinHandle;

fn serve(responses: &[&str]) -> (String, JoinHandle<Vec<String>>) {
    let (origin, server) = wallaby_http::testing::serve(responses);
    (format!("{origin}/data/t.csv?key=1"), server)
}

fn cached(address: &str, folder: &Path) -> Cached {
    Cached::of(address, folder).unwrap()
}

#[test]
fn a_file_is_fetched_again_only_if_it_has_changed() {
    let folder = tempfile::tempdir().unwrap();
    let (address, server) = serve(&[
        "200 OK / etag: \"1\" / content-length: 4|a\n1\n",
        "304 Not Modified / etag: \"1\"|",
        "200 OK / etag: \"2\" / content-length: 4|a\n2\n",
    ]);
    let file = cached(&address, folder.path());
    for text in ["a\n1\n", "a\n1\n", "a\n2\n"] {
        file.renew(&address).unwrap();
        assert_eq!(fs::read_to_string(&file.whole).unwrap(), text);
    }
    let questions = server.join().unwrap();
    assert!(!questions[0].contains("if-none-match"));
    assert!(questions[1].contains("if-none-match: \"1\"\r\n"));
    // The server has stopped, so the cached file is kept.
    assert!(file.renew(&address).unwrap().is_some());
    assert_eq!(fs::read_to_string(&file.whole).unwrap(), "a\n2\n");
}

#[test]
fn a_download_that_breaks_off_goes_on_where_it_stopped() {
    let folder = tempfile::tempdir().unwrap();
    let (address, server) = serve(&[
        "200 OK / etag: \"1\" / content-length: 8|a\n1\n",
        "206 Partial Content / etag: \"1\" / content-range: bytes 4-7/8 / content-length: 4|2\n3\n",
    ]);
    let file = cached(&address, folder.path());
    file.renew(&address).unwrap();
    assert_eq!(fs::read_to_string(&file.whole).unwrap(), "a\n1\n2\n3\n");
    let question = &server.join().unwrap()[1];
    assert!(question.contains("range: bytes=4-\r\n") && question.contains("if-range: \"1\"\r\n"));
}

#[test]
fn a_missing_file_is_an_error() {
    let (address, _server) = serve(&["404 Not Found / content-length: 0|"]);
    let folder = tempfile::tempdir().unwrap();
    let error = cached(&address, folder.path()).renew(&address).unwrap_err();
    assert_eq!(error.to_string(), "there is no such file");
}

#[test]
fn a_cached_copy_stands_in_with_the_reason() {
    let (address, _server) =
        serve(&["403 Forbidden|", "429 Busy|", "200 OK|a\n1\n", "403 Forbidden|"]);
    let folder = tempfile::tempdir().unwrap();
    let file = cached(&address, folder.path());
    assert_eq!(file.renew(&address).unwrap_err().to_string(), "HTTP 403 Forbidden");
    assert_eq!(file.renew(&address).unwrap(), None);
    assert_eq!(file.renew(&address).unwrap().unwrap(), "HTTP 403 Forbidden");
}

#[test]
fn names_in_the_cache_end_as_those_in_the_web() {
    let folder = tempfile::tempdir().unwrap();
    let name = |address| cached(address, folder.path()).whole.display().to_string();
    assert!(name("https://host/a b/x:y.tar.gz?z=/q").ends_with("-x-y.tar.gz"));
    assert_ne!(name("https://host/1/a.csv"), name("https://host/2/a.csv"));
}
