use super::lease::Owner;
use super::*;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::Digest;

struct Site(tempfile::TempDir);

impl Site {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn claim(&self, id: &str, term: u64) -> Result<Mirror, MirrorError> {
        let owner = Owner { id: id.to_owned(), term, ..Owner::default() };
        Mirror::claim(&Location::Folder(self.path("mirror")), owner, &|mark| mark == "ours")
    }

    fn store(&self, name: &str) -> Arc<BlobStore> {
        Arc::new(BlobStore::open(&self.path(name)).unwrap())
    }

    fn objects(&self) -> Vec<PathBuf> {
        fs::read_dir(self.path("mirror/objects")).unwrap().map(|it| it.unwrap().path()).collect()
    }

    fn megabytes(&self) -> u64 {
        self.objects().iter().map(|it| it.metadata().unwrap().len()).sum::<u64>() >> 20
    }

    fn location(&self) -> Location {
        Location::Folder(self.path("mirror"))
    }

    /// Restores the last commit. Returns its records, and what is missing or corrupt.
    fn restore(&self) -> Result<(Vec<Vec<u8>>, Vec<String>), MirrorError> {
        let snapshot = Reader::new(self.location()).snapshot(|_| false)?;
        let mut lost = snapshot.restore_blobs(&self.store("new"))?;
        lost.extend(snapshot.restore_files(&self.path("files"), |_, _| true)?);
        Ok((snapshot.records()?, lost))
    }

    fn log(&self) -> String {
        assert_eq!(self.restore().unwrap().1, [""; 0]);
        fs::read_to_string(self.path("files/log")).unwrap()
    }

    /// Two checkpoints of 20 MB that differ in their last byte.
    fn checkpoints(&self) -> (Arc<BlobStore>, [Digest; 2]) {
        let (store, mut bytes) = (self.store("old"), vec![0; 20 << 20]);
        blake3::Hasher::new().finalize_xof().fill(&mut bytes);
        let digests = [1, 2].map(|last| {
            bytes.push(last);
            store.put_checkpoint_bytes(&bytes, false).unwrap()
        });
        (store, digests)
    }
}

fn commit_log(mirror: &mut Mirror, text: &str) -> Result<(), MirrorError> {
    mirror.add_file("log", text.as_bytes())?;
    mirror.commit("ours")?;
    mirror.delete_garbage(&|| false).map(drop)
}

#[test]
fn checkpoints_share_their_chunks_and_what_is_dropped_is_deleted() {
    let site = Site::new();
    let (mut mirror, store) = (site.claim("a", 1).unwrap(), site.store("old"));
    let mut bytes = vec![0; 20 << 20];
    blake3::Hasher::new().finalize_xof().fill(&mut bytes);
    let digests = [1, 2].map(|last| {
        bytes.push(last);
        let digest = store.put_checkpoint_bytes(&bytes, false).unwrap();
        let pinned = PinnedBlob::open(&store, digest).unwrap();
        store.remove(&digest).unwrap();
        mirror.add_blob(pinned, &|| false).unwrap();
        mirror.add_records(bytes.chunks(100_000).take(4), false);
        commit_log(&mut mirror, "text").unwrap();
        digest
    });
    assert!(site.megabytes() < 29);
    mirror.add_records([&b"not committed"[..]].into_iter(), false);
    mirror.release();

    let mut next = site.claim("b", 1).unwrap();
    assert!(site.restore().unwrap().0.concat() == bytes[..400_000].repeat(2));
    assert_eq!(site.log(), "text");
    assert!(site.store("new").get(&digests[1]).unwrap() == bytes);
    next.retain(|_| false, |_| true);
    next.commit("ours").unwrap();
    next.delete_garbage(&|| true).unwrap();
    assert!(site.megabytes() >= 20);
    next.delete_garbage(&|| false).unwrap();
    assert_eq!(site.megabytes(), 0);
}

#[test]
fn garbage_that_is_needed_again_stays() {
    let site = Site::new();
    let mut mirror = site.claim("a", 1).unwrap();
    for text in ["first", "second"] {
        mirror.add_file("log", text.as_bytes()).unwrap();
        mirror.commit("ours").unwrap();
    }
    commit_log(&mut mirror, "first").unwrap();
    assert_eq!(site.log(), "first");
}

#[test]
fn a_replaced_history_never_writes_again() {
    let site = Site::new();
    let mut old = site.claim("ours", 1).unwrap();
    commit_log(&mut old, "first").unwrap();
    lease::give_up(&site.location(), "ours", Some(1)).unwrap();
    assert!(matches!(commit_log(&mut old, "stale"), Err(MirrorError::TakenOver)));
    assert!(matches!(site.claim("ours", 9), Err(MirrorError::TakenOver)));
    assert_eq!(site.log(), "first");
}

#[test]
fn nodes_of_one_secret_see_each_other() {
    let site = Site::new();
    let of =
        |secret: &str| meeting::Meeting::new(Location::Folder(site.path("mirror")), secret.into());
    of("ours").announce("[::1]:7701").unwrap();
    of("theirs").announce("host:1").unwrap();
    assert_eq!(of("ours").waiting().unwrap(), ["[::1]:7701"]);
    of("ours").close().unwrap();
    assert_eq!([of("ours"), of("theirs")].map(|it| it.waiting().unwrap().len()), [0, 1]);
}

#[test]
fn a_former_writer_neither_commits_nor_deletes() {
    let site = Site::new();
    let mut old = site.claim("a", 1).unwrap();
    commit_log(&mut old, "first").unwrap();
    let mut new = site.claim("a", 2).unwrap();
    assert!(matches!(commit_log(&mut old, "stale"), Err(MirrorError::TakenOver)));
    assert!(matches!(site.claim("a", 1), Err(MirrorError::TakenOver)));
    new.commit("ours").unwrap();
    assert_eq!(site.log(), "first");
    commit_log(&mut new, "second").unwrap();
    assert_eq!(site.log(), "second");
}

#[test]
fn a_second_writer_and_another_history_fail_without_disturbing_the_first() {
    let site = Site::new();
    let mut first = site.claim("a", 1).unwrap();
    assert!(matches!(site.claim("b", 9), Err(MirrorError::InUse(owner)) if owner.id == "a"));
    first.commit("theirs").unwrap();
    assert!(matches!(site.claim("a", 2), Err(MirrorError::OtherHistory)));
    commit_log(&mut first, "more").unwrap();
}

#[test]
fn a_commit_is_repeated_after_an_outage_and_an_emptied_store_is_noticed() {
    let site = Site::new();
    let mut mirror = site.claim("a", 1).unwrap();
    fs::write(site.path("mirror/objects"), "").unwrap();
    assert!(matches!(commit_log(&mut mirror, "text"), Err(MirrorError::Io(_))));
    fs::remove_file(site.path("mirror/objects")).unwrap();
    mirror.commit("ours").unwrap();
    assert_eq!(site.log(), "text");
    fs::remove_dir_all(site.path("mirror")).unwrap();
    assert!(matches!(commit_log(&mut mirror, "more"), Err(MirrorError::Io(_))));
    fs::create_dir(site.path("mirror")).unwrap();
    assert!(matches!(commit_log(&mut mirror, "more"), Err(MirrorError::Corrupt(_))));
}

#[test]
fn no_corrupt_or_missing_object_goes_unnoticed() {
    for case in 0..8 {
        let site = Site::new();
        let mut mirror = site.claim("a", 1).unwrap();
        commit_log(&mut mirror, "text").unwrap();
        let mut objects = site.objects();
        objects.sort();
        let path = &objects[case / 2];
        if case % 2 == 0 { fs::remove_file(path) } else { fs::write(path, "other") }.unwrap();
        assert!(!mirror.is_whole().unwrap());
        assert!(site.restore().map_or(true, |(_, lost)| lost == ["log"]), "{path:?}");
    }
}

#[test]
fn only_buckets_and_folders_are_locations() {
    let parse =
        |text| Location::parse(text, Path::new("/base")).map(|it| it.join("run").to_string());
    assert_eq!(parse("s3://bucket").unwrap(), "s3://bucket/run");
    assert_eq!(parse("s3://bucket/a//b/").unwrap(), "s3://bucket/a/b/run");
    assert_eq!(parse("copy").unwrap(), "/base/copy/run");
    assert!(
        ["", "gs://bucket", "s3://", "s3:/bucket", "~/copy"]
            .into_iter()
            .all(|it| parse(it).is_none())
    );
}

#[test]
fn another_node_uploads_only_the_pieces_that_no_other_node_does() {
    let site = Site::new();
    let (mut mirror, (store, digests)) = (site.claim("a", 1).unwrap(), site.checkpoints());
    let pin = |at: usize| PinnedBlob::open(&store, digests[at]).unwrap();
    let layouts = [0, 1].map(|at| pin(at).layout().unwrap());
    let orders = [0, 1].map(|at| mirror.delegate(&layouts[at]));
    assert_eq!(orders[1].pieces.len(), 1);
    let upload = |at: usize| pin(at).upload(&site.location(), &orders[at], &|| false).unwrap();
    assert_eq!(upload(1), layouts[1]);
    assert!(!mirror.add_delegated(digests[1], &layouts[1], &orders[1]), "it needs the first order");
    upload(0);
    assert!([0, 1].into_iter().all(|at| mirror.add_delegated(
        digests[at],
        &layouts[at],
        &orders[at]
    )));
    commit_log(&mut mirror, "text").unwrap();
    assert!(mirror.is_whole().unwrap() && site.megabytes() < 29);
    let (reader, new) = (Reader::new(site.location()), site.store("new"));
    assert!(reader.download(digests[1], &new).unwrap());
    assert!(new.get(&digests[1]).unwrap() == store.get(&digests[1]).unwrap());
    assert!(!new.contains(&digests[0]));
}

#[test]
fn an_upload_goes_to_no_other_place_and_an_abandoned_one_is_deleted() {
    let site = Site::new();
    let (mut mirror, (store, [digest, _])) = (site.claim("a", 1).unwrap(), site.checkpoints());
    let pin = || PinnedBlob::open(&store, digest).unwrap();
    let order = mirror.delegate(&pin().layout().unwrap());
    fs::create_dir(site.path("local")).unwrap();
    let error = pin().upload(&Location::Folder(site.path("local")), &order, &|| false).unwrap_err();
    assert!(error.to_string().contains("is not where the leader writes"));
    pin().upload(&site.location(), &order, &|| false).unwrap();
    commit_log(&mut mirror, "text").unwrap();
    assert_eq!(site.megabytes(), 0);
}

#[test]
fn a_reader_follows_the_writer_and_tells_a_corrupt_blob_from_a_dropped_one() {
    let site = Site::new();
    let (mut mirror, store) = (site.claim("a", 1).unwrap(), site.store("old"));
    let (reader, new) = (Reader::new(site.location()), site.store("new"));
    let [first, second] = ["first", "second"].map(|text| {
        let digest = store.put(text.as_bytes(), false).unwrap();
        assert!(!reader.has(digest).unwrap());
        mirror.add_blob(PinnedBlob::open(&store, digest).unwrap(), &|| false).unwrap();
        commit_log(&mut mirror, text).unwrap();
        assert!(reader.has(digest).unwrap());
        digest
    });
    mirror.retain(|it| it != first, |_| true);
    commit_log(&mut mirror, "text").unwrap();
    assert!(reader.download(first, &new).unwrap_err().to_string().contains("does not list it"));
    let object = site.path(&format!("mirror/objects/{second}-1"));
    fs::write(&object, "SECOND").unwrap();
    assert!(!reader.download(second, &new).unwrap());
    assert!(!mirror.is_whole().unwrap());
}
