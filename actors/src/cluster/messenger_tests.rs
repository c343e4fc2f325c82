//! Tests messaging within one process. For several processes, see `sessions_tests.rs`.

use std::time::Duration;

use tokio::time::timeout;

use super::*;

const TEST_TIMEOUT: Duration = Duration::from_secs(30);

type Inbox = mpsc::Receiver<(String, Vec<u8>)>;

async fn open(me: &str) -> (Messenger, Inbox) {
    let (sender, inbox) = mpsc::channel(1);
    (Messenger::start(me, sender).await.unwrap(), inbox)
}

async fn next(inbox: &mut Inbox) -> (String, Vec<u8>) {
    timeout(TEST_TIMEOUT, inbox.recv())
        .await
        .expect("a message arrives")
        .expect("the inbox is open")
}

/// Delivers raw bytes to the endpoint of `to`, as if they came from a session.
fn inject(to: &str, bytes: &[u8]) {
    let args = bytes.to_vec();
    let message = SerializedMessage::Cast { variant: "any".to_owned(), args, metadata: None };
    assert!(endpoint(to).unwrap().send_serialized(message).is_ok());
}

#[tokio::test]
async fn messages_arrive_in_order_with_their_sender() {
    let (anna, _none) = open("order-anna#1").await;
    let (_bert, mut inbox) = open("order-bert#1").await;
    for number in 0..100 {
        anna.send("order-bert#1", vec![number]).unwrap();
    }
    for number in 0..100 {
        assert_eq!(next(&mut inbox).await, ("order-anna#1".to_owned(), vec![number]));
    }
}

#[tokio::test]
async fn messages_to_self_are_delivered_and_flow_controlled() {
    let (messenger, mut inbox) = open("self#1").await;
    messenger.send("self#1", vec![7]).unwrap();
    assert_eq!(next(&mut inbox).await, ("self#1".to_owned(), vec![7]));
    while messenger.send("self#1", vec![0; 100_000]).is_ok() {}
    assert_eq!(messenger.send("self#1", vec![0; 100_000]), Err(MessengerError::Backlogged));
    let taken = async {
        while messenger.send("self#1", vec![0; 100_000]).is_err() {
            next(&mut inbox).await;
        }
    };
    timeout(TEST_TIMEOUT, taken).await.unwrap();
}

#[tokio::test]
async fn without_a_session_nothing_is_sent() {
    let (messenger, _inbox) = open("alone#1").await;
    assert_eq!(messenger.send("nobody#1", vec![]), Err(MessengerError::NoSession));
    assert_eq!(
        messenger.send("alone#2", vec![]),
        Err(MessengerError::NoSession),
        "another incarnation"
    );
}

#[tokio::test]
async fn closed_endpoint_is_unreachable() {
    let (anna, _none) = open("closed-anna#1").await;
    let (bert, _inbox) = open("closed-bert#1").await;
    anna.send("closed-bert#1", vec![]).unwrap();
    drop(bert);
    let gone = async {
        while anna.send("closed-bert#1", vec![]) != Err(MessengerError::NoSession) {
            tokio::task::yield_now().await;
        }
    };
    timeout(TEST_TIMEOUT, gone).await.unwrap();
}

#[tokio::test]
async fn largest_message_is_sent_and_a_larger_one_is_rejected() {
    let (messenger, mut inbox) = open("large#1").await;
    messenger.send("large#1", vec![1; MESSAGE_BYTES_MAX]).unwrap();
    assert_eq!(next(&mut inbox).await.1.len(), MESSAGE_BYTES_MAX);
    let bytes = MESSAGE_BYTES_MAX + 1;
    assert_eq!(messenger.send("large#1", vec![1; bytes]), Err(MessengerError::TooLarge { bytes }));
}

#[tokio::test]
async fn window_bounds_unread_messages_and_reopens_when_they_are_read() {
    let (anna, _none) = open("window-anna#1").await;
    let (_bert, mut inbox) = open("window-bert#1").await;
    for size in [1_000_usize, 0, MESSAGE_BYTES_MAX] {
        let mut sent = 0;
        let mut taken = 0;
        while anna.send("window-bert#1", vec![0; size]).is_ok() {
            sent += 1;
        }
        let bytes = sent * (size as u64 + MESSAGE_OVERHEAD_BYTES);
        assert!(bytes <= WINDOW_BYTES, "{size}: {bytes}");
        assert!(bytes > WINDOW_BYTES - 2 * MESSAGE_BYTES_MAX as u64, "{size}: {bytes}");
        while taken < sent {
            next(&mut inbox).await;
            taken += 1;
        }
        let window_reopens = async {
            while anna.send("window-bert#1", vec![0; size]).is_err() {
                tokio::task::yield_now().await;
            }
        };
        timeout(TEST_TIMEOUT, window_reopens).await.unwrap();
        next(&mut inbox).await;
    }
}

#[tokio::test]
async fn undecodable_bytes_are_dropped_and_the_next_message_arrives() {
    let (anna, _none) = open("junk-anna#1").await;
    let (_bert, mut inbox) = open("junk-bert#1").await;
    let newer = {
        let mut bytes = Envelope::Message(vec![1]).encode("junk-anna#1");
        bytes[0] = 9;
        bytes
    };
    for bytes in [&[][..], &[1], &[0xff; 100], &[1, 0xff, 0xff], &newer] {
        inject("junk-bert#1", bytes);
    }
    inject("junk-bert#1", &Envelope::Credit(u64::MAX).encode("nobody#1"));
    anna.send("junk-bert#1", vec![5]).unwrap();
    assert_eq!(next(&mut inbox).await.1, [5]);
}

#[tokio::test]
async fn sender_that_ignores_its_window_is_bounded_by_the_receiver() {
    let (_post, mut inbox) = open("flood#1").await;
    let message = Envelope::Message(vec![0; MESSAGE_BYTES_MAX]).encode("flooder#1");
    let times = 4 * QUEUE_BYTES_MAX / MESSAGE_BYTES_MAX as u64;
    for _ in 0..times {
        inject("flood#1", &message);
    }
    inject("flood#1", &Envelope::Message(vec![7]).encode("other#1"));
    let mut kept = 0;
    while next(&mut inbox).await.0 == "flooder#1" {
        kept += 1;
    }
    assert!(kept * MESSAGE_BYTES_MAX as u64 <= QUEUE_BYTES_MAX + 2 * MESSAGE_BYTES_MAX as u64);
}

#[test]
fn window_belongs_to_one_session() {
    let windows = Windows::default();
    let session = |node_id| ActorId::Remote { node_id, pid: 7 };
    assert!(windows.try_reserve("a#1", session(1), WINDOW_BYTES));
    assert!(!windows.try_reserve("a#1", session(1), 1));
    assert!(windows.try_reserve("a#1", session(2), WINDOW_BYTES), "a new session has a new window");
    windows.credit("a#1", 10);
    assert!(windows.try_reserve("a#1", session(2), 10));
    windows.credit("a#1", u64::MAX);
    assert!(windows.try_reserve("a#1", session(2), WINDOW_BYTES));
}
