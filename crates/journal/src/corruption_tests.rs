//! Tests of files corrupted while closed. Opening one returns what was appended, reports what was
//! lost, or fails. It never invents entries, never loses them silently, and never panics.

use super::journal_tests::{NODE, entry, folder, journal_path, numbered};
use super::*;
use std::path::PathBuf;

/// The number of entries in the test files, and how many of them are in the last commit.
const ENTRIES: u64 = 60;
const LAST_GROUP: u64 = 3;

/// The bytes of a journal after a clean close, and after a kill.
async fn images() -> [Vec<u8>; 2] {
    let folder = folder();
    let path = journal_path(&folder);
    let (journal, _) = Journal::open(&path, NODE).await.unwrap();
    for group in (0..ENTRIES).collect::<Vec<_>>().chunks(LAST_GROUP as usize) {
        journal.append(group.iter().copied().map(entry).collect()).await.unwrap();
    }
    let killed = std::fs::read(&path).unwrap();
    journal.close().await.unwrap();
    [std::fs::read(&path).unwrap(), killed]
}

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    Intact,
    Repaired,
    RolledBack,
    Rejected,
}

/// Opens corrupt bytes as a journal, and asserts that any loss is bounded and reported.
fn judge(path: &PathBuf, bytes: &[u8], case: &str) -> Verdict {
    std::fs::write(path, bytes).unwrap();
    match read_journal(path) {
        Ok((entries, recovery)) => {
            let count = entries.len() as u64;
            assert_eq!(entries, numbered(0..count), "{case}: {recovery:?}");
            assert_eq!(recovery.entries, count, "{case}");
            match recovery.torn {
                None => assert_eq!(count, ENTRIES, "{case}: lost in silence"),
                Some(_) => assert!(count >= ENTRIES - LAST_GROUP, "{case}: {count} left"),
            }
            match (count, recovery.torn) {
                (ENTRIES, None) => Verdict::Intact,
                (ENTRIES, Some(_)) => Verdict::Repaired,
                _ => Verdict::RolledBack,
            }
        }
        Err(JournalError::Corrupt { .. }) => Verdict::Rejected,
        Err(other) => panic!("{case}: {other:?}"),
    }
}

fn tally(verdicts: impl IntoIterator<Item = Verdict>) -> std::collections::BTreeMap<Verdict, u32> {
    let mut tally = std::collections::BTreeMap::new();
    for verdict in verdicts {
        *tally.entry(verdict).or_default() += 1;
    }
    tally
}

#[tokio::test(flavor = "multi_thread")]
async fn flipped_byte_is_harmless_repaired_or_rejected() {
    let folder = folder();
    let path = journal_path(&folder);
    for (image, name) in images().await.iter().zip(["closed", "killed"]) {
        let used = image.iter().rposition(|byte| *byte != 0).unwrap();
        let header = 0..320;
        let anywhere = (320..used).step_by(211);
        let verdicts = header.chain(anywhere).map(|offset| {
            let mut corrupt = image.clone();
            corrupt[offset] ^= 1 << (offset % 8);
            judge(&path, &corrupt, &format!("{name}, byte {offset}"))
        });
        let tally = tally(verdicts);
        // The test is meaningful only if it hit harmless, repairable and fatal offsets.
        for verdict in [Verdict::Intact, Verdict::Repaired, Verdict::Rejected] {
            assert!(tally.contains_key(&verdict), "{name}: {tally:?}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn truncated_or_extended_file_is_repaired_or_rejected() {
    let folder = folder();
    let path = journal_path(&folder);
    for (image, name) in images().await.iter().zip(["closed", "killed"]) {
        for lost in [1, 100, 4096, 4097, 20_000, 100_000, image.len() / 2, image.len() - 100] {
            let kept = image.len().saturating_sub(lost).max(1);
            let verdict = judge(&path, &image[..kept], &format!("{name}, {lost} bytes cut off"));
            assert_ne!(verdict, Verdict::Intact, "{name}, {lost} bytes cut off");
            let whole_pages_lost = lost / 4096;
            assert!(whole_pages_lost > 0 || verdict == Verdict::Repaired, "{name}, {lost} bytes");
        }
        for added in [1, 100, 4096, 100_000] {
            let mut longer = image.clone();
            longer.extend((0..added).map(|number| (number * 31 % 251) as u8));
            let verdict = judge(&path, &longer, &format!("{name}, {added} bytes added"));
            assert_eq!(verdict, Verdict::Repaired, "{name}, {added} bytes added");
        }
    }
}

#[test]
fn file_that_is_not_a_journal_is_rejected() {
    let folder = folder();
    let path = journal_path(&folder);
    for (bytes, found) in [
        (Vec::new(), "it is empty, expected a journal"),
        (b"redb".to_vec(), "it ends after 4 bytes, inside its header"),
        (b"name,value\n1,2\n".repeat(500), "it does not start with a journal header"),
        (vec![0; 100_000], "it does not start with a journal header"),
    ] {
        std::fs::write(&path, bytes).unwrap();
        let error = read_journal(&path).unwrap_err().to_string();
        assert_eq!(error, format!("journal file {} is corrupt: {found}", path.display()));
    }
}

#[test]
fn foreign_database_is_rejected() {
    let folder = folder();
    let path = journal_path(&folder);
    let database = redb::Database::create(&path).unwrap();
    let other = database.begin_write().unwrap();
    other.open_table(redb::TableDefinition::<u64, u64>::new("other")).unwrap();
    other.commit().unwrap();
    database.close().unwrap();
    let error = read_journal(&path).unwrap_err();
    assert!(matches!(error, JournalError::Corrupt { place: JournalPart::File, .. }), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn journal_of_a_newer_build_is_not_reported_as_corrupt() {
    let folder = folder();
    let path = journal_path(&folder);
    let (journal, _) = Journal::open(&path, NODE).await.unwrap();
    let store = Arc::clone(&journal.member.store);
    let newer = |change: &tables::WriteView<'_>| change.create_tables(tables::VERSION + 1);
    store.write(Durability::Immediate, newer).unwrap();
    journal.close().await.unwrap();
    let error = read_journal(&path).unwrap_err();
    assert!(matches!(error, JournalError::Newer { found: 4, known: 3, .. }), "{error:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn repaired_journal_accepts_appends() {
    let folder = folder();
    let path = journal_path(&folder);
    let [_, killed] = images().await;
    std::fs::write(&path, &killed).unwrap();
    let (journal, recovery) = Journal::open(&path, NODE).await.unwrap();
    assert_eq!(recovery.entries, ENTRIES);
    assert_eq!(recovery.torn.as_deref(), Some("it was not closed"));
    assert_eq!(journal.append(vec![entry(ENTRIES)]).await.unwrap(), Seq(ENTRIES));
    assert_eq!(journal.read(Seq(0)).await.unwrap(), numbered(0..=ENTRIES));
    journal.close().await.unwrap();
}
