//! Core stays pure: its dependencies include no runtime, storage, clock or OS randomness, and its
//! sources use none.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

/// Crates that do I/O, or use a clock or the operating system's randomness.
const IMPURE_CRATES: [&str; 13] = [
    "burn",
    "chrono",
    "fastrand",
    "getrandom",
    "mio",
    "openraft",
    "ractor",
    "rand",
    "rayon",
    "redb",
    "socket2",
    "time",
    "tokio",
];

/// What would make a decision depend on the machine or on the order of a hash table.
const IMPURE_PATTERNS: [&str; 14] = [
    "std::time::Instant",
    "SystemTime",
    "std::fs",
    "std::net",
    "std::thread",
    "std::env",
    "std::process",
    "std::io",
    "HashMap",
    "HashSet",
    "RandomState",
    "thread_local!",
    "static mut",
    "async fn",
];

/// The names of all crates that a build of core links.
fn linked_crates() -> BTreeSet<String> {
    let output = Command::new(env!("CARGO"))
        .args(["tree", "-p", "wallaby-core", "-e", "normal", "--prefix", "none", "--offline"])
        .current_dir(env!("CARGO_MANIFEST_DIR"))
        .output()
        .expect("cargo can be run");
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "cargo tree failed: {errors}");
    let text = String::from_utf8(output.stdout).expect("cargo prints UTF-8");
    text.lines().filter_map(|line| line.split_whitespace().next()).map(str::to_owned).collect()
}

/// All source files under `directory`.
fn sources(directory: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(directory).expect("the sources are there");
    let paths = entries.map(|entry| entry.expect("a directory can be listed").path());
    let below = |path: PathBuf| if path.is_dir() { sources(&path) } else { vec![path] };
    paths.flat_map(below).collect()
}

#[test]
fn core_links_no_impure_crate() {
    let linked = linked_crates();
    assert!(linked.contains("wallaby-core") && linked.contains("blake3"), "{linked:?}");
    let impure: Vec<&str> =
        IMPURE_CRATES.into_iter().filter(|name| linked.contains(*name)).collect();
    assert!(impure.is_empty(), "core links {impure:?}");
    let ours: Vec<&String> = linked.iter().filter(|name| name.starts_with("wallaby")).collect();
    assert_eq!(ours, ["wallaby-core"], "core depends on no other crate");
}

#[test]
fn core_uses_no_clock_file_thread_or_hash_table() {
    let sources = sources(&Path::new(env!("CARGO_MANIFEST_DIR")).join("src"));
    assert!(sources.len() > 40, "only {} sources were found", sources.len());
    for path in sources {
        let text = std::fs::read_to_string(&path).expect("a source is text");
        for pattern in IMPURE_PATTERNS {
            assert!(!text.contains(pattern), "{} names {pattern}", path.display());
        }
    }
}
