//! Tests of the blob store, on real folders and a real full disk.

use super::*;
use std::fs;
use tempfile::TempDir;
use wallaby_util::test_disk::SmallDisk;

/// Pseudo-random bytes that differ for each `number`.
fn bytes(number: u64, length: usize) -> Vec<u8> {
    let mut bytes = vec![0; length];
    blake3::Hasher::new().update(&number.to_le_bytes()).finalize_xof().fill(&mut bytes);
    bytes
}

fn store_in(folder: &TempDir) -> BlobStore {
    BlobStore::open(folder.path()).unwrap()
}

#[test]
fn put_and_get_round_trip() {
    let folder = TempDir::new().unwrap();
    let store = store_in(&folder);
    let mut digests = Vec::new();
    let mut total = 0;
    for number in 0..120 {
        let length = (number as usize).pow(3) % 70_001;
        let blob = bytes(number, length);
        let digest = store.put(blob.clone(), number % 2 == 0).unwrap();
        assert_eq!(digest, Digest::of(&blob));
        assert_eq!(store.get(&digest).unwrap(), blob);
        digests.push(digest);
        total += length as u64;
    }
    digests.sort();
    assert_eq!(store.list().unwrap(), digests);
    assert_eq!(store.bytes_used().unwrap(), total);
}

#[test]
fn a_removed_blob_is_gone_from_disk() {
    let folder = TempDir::new().unwrap();
    let store = store_in(&folder);
    let digest = store.put(bytes(1, 1000), false).unwrap();
    assert!(store.contains(&digest));
    assert!(store.remove(&digest).unwrap());
    assert!(!store.contains(&digest));
    assert!(!store.remove(&digest).unwrap());
    let missing = store.get(&digest).unwrap_err();
    assert_eq!(missing.to_string(), format!("blob {digest} is not in the store"));
    assert_eq!(store.bytes_used().unwrap(), 0);
}

#[test]
fn stale_removal_spares_a_blob_stored_again_since() {
    let folder = TempDir::new().unwrap();
    let store = Arc::new(BlobStore::open(folder.path()).unwrap());
    let digest = store.put(bytes(1, 1000), false).unwrap();
    let stale = store.stamp(&digest).unwrap();
    // The blob is stored again, then fetched again, then renewed.
    store.put(bytes(1, 1000), false).unwrap();
    assert!(store.stamp(&digest).unwrap() > stale);
    assert!(!store.remove_up_to(&digest, stale).unwrap());
    let stale = store.stamp(&digest).unwrap();
    let mut writer = store.resumable_writer(digest).unwrap();
    writer.write(&bytes(1, 1000)).unwrap();
    writer.finish(false).unwrap();
    assert!(!store.remove_up_to(&digest, stale).unwrap());
    let stale = store.stamp(&digest).unwrap();
    let newest = store.renew(&digest).unwrap();
    assert!(!store.remove_up_to(&digest, stale).unwrap());
    assert!(store.contains(&digest));
    assert!(store.remove_up_to(&digest, newest).unwrap());
    assert_eq!((store.stamp(&digest), store.renew(&digest)), (None, None));
}

#[test]
fn blob_of_an_earlier_process_is_removed_with_the_default_stamp() {
    let folder = TempDir::new().unwrap();
    let digest = BlobStore::open(folder.path()).unwrap().put(bytes(1, 10), true).unwrap();
    let store = store_in(&folder);
    assert_eq!(store.stamp(&digest), None);
    assert!(store.remove_up_to(&digest, Stamp::default()).unwrap());
}

#[test]
fn every_bit_flip_and_truncation_is_detected_and_repaired_by_the_next_put() {
    let folder = TempDir::new().unwrap();
    let store = store_in(&folder);
    let blob = bytes(1, 300);
    let digest = store.put(blob.clone(), true).unwrap();
    let path = store.files.path(&digest);
    let flips = (0..blob.len()).map(|index| {
        let mut corrupt = blob.clone();
        corrupt[index] ^= 1 << (index % 8);
        corrupt
    });
    let cuts = (0..blob.len()).map(|length| blob[..length].to_vec());
    let longer = [&blob[..], b"x"].concat();
    for corrupt in flips.chain(cuts).chain([longer]) {
        fs::write(&path, &corrupt).unwrap();
        match store.get(&digest) {
            Err(BlobError::Corrupt { path: named, expected, found }) => {
                assert_eq!((named, expected, found), (path.clone(), digest, Digest::of(&corrupt)));
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(store.put(blob.clone(), false).unwrap(), digest);
        assert_eq!(store.get(&digest).unwrap(), blob);
    }
}

#[test]
fn existing_blob_is_not_rewritten() {
    let folder = TempDir::new().unwrap();
    let store = store_in(&folder);
    let digest = store.put(bytes(1, 1000), false).unwrap();
    let written = || fs::metadata(store.files.path(&digest)).unwrap().modified().unwrap();
    let before = written();
    let writes = store.files.writes();
    store.put(bytes(1, 1000), false).unwrap();
    store.put(bytes(1, 1000), true).unwrap();
    assert_eq!((written(), store.files.writes()), (before, writes));
}

#[test]
fn opening_removes_crash_leftovers_and_keeps_foreign_files() {
    let folder = TempDir::new().unwrap();
    let digest = store_in(&folder).put(bytes(1, 100), false).unwrap();
    let inside = store_in(&folder).files.path(&digest);
    let leftover = inside.with_file_name(".unfinished-7");
    let foreign = inside.with_file_name("notes.txt");
    for file in [&leftover, &foreign, &folder.path().join("README")] {
        fs::write(file, b"half a blo").unwrap();
    }
    let store = store_in(&folder);
    assert!(!leftover.exists());
    assert!(foreign.exists());
    assert_eq!(store.list().unwrap(), [digest]);
    assert_eq!(store.bytes_used().unwrap(), 100);
}

#[test]
fn many_threads_may_put_the_same_blob() {
    let folder = TempDir::new().unwrap();
    let store = store_in(&folder);
    let blob = bytes(1, 100_000);
    std::thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let digest = store.put(blob.clone(), true).unwrap();
                assert_eq!(store.get(&digest).unwrap(), blob);
            });
        }
    });
    assert_eq!(store.list().unwrap(), [Digest::of(&blob)]);
}

#[test]
fn a_full_disk_is_reported_and_leaves_nothing_half_written() {
    let Some(disk) = SmallDisk::mount() else { return };
    let store = BlobStore::open(disk.path()).unwrap();
    let blob = |number| bytes(number, 400_000);
    let mut stored = Vec::new();
    let error = loop {
        match store.put(blob(stored.len() as u64), true) {
            Ok(digest) => stored.push(digest),
            Err(error) => break error,
        }
    };
    assert!(matches!(error, BlobError::Full { .. }), "{error:?}");
    assert!(stored.len() > 5, "only {} fitted", stored.len());
    assert!(!store.contains(&Digest::of(&blob(stored.len() as u64))));
    for (number, digest) in stored.iter().enumerate() {
        assert_eq!(store.get(digest).unwrap(), blob(number as u64));
    }
    assert_eq!(store.bytes_used().unwrap(), 400_000 * stored.len() as u64);
    store.remove(&stored[0]).unwrap();
    store.put(blob(99), true).unwrap();
}
