use super::*;
use crate::{DataSpec, Holdout, Source};
use std::fs;
use std::os::unix::fs::symlink;

fn folder_with(names: &[&str]) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    for name in names {
        let path = folder.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, name).unwrap();
    }
    folder
}

#[test]
fn leftovers_of_spark_are_no_shards() {
    let files = ["a.pq", "_day=1/b.pq", "_temporary/0/c.pq", "_delta_log/0.json", "d.pq._COPYING_"];
    let folder = folder_with(&files);
    let listing = list(folder.path().to_str().unwrap(), None).unwrap();
    assert_eq!(listing.shards.into_keys().collect::<Vec<_>>(), ["_day=1/b.pq", "a.pq"]);
}

#[test]
fn patterns_match_files_and_name_what_is_missing() {
    let folder = folder_with(&["d/a-00.tar", "d/a-02.tar", "d/x/a-03.tar", "d/_SUCCESS", "d/.crc"]);
    let at = |pattern| format!("{}/{pattern}", folder.path().display());
    let names = |pattern| list(&at(pattern), None).unwrap().shards.into_keys().collect::<Vec<_>>();
    assert_eq!(names("d/*.tar"), ["a-00.tar", "a-02.tar"]);
    for all in ["d", "d/**", "d/**/*.tar"] {
        assert_eq!(names(all), ["a-00.tar", "a-02.tar", "x/a-03.tar"]);
    }
    assert_eq!(names("*/x/a-03.tar"), ["d/x/a-03.tar"]);
    assert_eq!(names("d/a-00.tar"), ["a-00.tar"]);
    assert!(names("e/*.tar").is_empty());
    assert!(list(&at("d/*"), None).unwrap_err().contains("is not a file"));
    let range = at("d/a-{00..02}.tar");
    assert_eq!(unmatched(&range, &list(&range, None).unwrap().matched), [at("d/a-01.tar")]);
    assert!(list(&at("{0..999}{0..999}"), None).unwrap_err().contains("more than 65536"));
}

#[test]
fn nothing_outside_the_roots_is_listed() {
    let folder = folder_with(&["root/a.tar", "root2/b.tar", "secret"]);
    let at = |pattern| format!("{}/{pattern}", folder.path().display());
    let roots = [at("root"), "s3://bucket/open".to_owned()];
    for pattern in [at("root/*.tar"), at("root"), "s3://bucket/open/*".to_owned()] {
        assert!(is_allowed(&pattern, &roots), "{pattern}");
    }
    for pattern in [at("root2/*"), at("root/../secret"), "s3://bucket/opened/*".to_owned()] {
        assert!(!is_allowed(&pattern, &roots), "{pattern}");
    }
    assert!(list(&at("root/{..,x}/secret"), Some(&roots)).is_err());
    assert_eq!(
        list(&at("r*/*"), Some(&roots)).unwrap().shards.into_keys().collect::<Vec<_>>(),
        ["root/a.tar"]
    );
    symlink(at("secret"), at("root/b.tar")).unwrap();
    assert!(list(&at("root/*.tar"), Some(&roots)).unwrap_err().contains("leads out of"));
}

#[test]
fn a_change_that_keeps_size_and_modification_time_changes_the_hash() {
    let folder = folder_with(&["a"]);
    let path = folder.path().join("a");
    let modified = path.metadata().unwrap().modified().unwrap();
    assert_eq!(hash(&path, false).unwrap(), *blake3::hash(b"a").as_bytes());
    fs::write(&path, "b").unwrap();
    fs::File::open(&path).unwrap().set_modified(modified).unwrap();
    assert_eq!(hash(&path, false).unwrap(), *blake3::hash(b"b").as_bytes());
}

#[test]
fn every_shard_is_assigned_once() {
    let spec = DataSpec {
        test: Holdout::Share(0.1),
        partitions: Some(3),
        ..DataSpec::of(Source::default())
    };
    let arranged = Arranged::new(&spec, (0..10).collect(), vec![], vec![]).unwrap();
    let mut all: Vec<u32> = arranged.all().copied().collect();
    all.sort_unstable();
    assert_eq!(all, (0..10).collect::<Vec<_>>());
    assert_eq!(arranged.partitions.iter().map(Vec::len).collect::<Vec<_>>(), [3, 2, 2]);
    assert_eq!((arranged.validation.len(), arranged.test.len()), (2, 1));
    assert!(Arranged::new(&spec, vec![0, 1], vec![], vec![]).is_err());
    assert!(natural_order("part-2", "part-10").is_lt());
}
