//! `wallaby verify`: reports a mismatch only if the bits differ, and locks the run while it works.

use crate::sandbox::Sandbox;
use std::fs;
use wallaby::wallaby_core::cluster::StudyId;
use wallaby::wallaby_core::ids::{Digest, NodeId};
use wallaby::wallaby_core::record::{JournalEntry, Record};
use wallaby::wallaby_core::unit::UnitStep;
use wallaby_actors::history::entries_of;
use wallaby_journal::journal_of;
use wallaby_journal::{Journal, read_journal};

/// Rewrites a run's journal, applying `change` to each record.
fn rewrite(sandbox: &Sandbox, run: &str, change: impl Fn(&mut Record)) {
    let path = sandbox.path(run).join("journal.redb");
    let (records, _) = read_journal(&path).unwrap();
    let mut entries: Vec<JournalEntry> = entries_of(StudyId(0), &records).unwrap();
    for entry in entries.iter_mut() {
        change(&mut entry.record);
    }
    fs::remove_file(&path).unwrap();
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let (journal, _) = Journal::open(&path, NodeId(1)).await.unwrap();
        journal.append(journal_of(&entries, NodeId(1))).await.unwrap();
        journal.close().await.unwrap();
    });
}

#[test]
fn verify_locks_the_run() {
    let sandbox = Sandbox::new();
    sandbox.run("run", &["--set", "budget.trials=24", "--set", "model.hidden=[64, 64]"]);
    let mut verifying = sandbox.wallaby(&["verify", "run"]).start();
    assert!(verifying.next_line().unwrap().contains("every bit equal"));
    verifying.signal("STOP");
    let message = format!("run is in use by process {}", verifying.id());
    for command in ["resume", "verify"] {
        sandbox.wallaby(&[command, "run"]).finish().expect(6).expect_stderr(&message);
    }
    verifying.signal("CONT");
    assert_eq!(verifying.finish().expect(0).out.matches("every bit equal").count(), 24);
}

#[test]
fn missing_data_is_not_reported_as_a_mismatch() {
    let sandbox = Sandbox::new();
    sandbox.baseline_hashes(&[]);
    fs::remove_dir_all(sandbox.path("undisturbed/blobs")).unwrap();
    fs::rename(sandbox.path("classes.csv"), sandbox.path("elsewhere.csv")).unwrap();
    let failed = sandbox.wallaby(&["verify", "undisturbed"]).finish().expect(7);
    assert_eq!(failed.out, "");
    failed.expect_stderr("cannot be recomputed").expect_stderr("classes.csv: no such file");
    fs::rename(sandbox.path("elsewhere.csv"), sandbox.path("classes.csv")).unwrap();
    sandbox.wallaby(&["verify", "undisturbed"]).finish().expect(0);
}

#[test]
fn validation_recorded_with_the_wrong_checkpoint_is_reported() {
    let sandbox = Sandbox::new();
    sandbox.baseline_hashes(&[]);
    let other = Digest::of(b"another state");
    rewrite(&sandbox, "undisturbed", |record| {
        if let Record::UnitCommitted(commit) = record
            && (commit.unit.trial.0, commit.unit.step) == (2, UnitStep::Validate)
        {
            commit.output.state = other;
        }
    });
    let failed = sandbox.wallaby(&["verify", "undisturbed"]).finish().expect(10);
    assert_eq!(failed.out.matches("every bit equal").count(), 5);
    let message = failed.out.lines().find(|line| line.contains("DIFFERENT")).unwrap();
    assert!(message.contains("trial 2 epoch 1 validation: state "), "{message}");
    assert!(message.ends_with(&format!("journaled {other}")), "{message}");
}
