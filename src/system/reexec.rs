//! Re-executes this program. That is the only way to get rid of threads stuck in hung units, and
//! the simplest way to restart as another node.

use crate::error::Error;
use std::ffi::OsString;
use std::path::PathBuf;

/// The path of the running executable, even if an upgrade has replaced the file.
///
/// # Errors
/// An I/O error.
pub(crate) fn current_executable() -> std::io::Result<PathBuf> {
    let path = std::env::current_exe()?;
    let running = PathBuf::from("/proc/self/exe");
    Ok(if !path.exists() && running.exists() { running } else { path })
}

/// Replaces this process with the same executable and these arguments. Returns only on failure.
#[cfg(unix)]
pub(crate) fn start(arguments: impl IntoIterator<Item = OsString>) -> Error {
    use std::os::unix::process::CommandExt;
    let program = current_executable();
    let exec_error =
        program.map(|program| std::process::Command::new(program).args(arguments).exec());
    let why = exec_error.unwrap_or_else(|error| error);
    Error::Unexpected(format!("the program must restart, and cannot: {why}"))
}

/// Other systems have no `exec`, so the user must restart the program.
#[cfg(not(unix))]
pub(crate) fn start(_: impl IntoIterator<Item = OsString>) -> Error {
    Error::Unexpected("only a new process can continue: start the program again".to_owned())
}
