//! A program's output: the reader ends without a panic, and every epoch has all of the study's metrics.
//! The first byte chooses the options.
#![no_main]

use wallaby_printed::{MetricReader, Options};

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some((flags, log)) = bytes.split_first() else { return };
    let is_set = |bit: u8| flags & (1 << bit) != 0;
    let names: &[&str] = if is_set(0) { &["val_loss", "acc"] } else { &["loss"] };
    let options = Options {
        metrics: names.iter().map(|name| name.to_string()).collect(),
        patterns: Vec::from_iter(is_set(1).then(|| r"loss\W+(\S+)".to_owned())),
        epochs: if is_set(2) { 1 } else { 3 },
        single_epoch: is_set(2),
        resumes: is_set(3),
        ..Options::default()
    };
    let mut reader = MetricReader::new(options).expect("the pattern is valid");
    String::from_utf8_lossy(log).split(['\n', '\r']).for_each(|line| reader.add_line(line));
    reader.finish();
    reader.hint(names[0]);
    for epoch in &reader.findings().epochs.ready {
        assert!(names.iter().all(|name| epoch.contains_key(*name)), "{epoch:?}");
    }
});
