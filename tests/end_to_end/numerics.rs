//! A run resumed on a CPU of another numerics class, which QEMU emulates.

use crate::process::Invocation;
use crate::sandbox::{Sandbox, TRAINING_UNITS};
use std::io::{Write, stderr};
use std::path::Path;
use std::process::Command;

const QEMU: &str = "qemu-x86_64-static";

#[test]
fn a_run_continues_on_another_cpu_and_verify_checks_what_it_can() {
    if !cfg!(target_arch = "x86_64") || Command::new(QEMU).arg("--version").output().is_err() {
        return writeln!(stderr(), "SKIPPED: another CPU, which needs x86-64 and {QEMU}").unwrap();
    }
    let sandbox = Sandbox::new();
    let mut first = sandbox.study("run", &["--json", "--slots", "1"]).faults("delay:50").start();
    first.await_event("trial_ended");
    first.kill();
    let resume = ["-cpu", "Nehalem", env!("CARGO_BIN_EXE_wallaby"), "resume", "run"];
    let resumed = Invocation::new(Path::new(QEMU), &sandbox.path(""), &resume).finish().expect(0);
    resumed.expect_stderr("the numerics class changes after unit");

    let shown = sandbox.wallaby(&["show", "run"]).finish().expect(0).out;
    assert!(shown.contains("100%, 18 epochs trained"), "{shown}");
    let facts = sandbox.wallaby(&["show", "run", "--json"]).finish().expect(0).out;
    let facts: serde_json::Value = serde_json::from_str(&facts).unwrap();
    assert_eq!(facts["units"], TRAINING_UNITS + 6 * 3, "{facts}");
    assert_eq!(shown.matches(" from unit ").count(), 2, "{shown}");
    let verified = sandbox.wallaby(&["verify", "run"]).finish().expect(11).out;
    for message in
        ["15 units, every bit equal", "trial 5: 0 units equal; not checked", "each follows"]
    {
        assert!(verified.contains(message) && !verified.contains("DIFFERENT"), "{verified}");
    }
}
