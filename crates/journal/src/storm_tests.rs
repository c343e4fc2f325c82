//! Randomised fault injection by seed: partitions, message loss and restarts during appends. Every
//! acknowledged entry must end up on every member, at its position, exactly once.

use super::test_members::{Members, Rng, SHORT_TIMEOUT, TEST_TIMEOUT, poll_until};
use super::*;
use std::collections::HashSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

const STEPS: u64 = 25;

/// The state that the appenders share.
#[derive(Default)]
struct Ledger {
    acknowledged: Mutex<Vec<Record>>,
    stop: AtomicBool,
}

/// Appends whenever this node is the leader, until told to stop. No entry is retried.
async fn append_as(node: NodeId, members: Arc<Members>, ledger: Arc<Ledger>) {
    let mut number = 0;
    let mut acknowledged = Vec::new();
    while !ledger.stop.load(Ordering::Relaxed) {
        tokio::time::sleep(Duration::from_millis(5)).await;
        let Some(journal) = members.running(node) else { continue };
        let journal = journal.with_quorum_timeout(SHORT_TIMEOUT);
        let Ok(term) = journal.confirm_leadership(Duration::from_millis(200)).await else {
            continue;
        };
        while !ledger.stop.load(Ordering::Relaxed) {
            number += 1;
            let entry = format!("{node}, try {number}").into_bytes();
            let Ok(seq) = journal.append_in(term, vec![entry.clone()]).await else { break };
            acknowledged.push(seq);
            ledger.acknowledged.lock().unwrap().push((seq, entry));
        }
    }
    assert!(
        acknowledged.is_sorted_by(|before, after| before < after),
        "{node} was answered out of order"
    );
}

/// Injects or heals one random fault.
async fn random_step(members: &Members, rng: &mut Rng) {
    let mut pick = || members.nodes[rng.below(3) as usize];
    let node = pick();
    let other = pick();
    match rng.below(10) {
        0 | 1 => members.isolate(node),
        2 => members.cut(node, other),
        3 => members.lose(20),
        4 => members.lose(0),
        5..=7 => members.heal(),
        8 => {
            if members.running(node).is_some() {
                members.stop(node).await;
            }
            members.start(node).await;
        }
        _ => {
            if let Some(journal) = members.running(node) {
                journal.elect().await.unwrap();
            }
        }
    }
}

async fn storm(seed: u64) {
    let members = Arc::new(Members::bootstrapped(3).await);
    let ledger = Arc::<Ledger>::default();
    let appenders: Vec<_> = members
        .nodes
        .iter()
        .map(|node| tokio::spawn(append_as(*node, Arc::clone(&members), Arc::clone(&ledger))))
        .collect();
    let mut rng = Rng::new(seed);
    for _ in 0..STEPS {
        random_step(&members, &mut rng).await;
        tokio::time::sleep(Duration::from_millis(rng.below(400))).await;
    }
    members.heal();
    members.lose(0);
    let before = ledger.acknowledged.lock().unwrap().len();
    poll_until(TEST_TIMEOUT, "entries are acknowledged after the storm", async || {
        (ledger.acknowledged.lock().unwrap().len() > before + 10).then_some(())
    })
    .await;
    ledger.stop.store(true, Ordering::Relaxed);
    for appender in appenders {
        appender.await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
    let (leader, term) = members.leader().await;
    let last = members.journal(leader).append_in(term, vec![b"the end".to_vec()]).await.unwrap();
    let records = members.records(leader, last.0 + 1).await;
    members.all_have(&records).await;
    for (seq, entry) in ledger.acknowledged.lock().unwrap().iter() {
        let found = records.get(seq.0 as usize).map(|(_, found)| found);
        assert_eq!(found, Some(entry), "seed {seed}: {seq} was acknowledged");
    }
    let distinct: HashSet<_> = records.iter().map(|(_, entry)| entry).collect();
    assert_eq!(distinct.len(), records.len(), "seed {seed}: an entry came twice");
    members.stop_all().await;
}

/// The seeds to run: the range in `WALLABY_TEST_STORMS`, such as `7..9`, or the first few.
fn seeds() -> std::ops::Range<u64> {
    let Ok(chosen) = std::env::var("WALLABY_TEST_STORMS") else { return 0..4 };
    let (first, end) = chosen.split_once("..").expect("two numbers with .. between them");
    first.parse().unwrap()..end.parse().unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_entries_survive_random_faults() {
    let storms = seeds().map(|seed| (seed, tokio::spawn(storm(seed))));
    for (seed, storm) in storms.collect::<Vec<_>>() {
        storm.await.unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}
