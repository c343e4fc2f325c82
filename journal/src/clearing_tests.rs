//! Tests of compaction: the remaining records are unchanged on every member.

use super::journal_tests::{NODE, entry, folder, in_folder, numbered};
use super::lagging_tests::cut_logs;
use super::test_members::{Members, PATIENCE_OF_TESTS, within};
use super::*;

fn useless<const N: usize>(ranges: [(u64, u64); N], known_at: u64) -> Useless {
    Useless { ranges: ranges.map(|(start, end)| start..end).into(), known_at }
}

#[tokio::test(start_paused = true)]
async fn what_is_removed_stays_away_and_all_else_keeps_its_number() {
    let folder = folder();
    let path = in_folder(&folder);
    let (journal, _) = Journal::open(&path, NODE).await.unwrap();
    journal.append((0..10).map(entry).collect()).await.unwrap();
    journal.clear(journal.term(), useless([(0, 3), (5, 6), (9, 10)], 10)).await.unwrap();
    let left = [3, 4, 6, 7, 8];
    assert_eq!(journal.read(Seq(0)).await.unwrap(), numbered(left));
    // Compaction is idempotent.
    journal.clear(journal.term(), useless([(1, 4)], 10)).await.unwrap();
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
async fn who_follows_the_journal_begins_anew_only_if_it_missed_what_it_needs() {
    let folder = folder();
    let (journal, _) = Journal::open(&in_folder(&folder), NODE).await.unwrap();
    journal.append((0..10).map(entry).collect()).await.unwrap();
    // A reader needs the first eight records to know that the first four are obsolete.
    journal.clear(journal.term(), useless([(0, 4)], 8)).await.unwrap();
    let news = |from| journal.news(Seq(from));
    let next = Seq(10);
    let anew = false;
    assert_eq!(news(0).await.unwrap(), News { next, anew, records: numbered(4..10) });
    assert_eq!(news(8).await.unwrap(), News { next, anew, records: numbered(8..10) });
    assert_eq!(news(7).await.unwrap(), News { next, anew: true, records: numbered(4..10) });
    journal.clear(journal.term(), useless([(4, 10)], 10)).await.unwrap();
    assert_eq!(news(10).await.unwrap(), News { next, anew, records: Vec::new() });
    journal.clone().close().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_file_whose_records_come_and_go_does_not_grow() {
    let folder = folder();
    let path = in_folder(&folder);
    let (journal, _) = Journal::open(&path, NODE).await.unwrap();
    let mut bytes = Vec::new();
    for round in 0..30 {
        for _ in 0..100 {
            journal.append((0..10).map(|number| entry(number).repeat(10)).collect()).await.unwrap();
        }
        let end = (round + 1) * 1_000;
        journal.clear(journal.term(), useless([(0, end)], end)).await.unwrap();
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
async fn all_left(members: &Members, end: u64, left: impl Iterator<Item = u64> + Clone) {
    for node in members.nodes.iter().filter(|node| members.running(**node).is_some()) {
        let expected = numbered(left.clone());
        within(PATIENCE_OF_TESTS, "the same records are left everywhere", async || {
            (members.records(*node, end).await == expected).then_some(())
        })
        .await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_was_away_while_records_were_removed_has_the_same_in_the_end() {
    for behind_the_log in [false, true] {
        let members = Members::founded(3).await;
        let (leader, term) = members.leader().await;
        let late = members.other_than(leader);
        members.journal(leader).append_in(term, (0..50).map(entry).collect()).await.unwrap();
        members.records(late, 50).await;
        members.stop(late).await;
        let journal = members.journal(leader);
        journal.clear(term, useless([(5, 20), (40, 45)], 50)).await.unwrap();
        journal.append_in(term, (50..90).map(entry).collect()).await.unwrap();
        journal.clear(term, useless([(60, 90)], 90)).await.unwrap();
        let left = (0..5).chain(20..40).chain(45..60);
        if behind_the_log {
            cut_logs(&members, 90).await;
        }
        members.start(late).await;
        all_left(&members, 90, left.clone()).await;
        assert_eq!(members.carried().pieces > 0, behind_the_log);

        // It now knows what was removed, and is sent only the records that it lacks.
        members.stop(late).await;
        let (leader, term) = members.leader().await;
        members.journal(leader).append_in(term, (90..95).map(entry).collect()).await.unwrap();
        if behind_the_log {
            cut_logs(&members, 95).await;
        }
        let before = members.carried().bytes_of_pieces;
        members.start(late).await;
        all_left(&members, 95, left.chain(90..95)).await;
        let few = members.carried().bytes_of_pieces - before;
        let all = 45 * entry(15).len();
        assert!(few < all, "{few} bytes came, all have about {all}");
        members.stop_all().await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_export_is_the_journal_at_one_moment() {
    let folder = folder();
    let (journal, _) = Journal::open(&in_folder(&folder), NODE).await.unwrap();
    let large = |number: u64| entry(number).into_iter().cycle().take(100_000).collect::<Vec<u8>>();
    journal.append((0..30).map(large).collect()).await.unwrap();
    let mut export = journal.export().await.unwrap();
    let mut exported = export.next().await.unwrap();
    assert!(exported.len() < 30, "it comes in pieces");
    journal.clear(journal.term(), useless([(0, 30)], 30)).await.unwrap();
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
