//! Tests sessions and messaging between processes; see [`test_node`].

#[path = "sessions_test_node.rs"]
mod test_node;

use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use wallaby_links::secret::Secret;
use wallaby_links::tls::Identity;

use super::*;
use crate::cluster::messenger::WINDOW_BYTES;
use test_node::{Node, TEST_TIMEOUT, secret};

/// Two nodes with a session, the first of which dialled.
fn pair() -> (String, Node, Node) {
    let secret = secret();
    let mut anna = Node::start(&secret, "anna#1");
    let mut bert = Node::start(&secret, "bert#1");
    anna.connect(&bert);
    bert.connect(&anna);
    anna.expect_line("up bert#1");
    bert.expect_line("up anna#1");
    (secret, anna, bert)
}

#[test]
fn messages_go_both_ways_in_order() {
    let (_, mut anna, mut bert) = pair();
    anna.command("send bert#1 100 500");
    bert.command("send anna#1 5000 500");
    assert_eq!(anna.expect_line("sent"), "sent 500 all");
    assert_eq!(bert.expect_line("sent"), "sent 500 all");
    for number in 0..500 {
        assert_eq!(bert.expect_line("message"), format!("message anna#1 100 {number}"));
        assert_eq!(anna.expect_line("message"), format!("message bert#1 5000 {number}"));
    }
}

#[test]
fn largest_message_is_delivered() {
    let (_, mut anna, mut bert) = pair();
    anna.command(&format!("send bert#1 {MESSAGE_BYTES_MAX} 3"));
    assert_eq!(anna.expect_line("sent"), "sent 3 all");
    for number in 0..3 {
        assert_eq!(
            bert.expect_line("message"),
            format!("message anna#1 {MESSAGE_BYTES_MAX} {number}")
        );
    }
}

#[test]
fn mutual_connects_give_one_session() {
    let (_, mut anna, mut bert) = pair();
    for _ in 0..3 {
        anna.connect(&bert);
        bert.connect(&anna);
    }
    anna.command("send bert#1 8 1");
    bert.command("send anna#1 8 1");
    anna.expect_line("message");
    bert.expect_line("message");
    for lines in [anna.drain_lines(), bert.drain_lines()] {
        assert!(!lines.iter().any(|line| line.starts_with("up") || line.starts_with("down")));
    }
}

#[test]
fn nothing_listens_but_the_port() {
    let (_, mut anna, _bert) = pair();
    anna.command("listeners");
    let port = anna.address.rsplit_once(':').unwrap().1.to_owned();
    assert_eq!(anna.expect_line("listeners"), format!("listeners [{port}]"));
}

#[test]
fn killed_node_is_down_at_once_and_its_next_incarnation_comes_up() {
    let (secret, mut anna, bert) = pair();
    let address = bert.address.clone();
    bert.signal("-KILL");
    anna.expect_line("down bert#1");
    // Otherwise a redial may reach the next incarnation, and one of two sessions ends with its messages.
    anna.command("drop bert#1");
    anna.command("send bert#1 8 1");
    assert_eq!(anna.expect_line("sent"), "sent 0 NoSession");
    drop(bert);
    let mut next = Node::start_at(&secret, "bert#2", &address);
    anna.connect(&next);
    anna.expect_line("up bert#2");
    next.expect_line("up anna#1");
    anna.command("send bert#2 8 1");
    next.expect_line("message anna#1");
}

#[test]
fn a_session_that_breaks_is_dialled_again() {
    let (_, mut anna, mut bert) = pair();
    // The first node dials. When the second ends the session, that looks like any other failure.
    for _ in 0..3 {
        bert.command("drop anna#1");
        bert.expect_line("down anna#1");
        anna.expect_line("down bert#1");
        anna.expect_line("up bert#1");
        bert.expect_line("up anna#1");
    }
    anna.command("send bert#1 8 1");
    bert.expect_line("message anna#1");
}

#[test]
fn disconnected_node_is_not_redialled_until_it_is_connected_again() {
    let (_, mut anna, mut bert) = pair();
    anna.command("drop bert#1");
    anna.expect_line("down bert#1");
    bert.expect_line("down anna#1");
    // Long enough for several redials at the initial backoff.
    bert.expect_silence(Duration::from_millis(700));
    anna.connect(&bert);
    anna.expect_line("up bert#1");
    bert.expect_line("up anna#1");
}

#[test]
fn a_frozen_node_costs_a_window_is_dropped_and_comes_back() {
    let (_, mut anna, mut bert) = pair();
    bert.freeze();
    anna.command("send bert#1 65536 1000");
    let window = WINDOW_BYTES / (65536 + 64);
    assert_eq!(anna.expect_line("sent"), format!("sent {window} Backlogged"));
    anna.command("drop bert#1");
    anna.expect_line("down bert#1");
    anna.connect(&bert);
    bert.signal("-CONT");
    anna.expect_line("up bert#1");
    // The thawed node reports no change if the new session is ready before it has read the old one.
    anna.command("send bert#1 77 1");
    assert_eq!(anna.expect_line("sent"), "sent 1 all");
    bert.expect_line("message anna#1 77 0");
    bert.command("send anna#1 78 1");
    assert_eq!(bert.expect_line("sent"), "sent 1 all");
    anna.expect_line("message bert#1 78 0");
}

#[test]
fn node_that_reads_nothing_applies_backpressure_and_loses_nothing() {
    let (_, mut anna, mut bert) = pair();
    bert.command("hold on");
    bert.drain_lines();
    anna.command("send bert#1 10000 10000");
    let first = anna.expect_line("sent");
    assert!(first.ends_with("Backlogged"), "{first}");
    let sent: u64 = first.split(' ').nth(1).unwrap().parse().unwrap();
    assert!(sent * 10_000 <= WINDOW_BYTES && sent * 10_000 > WINDOW_BYTES / 2, "{sent}");
    bert.command("hold off");
    for number in 0..sent {
        assert_eq!(bert.expect_line("message"), format!("message anna#1 10000 {number}"));
    }
    let deadline = Instant::now() + TEST_TIMEOUT;
    loop {
        anna.command("send bert#1 10000 1");
        if anna.expect_line("sent") == "sent 1 all" {
            break;
        }
        assert!(Instant::now() < deadline);
    }
    assert_eq!(bert.expect_line("message"), "message anna#1 10000 0");
}

#[test]
fn undecodable_bytes_harm_neither_node() {
    let (_, mut anna, mut bert) = pair();
    for byte in [0, 1, 2, 255] {
        anna.command(&format!("wire bert#1 {byte}"));
    }
    anna.command("send bert#1 8 1");
    bert.expect_line("message anna#1 8 0");
    assert!(!bert.drain_lines().iter().any(|line| line.starts_with("down")));
}

#[test]
fn a_node_of_another_cluster_gets_no_session() {
    let mut anna = Node::start(&secret(), "anna#1");
    let mut bert = Node::start(&secret(), "bert#1");
    anna.connect(&bert);
    bert.expect_silence(Duration::from_millis(700));
    assert_eq!(anna.drain_lines(), Vec::<String>::new());
    assert_eq!(bert.drain_lines(), Vec::<String>::new());
}

#[test]
fn another_incarnation_at_the_address_is_not_taken_for_the_expected_one() {
    let secret = secret();
    let mut anna = Node::start(&secret, "anna#1");
    let mut bert = Node::start(&secret, "bert#2");
    anna.command(&format!("keep bert#1 {}", bert.address));
    anna.expect_line("up bert#2");
    bert.expect_line("up anna#1");
    anna.command("send bert#1 8 1");
    assert_eq!(anna.expect_line("sent"), "sent 0 NoSession");
    // Disconnecting the old incarnation must not end the session with the new one.
    anna.connect(&bert);
    anna.command("drop bert#1");
    anna.command("send bert#2 8 1");
    assert_eq!(anna.expect_line("sent"), "sent 1 all");
    bert.expect_line("message anna#1");
    assert!(!anna.drain_lines().iter().any(|line| line.starts_with("down")));
}

#[tokio::test]
async fn names_with_the_separator_are_rejected() {
    let (_, streams) = mpsc::channel(1);
    let identity = Arc::new(Identity::new(&Secret::generate()).unwrap());
    let error = Sessions::start(SessionsArgs {
        name: "a@b".to_owned(),
        hostname: Ipv4Addr::LOCALHOST.to_string(),
        cookie: String::new(),
        peers: Peers::new(identity),
        streams,
    })
    .await
    .unwrap_err();
    assert!(error.to_string().starts_with("the node's name is \"a@b\""), "{error}");
}
