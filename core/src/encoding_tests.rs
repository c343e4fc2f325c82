//! Released bytes decode to the same values, and fields can be added.

use super::*;
use crate::value::Value;
use proptest::prelude::*;
use std::fmt::Debug;

/// Every variant of format 2 as release 0.2 wrote it: type, hexadecimal bytes, and its `Debug` output.
const SAMPLES: &str = include_str!("stored/format2_samples.txt");

fn check_sample<T: Versioned + Debug>(bytes: &[u8], released: &str) {
    let value: T = decode(bytes).unwrap_or_else(|error| panic!("{released}: {error}"));
    let today = format!("{value:?}");
    let mut words = today.split([' ', ',']);
    let has_all = released.split([' ', ',']).all(|word| words.any(|actual| actual == word));
    assert!(has_all, "{released}\nwas read as\n{today}");
    assert_eq!(format!("{:?}", decode::<T>(&encode(&value)).unwrap()), today);
}

#[test]
fn every_variant_of_format_2_is_read_as_released() {
    assert_eq!(SAMPLES.lines().count(), 145);
    for line in SAMPLES.lines() {
        let [kind, hex, released] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!() };
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        match kind {
            "entry" => check_sample::<JournalEntry>(&bytes, released),
            "event" => check_sample::<Event>(&bytes, released),
            _ => check_sample::<ClusterRecord>(&bytes, released),
        }
    }
}

#[test]
fn fields_of_a_later_release_are_skipped_in_structs_and_variants() {
    let later = |record: &[u8]| {
        let parts: [&[u8]; 3] = [&[3, 0, 0x83, 5], record, b"\x63new"];
        JournalEntry::decode(&parts.concat()).map(|entry| entry.record)
    };
    assert_eq!(later(&minicbor::to_vec((11, ["new"])).unwrap()), Ok(Record::StudyResumed));
    let rolled_back = crate::testing::rolled_back(1, 2, 3);
    assert_eq!(
        later(&minicbor::to_vec((8, (1, 2, 3, None::<bool>, None::<u32>, "new"))).unwrap()),
        Ok(rolled_back)
    );
}

#[test]
fn only_an_upgrade_needs_the_newest_format() {
    for (record, format) in [(Record::StudyResumed, 11), (Record::StudyUpgraded, 12)] {
        let entry = JournalEntry { at: crate::ids::Timestamp(1), record };
        assert_eq!(entry.encode()[0], format);
        assert_eq!(ClusterRecord::Study { study: StudyId(0), entry }.encode()[0], format);
    }
}

#[test]
fn a_newer_format_is_reported_as_newer_behind_every_prefix() {
    let newer = Some(DecodeError::Newer { found: 13 });
    assert_eq!(decode::<JournalEntry>(&[13, 0, 1]).err(), newer);
    assert_eq!(decode::<Message>(&[14, 1]).err(), newer);
    assert_eq!(decode::<Event>(&[0xd9, 0xd9, 0xf7, 13, 0, 1]).err(), newer);
}

#[test]
fn format_1_is_never_decoded_with_todays_types() {
    assert!(JournalEntry::decode(&[2, 0, 5, 11]).is_ok());
    assert!(JournalEntry::decode(&[1, 0, 5, 11]).is_err());
}

#[test]
fn nested_lists_cannot_overflow_the_stack() {
    let config = Config::from([("x".to_owned(), Value::List(Vec::new()))]);
    let (bytes, list) = (encode(&config), [0x82, 4, 0x81, 0x81]);
    let (key, innermost) = bytes.split_at(bytes.len() - list.len());
    let nested = |depth| decode::<Config>(&[key, &list.repeat(depth), innermost].concat());
    assert!(nested(7).is_ok() && nested(8).is_err() && nested(1 << 20).is_err());

    // An enqueued configuration in format 2.
    let entry = |depth| [&[2, 0, 5, 3, 1, 1, b'x'][..], &[4, 1].repeat(depth), &[4, 0]].concat();
    let nested = |depth| JournalEntry::decode(&entry(depth));
    assert!(nested(7).is_ok() && nested(8).is_err() && nested(1 << 20).is_err());
}

proptest! {
    #[test]
    fn arbitrary_bytes_of_format_2_never_panic(body in prop::collection::vec(0u8..18, 0..200)) {
        let _ = ClusterRecord::decode(&[&[2, 0], &body[..]].concat());
    }
}
