//! A file of `objective.file`: reading ends without a panic, and every row has the metric. The first
//! byte chooses the format. TensorBoard's events get valid frames, so that their content is reached.
#![no_main]

const NAMES: [&str; 5] = ["a.csv", "a.tsv", "a.json", "a.jsonl", "events.out.tfevents"];

fn with_checksum(bytes: &[u8]) -> Vec<u8> {
    let checksum = crc32c::crc32c(bytes).rotate_right(15).wrapping_add(0xa282_ead8);
    [bytes, &checksum.to_le_bytes()].concat()
}

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| {
    let Some((format, content)) = bytes.split_first() else { return };
    let frame = |event: &[u8]| {
        [with_checksum(&(event.len() as u64).to_le_bytes()), with_checksum(event)].concat()
    };
    let content = match usize::from(*format) {
        format if format < NAMES.len() => content.to_vec(),
        _ => content.split(|byte| *byte == 0xff).flat_map(frame).collect(),
    };
    let name = NAMES[usize::from(*format).min(NAMES.len() - 1)];
    for row in wallaby_programs::read_metrics_file(name, &content, "loss").unwrap_or_default() {
        assert!(row.contains_key("loss"), "{row:?}");
    }
});
