//! Runs the functions of `remote.sh` on a host, through the system's `ssh`.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::path::Path;
use std::process::{Command, Stdio};

const OPTIONS: [&str; 4] =
    ["-T", "-oBatchMode=yes", "-oConnectTimeout=15", "-oServerAliveInterval=15"];

/// The exit status of `ssh` itself.
const UNREACHABLE: i32 = 255;

/// What the script has said, by name.
pub(super) type Facts = BTreeMap<String, String>;

pub(super) struct Ssh<'a> {
    pub(super) login: &'a str,
    pub(super) config: Option<&'a Path>,
    /// The node's folder, relative to the home directory.
    pub(super) folder: String,
}

impl Ssh<'_> {
    /// The arguments go through standard input, so no process list shows them.
    pub(super) fn call(&self, words: &[&str]) -> Result<Facts, String> {
        let call = words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" ");
        let script =
            format!("folder={}\n{}\n{call}\n", quoted(&self.folder), include_str!("remote.sh"));
        let output = self.run("sh -s", Stdio::piped(), &script)?;
        let facts =
            output.lines().filter_map(|line| line.strip_prefix("wallaby-")?.split_once(' '));
        Ok(facts.map(|(name, value)| (name.to_owned(), value.to_owned())).collect())
    }

    pub(super) fn upload(&self, file: &Path, target: &str) -> Result<(), String> {
        let content = File::open(file).map_err(|error| format!("{}: {error}", file.display()))?;
        self.run(&format!("dd bs=1M status=none of={}", quoted(target)), content.into(), "")
            .map(drop)
    }

    fn run(&self, command: &str, stdin: Stdio, input: &str) -> Result<String, String> {
        let mut ssh = Command::new("ssh");
        if let Some(config) = self.config {
            ssh.arg("-F").arg(config);
        }
        ssh.args(OPTIONS).args(["--", self.login, command]);
        let spawned = ssh.stdin(stdin).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn();
        let mut child = spawned.map_err(|error| format!("cannot run `ssh`: {error}"))?;
        // If it does not read, its status says why.
        let _ = child.stdin.take().map(|mut stdin| stdin.write_all(input.as_bytes()));
        let output = child.wait_with_output().map_err(|error| error.to_string())?;
        let errors = String::from_utf8_lossy(&output.stderr).trim().replace('\r', "");
        match output.status.code() {
            Some(0) => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            Some(UNREACHABLE) => Err(format!(
                "is unreachable; `ssh {} true` must work without a prompt: {errors}",
                self.login
            )),
            _ => Err(errors),
        }
    }
}

fn quoted(word: &str) -> String {
    format!("'{}'", word.replace('\'', r"'\''"))
}
