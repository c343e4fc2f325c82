//! Torn, extended, truncated or modified journals are repaired with a warning, or rejected with an
//! error. They never give a different result.

use crate::run_record::flip_byte;
use crate::sandbox::Sandbox;
use std::fs::{self, OpenOptions};
use wallaby::wallaby_core::encoding::FORMAT;
use wallaby::wallaby_core::ids::{NodeId, Seq};
use wallaby::wallaby_core::seed::Seed;
use wallaby_journal::Journal;

/// How many positions in a journal are corrupted, one at a time.
const POSITIONS: u64 = 40;

/// Starts a run and kills it after `units` commits.
fn killed(sandbox: &Sandbox, run: &str, units: usize) {
    let mut process = sandbox.study(run, &["--json"]).faults("delay:5").start();
    for _ in 0..units {
        process.await_event("unit_committed");
    }
    process.kill();
}

#[test]
fn torn_or_extended_tail_is_repaired_with_a_warning() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    for (run, change, message) in [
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
        let resumed = resumed.expect_stderr("the journal was repaired: it was not closed");
        resumed.expect_stderr(message);
        assert_eq!(sandbox.hashes(run), expected);
    }
}

#[test]
fn flipped_byte_is_detected_or_harmless() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    let length = fs::metadata(sandbox.path("undisturbed/journal.redb")).unwrap().len();
    let mut detected = 0;
    for section in 0..POSITIONS {
        // One position in each equal section of the file, from the header to the end.
        let offset = Seed::of_study(section).to_u64() % (length / POSITIONS);
        let at = section * (length / POSITIONS) + offset;
        sandbox.copy("undisturbed", "corrupt");
        flip_byte(&sandbox.path("corrupt/journal.redb"), at as usize);
        let read = sandbox.wallaby(&["hashes", "corrupt"]).finish();
        match read.code() {
            Some(0) => assert_eq!(read.out, expected, "byte {at}"),
            Some(7) => {
                detected += 1;
                assert_eq!(read.out, "", "byte {at}: nothing of it is used");
                read.expect_stderr("corrupt/journal.redb is corrupt");
            }
            _ => panic!("byte {at}: {read:#?}"),
        }
    }
    assert!(detected > 0, "not one of {POSITIONS} places was noticed");
}

#[test]
fn empty_or_foreign_journal_is_rejected_and_not_modified() {
    let sandbox = Sandbox::new();
    sandbox.baseline_hashes(&[]);
    for (text, message) in
        [("", "it is empty"), ("not a journal at all", "does not start with a journal header")]
    {
        sandbox.write("undisturbed/journal.redb", text);
        for command in ["hashes", "resume", "best", "verify"] {
            let rejected = sandbox.wallaby(&[command, "undisturbed"]).finish().expect(7);
            rejected.expect_stderr(message);
        }
        assert_eq!(sandbox.read("undisturbed/journal.redb"), text);
    }
}

#[test]
fn missing_journal_is_reported_and_the_study_restarts_to_the_same_result() {
    let sandbox = Sandbox::new();
    let expected = sandbox.baseline_hashes(&[]);
    killed(&sandbox, "run", 20);
    fs::remove_file(sandbox.path("run/journal.redb")).unwrap();
    let resumed = sandbox.wallaby(&["resume", "run"]).finish().expect(0);
    resumed.expect_stderr("run/journal.redb is missing: the study starts from scratch");
    assert_eq!(sandbox.hashes("run"), expected);
}

#[test]
fn record_of_a_newer_format_is_rejected() {
    let sandbox = Sandbox::new();
    sandbox.baseline_hashes(&[]);
    let newer = (FORMAT + 1).to_le_bytes().to_vec();
    let path = sandbox.path("undisturbed/journal.redb");
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (journal, recovery) = Journal::open(&path, NodeId(1)).await.unwrap();
        assert_eq!(journal.append(vec![newer]).await.unwrap(), Seq(recovery.entries));
        journal.close().await.unwrap();
    });
    for command in ["hashes", "resume"] {
        let rejected = sandbox.wallaby(&[command, "undisturbed"]).finish().expect(6);
        rejected.expect_stderr(&format!("record format {} is newer than {FORMAT}", FORMAT + 1));
    }
}
