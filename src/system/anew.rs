//! Starts this program anew in place of itself: the only way to get rid of threads whose units hang, and
//! the simplest way to become another node.

use crate::error::Error;
use std::ffi::OsString;
use std::path::PathBuf;

/// This program, also if another version has taken its place meanwhile.
///
/// # Errors
/// What the system says.
pub(crate) fn this_program() -> std::io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    let running = PathBuf::from("/proc/self/exe");
    Ok(if !path.exists() && running.exists() { running } else { path })
}

/// Replaces this process by one of the same program with these arguments; returns only if that
/// fails.
#[cfg(unix)]
pub(crate) fn start(arguments: impl IntoIterator<Item = OsString>) -> Error {
    use std::os::unix::process::CommandExt;
    let program = this_program();
    let refused = program.map(|program| std::process::Command::new(program).args(arguments).exec());
    let why = refused.unwrap_or_else(|error| error);
    Error::Unexpected(format!("the program must restart, and cannot: {why}"))
}

/// Other systems cannot replace a process: somebody has to start it.
#[cfg(not(unix))]
pub(crate) fn start(_: impl IntoIterator<Item = OsString>) -> Error {
    Error::Unexpected("only a new process can continue: start the program again".to_owned())
}
