//! Torn, extended, truncated or modified journals are repaired with a warning, or rejected with an
//! error. They never give a different result.

use crate::run_record::flip_byte;
use crate::sandbox::Sandbox;
use std::fs::{self, OpenOptions};
use wallaby::wallaby_core::ids::{NodeId, Seq};
use wallaby::wallaby_core::record::FORMAT;
use wallaby::wallaby_core::seed::Seed;
use wallaby_journal::Journal;

/// How many positions in a journal are corrupted, one at a time.
const PLACES: u64 = 40;

/// Starts a run and kills it after `units` commits.
fn killed(sandbox: &Sandbox, run: &str, units: usize) {
    let mut process = sandbox.study(run, &["--json"]).faults("delay:5").start();
    for _ in 0..units {
        process.await_event("unit_committed");
    }
    process.kill();
}

#[test]
fn a_torn_or_lengthened_tail_is_mended_and_said_so() {
    let sandbox = Sandbox::new();
    let expected = sandbox.undisturbed(&[]);
    for (run, change, words) in [
        ("torn", -100_i64, "100 bytes were missing at its end"),
        ("long", 777, "777 extraneous bytes were truncated from its end"),
    ] {
        // Kill early, while the end of the file holds no record; losing one could not be repaired.
        killed(&sandbox, run, 2);
        let journal = sandbox.path(run).join("journal.redb");
        let length = fs::metadata(&journal).unwrap().len();
        let file = OpenOptions::new().write(true).open(&journal).unwrap();
        file.set_len(length.checked_add_signed(change).unwrap()).unwrap();
        let resumed = sandbox.wallaby(&["resume", run]).finish().expect(0);
        let resumed = resumed.complains("the journal was repaired: it was not closed");
        resumed.complains(words);
        assert_eq!(sandbox.hashes(run), expected);
    }
}

#[test]
fn a_changed_byte_anywhere_is_named_or_harmless() {
    let sandbox = Sandbox::new();
    let expected = sandbox.undisturbed(&[]);
    let length = fs::metadata(sandbox.path("undisturbed/journal.redb")).unwrap().len();
    let mut named = 0;
    for place in 0..PLACES {
        // One position in each equal section of the file, from the header to the end.
        let within = Seed::of_study(place).to_u64() % (length / PLACES);
        let at = place * (length / PLACES) + within;
        sandbox.copy("undisturbed", "damaged");
        flip_byte(&sandbox.path("damaged/journal.redb"), at as usize);
        let read = sandbox.wallaby(&["hashes", "damaged"]).finish();
        match read.code() {
            Some(0) => assert_eq!(read.out, expected, "byte {at}"),
            Some(7) => {
                named += 1;
                assert_eq!(read.out, "", "byte {at}: nothing of it is used");
                read.complains("damaged/journal.redb is corrupt");
            }
            _ => panic!("byte {at}: {read:#?}"),
        }
    }
    assert!(named > 0, "not one of {PLACES} places was noticed");
}

#[test]
fn a_journal_that_is_empty_or_something_else_is_named_and_left_alone() {
    let sandbox = Sandbox::new();
    sandbox.undisturbed(&[]);
    for (text, words) in
        [("", "it is empty"), ("not a journal at all", "does not start with a journal header")]
    {
        sandbox.write("undisturbed/journal.redb", text);
        for command in ["hashes", "resume", "best", "verify"] {
            let refused = sandbox.wallaby(&[command, "undisturbed"]).finish().expect(7);
            refused.complains(words);
        }
        assert_eq!(sandbox.read("undisturbed/journal.redb"), text);
    }
}

#[test]
fn a_journal_that_is_gone_is_told_and_the_study_starts_again_to_the_same_end() {
    let sandbox = Sandbox::new();
    let expected = sandbox.undisturbed(&[]);
    killed(&sandbox, "run", 20);
    fs::remove_file(sandbox.path("run/journal.redb")).unwrap();
    let resumed = sandbox.wallaby(&["resume", "run"]).finish().expect(0);
    resumed.complains("run/journal.redb is missing: the study starts from scratch");
    assert_eq!(sandbox.hashes("run"), expected);
}

#[test]
fn a_record_of_a_newer_version_is_refused() {
    let sandbox = Sandbox::new();
    sandbox.undisturbed(&[]);
    let newer = (FORMAT + 1).to_le_bytes().to_vec();
    let path = sandbox.path("undisturbed/journal.redb");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (journal, recovery) = Journal::open(&path, NodeId(1)).await.unwrap();
        assert_eq!(journal.append(vec![newer]).await.unwrap(), Seq(recovery.entries));
        journal.close().await.unwrap();
    });
    for command in ["hashes", "resume"] {
        let refused = sandbox.wallaby(&[command, "undisturbed"]).finish().expect(6);
        refused.complains(&format!("record format {} is newer than {FORMAT}", FORMAT + 1));
    }
}
