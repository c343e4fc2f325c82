//! Tests of streaming blob writes.

use super::*;
use std::fs;
use std::io::Read;
use std::path::PathBuf;
use tempfile::TempDir;
use wallaby_util::test_disk::SmallDisk;

fn store(folder: &Path) -> Arc<BlobStore> {
    Arc::new(BlobStore::open(folder).unwrap())
}

/// All files below a folder.
fn files_in(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    let mut files = Vec::new();
    for path in entries {
        if path.is_dir() { files.extend(files_in(&path)) } else { files.push(path) }
    }
    files
}

#[test]
fn streamed_blob_equals_one_put_at_once() {
    let folder = TempDir::new().unwrap();
    let store = store(folder.path());
    for (length, step) in [(0, 1), (1, 1), (100_000, 7_001), (3_000_000, 1 << 20)] {
        let bytes: Vec<u8> = (0..length).map(|index| (index * 31 % 251) as u8).collect();
        let digest = Digest::of(&bytes);
        let mut unfinished = store.resumable_writer(digest).unwrap();
        for part in bytes.chunks(step) {
            unfinished.write(part).unwrap();
            assert!(!store.contains(&digest));
        }
        assert_eq!(unfinished.finish(true).unwrap(), length as u64);
        assert_eq!(store.get(&digest).unwrap(), bytes);
        assert_eq!(store.len(&digest).unwrap(), length as u64);
        let (mut file, reported_length) = store.open_read(&digest).unwrap();
        let mut read = Vec::new();
        file.read_to_end(&mut read).unwrap();
        assert_eq!((read, reported_length), (bytes, length as u64));
    }
}

#[test]
fn digest_mismatch_stores_nothing() {
    let folder = TempDir::new().unwrap();
    let store = store(folder.path());
    let digest = Digest::of(b"right");
    for is_temporary in [false, true] {
        let started = if is_temporary {
            store.temporary_writer(digest)
        } else {
            store.resumable_writer(digest)
        };
        let mut unfinished = started.unwrap();
        unfinished.write(b"wrong").unwrap();
        match unfinished.finish(false) {
            Err(BlobError::Mismatch { expected, found, bytes: 5 }) => {
                assert_eq!((expected, found), (digest, Digest::of(b"wrong")));
            }
            other => panic!("{other:?}"),
        }
        assert_eq!(files_in(folder.path()), [""; 0].map(PathBuf::from));
    }
}

#[test]
fn partial_write_is_resumable_until_the_store_is_reopened() {
    let folder = TempDir::new().unwrap();
    let digest = Digest::of(b"first second");
    let opened = store(folder.path());
    let mut started = opened.resumable_writer(digest).unwrap();
    started.write(b"first ").unwrap();
    assert!(matches!(opened.resumable_writer(digest), Err(BlobError::Busy { .. })));
    drop(started);
    let mut resumed = opened.resumable_writer(digest).unwrap();
    assert_eq!(resumed.length(), 6);
    resumed.write(b"second").unwrap();
    assert_eq!(resumed.finish(false).unwrap(), 12);
    assert_eq!(opened.get(&digest).unwrap(), b"first second");

    let other = Digest::of(b"other");
    opened.resumable_writer(other).unwrap().write(b"oth").unwrap();
    assert_eq!(files_in(folder.path()).len(), 2);
    let reopened = store(folder.path());
    assert_eq!(reopened.resumable_writer(other).unwrap().length(), 0);
    assert_eq!(files_in(folder.path()).len(), 1);
}

#[test]
fn temporary_writers_are_independent_and_clean_up_on_drop() {
    let folder = TempDir::new().unwrap();
    let store = store(folder.path());
    let digest = Digest::of(b"blob");
    let mut writers =
        [store.temporary_writer(digest).unwrap(), store.temporary_writer(digest).unwrap()];
    let mut third = store.resumable_writer(digest).unwrap();
    for writer in writers.iter_mut().chain([&mut third]) {
        writer.write(b"bl").unwrap();
    }
    assert_eq!(files_in(folder.path()).len(), 3);
    let [mut first, second] = writers;
    drop(second);
    first.write(b"ob").unwrap();
    first.finish(false).unwrap();
    third.discard();
    assert_eq!(files_in(folder.path()), [store.files.path(&digest)]);
}

#[test]
fn removing_a_blob_removes_its_partial_file() {
    let folder = TempDir::new().unwrap();
    let store = store(folder.path());
    let digest = Digest::of(b"blob");
    store.resumable_writer(digest).unwrap().write(b"bl").unwrap();
    assert!(!store.remove(&digest).unwrap());
    assert!(files_in(folder.path()).is_empty());
}

#[test]
fn restart_discards_written_bytes() {
    let folder = TempDir::new().unwrap();
    let store = store(folder.path());
    let mut unfinished = store.resumable_writer(Digest::of(b"blob")).unwrap();
    unfinished.write(b"something longer").unwrap();
    unfinished.restart().unwrap();
    unfinished.write(b"blob").unwrap();
    assert_eq!(unfinished.finish(false).unwrap(), 4);
    assert_eq!(store.get(&Digest::of(b"blob")).unwrap(), b"blob");
}

#[test]
fn full_disk_aborts_the_write_and_frees_its_space() {
    let Some(disk) = SmallDisk::mount() else { return };
    let store = store(disk.path());
    let bytes = vec![7; 1 << 20];
    let mut unfinished = store.resumable_writer(Digest::of(b"large")).unwrap();
    let error = (0..8).find_map(|_| unfinished.write(&bytes).err());
    assert!(matches!(error, Some(BlobError::Full { .. })), "{error:?}");
    assert!(matches!(unfinished.write(b"more"), Err(BlobError::Storage { .. })));
    drop(unfinished);
    assert!(files_in(disk.path()).is_empty());
    store.put(bytes, true).unwrap();
}

#[test]
fn full_disk_reclaims_abandoned_partial_files() {
    let Some(disk) = SmallDisk::mount() else { return };
    let store = store(disk.path());
    let left = |number: u8| {
        let mut unfinished = store.resumable_writer(Digest([number; 32])).unwrap();
        unfinished.write(&vec![number; 1 << 20]).unwrap();
        unfinished
    };
    for number in 0..3 {
        drop(left(number));
    }
    let active = left(9);
    let digest = store.put(vec![5; 2 << 20], true).unwrap();
    assert_eq!(store.get(&digest).unwrap().len(), 2 << 20);
    assert_eq!(files_in(disk.path()).len(), 2);
    drop(active);
    let mut last = store.resumable_writer(Digest::of(b"last")).unwrap();
    let error = (0..8).find_map(|_| last.write(&vec![6; 1 << 20]).err());
    assert!(matches!(error, Some(BlobError::Full { .. })), "{error:?}");
    assert_eq!(files_in(disk.path()).len(), 1);
}
