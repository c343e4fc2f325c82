//! Passes the commit of the source to the binary, for `--version` and `wallaby nodes`.

use std::path::Path;
use std::process::Command;

/// Names the commit where git cannot, such as in a source archive or a Docker build.
const OVERRIDE: &str = "WALLABY_COMMIT";

fn main() {
    println!("cargo::rerun-if-env-changed={OVERRIDE}");
    let from_env = std::env::var(OVERRIDE).ok().filter(|commit| !commit.is_empty());
    let commit = from_env.or_else(commit_of_checkout).unwrap_or_else(|| "unknown".to_owned());
    println!("cargo::rustc-env=WALLABY_BUILD_COMMIT={commit}");
}

fn commit_of_checkout() -> Option<String> {
    // A copy of the source inside another repository must not report that repository's commit.
    if !Path::new(".git").exists() {
        return None;
    }
    // HEAD changes with a checkout, and the reflog and the branches with a commit.
    for name in ["HEAD", "logs/HEAD", "refs/heads"] {
        let path = git(&["rev-parse", "--git-path", name])?;
        if Path::new(&path).exists() {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    git(&["rev-parse", "--short=7", "HEAD"])
}

fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
