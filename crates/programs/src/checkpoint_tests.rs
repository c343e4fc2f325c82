use super::*;
use proptest::prelude::*;
use safetensors::tensor::TensorView;
use std::fs::{self, File};
use std::time::SystemTime;

fn in_memory(files: &BTreeMap<String, Vec<u8>>) -> Files {
    files.iter().map(|(path, bytes)| (path.clone(), Content::Memory(bytes[..].into()))).collect()
}

fn load(state: &[u8], moment: Moment) -> BTreeMap<String, Vec<u8>> {
    Archive::open(state, moment).unwrap().load().unwrap()
}

fn files() -> impl Strategy<Value = BTreeMap<String, Vec<u8>>> {
    prop::collection::btree_map("[-aé\"]{1,2}(/b)?", prop::collection::vec(any::<u8>(), 0..4), 0..6)
}

proptest! {
    /// Stored studies hold the hashes of what the library wrote.
    #[test]
    fn the_stream_has_the_bytes_of_safetensors(last in files(), earlier in files()) {
        let (files, overwritten) = (in_memory(&last), in_memory(&earlier));
        let mut checkpoint = Checkpoint { files, overwritten, ..Checkpoint::default() };
        checkpoint.header.reports = 3;
        let mut all = last.clone();
        all.extend(earlier.iter().map(|(path, bytes)| (format!("/{path}"), bytes.clone())));
        let view = |bytes| TensorView::new(Dtype::U8, vec![<[u8]>::len(bytes)], bytes).unwrap();
        let views = all.iter().map(|(name, bytes)| (name, view(&bytes[..])));
        let header = r#"{"reports":3,"has_ended":false,"metrics":{}}"#.to_owned();
        let state = safetensors::serialize(views, Some([(KEY.to_owned(), header)].into())).unwrap();
        prop_assert_eq!(&checkpoint.encode().unwrap(), &state);
        prop_assert_eq!(checkpoint.stream().unwrap().parts(), [(state.len() as u64, None)]);
        prop_assert_eq!(&load(&state, Moment::End), &last);
        let at_report: BTreeMap<_, _> = last.into_iter().chain(earlier).collect();
        prop_assert_eq!(load(&state, Moment::Report), at_report);
    }
}

#[test]
fn a_cut_checkpoint_and_a_path_outside_the_folder_are_errors() {
    let state = |path: &str| {
        let files = in_memory(&[(path.to_owned(), vec![7; 9])].into());
        Checkpoint { files, ..Checkpoint::default() }.encode().unwrap()
    };
    let whole = state("a");
    for length in 0..whole.len() {
        let archive = Archive::open(&whole[..length], Moment::End);
        assert!(!archive.is_ok_and(|archive| archive.load().is_ok()), "{length}");
    }
    for path in ["../a", "//a"] {
        assert!(matches!(Checkpoint::header(&*state(path)), Err(Error::BadCheckpoint(_))));
    }
}

#[test]
fn a_large_file_that_changes_is_noticed_unless_it_was_detached() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("weights");
    let mut spool = Spool::new(folder.path().to_owned());
    for (is_detached, new_bytes) in [(false, 9 << 20), (false, 5), (true, 9 << 20), (true, 5)] {
        fs::write(&path, vec![1; 9 << 20]).unwrap();
        let file = File::open(&path).unwrap();
        file.set_modified(SystemTime::UNIX_EPOCH).unwrap();
        let root = File::open(folder.path()).unwrap().into();
        let mut files =
            Files::from([("weights".to_owned(), spool.add(&file, &root, "weights").unwrap())]);
        if is_detached {
            assert_eq!(spool.detach(&mut files, |_| false).unwrap(), None);
        }
        fs::write(&path, vec![2; new_bytes]).unwrap();
        let mut stream = Checkpoint { files, ..Checkpoint::default() }.stream().unwrap();
        let mut state = Vec::new();
        assert_eq!(stream.read_to_end(&mut state).is_ok(), is_detached);
        assert_eq!(stream.changed.is_none(), is_detached);
        assert!(!is_detached || load(&state, Moment::End)["weights"] == vec![1; 9 << 20]);
    }
}
