//! The fuzz target for a mirror's index.

use crate::index::{self, Entry, Name, OBJECTS, Piece};
use crate::lease::State;
use crate::{Location, Snapshot};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use wallaby_blobs::BlobStore;
use wallaby_core::ids::Digest;

/// One record, which also serves as a blob and a file.
const CONTENT: &[u8] = b"\x04\0\0\0text";

fn piece_of(bytes: &[u8]) -> Piece {
    Piece(Digest::of(bytes).to_string(), bytes.len() as u64, 1)
}

/// Valid pages.
pub fn seeds() -> Vec<Vec<u8>> {
    let entry = |is_chunked| Entry { pieces: vec![piece_of(CONTENT)], is_chunked };
    let names =
        || [Name::Records, Name::Blob(piece_of(CONTENT).0), Name::File("logs/0".to_owned())];
    let pages = |is_chunked| index::pages(&names().map(|name| (name, entry(is_chunked))).into());
    [pages(false), pages(true)].concat()
}

/// Restores a mirror whose index is this page. `scratch` is an empty folder.
///
/// # Panics
/// If the restore writes outside its own folders, or stores a blob under a wrong digest.
pub fn restore(page: &[u8], scratch: &Path) {
    let objects = scratch.join("mirror").join(OBJECTS);
    fs::create_dir_all(&objects).expect("the folder is writable");
    for bytes in [page, CONTENT] {
        fs::write(objects.join(piece_of(bytes).key()), bytes).expect("the folder is writable");
    }
    let location = Location::Folder(scratch.join("mirror"));
    let state = State { pages: vec![piece_of(page)], ..State::default() };
    let Ok(mirror) = Snapshot::read(&location, state) else { return };
    let blobs = Arc::new(BlobStore::open(&scratch.join("blobs")).expect("the folder is writable"));
    let _ = (mirror.records(), mirror.blobs(), mirror.restore_blobs(&blobs));
    let _ = mirror.restore_files(&scratch.join("files"), |_, _| true);
    for name in mirror.index.keys() {
        if let Name::Blob(name) = name
            && let Some(digest) = Digest::from_hex(name).filter(|it| blobs.contains(it))
        {
            assert_eq!(blobs.get(&digest).map(|it| Digest::of(&it)).ok(), Some(digest));
        }
    }
    for entry in fs::read_dir(scratch).expect("it exists").flatten() {
        assert!(
            ["mirror", "blobs", "files"].iter().any(|it| entry.file_name() == *it),
            "{entry:?}"
        );
    }
}

#[test]
fn the_seeds_are_restored_and_a_path_that_leaves_the_folder_is_not() {
    let outside =
        |page: &Vec<u8>| String::from_utf8_lossy(page).replace("logs/0", "../0").into_bytes();
    let restores_log = |page: Vec<u8>| {
        let scratch = tempfile::tempdir().unwrap();
        restore(&page, scratch.path());
        scratch.path().join("files/logs/0").exists()
    };
    assert!(seeds().into_iter().any(restores_log));
    assert!(!seeds().iter().map(outside).any(restores_log));
}
