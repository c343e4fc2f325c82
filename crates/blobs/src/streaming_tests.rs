use super::*;
use std::fs;

fn noise(seed: &str, bytes: usize) -> Vec<u8> {
    let mut data = vec![0; bytes];
    blake3::Hasher::new().update(seed.as_bytes()).finalize_xof().fill(&mut data);
    data
}

/// A checkpoint with a variable-length header, a shared backbone and its own head.
fn state(step: usize) -> Vec<u8> {
    [vec![b' '; 100 + step], noise("backbone", 40 << 20), noise(&step.to_string(), 1000)].concat()
}

fn put(store: &BlobStore, data: &[u8]) -> Digest {
    store.put_checkpoint(data, data.len() as u64, true).unwrap()
}

#[test]
fn shifted_data_is_stored_once_and_removed_with_its_last_checkpoint() {
    let folder = tempfile::tempdir().unwrap();
    let store = BlobStore::open(folder.path()).unwrap();
    let [first, second] = [1, 2].map(|step| put(&store, &state(step)));
    assert_eq!(first, Digest::of(&state(1)));
    assert!(store.bytes_used().unwrap() < 52 << 20);

    let store = BlobStore::open(folder.path()).unwrap();
    assert_eq!(store.list().unwrap().len(), 2);
    assert!(store.remove(&first).unwrap());
    assert!(store.get(&second).unwrap() == state(2));
    let (mut reader, _) = store.reader(&second, 30 << 20).unwrap();
    store.remove(&second).unwrap();
    let mut rest = Vec::new();
    reader.read_to_end(&mut rest).unwrap();
    assert!(rest == state(2)[30 << 20..]);
    drop(reader);
    assert_eq!(store.bytes_used().unwrap(), 0);
}

#[test]
fn corrupt_chunk_is_detected_and_repaired_by_the_next_checkpoint() {
    let folder = tempfile::tempdir().unwrap();
    let store = BlobStore::open(folder.path()).unwrap();
    let digest = put(&store, &state(1));
    let chunk = store.recipe(&digest).unwrap().0[5];
    fs::write(store.chunks.path(&chunk.digest), vec![0; chunk.bytes as usize]).unwrap();
    assert!(matches!(store.get(&digest), Err(BlobError::Corrupt { .. })));
    fs::remove_file(store.chunks.path(&chunk.digest)).unwrap();
    assert!(!store.is_intact(&digest).unwrap());
    put(&store, &state(2));
    assert!(store.is_intact(&digest).unwrap());
}

#[test]
fn chunks_without_a_recipe_are_swept_by_the_owner_alone() {
    let folder = tempfile::tempdir().unwrap();
    let store = BlobStore::open(folder.path()).unwrap();
    let digest = put(&store, &state(1));
    fs::remove_file(store.path(&digest).with_extension("chunks")).unwrap();
    assert!(BlobStore::open_read_only(folder.path()).bytes_used().unwrap() > 40 << 20);
    assert_eq!(BlobStore::open(folder.path()).unwrap().bytes_used().unwrap(), 0);
}

#[test]
fn a_linked_file_is_neither_copied_nor_removed_nor_followed_elsewhere() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path().canonicalize().unwrap();
    let store = BlobStore::open(&root.join("blobs")).unwrap();
    let shard = root.join("shard");
    let secret = root.join("secret");
    let digest = Digest::of(b"rows");
    fs::write(&shard, "rows").unwrap();
    store.link(&shard, digest).unwrap();
    assert_eq!((store.get(&digest).unwrap(), store.bytes_used().unwrap()), (b"rows".to_vec(), 0));
    assert!(store.remove(&digest).unwrap() && shard.exists());

    store.link(&shard, digest).unwrap();
    fs::rename(&shard, &secret).unwrap();
    std::os::unix::fs::symlink(&secret, &shard).unwrap();
    assert!(matches!(store.reader(&digest, 0), Err(BlobError::Missing { .. })));
}
