//! Wrappers for `ip` and `iptables`, which need root.

use std::process::Command;

/// Checks that both tools are installed and that this process is root.
pub(super) fn check_usable() -> Result<(), String> {
    if run("id", "-u")?.trim() != "0" {
        return Err("only root can make them".to_owned());
    }
    run("ip", "-Version")?;
    run("iptables", "--version").map(drop)
}

/// Runs `ip` with whitespace-separated arguments, asserts success, and returns its output.
#[track_caller]
pub(super) fn ip(arguments: &str) -> String {
    run("ip", arguments).unwrap_or_else(|reason| panic!("{reason}"))
}

/// Like [`ip`], in a namespace.
#[track_caller]
pub(super) fn ip_inside(namespace: &str, arguments: &str) -> String {
    ip(&format!("-n {namespace} {arguments}"))
}

/// `iptables` in a namespace.
#[track_caller]
pub(super) fn iptables(namespace: &str, arguments: &str) -> String {
    // All namespaces share one xtables lock, so wait for it.
    ip(&format!("netns exec {namespace} iptables -w 10 {arguments}"))
}

/// Runs a command. Returns its standard output, or its standard error if it fails.
pub(super) fn run(program: &str, arguments: &str) -> Result<String, String> {
    let mut command = Command::new(program);
    let output = command.args(arguments.split_whitespace()).output();
    let output = output.map_err(|error| format!("{program}: {error}"))?;
    if output.status.success() {
        return Ok(String::from_utf8_lossy(&output.stdout).into_owned());
    }
    let stderr = String::from_utf8_lossy(&output.stderr);
    Err(format!("{program} {arguments}: {}", stderr.trim()))
}
