//! Malformed requests from an authenticated client: headers, paths, parameters, studies and bodies.
//! Each must be rejected with the right status.

use super::wire::RawClient;
use std::net::SocketAddr;
use wallaby::wallaby_core::ids::Digest;
use wallaby::wallaby_core::record::{Blob, Creation, Manifest};
use wallaby::wallaby_core::space::{Domain, Scale, Space};
use wallaby::wallaby_core::spec::{PolicyKind, SamplerKind, Spec};
use wallaby_core::encoding::encode;

#[track_caller]
fn assert_rejected(wire: &RawClient, node: SocketAddr, line: &str, body: &[u8], statuses: &[u16]) {
    let response = wire.request(node, line, body);
    let start: String = line.chars().take(100).collect();
    assert!(statuses.contains(&response.status), "{start}: {}", response.text);
    assert!(!response.text.contains("secret_file"), "{start}: {}", response.text);
}

/// Request heads that are invalid in HTTP or in Wallaby's protocol.
pub(super) fn bad_heads(wire: &RawClient, node: SocketAddr) {
    let line = "GET /v1/hello";
    let many: Vec<String> = (0..100).map(|number| format!("x-{number}: y")).collect();
    let many: Vec<&str> = many.iter().map(String::as_str).collect();
    let long = format!("long: {}", "x".repeat(100_000));
    let contradicting = ["content-length: 3", "content-length: 5"];
    for (headers, statuses) in [
        (&many[..], &[431][..]),
        (&[long.as_str()], &[431]),
        (&["content-length: -1"], &[400]),
        (&["content-length: 99999999999999999999999"], &[400]),
        (&contradicting, &[400]),
        (&["transfer-encoding: gzip"], &[400]),
        (&["bad header"], &[400]),
        (&["wallaby-protocol: 2"], &[200, 426]),
    ] {
        let response = wire.request_with(node, line, headers, b"");
        assert!(statuses.contains(&response.status), "{:?}: {}", headers[0], response.text);
    }
    let other =
        wire.raw(node, &[b"GET /v1/hello HTTP/1.1\r\nhost: x\r\nconnection: close\r\n\r\n"]);
    assert_eq!(other.status, 426, "{}", other.text);
    for garbage in
        [&[0; 1000][..], b"\r\n\r\nPRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", b"GET / HTTP/9.9\r\n\r\n"]
    {
        let response = wire.raw(node, &[garbage]);
        assert!(matches!(response.status, 0 | 400 | 505), "{}", response.text);
    }
}

/// Path traversal: no path reaches a file other than a blob by its digest.
pub(super) fn bad_paths(wire: &RawClient, node: SocketAddr) {
    let digits = "a".repeat(63);
    let names = [
        "x".to_owned(),
        "..".to_owned(),
        "%2e%2e%2f%2e%2e%2fcluster.toml".to_owned(),
        "%2Fetc%2Fpasswd".to_owned(),
        "..%5c..%5cnode.toml".to_owned(),
        "%00".to_owned(),
        "%ff%fe".to_owned(),
        format!("{digits}g"),
        format!("{digits}aa"),
        format!("{digits}%00"),
        format!("{}%2f..%2f..%2fnode.lock", "a".repeat(64)),
        "a".repeat(10_000),
    ];
    for name in &names {
        for method in ["GET", "PUT"] {
            assert_rejected(wire, node, &format!("{method} /v1/blobs/{name}"), b"", &[400]);
        }
        assert_rejected(wire, node, &format!("GET /v1/blobs/{name}?anywhere=1"), b"", &[400]);
    }
    for path in [
        "/v1/blobs/../../../etc/passwd",
        "/v1/blobs/aa/../../node.toml",
        "//etc/passwd",
        "/..",
        "/v1/blobs/",
        "http://elsewhere/v1/blobs/../x",
    ] {
        assert_rejected(wire, node, &format!("GET {path}"), b"", &[400, 404]);
    }
    for line in ["GET etc/passwd", "GET /v1/blobs/\0", "GET /v1/blobs/a b", "GET *"] {
        assert_rejected(wire, node, line, b"", &[0, 400, 404]);
    }
    assert_rejected(
        wire,
        node,
        &format!("GET /v1/blobs/{}", "a".repeat(80_000)),
        b"",
        &[0, 414, 431],
    );
    let absent = Digest::of(b"absent");
    assert_rejected(wire, node, &format!("GET /v1/blobs/{absent}"), b"", &[404]);
    let mismatched = wire.request(node, &format!("PUT /v1/blobs/{absent}"), b"something else");
    assert_eq!(mismatched.status, 422, "{}", mismatched.text);
    for length in ["1099511627777", "18446744073709551615"] {
        let header = format!("content-length: {length}");
        let line = format!("PUT /v1/blobs/{absent}");
        let large = wire.request_with(node, &line, &[&header], b"");
        assert!(matches!(large.status, 411 | 413 | 431), "{}", large.text);
    }
    // A name with encoded slashes must be forwarded verbatim, not decoded into another route.
    assert_rejected(wire, node, "POST /v1/studies/digits%2Fcancel%3F/pause", b"", &[404]);
    assert_rejected(wire, node, "POST /v1/nodes/node1%2Fdrain%3F/drain", b"", &[404]);
    for name in ["a%20b", "a%0Ab", "%00", "%F0%9F%A6%98", "a%2Fb"] {
        assert_rejected(wire, node, &format!("GET /v1/studies/{name}"), b"", &[404]);
        assert_rejected(wire, node, &format!("GET /v1/studies/{name}/running"), b"", &[404]);
        assert_rejected(wire, node, &format!("GET /v1/studies/{name}/records"), b"", &[404]);
    }
}

/// Invalid parameters, methods and bodies. `member` is the query string that identifies the target
/// node and its cluster.
pub(super) fn bad_requests(wire: &RawClient, node: SocketAddr, member: &str) {
    assert_rejected(wire, node, "GET /v1/studies/digits/records?from=-1", b"", &[400]);
    assert_rejected(wire, node, "GET /v1/studies/digits/records?from=x&wait=y", b"", &[400]);
    let none = wire.request(node, "GET /v1/studies/digits/records?from=18446744073709551615", b"");
    assert_eq!(none.status, 200, "{}", none.text);
    assert_rejected(wire, node, "GET /v1/creations/4294967295", b"", &[404]);
    assert_rejected(wire, node, "GET /v1/creations/4294967296", b"", &[400]);
    assert_eq!(wire.request(node, "POST /v1/studies/digits", b"{}").status, 405);
    assert_rejected(wire, node, "POST /v1/studies/digits/explode", b"", &[404]);
    assert_rejected(wire, node, "DELETE /v1/studies/digits%2F..", b"", &[404]);
    assert_rejected(wire, node, "DELETE /v1/nodes/node1", b"", &[404]);
    assert_rejected(wire, node, "POST /v1/hello", b"", &[405]);
    let deep = "[".repeat(200_000);
    let long = format!("\"{}\"", "9".repeat(1_000_000));
    for body in ["", "{", "null", "{}", "{\"priority\":-1}", "{\"priority\":1e99}", &deep, &long] {
        assert_rejected(wire, node, "PUT /v1/studies/digits/priority", body.as_bytes(), &[400]);
        assert_rejected(wire, node, "POST /v1/studies/plan", body.as_bytes(), &[400]);
    }
    for priority in ["0", "101", "4294967295"] {
        let body = format!("{{\"priority\":{priority}}}");
        assert_rejected(wire, node, "PUT /v1/studies/digits/priority", body.as_bytes(), &[400]);
    }
    let plan = br#"{"name":"x","fingerprint":"zz","blobs":[{"digest":"../x","bytes":1}]}"#;
    assert_rejected(wire, node, "POST /v1/studies/plan", plan, &[400]);
    for call in ["append", "vote", "snapshot"] {
        let line = format!("POST /v1/raft/{call}?{member}");
        for body in [&b""[..], &[0xff; 100], &[0x80; 5000], b"\x01\x02\x03 and more than that"] {
            assert_rejected(wire, node, &line, body, &[400]);
        }
        assert_rejected(wire, node, &format!("POST /v1/raft/{call}?{member}9"), b"", &[421]);
        assert_rejected(wire, node, &format!("POST /v1/raft/{call}?to=x&cluster=1"), b"", &[400]);
        assert_rejected(wire, node, &format!("POST /v1/raft/{call}"), b"", &[400]);
    }
    assert_rejected(wire, node, &format!("POST /v1/raft/explode?{member}"), b"", &[404]);
}

/// Study definitions that are undecodable or invalid.
pub(super) fn bad_studies(wire: &RawClient, node: SocketAddr) {
    let line = "POST /v1/studies";
    assert_rejected(wire, node, line, b"", &[400]);
    assert_rejected(wire, node, line, &[0xff; 1000], &[400]);
    assert_rejected(wire, node, line, &deeply_nested_lists(), &[400]);
    let mutations: [fn(&mut Creation); 9] = [
        |creation| creation.spec.name = "../x".to_owned(),
        |creation| creation.spec.name = "a\nb".to_owned(),
        |creation| creation.manifest.partitions.clear(),
        |creation| creation.spec.budget.epochs = u32::MAX,
        |creation| creation.spec.budget.trials = None,
        |creation| creation.spec.search.concurrency = Some(u32::MAX),
        |creation| creation.spec.search.policy = PolicyKind::Asha { min_epochs: 0, eta: 0 },
        |creation| {
            drop(creation.spec.search.space.domains.insert("x".into(), Domain::Choice(vec![])))
        },
        |creation| {
            let all = Domain::Int { low: 0, high: i64::MAX, scale: Scale::Linear, points: None };
            creation.spec.search.sampler = SamplerKind::Grid;
            creation.spec.search.space.domains.insert("x".to_owned(), all);
        },
    ];
    for mutate in mutations {
        let mut creation = creation();
        mutate(&mut creation);
        assert_rejected(wire, node, line, &encode(&creation), &[400]);
    }
    let unknown_data = encode(&creation());
    assert_rejected(wire, node, line, &unknown_data, &[409]);
    assert_rejected(wire, node, "POST /v1/studies?name=a%2Fb", &unknown_data, &[400]);
    assert_rejected(wire, node, "POST /v1/studies?priority=0", &unknown_data, &[400]);
}

/// A valid study whose data no node has.
fn creation() -> Creation {
    let blob = |name: &str| Blob { digest: Digest::of(name.as_bytes()), rows: 1, bytes: 1 };
    let spec = Spec::new("nonsense", Space::default(), 1, 1);
    let partitions = vec![blob("partition")];
    let validation = blob("validation");
    let manifest = Manifest {
        partitions,
        validation,
        test: None,
        problem: String::new(),
        code: None,
        shards: None,
    };
    Creation {
        spec,
        manifest,
        document: String::new(),
        fingerprint: Digest::of(b"nonsense"),
        stated: None,
        revision: None,
    }
}

/// An encoded study whose model has a list nested millions of levels deep.
fn deeply_nested_lists() -> Vec<u8> {
    let mut bytes = postcard::to_vec(&("nonsense", 1_u64, "mlp")).unwrap();
    // A map of one parameter.
    bytes.extend([1, 1, b'x']);
    bytes.extend([4, 1].repeat(4 << 20));
    bytes
}

/// Bodies that exceed their route's size limit.
pub(super) fn oversized_bodies(wire: &RawClient, node: SocketAddr, member: &str) {
    let small = vec![b'x'; (4 << 20) + 1];
    assert_rejected(wire, node, "PUT /v1/studies/digits/priority", &small, &[413]);
    let large = vec![b'x'; (16 << 20) + 1];
    assert_rejected(wire, node, "POST /v1/studies", &large, &[413]);
    assert_rejected(wire, node, "POST /v1/studies/plan", &large, &[413]);
    let huge = vec![b'x'; (64 << 20) + 1];
    assert_rejected(wire, node, &format!("POST /v1/raft/append?{member}"), &huge, &[413]);
    // The announced length is enough: the node does not ask for the body.
    let announced = [&format!("content-length: {}", huge.len()), "expect: 100-continue"];
    for line in ["POST /v1/studies", "POST /v1/held", "PUT /v1/studies/digits/priority"] {
        let response = wire.request_with(node, line, &announced, b"");
        assert_eq!(response.status, 413, "{line}: {}", response.text);
    }
    // An unknown route responds without waiting for the body.
    assert_rejected(wire, node, "POST /v1/nowhere", &large, &[404]);
}
