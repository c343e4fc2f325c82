//! Wrappers for the Docker and Compose commands. A failing command panics with its error output.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;

/// The image of the binary under test.
pub(crate) const IMAGE: &str = "wallaby:nemesis";

/// The repository.
pub(crate) fn repository() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR"))
}

/// The folder for reports: `WALLABY_NEMESIS_REPORTS`, or one in the target folder.
pub(crate) fn reports() -> PathBuf {
    let chosen = std::env::var_os("WALLABY_NEMESIS_REPORTS").map(PathBuf::from);
    let folder = chosen.unwrap_or_else(|| Path::new(env!("CARGO_TARGET_TMPDIR")).join("nemesis"));
    std::fs::create_dir_all(&folder).unwrap();
    folder
}

/// Why the nemesis tests cannot run here, if they cannot. Network faults need a local Docker
/// engine, and root to enter its containers' namespaces.
pub(crate) fn unavailable_reason() -> Option<String> {
    static MISSING: OnceLock<Option<String>> = OnceLock::new();
    let missing = MISSING.get_or_init(|| {
        if output("docker", &["version", "--format", "{{.Server.Version}}"]).is_none() {
            return Some("no Docker engine answers".to_owned());
        }
        // The processes and networks of a remote engine are out of reach.
        let engine = output("docker", &["info", "--format", "{{.Name}}"]);
        let host = uname();
        if engine != host {
            return Some(format!("the Docker engine is on {engine:?}, this is {host:?}"));
        }
        if compose_program().is_none() {
            return Some("neither `docker compose` nor `docker-compose` is there".to_owned());
        }
        let tools = ["nsenter --version", "iptables --version", "tc -V"];
        let absent = |tool: &&&str| {
            let parts: Vec<&str> = tool.split(' ').collect();
            output(parts[0], &parts[1..]).is_none()
        };
        if let Some(tool) = tools.iter().find(absent) {
            return Some(format!("{} is not there", tool.split(' ').next().unwrap_or(tool)));
        }
        let user = output("id", &["-u"]).unwrap_or_default();
        (user != "0").then(|| "only root may reach into the containers' networks".to_owned())
    });
    missing.clone()
}

fn uname() -> Option<String> {
    output("uname", &["-n"])
}

/// Whether the nemesis tests can run. If not, prints a skip notice with the reason.
pub(crate) fn is_available() -> bool {
    let Some(reason) = unavailable_reason() else { return true };
    let notice = format!("SKIPPED: faults in containers, as {reason}\n");
    // Bypass the test's output capture, so that the skip is visible.
    let _ = std::io::Write::write_all(&mut std::io::stderr(), notice.as_bytes());
    assert!(std::env::var_os("WALLABY_NEMESIS_REQUIRED").is_none(), "{reason}");
    false
}

/// `docker compose`, or else `docker-compose`.
pub(crate) fn compose_program() -> Option<&'static [&'static str]> {
    static PROGRAM: OnceLock<Option<&'static [&'static str]>> = OnceLock::new();
    *PROGRAM.get_or_init(|| {
        let all: [&[&str]; 2] = [&["docker", "compose"], &["docker-compose"]];
        let works = |program: &&&[&str]| {
            output(program[0], &[&program[1..], &["version"]].concat()).is_some()
        };
        all.iter().find(works).copied()
    })
}

/// Builds the image of the binary under test, once. Returns its size in bytes.
pub(crate) fn image(secret: &Path) -> u64 {
    static SIZE: OnceLock<u64> = OnceLock::new();
    *SIZE.get_or_init(|| {
        let mut build = Command::new(repository().join("docker/build"));
        build.args(["--binary", env!("CARGO_BIN_EXE_wallaby"), "--tag", IMAGE]);
        run(build.env("WALLABY_SECRET_FILE", secret));
        let size = run(&mut docker(&["image", "inspect", "--format", "{{.Size}}", IMAGE]));
        size.parse().unwrap()
    })
}

/// `docker` with these arguments.
pub(crate) fn docker<S: AsRef<std::ffi::OsStr>>(arguments: &[S]) -> Command {
    let mut command = Command::new("docker");
    command.args(arguments);
    command
}

/// Runs a command, asserts success, and returns its trimmed standard output.
#[track_caller]
pub(crate) fn run(command: &mut Command) -> String {
    let done = finish(command);
    assert!(done.status.success(), "{command:?}: {}", String::from_utf8_lossy(&done.stderr));
    String::from_utf8_lossy(&done.stdout).trim_end().to_owned()
}

/// Runs a command and returns whether it succeeded. For cleanup, whose target may already be gone.
pub(crate) fn try_run(command: &mut Command) -> bool {
    finish(command).status.success()
}

fn finish(command: &mut Command) -> Output {
    command.stdin(Stdio::null()).output().unwrap_or_else(|error| panic!("{command:?}: {error}"))
}

fn output(program: &str, arguments: &[&str]) -> Option<String> {
    let done = Command::new(program).args(arguments).stdin(Stdio::null()).output().ok()?;
    done.status.success().then(|| String::from_utf8_lossy(&done.stdout).trim().to_owned())
}
