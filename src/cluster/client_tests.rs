//! Tests the client against stub servers on real ports with real TLS.

use super::*;
use crate::cluster::BlobUpload;
use axum::Json;
use axum::Router;
use axum::http::StatusCode as Status;
use axum::response::IntoResponse;
use axum::routing::{get, post, put};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tokio::sync::mpsc;
use wallaby_actors::cluster::api_types::{BLOB_FROM_HEADER, ErrorBody, Holder, LEADERLESS_HEADER};
use wallaby_actors::cluster::operations::pause_study;
use wallaby_core::cluster::leaderless::Leaderless;
use wallaby_core::ids::Digest;
use wallaby_links::port::Port;
use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

/// A stub node that serves `/v1/studies` with `respond`.
fn node<A, R>(secret: &Secret, respond: A) -> (Port, String)
where
    A: Fn() -> R + Clone + Send + Sync + 'static,
    R: IntoResponse + Send + 'static,
{
    serve(secret, Router::new().route("/v1/studies", get(move || std::future::ready(respond()))))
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
    let config = ClusterConfig { secret_file, seeds: seeds.to_vec(), mirror: None };
    Client::new(config).unwrap().with_leader_timeout(Duration::from_millis(400))
}

/// An address with no listener.
fn dead_address() -> String {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.local_addr().unwrap().to_string()
}

fn error_body(text: &str) -> Json<ErrorBody> {
    Json(ErrorBody { error: text.to_owned() })
}

#[tokio::test]
async fn dead_node_is_skipped_and_the_responsive_one_is_preferred() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, address) = node(&secret, || Json(serde_json::json!([])));
    let dead = dead_address();
    let client = client(folder.path(), &secret, &[dead.clone(), address.clone()]);
    assert_eq!(client.studies().await.unwrap(), []);
    assert_eq!(*client.addresses(), [address, dead]);
}

#[tokio::test]
async fn read_is_hedged_past_a_frozen_node() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    // The kernel accepts connections, but nothing ever responds.
    let frozen = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (_port, address) = node(&secret, || Json(serde_json::json!([])));
    let seeds = [frozen.local_addr().unwrap().to_string(), address.clone()];
    let client = client(folder.path(), &secret, &seeds);
    let studies = tokio::time::timeout(READ_TIMEOUT / 2, client.studies()).await;
    assert_eq!(studies.expect("the other one answers").unwrap(), []);
    assert_eq!(client.addresses()[0], address);
}

#[tokio::test]
async fn learned_addresses_are_tried_when_the_seeds_are_down() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, address) = node(&secret, || Json(serde_json::json!([])));
    let client = client(folder.path(), &secret, &[dead_address()]);
    client.add_addresses([address.as_str(), address.as_str()].into_iter());
    assert_eq!(client.studies().await.unwrap(), []);
    assert_eq!(client.addresses().len(), 2);
}

#[tokio::test]
async fn blob_with_unreachable_holders_goes_to_a_reachable_node() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (sender, mut received) = mpsc::channel(1);
    let handler = put(async move |body: Bytes| sender.send(body).await.unwrap());
    let (_port, address) = serve(&secret, Router::new().route("/v1/blobs/{digest}", handler));
    let client = client(folder.path(), &secret, &[address]);
    let bytes = Bytes::from_static(b"rows");
    let path = folder.path().join("blob");
    std::fs::write(&path, &bytes).unwrap();
    let blob = BlobUpload { digest: Digest::of(&bytes), path, bytes: bytes.len() as u64 };
    let holder = Holder { name: "node1".to_owned(), api: dead_address() };
    client.put(&blob, &[holder]).await.unwrap();
    assert_eq!(received.recv().await, Some(bytes));
}

#[tokio::test]
async fn no_response_error_names_every_address() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let first = dead_address();
    let second = dead_address();
    let client = client(folder.path(), &secret, &[first.clone(), second.clone()]);
    let error = client.studies().await.unwrap_err();
    assert!(error.is_outage());
    assert_eq!(error.code(), crate::error::Code::Unreachable);
    let message = error.to_string();
    assert!(message.starts_with("no node of the cluster responds:\n"), "{message}");
    assert!(message.contains(&first) && message.contains(&second), "{message}");
}

#[tokio::test]
async fn wrong_secret_error_names_the_node_and_the_secret_file() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, address) = node(&Secret::generate(), || Json(serde_json::json!([])));
    let client = client(folder.path(), &secret, &[dead_address(), address.clone()]);
    let error = client.studies().await.unwrap_err();
    assert_eq!(error.code(), crate::error::Code::NotAdmitted);
    let message = error.to_string();
    assert!(
        message.starts_with(&format!("{address} has another cluster secret than ")),
        "{message}"
    );
    assert!(message.contains("cluster.secret"), "{message}");
}

#[tokio::test]
async fn client_waits_for_an_election_until_the_leader_timeout() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let requests = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&requests);
    let (port, address) = node(&secret, move || match count.fetch_add(1, Ordering::SeqCst) {
        0 => (Status::SERVICE_UNAVAILABLE, error_body("there is no leader")).into_response(),
        _ => Json(serde_json::json!([])).into_response(),
    });
    let client = client(folder.path(), &secret, &[address]);
    assert_eq!(client.studies().await.unwrap(), []);
    assert_eq!(requests.load(Ordering::SeqCst), 2);
    drop(port);
    let leaderless = || (Status::SERVICE_UNAVAILABLE, error_body("there is no leader"));
    let (_port, address) = node(&secret, leaderless);
    *client.addresses() = vec![dead_address(), address];
    let error = client.studies().await.unwrap_err();
    assert!(
        matches!(&error, ClusterError::NoLeader { words: message, .. } if message == "there is no leader")
    );
    assert_eq!(error.code(), crate::error::Code::Unreachable);
}

/// A stub node that responds to pause requests with each status in turn, and then repeats the last.
fn node_with_pause_statuses(secret: &Secret, statuses: &'static [Status]) -> (Port, String) {
    let requests = Arc::new(AtomicUsize::new(0));
    let handler = move || {
        let index = requests.fetch_add(1, Ordering::SeqCst).min(statuses.len() - 1);
        std::future::ready((statuses[index], error_body("the leader does not get an answer")))
    };
    serve(secret, Router::new().route("/v1/studies/digits/pause", post(handler)))
}

#[tokio::test]
async fn unconfirmed_write_has_an_unknown_outcome() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let statuses = &[Status::GATEWAY_TIMEOUT, Status::SERVICE_UNAVAILABLE];
    let (_port, address) = node_with_pause_statuses(&secret, statuses);
    let client = client(folder.path(), &secret, &[dead_address(), address]);
    let error = client.call(pause_study("digits")).await.unwrap_err();
    assert_eq!(error.code(), crate::error::Code::OutcomeUnknown);
    let message = error.to_string();
    assert!(message.starts_with("the outcome is unknown"), "{message}");
    assert!(message.contains("`wallaby status digits`"), "{message}");
}

#[tokio::test]
async fn write_outcome_is_definite_once_a_node_confirms_or_never_had_a_leader() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, address) =
        node_with_pause_statuses(&secret, &[Status::GATEWAY_TIMEOUT, Status::OK]);
    let client = client(folder.path(), &secret, &[address]);
    client.call(pause_study("digits")).await.unwrap();
    // No leader ever receives this request.
    let (_port, address) = node_with_pause_statuses(&secret, &[Status::SERVICE_UNAVAILABLE]);
    *client.addresses() = vec![address];
    let error = client.call(pause_study("digits")).await.unwrap_err();
    assert_eq!(error.code(), crate::error::Code::Unreachable);
}

#[tokio::test]
async fn corrupt_replica_is_skipped_and_reported_if_it_is_the_only_one() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let handler = async |uri: axum::http::Uri| {
        let without = uri.query().unwrap_or_default().contains("not=node1");
        let has_intact_replica = uri.path().ends_with(&Digest::of(b"whole").to_string());
        match (without, has_intact_replica) {
            (false, _) => ([(BLOB_FROM_HEADER, "node1")], "corrupt").into_response(),
            (true, true) => ([(BLOB_FROM_HEADER, "node2")], "whole").into_response(),
            (true, false) => (Status::NOT_FOUND, error_body("no node has it")).into_response(),
        }
    };
    let (_port, address) = serve(&secret, Router::new().route("/v1/blobs/{digest}", get(handler)));
    let client = client(folder.path(), &secret, &[dead_address(), address]);
    assert_eq!(client.blob(Digest::of(b"whole")).await.unwrap(), b"whole");
    let error = client.blob(Digest::of(b"lost")).await.unwrap_err();
    assert!(matches!(&error, ClusterError::CorruptBlob { nodes, .. } if *nodes == ["node1"]));
}

#[tokio::test]
async fn blob_is_not_lost_while_any_node_knows_of_an_unreachable_holder() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let responding = |status: Status| {
        let handler = move || std::future::ready((status, error_body("not here")));
        serve(&secret, Router::new().route("/v1/blobs/{digest}", get(handler)))
    };
    let (_informed_port, informed) = responding(Status::SERVICE_UNAVAILABLE);
    let (_restarted_port, restarted) = responding(Status::NOT_FOUND);
    let client = client(folder.path(), &secret, &[informed, restarted]);
    let error = client.blob(Digest::of(b"partition")).await.unwrap_err();
    assert!(matches!(error, ClusterError::BlobAway { .. }), "{error}");
}

#[tokio::test]
async fn rejection_is_final_and_keeps_the_node_s_message() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let rejection = || (Status::NOT_FOUND, error_body("there is no study \"x\""));
    let (_port, address) = node(&secret, rejection);
    let client = client(folder.path(), &secret, &[address]);
    let error = client.studies().await.unwrap_err();
    assert_eq!(error.to_string(), "there is no study \"x\"");
    assert_eq!(error.code(), crate::error::Code::Usage);
}

#[tokio::test]
async fn malformed_response_error_names_the_node() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, address) = node(&secret, || "[{");
    let client = client(folder.path(), &secret, std::slice::from_ref(&address));
    let error = client.studies().await.unwrap_err().to_string();
    assert!(error.starts_with(&format!("{address} sent an unexpected response")), "{error}");
}

#[test]
fn missing_secret_error_names_the_file() {
    let folder = tempfile::tempdir().unwrap();
    let secret_file = folder.path().join("cluster.secret");
    let config =
        ClusterConfig { secret_file: secret_file.clone(), seeds: Vec::new(), mirror: None };
    let error = Client::new(config).err().unwrap().to_string();
    assert!(error.contains(secret_file.to_str().unwrap()), "{error}");
}

/// A stub node that responds to every read with `[]`, except that it lists `voter` among the nodes.
/// With a mark it has no leader, and rejects a pause in a way that ends the request.
fn node_with_mark(secret: &Secret, mark: Option<Leaderless>, voter: &str) -> (Port, String) {
    let nodes = serde_json::json!([{
        "id": 1, "name": "a", "role": "voter", "pid": 1, "slots": 1, "api": voter, "state": "left",
        "boot": 1, "version": "", "partitions": 0, "running": 0, "numerics": "", "bytes": 0,
        "memory": 0, "is_lost": false, "labels": {}, "shares_account": false, "problems": [],
    }]);
    let header = axum::response::AppendHeaders(mark.map(|m| (LEADERLESS_HEADER, m.to_string())));
    let status = if mark.is_some() { Status::CONFLICT } else { Status::OK };
    let router = Router::new()
        .route("/v1/nodes", get(async move || Json(nodes)))
        .route("/v1/studies/digits/pause", post(async move || status))
        .fallback(async move || (header, "[]"));
    serve(secret, router)
}

async fn responding_node(client: &Client) -> String {
    client.exchange(operations::list_studies(), Duration::ZERO).await.unwrap().0
}

#[tokio::test]
async fn node_with_a_leader_is_preferred_for_reads_and_writes_even_if_it_is_no_seed() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, healthy) = node_with_mark(&secret, None, &dead_address());
    let (_port, isolated) = node_with_mark(&secret, Some(Leaderless::default()), &healthy);
    for seeds in [vec![isolated.clone(), healthy.clone()], vec![isolated]] {
        assert_eq!(responding_node(&client(folder.path(), &secret, &seeds)).await, healthy);
        client(folder.path(), &secret, &seeds).call(pause_study("digits")).await.unwrap();
    }
}

#[tokio::test]
async fn stale_read_can_be_rejected() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let (_port, address) = node_with_mark(&secret, Some(Leaderless::default()), &dead_address());
    let client = client(folder.path(), &secret, &[address]).with_leader_timeout(Duration::ZERO);
    let error = client.with_stale_reads(StaleReads::Reject).studies().await.unwrap_err();
    assert!(matches!(error, ClusterError::NoLeader { .. }), "{error}");
}

#[tokio::test]
async fn without_any_leader_the_longest_history_is_read() {
    let folder = tempfile::tempdir().unwrap();
    let secret = Secret::generate();
    let dead = dead_address();
    let with_records =
        |records| node_with_mark(&secret, Some(Leaderless { sees_quorum: false, records }), &dead);
    let nodes = [3, 9, 5].map(with_records);
    let seeds: Vec<String> = nodes.iter().map(|(_, address)| address.clone()).collect();
    assert_eq!(responding_node(&client(folder.path(), &secret, &seeds)).await, seeds[1]);
}
