use super::*;
use std::collections::BTreeSet;
use wallaby_core::cluster::user::UserRole;
use wallaby_core::engine::Event;
use wallaby_core::ids::Digest;

/// The nodes' API of release 0.3, and the role that a token needs for each endpoint.
const RELEASED: &[(&str, Option<UserRole>)] = &[
    ("GET /v1/hello", Some(Viewer)),
    ("GET /v1/nodes", Some(Viewer)),
    ("GET /v1/members", Some(Viewer)),
    ("GET /v1/events", Some(Viewer)),
    ("GET /v1/studies", Some(Viewer)),
    ("GET /v1/studies/x", Some(Viewer)),
    ("GET /v1/studies/x/running", Some(Viewer)),
    ("GET /v1/studies/x/records", Some(Viewer)),
    ("GET /v1/studies/x/trials/1/log", Some(Viewer)),
    ("POST /v1/studies", Some(User)),
    ("POST /v1/studies/plan", Some(User)),
    ("POST /v1/nodes/x/shards", Some(User)),
    ("DELETE /v1/studies/x", Some(User)),
    ("POST /v1/studies/x/pause", Some(User)),
    ("POST /v1/studies/x/resume", Some(User)),
    ("POST /v1/studies/x/cancel", Some(User)),
    ("PUT /v1/studies/x/budget", Some(User)),
    ("POST /v1/studies/x/trials", Some(User)),
    ("PUT /v1/studies/x/retry", Some(User)),
    ("PUT /v1/studies/x/label", Some(User)),
    ("PUT /v1/studies/x/priority", Some(User)),
    ("GET /v1/blobs/00", Some(User)),
    ("HEAD /v1/blobs/00", Some(User)),
    ("PUT /v1/blobs/00", Some(User)),
    ("GET /v1/nodes/x/drain", Some(Admin)),
    ("POST /v1/nodes/x/drain", Some(Admin)),
    ("PUT /v1/members/voters", Some(Admin)),
    ("POST /v1/members/x/promote", Some(Admin)),
    ("POST /v1/members/x/demote", Some(Admin)),
    ("POST /v1/members/x/remove", Some(Admin)),
    ("GET /v1/backup", Some(Admin)),
    ("GET /v1/users", Some(Admin)),
    ("PUT /v1/users/x", Some(Admin)),
    ("DELETE /v1/users/x", Some(Admin)),
    ("POST /v1/raft/append", None),
    ("GET /v1/journals/x/1", None),
    ("POST /v1/held", None),
    ("GET /v1/creations/1", None),
    ("GET /v1/logs/1/1", None),
    ("PUT /v1/studies/x/told", None),
    ("GET /metrics", None),
];

fn operation_of(request_line: &str) -> Option<Operation> {
    let (method, path) = request_line.split_once(' ').unwrap();
    Operation::of_request(&method.parse().unwrap(), path)
}

fn all_endpoints() -> impl Iterator<Item = &'static Endpoint> {
    Operation::ALL.iter().flat_map(|operation| operation.endpoints())
}

#[test]
fn every_released_endpoint_keeps_its_role() {
    for (request_line, role) in RELEASED {
        assert_eq!(operation_of(request_line).map(Operation::role), Some(*role), "{request_line}");
    }
}

#[test]
fn a_request_outside_the_list_has_no_operation() {
    for request_line in [
        "POST /v1/studies/x/explode",
        "GET /v1/studies/x/pause",
        "POST /v1/studies/x/%70ause",
        "POST /v1/studies//pause",
        "GET /v1/studies/x/",
        "GET /v1/studies/x/../../users",
        "GET /v1",
    ] {
        assert_eq!(operation_of(request_line), None, "{request_line}");
    }
}

fn paths_overlap(first: &str, second: &str) -> bool {
    let left: Vec<&str> = first.split('/').collect();
    let right: Vec<&str> = second.split('/').collect();
    let agree = |(a, b): (&&str, &&str)| a == b || a.starts_with('{') || b.starts_with('{');
    left.len() == right.len() && left.iter().zip(&right).all(agree)
}

/// Otherwise the narrower route would hide a study, node or user whose name is a part of it.
#[test]
fn no_path_matches_two_routes() {
    let rest = Operation::ALL.iter().filter_map(|operation| Some(operation.rest()?.path));
    let mut patterns: BTreeSet<&str> = rest.collect();
    for Endpoint { path, .. } in all_endpoints() {
        let pattern = routing_pattern(path);
        assert!(pattern == *path || !path.contains('{'), "{path} cannot be told from {pattern}");
        patterns.insert(pattern);
    }
    for pattern in &patterns {
        let overlapping = patterns.iter().filter(|other| paths_overlap(pattern, other));
        assert_eq!(overlapping.count(), 1, "{pattern}");
    }
}

/// Otherwise a request could be authorised as one operation and handled as another.
#[test]
fn no_request_matches_two_endpoints() {
    let overlap = |first: &Endpoint, second: &Endpoint| {
        first.method == second.method && paths_overlap(first.path, second.path)
    };
    for endpoint in all_endpoints() {
        let overlapping = all_endpoints().filter(|other| overlap(endpoint, other));
        assert_eq!(overlapping.count(), 1, "{endpoint:?}");
    }
}

#[test]
fn every_endpoint_has_a_handler_here_or_in_the_blob_store() {
    let routed: Vec<&str> = routes().iter().map(|route| route.path).collect();
    let mut declared: Vec<&str> = all_endpoints().map(|endpoint| endpoint.path).collect();
    declared.retain(|path| *path != "/v1/blobs/{digest}");
    assert_eq!(routed, declared);
}

#[test]
fn no_two_operations_share_a_rest_route() {
    let mut seen = BTreeSet::new();
    for rest in Operation::ALL.iter().filter_map(|operation| operation.rest()) {
        assert!(seen.insert((rest.method.as_str(), rest.path)), "{rest:?}");
    }
}

#[test]
fn no_name_leaves_its_place_in_a_path() {
    assert_eq!(pause_study("digits-2").path, "/v1/studies/digits-2/pause");
    let request = read_log("../a b?é", 3).query("a&b", 1).query("c", "=");
    assert_eq!(request.path, "/v1/studies/..%2Fa%20b%3F%C3%A9/trials/3/log?a%26b=1&c=%3D");
}

#[test]
fn an_event_is_sent_with_its_body_and_idempotency_key() {
    let event = Event::RetryRequested(vec![TrialId(3), TrialId(7)]);
    let request = event_request("digits", &event).unwrap();
    assert_eq!(request.method, Method::PUT);
    assert_eq!(request.path, "/v1/studies/digits/retry");
    assert_eq!(request.body, "[3,7]");
    assert_eq!(request.verify_command.unwrap(), "wallaby status digits");

    let key = Digest::of(b"key");
    let event = Event::ConfigRequested(Config::default()).once(Some(key));
    let request = event_request("digits", &event).unwrap();
    assert_eq!(request.path, format!("/v1/studies/digits/trials?key={key}"));
    assert_eq!(wallaby_core::encoding::decode(&request.body), Ok(Config::default()));
}
