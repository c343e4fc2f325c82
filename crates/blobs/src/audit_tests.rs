use super::*;
use crate::CheckedReader;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver};
use tempfile::TempDir;

/// A store with a listener.
pub(crate) struct Watched {
    pub(crate) store: Arc<BlobStore>,
    pub(crate) losses: Receiver<Digest>,
    _folder: TempDir,
}

impl Watched {
    pub(crate) fn new() -> Self {
        Self::open(TempDir::new().unwrap())
    }

    pub(crate) fn open(folder: TempDir) -> Self {
        let store = Arc::new(BlobStore::open(folder.path()).unwrap());
        Self { losses: losses_of(&store), store, _folder: folder }
    }

    fn reported(&self) -> Vec<Digest> {
        self.losses.try_iter().collect()
    }

    /// The concatenated files of a quarantined copy.
    fn kept(&self, digest: &Digest) -> Vec<u8> {
        let folder = self.store.folder().join("corrupt").join(digest.to_string());
        let mut files: Vec<_> =
            fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()).collect();
        files.sort();
        files.iter().flat_map(|file| fs::read(file).unwrap()).collect()
    }

    fn put_chunked(&self) -> (Digest, Vec<u8>) {
        let mut bytes = vec![0; 17 << 20];
        blake3::Hasher::new().finalize_xof().fill(&mut bytes);
        (self.store.put_checkpoint_bytes(&bytes, false).unwrap(), bytes)
    }
}

pub(crate) fn losses_of(store: &BlobStore) -> Receiver<Digest> {
    let (sender, losses) = mpsc::channel();
    store.on_loss(move |digest| {
        let _ = sender.send(digest);
    });
    losses
}

pub(crate) fn flip_last_bit(path: &Path) {
    use std::os::unix::fs::FileExt;
    let bytes = fs::read(path).unwrap();
    let last = bytes.len() - 1;
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&[bytes[last] ^ 1], last as u64).unwrap();
}

fn serve(store: &Arc<BlobStore>, digest: Digest, from: u64, bytes: u64) {
    if let Ok((reader, _)) = CheckedReader::open(Arc::clone(store), digest, from, bytes) {
        let _ = io::copy(&mut reader.take(bytes), &mut io::sink());
    }
}

#[test]
fn every_kind_of_read_evicts_a_lost_copy_and_reports_it_once() {
    let reads: [fn(&Arc<BlobStore>, Digest); 4] = [
        |store, digest| assert!(store.get(&digest).is_err()),
        |store, digest| assert!(!store.is_intact(&digest).unwrap()),
        |store, digest| _ = store.audit(&digest),
        |store, digest| serve(store, digest, 0, u64::MAX),
    ];
    let faults: [fn(&Path); 4] = [
        flip_last_bit,
        |path| fs::write(path, "weigh").unwrap(),
        |path| fs::write(path, "").unwrap(),
        |path| fs::remove_file(path).unwrap(),
    ];
    let watched = Watched::new();
    let store = &watched.store;
    for (read, fault) in reads.iter().flat_map(|read| faults.map(|fault| (read, fault))) {
        let digest = store.put("weights", false).unwrap();
        assert_eq!(store.get(&digest).unwrap(), b"weights");
        fault(&store.path(&digest));
        read(store, digest);
        assert_eq!(watched.reported(), [digest]);
        assert_eq!((store.list().unwrap(), store.stamp(&digest)), (vec![], None));
        read(store, digest);
        assert_eq!(watched.reported(), []);
    }
}

#[test]
fn intact_removed_and_unknown_blobs_are_not_reported() {
    let watched = Watched::new();
    let store = &watched.store;
    let [intact, removed] = ["", "b"].map(|text| store.put(text, false).unwrap());
    store.remove(&removed).unwrap();
    for digest in [intact, removed, Digest::of(b"unknown")] {
        store.audit(&digest);
        serve(store, digest, 0, u64::MAX);
    }
    assert_eq!((watched.reported(), store.list().unwrap()), (vec![], vec![intact]));
}

#[test]
fn the_corrupt_bytes_are_kept_until_the_disk_is_full() {
    let watched = Watched::new();
    let digest = watched.store.put("weights", false).unwrap();
    flip_last_bit(&watched.store.path(&digest));
    watched.store.audit(&digest);
    assert_eq!(watched.kept(&digest), b"weightr");
    assert!(watched.store.reclaim_space().unwrap());
    assert!(!watched.store.folder().join("corrupt").exists());
}

#[test]
fn a_store_without_a_listener_keeps_its_only_copy() {
    let folder = TempDir::new().unwrap();
    let store = BlobStore::open(folder.path()).unwrap();
    let digest = store.put("weights", false).unwrap();
    flip_last_bit(&store.path(&digest));
    assert!(!store.is_intact(&digest).unwrap() && store.contains(&digest));
}

#[test]
fn a_copy_that_is_repaired_during_its_audit_stays() {
    struct Repair<'a>(&'a BlobStore);
    impl Write for Repair<'_> {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.put("weights", false).unwrap();
            Ok(bytes.len())
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }
    let watched = Watched::new();
    let digest = watched.store.put("weights", false).unwrap();
    flip_last_bit(&watched.store.path(&digest));
    watched.store.audit_into(&digest, &mut Repair(&watched.store));
    assert_eq!(watched.store.get(&digest).unwrap(), b"weights");
    assert_eq!(watched.reported(), []);
}

#[test]
fn serving_a_corrupt_chunk_evicts_its_checkpoint() {
    let watched = Watched::new();
    let store = &watched.store;
    let (digest, mut bytes) = watched.put_chunked();
    let (offset, chunk) = store.recipe(&digest).unwrap().with_offsets().nth(2).unwrap();
    flip_last_bit(&store.chunks.path(&chunk.digest));
    serve(store, digest, 1, offset);
    serve(store, digest, offset + chunk.bytes, u64::MAX);
    assert_eq!(watched.reported(), [], "the other chunks are intact");

    serve(store, digest, offset, chunk.bytes);
    assert_eq!((watched.reported(), store.bytes_used().unwrap()), (vec![digest], 0));
    bytes[(offset + chunk.bytes - 1) as usize] ^= 1;
    assert!(watched.kept(&digest) == bytes);
}

#[test]
fn a_deleted_chunk_or_a_corrupt_recipe_evicts_its_checkpoint() {
    let watched = Watched::new();
    let store = &watched.store;
    let (digest, _) = watched.put_chunked();
    fs::remove_file(store.chunks.path(&store.recipe(&digest).unwrap().0[1].digest)).unwrap();
    serve(store, digest, 0, u64::MAX);
    assert_eq!((watched.reported(), store.contains(&digest)), (vec![digest], false));

    watched.put_chunked();
    fs::write(store.files.path_of_recipe(&digest), "garbage").unwrap();
    assert!(matches!(store.len(&digest), Err(BlobError::Corrupt { .. })));
    assert_eq!((watched.reported(), store.contains(&digest)), (vec![digest], false));
}

#[test]
fn a_changed_linked_file_is_unlinked_and_left_alone() {
    let watched = Watched::new();
    let data = TempDir::new().unwrap();
    let (shard, digest) = (data.path().join("shard"), Digest::of(b"rows"));
    fs::write(&shard, "other rows").unwrap();
    watched.store.link(&shard, digest).unwrap();
    watched.store.audit(&digest);
    assert_eq!((watched.reported(), watched.store.contains(&digest)), (vec![digest], false));
    assert_eq!(fs::read(&shard).unwrap(), b"other rows");
}
