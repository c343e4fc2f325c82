//! Tests of compaction: the remaining records are unchanged on every member.

use super::journal_tests::{NODE, entry, folder, journal_path, numbered};
use super::lagging_tests::purge_logs;
use super::test_members::{Members, TEST_TIMEOUT, poll_until};
use super::*;

fn obsolete<const N: usize>(ranges: [(u64, u64); N], known_at: u64) -> Obsolete {
    Obsolete { ranges: ranges.map(|(start, end)| start..end).into(), known_at }
}

#[tokio::test(start_paused = true)]
async fn compacted_records_stay_removed_and_the_rest_keep_their_numbers() {
    let folder = folder();
    let path = journal_path(&folder);
    let (journal, _) = Journal::open(&path, NODE).await.unwrap();
    journal.append((0..10).map(entry).collect()).await.unwrap();
    journal.compact(journal.term(), obsolete([(0, 3), (5, 6), (9, 10)], 10)).await.unwrap();
    let left = [3, 4, 6, 7, 8];
    assert_eq!(journal.read(Seq(0)).await.unwrap(), numbered(left));
    // Compaction is idempotent.
    journal.compact(journal.term(), obsolete([(1, 4)], 10)).await.unwrap();
    assert_eq!(journal.append(vec![entry(10)]).await.unwrap(), Seq(10));
    let left = [4, 6, 7, 8, 10];
    journal.close().await.unwrap();

    assert_eq!(read_journal(&path).unwrap().0, numbered(left));
    let (journal, recovery) = Journal::open(&path, NODE).await.unwrap();
    assert_eq!((recovery.entries, journal.size().await.unwrap().records), (5, 5));
    assert_eq!(journal.append(vec![entry(11)]).await.unwrap(), Seq(11));
    journal.close().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn reader_restarts_only_if_it_missed_records_that_it_needs() {
    let folder = folder();
    let (journal, _) = Journal::open(&journal_path(&folder), NODE).await.unwrap();
    journal.append((0..10).map(entry).collect()).await.unwrap();
    // A reader needs the first eight records to know that the first four are obsolete.
    journal.compact(journal.term(), obsolete([(0, 4)], 8)).await.unwrap();
    let changes = |from| journal.changes_since(Seq(from));
    let next = Seq(10);
    let restart = false;
    assert_eq!(changes(0).await.unwrap(), Changes { next, restart, records: numbered(4..10) });
    assert_eq!(changes(8).await.unwrap(), Changes { next, restart, records: numbered(8..10) });
    assert_eq!(
        changes(7).await.unwrap(),
        Changes { next, restart: true, records: numbered(4..10) }
    );
    journal.compact(journal.term(), obsolete([(4, 10)], 10)).await.unwrap();
    assert_eq!(changes(10).await.unwrap(), Changes { next, restart, records: Vec::new() });
    journal.clone().close().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn file_does_not_grow_under_repeated_compaction() {
    let folder = folder();
    let path = journal_path(&folder);
    let (journal, _) = Journal::open(&path, NODE).await.unwrap();
    let mut bytes = Vec::new();
    for round in 0..30 {
        for _ in 0..100 {
            journal.append((0..10).map(|number| entry(number).repeat(10)).collect()).await.unwrap();
        }
        let end = (round + 1) * 1_000;
        journal.compact(journal.term(), obsolete([(0, end)], end)).await.unwrap();
        // Purge the Raft log, as happens periodically in production.
        journal.member.raft.trigger().snapshot().await.unwrap();
        bytes.push(journal.size().await.unwrap().bytes);
    }
    let early = bytes[9];
    let late = bytes[29];
    assert!(late <= early + early / 4, "{bytes:?}");
    journal.close().await.unwrap();
}

/// Waits until all running members have exactly the records with these numbers.
async fn await_remaining_records(
    members: &Members,
    end: u64,
    left: impl Iterator<Item = u64> + Clone,
) {
    for node in members.nodes.iter().filter(|node| members.running(**node).is_some()) {
        let expected = numbered(left.clone());
        poll_until(TEST_TIMEOUT, "the same records are left everywhere", async || {
            (members.records(*node, end).await == expected).then_some(())
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn member_that_missed_a_compaction_converges() {
    for behind_the_log in [false, true] {
        let members = Members::bootstrapped(3).await;
        let (leader, term) = members.leader().await;
        let late = members.other_than(leader);
        members.journal(leader).append_in(term, (0..50).map(entry).collect()).await.unwrap();
        members.records(late, 50).await;
        members.stop(late).await;
        let journal = members.journal(leader);
        journal.compact(term, obsolete([(5, 20), (40, 45)], 50)).await.unwrap();
        journal.append_in(term, (50..90).map(entry).collect()).await.unwrap();
        journal.compact(term, obsolete([(60, 90)], 90)).await.unwrap();
        let left = (0..5).chain(20..40).chain(45..60);
        if behind_the_log {
            purge_logs(&members, 90).await;
        }
        members.start(late).await;
        await_remaining_records(&members, 90, left.clone()).await;
        assert_eq!(members.traffic().pieces > 0, behind_the_log);

        // It now knows what was removed, and is sent only the records that it lacks.
        members.stop(late).await;
        let (leader, term) = members.leader().await;
        members.journal(leader).append_in(term, (90..95).map(entry).collect()).await.unwrap();
        if behind_the_log {
            purge_logs(&members, 95).await;
        }
        let before = members.traffic().piece_bytes;
        members.start(late).await;
        await_remaining_records(&members, 95, left.chain(90..95)).await;
        let few = members.traffic().piece_bytes - before;
        let all = 45 * entry(15).len();
        assert!(few < all, "{few} bytes came, all have about {all}");
        members.stop_all().await;
    }
}

#[tokio::test(start_paused = true)]
async fn export_is_a_consistent_snapshot() {
    let folder = folder();
    let (journal, _) = Journal::open(&journal_path(&folder), NODE).await.unwrap();
    let large = |number: u64| entry(number).into_iter().cycle().take(100_000).collect::<Vec<u8>>();
    journal.append((0..30).map(large).collect()).await.unwrap();
    let mut export = journal.export().await.unwrap();
    let mut exported = export.next().await.unwrap();
    assert!(exported.len() < 30, "it comes in pieces");
    journal.compact(journal.term(), obsolete([(0, 30)], 30)).await.unwrap();
    journal.append(vec![entry(30)]).await.unwrap();
    loop {
        let more = export.next().await.unwrap();
        if more.is_empty() {
            break;
        }
        exported.extend(more);
    }
    let all: Vec<Record> = (0..30).map(|number| (Seq(number), large(number))).collect();
    assert_eq!(exported, all);
    journal.close().await.unwrap();
}
