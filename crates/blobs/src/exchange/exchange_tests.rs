//! Tests of blob transfers between nodes, over real sockets and mutual TLS.

use super::test_node::*;
use super::*;
use axum::body::Body;
use std::sync::atomic::{AtomicUsize, Ordering};
use wallaby_util::test_disk::SmallDisk;

#[tokio::test(flavor = "multi_thread")]
async fn blob_of_any_size_is_transferred_once() {
    let cluster = Cluster::new();
    let server = cluster.node();
    let client = cluster.node();
    for length in [0, 1, 1000, 5 << 20] {
        let blob = bytes(length as u64, length);
        let digest = server.put(blob.clone());
        let before = server.bytes_served();
        let fetched = client.fetch(digest, &[&server.address]).await.unwrap();
        assert!(fetched.moved && fetched.bytes == length as u64, "{fetched:?}");
        assert_eq!(client.blobs.get(&digest).unwrap(), blob);
        let again = client.fetch(digest, &[&server.address]).await.unwrap();
        assert!(!again.moved && again.bytes == length as u64, "{again:?}");
        assert_eq!(server.bytes_served() - before, length as u64);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn two_hundred_megabytes_move_and_are_verified() {
    let cluster = Cluster::new();
    let server = cluster.node();
    let client = cluster.node();
    let digest = server.put(bytes(1, 200_000_000));
    let fetched = client.fetch(digest, &[&server.address]).await.unwrap();
    assert_eq!(fetched.bytes, 200_000_000);
    assert_eq!(client.blobs.get(&digest).unwrap().len(), 200_000_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_transfer_resumes_from_the_next_source() {
    let cluster = Cluster::new();
    let server = cluster.node();
    let client = cluster.node();
    let blob = bytes(1, 3_000_000);
    let digest = server.put(blob.clone());
    let prefix_source = blob.clone();
    let (_port, breaks) = cluster.source(move |_| {
        blob_response(prefix_source.len(), 0, Unreliable::breaking(&prefix_source[..2_000_000]))
    });
    client.fetch(digest, &[&breaks, &server.address]).await.unwrap();
    assert_eq!(client.blobs.get(&digest).unwrap(), blob);
    let rest = server.bytes_served();
    assert!((1_000_000..3_000_000).contains(&rest), "{rest}");
}

#[tokio::test(flavor = "multi_thread")]
async fn flaky_source_is_asked_for_the_remainder_each_time() {
    let cluster = Cluster::new();
    let client = cluster.node();
    let blob = bytes(1, 3_000_000);
    let offsets = Arc::new(Mutex::new(Vec::new()));
    let served = blob.clone();
    let recorded = Arc::clone(&offsets);
    let (_port, source) = cluster.source(move |from| {
        recorded.lock().unwrap().push(from);
        let until = served.len().min(from as usize + 900_000);
        let body = Unreliable::breaking(&served[from as usize..until]);
        blob_response(served.len(), from, body)
    });
    client.fetch(Digest::of(&blob), &[&source]).await.unwrap();
    let offsets = offsets.lock().unwrap();
    assert!(offsets.len() >= 4 && offsets.is_sorted(), "{offsets:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn next_fetch_resumes_after_a_failed_one() {
    let cluster = Cluster::new();
    let server = cluster.node();
    let client = cluster.node();
    let blob = bytes(1, 2_000_000);
    let digest = server.put(blob.clone());
    let prefix_source = blob.clone();
    let (_port, breaks) = cluster.source(move |from| match from {
        0 => {
            blob_response(prefix_source.len(), 0, Unreliable::breaking(&prefix_source[..1_500_000]))
        }
        _ => http::Response::builder().status(503).body(Body::from("busy")).unwrap(),
    });
    let failed = client.fetch(digest, &[&breaks]).await.unwrap_err();
    assert_eq!(
        failed.to_string(),
        format!(
            "blob {digest} cannot be fetched: {breaks}: it rejects the request with 503 Service Unavailable: busy"
        )
    );
    client.fetch(digest, &[&server.address]).await.unwrap();
    assert!(server.bytes_served() < 2_000_000);
    assert_eq!(client.blobs.get(&digest).unwrap(), blob);
}

/// A source that always serves wrong bytes. Also returns its request counter.
fn liar(cluster: &Cluster, lie: Vec<u8>) -> (wallaby_links::port::Port, String, Arc<AtomicUsize>) {
    let requests = Arc::new(AtomicUsize::new(0));
    let count = Arc::clone(&requests);
    let (port, address) = cluster.source(move |from| {
        count.fetch_add(1, Ordering::Relaxed);
        blob_response(lie.len(), from, Body::from(lie[from as usize..].to_vec()))
    });
    (port, address, requests)
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_source_is_tried_once_and_another_delivers() {
    let cluster = Cluster::new();
    let server = cluster.node();
    let client = cluster.node();
    let blob = bytes(1, 1_000_000);
    let digest = server.put(blob.clone());
    let (_port, liar, requests) = liar(&cluster, bytes(2, 1_000_000));
    client.fetch(digest, &[&liar, &server.address]).await.unwrap();
    assert_eq!(client.blobs.get(&digest).unwrap(), blob);
    assert_eq!(requests.load(Ordering::Relaxed), 1);
    assert_eq!(server.bytes_served(), 1_000_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_source_evicts_the_corrupt_copy_that_it_sent_and_can_fetch_it_again() {
    let cluster = Cluster::new();
    let [corrupt, intact, client] = [(); 3].map(|()| cluster.node_with(LIMIT));
    let losses = crate::audit::tests::losses_of(&corrupt.blobs);
    for blob in [bytes(1, 1_000_000), bytes(2, 17 << 20)] {
        let [digest, _] =
            [&corrupt, &intact].map(|node| node.blobs.put_checkpoint_bytes(&blob, false).unwrap());
        let file = match corrupt.blobs.recipe(&digest) {
            Ok(recipe) => corrupt.blobs.chunks.path(&recipe.0.last().unwrap().digest),
            Err(_) => corrupt.blobs.path(&digest),
        };
        crate::audit::tests::flip_last_bit(&file);
        client.fetch(digest, &[&corrupt.address, &intact.address]).await.unwrap();
        assert_eq!(losses.try_iter().collect::<Vec<_>>(), [digest]);
        assert!(corrupt.fetch(digest, &[&intact.address]).await.unwrap().moved);
        assert!(corrupt.blobs.is_intact(&digest).unwrap());
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn corrupt_prefix_is_discarded_and_an_honest_source_delivers() {
    let cluster = Cluster::new();
    let server = cluster.node();
    let client = cluster.node();
    let blob = bytes(1, 2_000_000);
    let digest = server.put(blob.clone());
    let (_port, half) = cluster
        .source(move |_| blob_response(2_000_000, 0, Unreliable::breaking(&vec![0; 1_500_000])));
    client.fetch(digest, &[&half, &server.address]).await.unwrap();
    assert_eq!(client.blobs.get(&digest).unwrap(), blob);
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_source_fails_over_to_the_next() {
    let cluster = Cluster::new();
    let server = cluster.node();
    let client = cluster.node_with(SHORT_IDLE_TIMEOUT);
    let blob = bytes(1, 1_000_000);
    let digest = server.put(blob.clone());
    let prefix_source = blob.clone();
    let (_first, silent) = cluster.source(move |_| {
        blob_response(prefix_source.len(), 0, Unreliable::silent(&prefix_source[..700_000]))
    });
    client.fetch(digest, &[&silent, &server.address]).await.unwrap();
    assert_eq!(client.blobs.get(&digest).unwrap(), blob);
    assert!(server.bytes_served() < 1_000_000);
}

#[tokio::test(flavor = "multi_thread")]
async fn error_lists_each_sources_failure() {
    let cluster = Cluster::new();
    let without = cluster.node();
    let client = cluster.node();
    let digest = Digest::of(b"nowhere");
    let (port, join_error) = cluster.source(|_| http::Response::new(Body::empty()));
    port.close().await;
    let (_port, liar, _) = liar(&cluster, b"a lie".to_vec());
    let sources = [without.address.as_str(), &join_error, &liar, &liar];
    let failed = client.fetch(digest, &sources).await.unwrap_err();
    let FetchError::Sources { said, .. } = &failed else { panic!("{failed}") };
    let failures: Vec<_> =
        said.iter().map(|failure| (failure.source.as_str(), failure.reason.as_str())).collect();
    let wrong = format!("sent corrupt data: received 5 bytes for blob {digest}");
    assert_eq!(failures[0], (without.address.as_str(), "does not have it"));
    assert!(
        failures[1].0 == join_error && failures[1].1.starts_with("cannot reach it: "),
        "{failed}"
    );
    assert!(failures[2].0 == liar && failures[2].1.starts_with(&wrong), "{failed}");
    assert_eq!(failures.len(), 3);
    let error = client.fetch(digest, &[]).await.unwrap_err().to_string();
    assert_eq!(error, format!("blob {digest} cannot be fetched: no node is known to have it"));
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_fetches_share_one_transfer() {
    let cluster = Cluster::new();
    let server = cluster.node();
    let client = cluster.node();
    let digest = server.put(bytes(1, 4_000_000));
    let sources = [server.address.clone()];
    let calls: Vec<_> = (0..20)
        .map(|_| {
            let exchange = client.exchange.clone();
            let sources = sources.clone();
            tokio::spawn(async move { exchange.fetch(digest, &sources, true).await.unwrap() })
        })
        .collect();
    let mut moved = 0;
    for call in calls {
        moved += usize::from(call.await.unwrap().moved);
    }
    assert_eq!((moved, server.bytes_served()), (1, 4_000_000));
    assert!(client.exchange.inner.in_flight().is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn caller_with_a_better_source_retries_after_a_shared_transfer_fails() {
    let cluster = Cluster::new();
    let server = cluster.node();
    let client = cluster.node_with(SHORT_IDLE_TIMEOUT);
    let blob = bytes(1, 100_000);
    let digest = server.put(blob.clone());
    let (_port, silent) =
        cluster.source(move |_| blob_response(100_000, 0, Unreliable::silent(&blob[..10])));
    let exchange = client.exchange.clone();
    let hopeless = tokio::spawn(async move { exchange.fetch(digest, &[silent], false).await });
    until(|| !client.exchange.inner.in_flight().is_empty()).await;
    assert!(client.fetch(digest, &[&server.address]).await.unwrap().moved);
    let failed = hopeless.await.unwrap();
    assert!(matches!(failed, Err(FetchError::Sources { .. })), "{failed:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn at_most_three_transfers_run_per_source() {
    let cluster = Cluster::new();
    let client = cluster.node_with(LIMIT);
    let now = Arc::new(AtomicUsize::new(0));
    let most = Arc::new(AtomicUsize::new(0));
    let together = Arc::new(tokio::sync::Barrier::new(3));
    let blobs: Vec<Vec<u8>> = (0..12).map(|number| bytes(number, 1000)).collect();
    let digests: Vec<Digest> = blobs.iter().map(|blob| Digest::of(blob)).collect();
    let count = Arc::clone(&now);
    let peak = Arc::clone(&most);
    let held: BTreeMap<String, Vec<u8>> =
        blobs.iter().map(|blob| (Digest::of(blob).to_string(), blob.clone())).collect();
    let handler = move |axum::extract::Path(name): axum::extract::Path<String>| {
        let blob = held[&name].clone();
        let count = Arc::clone(&count);
        let peak = Arc::clone(&peak);
        let together = Arc::clone(&together);
        async move {
            peak.fetch_max(count.fetch_add(1, Ordering::SeqCst) + 1, Ordering::SeqCst);
            together.wait().await;
            count.fetch_sub(1, Ordering::SeqCst);
            blob
        }
    };
    let port =
        cluster.serve(axum::Router::new().route("/v1/blobs/{digest}", axum::routing::get(handler)));
    let source = [port.local_addr().to_string()];
    let mut fetches = tokio::task::JoinSet::new();
    for digest in digests {
        let exchange = client.exchange.clone();
        let source = source.clone();
        fetches.spawn(async move { exchange.fetch(digest, &source, false).await });
    }
    let all = tokio::time::timeout(LIMIT, fetches.join_all()).await.expect("three come together");
    assert!(all.into_iter().all(|fetched| fetched.unwrap().moved));
    assert_eq!(most.load(Ordering::SeqCst), 3);
}

#[tokio::test(flavor = "multi_thread")]
async fn full_disk_is_reported_and_its_space_freed() {
    let Some(disk) = SmallDisk::mount() else { return };
    let cluster = Cluster::new();
    let server = cluster.node();
    let client = cluster.small_node(&disk);
    let digest = server.put(bytes(1, 20_000_000));
    let failed = client.fetch(digest, &[&server.address]).await.unwrap_err();
    assert!(failed.is_full(), "{failed}");
    assert_eq!(files_below(disk.path()), 0);
    let small = server.put(bytes(2, 1_000_000));
    client.fetch(small, &[&server.address]).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_fetches_move_their_shared_chunks_once() {
    let cluster = Cluster::new();
    let (server, client) = (cluster.node(), cluster.node());
    let [a, b, c] = [2, 3, 4].map(|number| {
        let blob = [bytes(1, 60 << 20), bytes(number, 1000)].concat();
        server.blobs.put_checkpoint_bytes(&blob, false).unwrap()
    });
    let from = [&*server.address];
    let (a, b, c) =
        tokio::join!(client.fetch(a, &from), client.fetch(b, &from), client.fetch(c, &from));
    let moved: u64 = [a, b, c].map(|fetched| fetched.unwrap().bytes).iter().sum();
    assert!((60 << 20..80 << 20).contains(&moved), "{moved}");
}
