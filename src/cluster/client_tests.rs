//! Tests the client against stub servers on real ports with real TLS.

use super::*;
use crate::cluster::Blob;
use axum::Json;
use axum::Router;
use axum::http::StatusCode as Status;
use axum::response::IntoResponse;
use axum::routing::{get, post, put};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::mpsc;
use wallaby_actors::cluster::api_types::{BLOB_FROM_HEADER, ErrorBody, Holder};
use wallaby_actors::cluster::operations::pause_study;
use wallaby_core::ids::Digest;
use wallaby_links::port::Port;
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

/// A stub node that serves `/v1/studies` with `answer`.
fn node<A, R>(secret: &Secret, answer: A) -> (Port, String)
where
    A: Fn() -> R + Clone + Send + Sync + 'static,
    R: IntoResponse + Send + 'static,
{
    serve(secret, Router::new().route("/v1/studies", get(move || std::future::ready(answer()))))
}

fn serve(secret: &Secret, router: Router) -> (Port, String) {
    let identity = Arc::new(Identity::new(secret).unwrap());
    let (actors, _) = mpsc::channel(1);
    let port = Port::bind("127.0.0.1:0".parse().unwrap(), identity, router, actors).unwrap();
    let address = port.local_addr().to_string();
    (port, address)
}

/// A client with these seeds, whose secret file is in `folder`.
fn client(folder: &Path, secret: &Secret, seeds: &[String]) -> Client {
    let secret_file = folder.join("cluster.secret");
    if !secret_file.exists() {
        secret.write_new(&secret_file).unwrap();
    }
    let config = ClusterConfig { secret_file, seeds: seeds.to_vec() };
    Client::new(config).unwrap().with_patience(Duration::from_millis(400))
}

/// An address with no listener.
fn nobody() -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().to_string()
}

fn words(text: &str) -> Json<ErrorBody> {
    Json(ErrorBody { error: text.to_owned() })
}

#[tokio::test]
async fn a_dead_node_is_passed_over_and_the_one_that_answered_comes_first() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, address) = node(&secret, || Json(serde_json::json!([])));
    let dead = nobody();
    let client = client(folder.path(), &secret, &[dead.clone(), address.clone()]);
    assert_eq!(client.studies().await.unwrap(), []);
    assert_eq!(*client.addresses(), [address, dead]);
}

#[tokio::test]
async fn a_node_that_stands_still_is_not_waited_for_when_others_answer() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    // The kernel accepts connections, but nothing ever responds.
    let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (_port, address) = node(&secret, || Json(serde_json::json!([])));
    let seeds = [frozen.local_addr().unwrap().to_string(), address.clone()];
    let client = client(folder.path(), &secret, &seeds);
    let studies = tokio::time::timeout(ANSWER_WAIT / 2, client.studies()).await;
    assert_eq!(studies.expect("the other one answers").unwrap(), []);
    assert_eq!(client.addresses()[0], address);
}

#[tokio::test]
async fn nodes_that_were_heard_of_are_asked_when_the_seeds_are_gone() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, address) = node(&secret, || Json(serde_json::json!([])));
    let client = client(folder.path(), &secret, &[nobody()]);
    client.learn([address.as_str(), address.as_str()].into_iter());
    assert_eq!(client.studies().await.unwrap(), []);
    assert_eq!(client.addresses().len(), 2);
}

#[tokio::test]
async fn a_blob_whose_holders_are_out_of_reach_goes_to_a_node_that_answers() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (taken, mut took) = mpsc::channel(1);
    let take = put(async move |body: Bytes| taken.send(body).await.unwrap());
    let (_port, address) = serve(&secret, Router::new().route("/v1/blobs/{digest}", take));
    let client = client(folder.path(), &secret, &[address]);
    let bytes = Bytes::from_static(b"rows");
    let path = folder.path().join("blob");
    std::fs::write(&path, &bytes).unwrap();
    let blob = Blob { digest: Digest::of(&bytes), path, bytes: bytes.len() as u64 };
    let holder = Holder { name: "node1".to_owned(), api: nobody() };
    client.put(&blob, &[holder]).await.unwrap();
    assert_eq!(took.recv().await, Some(bytes));
}

#[tokio::test]
async fn nobody_who_answers_is_an_error_that_names_every_address() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let first = nobody();
    let second = nobody();
    let client = client(folder.path(), &secret, &[first.clone(), second.clone()]);
    let error = client.studies().await.unwrap_err();
    assert!(error.is_outage());
    assert_eq!(error.code(), crate::error::Code::Unreachable);
    let said = error.to_string();
    assert!(said.starts_with("no node of the cluster responds:\n"), "{said}");
    assert!(said.contains(&first) && said.contains(&second), "{said}");
}

#[tokio::test]
async fn a_node_of_another_cluster_is_named_with_the_file_of_the_secret() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, address) = node(&Secret::generate(), || Json(serde_json::json!([])));
    let client = client(folder.path(), &secret, &[nobody(), address.clone()]);
    let error = client.studies().await.unwrap_err();
    assert_eq!(error.code(), crate::error::Code::NotAdmitted);
    let said = error.to_string();
    assert!(said.starts_with(&format!("{address} has another cluster secret than ")), "{said}");
    assert!(said.contains("cluster.secret"), "{said}");
}

#[tokio::test]
async fn an_election_is_waited_for_and_a_cluster_without_leader_is_not_waited_for_forever() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let asked = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&asked);
    let (port, address) = node(&secret, move || match count.fetch_add(1, Ordering::SeqCst) {
        0 => (Status::SERVICE_UNAVAILABLE, words("there is no leader")).into_response(),
        _ => Json(serde_json::json!([])).into_response(),
    });
    let client = client(folder.path(), &secret, &[address]);
    assert_eq!(client.studies().await.unwrap(), []);
    assert_eq!(asked.load(Ordering::SeqCst), 2);
    drop(port);
    let leaderless = || (Status::SERVICE_UNAVAILABLE, words("there is no leader"));
    let (_port, address) = node(&secret, leaderless);
    *client.addresses() = vec![nobody(), address];
    let error = client.studies().await.unwrap_err();
    assert!(
        matches!(&error, ClusterError::NoLeader { words, .. } if words == "there is no leader")
    );
    assert_eq!(error.code(), crate::error::Code::Unreachable);
}

/// A stub node that responds to pause requests with each status in turn, and then repeats the last.
fn steered(secret: &Secret, answers: &'static [Status]) -> (Port, String) {
    let asked = Arc::new(AtomicUsize::new(0));
    let answer = move || {
        let at = asked.fetch_add(1, Ordering::SeqCst).min(answers.len() - 1);
        std::future::ready((answers[at], words("the leader does not get an answer")))
    };
    serve(secret, Router::new().route("/v1/studies/digits/pause", post(answer)))
}

#[tokio::test]
async fn a_change_that_a_leader_may_still_make_has_an_unknown_outcome() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let answers = &[Status::GATEWAY_TIMEOUT, Status::SERVICE_UNAVAILABLE];
    let (_port, address) = steered(&secret, answers);
    let client = client(folder.path(), &secret, &[nobody(), address]);
    let error = client.call(pause_study("digits")).await.unwrap_err();
    assert_eq!(error.code(), crate::error::Code::OutcomeUnknown);
    let said = error.to_string();
    assert!(said.starts_with("the outcome is unknown"), "{said}");
    assert!(said.contains("`wallaby status digits`"), "{said}");
}

#[tokio::test]
async fn a_change_is_made_or_not_made_as_soon_as_a_node_says_so() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, address) = steered(&secret, &[Status::GATEWAY_TIMEOUT, Status::OK]);
    let client = client(folder.path(), &secret, &[address]);
    client.call(pause_study("digits")).await.unwrap();
    // No leader ever receives this request.
    let (_port, address) = steered(&secret, &[Status::SERVICE_UNAVAILABLE]);
    *client.addresses() = vec![address];
    let error = client.call(pause_study("digits")).await.unwrap_err();
    assert_eq!(error.code(), crate::error::Code::Unreachable);
}

#[tokio::test]
async fn a_damaged_copy_of_a_blob_is_passed_over_and_told_if_there_is_no_other() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let give = async |uri: axum::http::Uri| {
        let without = uri.query().unwrap_or_default().contains("not=node1");
        let whole = uri.path().ends_with(&Digest::of(b"whole").to_string());
        match (without, whole) {
            (false, _) => ([(BLOB_FROM_HEADER, "node1")], "damaged").into_response(),
            (true, true) => ([(BLOB_FROM_HEADER, "node2")], "whole").into_response(),
            (true, false) => (Status::NOT_FOUND, words("no node has it")).into_response(),
        }
    };
    let (_port, address) = serve(&secret, Router::new().route("/v1/blobs/{digest}", get(give)));
    let client = client(folder.path(), &secret, &[nobody(), address]);
    assert_eq!(client.blob(Digest::of(b"whole")).await.unwrap(), b"whole");
    let error = client.blob(Digest::of(b"lost")).await.unwrap_err();
    assert!(matches!(&error, ClusterError::BlobDamaged { nodes, .. } if *nodes == ["node1"]));
}

#[tokio::test]
async fn a_refusal_is_final_and_told_in_the_words_of_the_node() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let refusal = || (Status::NOT_FOUND, words("there is no study \"x\""));
    let (_port, address) = node(&secret, refusal);
    let client = client(folder.path(), &secret, &[address]);
    let error = client.studies().await.unwrap_err();
    assert_eq!(error.to_string(), "there is no study \"x\"");
    assert_eq!(error.code(), crate::error::Code::Usage);
}

#[tokio::test]
async fn an_answer_that_makes_no_sense_names_the_node() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, address) = node(&secret, || "[{");
    let client = client(folder.path(), &secret, std::slice::from_ref(&address));
    let error = client.studies().await.unwrap_err().to_string();
    assert!(error.starts_with(&format!("{address} sent an unexpected response")), "{error}");
}

#[test]
fn a_secret_that_is_not_there_is_named() {
    let folder = tempfile::tempdir().unwrap();
    let secret_file = folder.path().join("cluster.secret");
    let config = ClusterConfig { secret_file: secret_file.clone(), seeds: Vec::new() };
    let error = Client::new(config).err().unwrap().to_string();
    assert!(error.contains(secret_file.to_str().unwrap()), "{error}");
}
