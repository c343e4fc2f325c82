//! At debug level a unit can be followed through the log, from its assignment to its commit.

use crate::sandbox::Sandbox;

/// The steps of a unit on its leader.
pub(crate) const SCHEDULER_STEPS: [&str; 3] = [
    "scheduler command Send.Start",
    "scheduler event UnitFinished",
    "scheduler command Append.UnitCommitted",
];

/// The steps of a unit on the node that runs it.
pub(crate) const SUPERVISOR_STEPS: [&str; 4] = [
    "supervisor event Ordered.Start",
    "supervisor command Run",
    "supervisor event UnitFinished",
    "supervisor command Send.UnitFinished",
];

/// Asserts that `node` has logged each step with its term, study and trial, in short lines.
#[track_caller]
pub(crate) fn assert_logged(log: &str, node: &str, steps: &[&str]) {
    for step in steps {
        let start = format!("{step} node={node:?} term=");
        let line = log.lines().find(|line| line.contains(&start));
        let line = line.unwrap_or_else(|| panic!("no {start:?} in:\n{log}"));
        assert!(line.contains(" study=0 trial=") && line.contains(" fence="), "{line}");
    }
    for line in log.lines().filter(|line| line.contains("debug_log")) {
        assert!(line.len() < 600, "{line}");
        assert!(!line.contains("learning_rate") && !line.contains("Heartbeat"), "{line}");
    }
}

#[test]
fn a_local_run_logs_events_and_commands_only_at_debug_level() {
    let sandbox = Sandbox::new();
    let log_at = |level: &str| {
        let run = sandbox.study(level, &["--set", "budget.trials=2"]);
        run.env("WALLABY_LOG", &format!("wallaby={level}")).finish().expect(0).err
    };
    let log = log_at("debug");
    assert_logged(&log, "local", &SCHEDULER_STEPS);
    assert_logged(&log, "local", &SUPERVISOR_STEPS);
    assert!(!log_at("info").contains("debug_log"));
}
