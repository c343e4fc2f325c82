//! Released bytes decode to the same values, and fields can be added.

use super::*;
use crate::record::Record;
use crate::testing::creation;
use crate::value::Value;
use proptest::prelude::*;
use std::fmt::Debug;

/// Every variant of format 2 as release 0.2 wrote it: type, hexadecimal bytes, and its `Debug` output.
const SAMPLES: &str = include_str!("encoding/format2_samples.txt");

/// The structs that were renamed since the samples were written.
const RENAMED: [(&str, &str); 6] = [
    ("EventLogEntry {", "Entry {"),
    ("JournalEntry {", "Entry {"),
    ("NodeReport {", "Report {"),
    ("Timestamp(", "Moment("),
    ("UnitAttempt {", "Try {"),
    ("UnitOutput {", "Output {"),
];

fn check_sample<T: Versioned + Debug>(bytes: &[u8], released: &str) {
    let value: T = decode(bytes).unwrap_or_else(|error| panic!("{released}: {error}"));
    let today = format!("{value:?}");
    let with_old_names =
        RENAMED.iter().fold(today.clone(), |text, (new, old)| text.replace(new, old));
    let mut words = with_old_names.split([' ', ',']);
    let has_all = released.split([' ', ',']).all(|word| words.any(|actual| actual == word));
    assert!(has_all, "{released}\nwas read as\n{today}");
    assert_eq!(encode(&value, Format::V2), bytes, "{released}");
    assert_eq!(format!("{:?}", decode::<T>(&encode(&value, Format::V3)).unwrap()), today);
}

#[test]
fn every_variant_of_format_2_is_read_and_written_as_released() {
    assert_eq!(SAMPLES.lines().count(), 258);
    for line in SAMPLES.lines() {
        let [kind, hex, released] = line.splitn(3, ' ').collect::<Vec<_>>()[..] else { panic!() };
        let byte = |at| u8::from_str_radix(&hex[at..at + 2], 16).unwrap();
        let bytes: Vec<u8> = (0..hex.len()).step_by(2).map(byte).collect();
        match kind {
            "creation" => check_sample::<Creation>(&bytes, released),
            "entry" => check_sample::<JournalEntry>(&bytes, released),
            "record" => check_sample::<ClusterRecord>(&bytes, released),
            "event" => check_sample::<Event>(&bytes, released),
            _ => check_sample::<Message>(&bytes, released),
        }
    }
}

#[test]
fn an_added_field_is_kept_in_format_3_and_dropped_for_format_2() {
    let without = creation(1, 1, 1);
    let with = Creation { stated: Some(["search.lag".to_owned()].into()), ..without.clone() };
    assert_eq!(decode(&encode(&with, Format::V2)), Ok(without));
    assert_eq!(decode(&encode(&with, Format::V3)), Ok(with));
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
fn only_a_rollback_to_an_old_replica_needs_format_4_or_mid_epoch_format_5() {
    for (format, visited) in [(4, 0), (5, 3)] {
        let stored = [format, 0, 0x82, 5, 0x82, 8, 0x84, 1, 2, visited, 0xf5];
        let mut entry = JournalEntry::decode(&stored).unwrap();
        assert_eq!(entry.encode(), stored);
        let Record::TrialRolledBack { to_old_replica, .. } = &mut entry.record else { panic!() };
        assert_eq!(to_old_replica.take(), Some(true));
        assert_eq!(entry.encode(), [3, 0, 0x82, 5, 0x82, 8, 0x83, 1, 2, visited]);
    }
}

#[test]
fn only_auto_and_scaled_hyperband_need_format_6() {
    use crate::spec::PolicyKind;
    for (policy, format) in [
        (PolicyKind::Auto { min_epochs: 1, cohort: 16 }, Format::V6),
        (PolicyKind::hyperband(1, 3, 9, 16), Format::V6),
        (PolicyKind::hyperband(1, 3, 9, 17), Format::V3),
    ] {
        let mut creation = crate::testing::creation(17, 9, 1);
        creation.spec.search.policy = policy;
        let record = Record::StudyCreated(Box::new(creation));
        let entry = JournalEntry { at: crate::ids::Timestamp(1), record };
        let bytes = entry.encode();
        assert_eq!(split::<JournalEntry>(&bytes).unwrap().0, format);
        assert_eq!(JournalEntry::decode(&bytes), Ok(entry));
    }
}

#[test]
fn a_newer_format_is_reported_as_newer_behind_every_prefix() {
    let newer = Some(DecodeError::Newer { found: 12 });
    assert_eq!(decode::<JournalEntry>(&[12, 0, 1]).err(), newer);
    assert_eq!(decode::<Message>(&[13, 1]).err(), newer);
    assert_eq!(decode::<Event>(&[0xd9, 0xd9, 0xf7, 12, 0, 1]).err(), newer);
}

#[test]
fn format_1_is_never_decoded_with_todays_types() {
    assert!(JournalEntry::decode(&[2, 0, 5, 11]).is_ok());
    assert!(JournalEntry::decode(&[1, 0, 5, 11]).is_err());
}

#[test]
fn nested_lists_cannot_overflow_the_stack() {
    let config = Config::from([("x".to_owned(), Value::List(Vec::new()))]);
    for (format, list) in [(Format::V2, &[4, 1][..]), (Format::V3, &[0x82, 4, 0x81, 0x81])] {
        let bytes = encode(&config, format);
        let (key, innermost) = bytes.split_at(bytes.len() - list.len());
        let nested = |depth| decode::<Config>(&[key, &list.repeat(depth), innermost].concat());
        assert!(nested(7).is_ok() && nested(8).is_err() && nested(1 << 20).is_err());
    }
}

proptest! {
    #[test]
    fn arbitrary_bytes_of_format_2_never_panic(body in prop::collection::vec(0u8..18, 0..200)) {
        let _ = ClusterRecord::decode(&[&[2, 0], &body[..]].concat());
        let _ = Message::decode(&[&[3], &body[..]].concat());
    }
}
