use super::lease::Owner;
use super::*;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use wallaby_blobs::BlobStore;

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

    fn log(&self, mirror: &Mirror) -> String {
        assert_eq!(mirror.restore(&self.store("new"), &self.path("files")).unwrap(), [""; 0]);
        fs::read_to_string(self.path("files/log")).unwrap()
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
    assert!(next.read_records().unwrap().concat() == bytes[..400_000].repeat(2));
    assert_eq!(site.log(&next), "text");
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
    assert_eq!(site.log(&site.claim("a", 2).unwrap()), "first");
}

#[test]
fn a_replaced_history_never_writes_again() {
    let site = Site::new();
    let mut old = site.claim("a", 1).unwrap();
    commit_log(&mut old, "first").unwrap();
    site.claim("a", 1).unwrap().release();
    lease::mark_replaced(&Location::Folder(site.path("mirror")), "a").unwrap();
    assert!(matches!(commit_log(&mut old, "stale"), Err(MirrorError::TakenOver)));
    assert!(matches!(site.claim("a", 9), Err(MirrorError::TakenOver)));
    assert_eq!(site.log(&site.claim("b", 1).unwrap()), "first");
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
    assert_eq!(site.log(&new), "first");
    commit_log(&mut new, "second").unwrap();
    assert_eq!(site.log(&site.claim("a", 3).unwrap()), "second");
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
    assert_eq!(site.log(&mirror), "text");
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
        let mut next = site.claim("a", 2).unwrap();
        let restored =
            next.read_records().and_then(|_| next.restore(&site.store("new"), &site.path("files")));
        assert!(restored.map_or(true, |lost| lost == ["log"]), "{path:?}");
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
