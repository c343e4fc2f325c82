//! A user-defined model, as in `examples/own_model.rs`: the same binary with one more family.

use crate::process::Invocation;
use crate::sandbox::Sandbox;
use std::path::{Path, PathBuf};

/// Examples are built beside the program by `cargo test`.
fn program() -> PathBuf {
    let program = Path::new(env!("CARGO_BIN_EXE_wallaby")).with_file_name("examples/own_model");
    assert!(program.exists(), "{} is missing: cargo build --release --examples", program.display());
    program
}

#[test]
fn user_defined_family_is_searched_like_a_built_in_one() {
    let sandbox = Sandbox::new();
    let study =
        sandbox.read("study.toml").replace("hidden = [8]", "family = \"residual\"\nwidth = 8");
    sandbox.write("study.toml", study);
    let folder = sandbox.path("");
    let own = |arguments: &[&str]| Invocation::new(&program(), &folder, arguments);
    own(&["run", "study.toml", "--run", "run", "--quiet"]).finish().expect(0);
    own(&["verify", "run"]).finish().expect(0);
    let best = own(&["best", "run", "--all"]).finish().expect(0).out;
    assert!(best.contains("residual"), "{best}");

    // The stock binary rejects the study file, but can still read the run.
    let rejected = sandbox.study("other", &[]).finish().expect(3);
    rejected.expect_stderr(
        "model.family = \"residual\": expected one of cnn, command, function, linear, mlp",
    );
    sandbox.hashes("run");
}
