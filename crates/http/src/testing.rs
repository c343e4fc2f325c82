//! A scripted server on loopback, for the tests of this client and of its callers.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::thread::{self, JoinHandle};

/// Serves each response once, then stops listening. A response is `200 OK / name: value|body`.
/// Returns the origin, and a thread that ends with the requests in lower case.
///
/// # Panics
/// No port is free, or a client disconnects early.
pub fn serve(responses: &[&str]) -> (String, JoinHandle<Vec<String>>) {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let origin = format!("http://{}", listener.local_addr().expect("a bound socket"));
    let responses: Vec<String> = responses.iter().map(|response| (*response).to_owned()).collect();
    let serve_one = move |response: String| respond(&listener, &response).expect("a whole request");
    (origin, thread::spawn(move || responses.into_iter().map(serve_one).collect()))
}

fn respond(listener: &TcpListener, response: &str) -> io::Result<String> {
    let mut stream = BufReader::new(listener.accept()?.0);
    let mut request = String::new();
    while stream.read_line(&mut request)? > 2 {}
    request.make_ascii_lowercase();
    let length =
        request.lines().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    stream.by_ref().take(length.unwrap_or(0)).read_to_string(&mut request)?;
    let (head, body) = response.split_once('|').unwrap_or((response, ""));
    let head = head.replace(" / ", "\r\n");
    let response = format!("HTTP/1.1 {head}\r\nconnection: close\r\n\r\n{body}");
    stream.get_mut().write_all(response.as_bytes())?;
    Ok(request)
}
