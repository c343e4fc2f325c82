//! Data files of any format: planning deterministically gives a plan or an error, and every plan
//! can be executed.
#![no_main]

use std::path::PathBuf;
use std::sync::Arc;
use wallaby_data::{ColumnRef, DataSpec, Format, Source};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some((choice, content)) = bytes.split_first() else { return };
    let folder = PathBuf::from("/dev/shm").join(format!("wallaby-fuzz-{}", std::process::id()));
    std::fs::create_dir_all(&folder).expect("a folder in memory");
    let path = folder.join("data");
    std::fs::write(&path, content).expect("it can be written");
    let formats = [None, Some(Format::Csv), Some(Format::Parquet), Some(Format::JsonLines)];
    let format = formats[usize::from(choice % 4)];
    let path = path.display().to_string();
    let mut spec = DataSpec::of(Source { path, format, ..Source::default() });
    spec.target = Some(ColumnRef::Number(-1));
    let plan = || spec.plan(Arc::new(|_| ()));
    match (plan(), plan()) {
        (Ok(plan), Ok(again)) => {
            assert_eq!(plan.transform, again.transform);
            plan.write_partitions(&folder).expect("what was understood can be cut");
        }
        (Err(one), Err(other)) => assert_eq!(one.to_string(), other.to_string()),
        _ => panic!("the second look found something else"),
    }
});
