//! Why a run folder cannot be used.

use super::io_message;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use thiserror::Error;

/// The layout version that this build writes, and the newest that it reads.
pub(crate) const FORMAT: u32 = 1;

/// Why a run folder cannot be used.
#[derive(Debug, Error)]
pub(crate) enum FolderError {
    /// There is no run in it.
    #[error(
        "{path} is not a run folder: it has no run.json; `wallaby list` shows the runs there are",
        path = path.display()
    )]
    NotARun { path: PathBuf },
    /// The folder holds unrelated files.
    #[error(
        "{path} is not empty and not a run folder, expected an empty or a new one; choose \
         another with --run",
        path = path.display()
    )]
    Occupied { path: PathBuf },
    /// The path is a file.
    #[error(
        "{path} is a file, expected a folder: an empty or a new one; choose another with --run",
        path = path.display()
    )]
    NotAFolder { path: PathBuf },
    /// A newer version of Wallaby created it.
    #[error(
        "{path} has format {found}, expected at most {FORMAT}: made by a newer wallaby, use that \
         version",
        path = path.display()
    )]
    Newer {
        path: PathBuf,
        /// Its format version.
        found: u64,
    },
    /// `run.json` is corrupt.
    #[error("{path} is corrupt: {why}", path = path.display())]
    Corrupt { path: PathBuf, why: String },
    /// A pending `extend`, `enqueue`, `pause` or `cancel` cannot be read.
    #[error(
        "{path}: cannot read this pending request ({why}); to drop it, delete the file",
        path = path.display()
    )]
    Order { path: PathBuf, why: String },
    /// Another process holds its lock.
    #[error(
        "{path} is in use by process {process}, expected no other; wait for it, or stop it with \
         `kill {process}`",
        path = path.display()
    )]
    InUse {
        path: PathBuf,
        /// That process's pid.
        process: String,
    },
    /// It belongs to another study.
    #[error("{path} holds another study ({found}): the study file, the seed or the data differs", path = path.display())]
    OtherStudy {
        path: PathBuf,
        /// The study it holds.
        found: String,
    },
    /// The study has changed since its latest, unfinished run started.
    #[error("{choices}")]
    Changed {
        /// The differences, and the user's options.
        choices: String,
    },
    /// `--new` on a folder that has a run already.
    #[error("{path} holds a run already, and --new starts another: choose another --run", path = path.display())]
    Taken { path: PathBuf },
    /// The study's run numbers are exhausted.
    #[error("{path} exists and no run can have a greater number: choose a --run", path = path.display())]
    NoNumber {
        /// The folder with the highest number.
        path: PathBuf,
    },
    /// An I/O error.
    #[error("{path}: {words}", path = path.display(), words = describe_with_advice(source))]
    File { path: PathBuf, source: io::Error },
    /// Only the Python process that started the study has its code.
    #[error("{message}")]
    NeedsPython {
        /// What cannot be done, and what to do instead.
        message: String,
    },
    /// Its mirror has another writer, or cannot be restored.
    #[error("run.mirror: {location}: {why}")]
    Mirror { location: String, why: String },
}

impl FolderError {
    /// Whether the folder is not writable, though it may be readable.
    pub(crate) fn is_denied(&self) -> bool {
        let Self::File { source, .. } = self else { return false };
        matches!(source.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem)
    }
}

/// Describes an I/O error, with advice where there is any.
fn describe_with_advice(source: &io::Error) -> String {
    let description = io_message::describe(source);
    match source.kind() {
        ErrorKind::PermissionDenied
        | ErrorKind::ReadOnlyFilesystem
        | ErrorKind::NotADirectory
        | ErrorKind::AlreadyExists
        | ErrorKind::InvalidFilename => {
            format!(
                "{description}, expected a folder to read and write in; choose another with --run"
            )
        }
        _ => description,
    }
}

/// The shell command that resumes a run.
pub(crate) fn resume_command(run: &Path) -> String {
    command_on("resume", run)
}

/// A command line with a run or study as its last argument, quoted for a shell.
pub(crate) fn command_on(command: &str, run: &Path) -> String {
    let word = shell_word(run);
    format!("wallaby {command} {}{word}", if word.starts_with('\'') { "-- " } else { "" })
}

/// A path as one word of a shell's command.
pub(crate) fn shell_word(path: &Path) -> String {
    let path = path.display().to_string();
    let plain = |character: char| character.is_alphanumeric() || "/._-".contains(character);
    if !path.starts_with('-') && path.chars().all(plain) {
        return path;
    }
    format!("'{}'", path.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resume_command_is_quoted_for_a_shell() {
        let command = |run: &str| resume_command(Path::new(run));
        assert_eq!(command("runs/digits-1"), "wallaby resume runs/digits-1");
        assert_eq!(command("/tmp/försök_2.b"), "wallaby resume /tmp/försök_2.b");
        assert_eq!(command("my run"), "wallaby resume -- 'my run'");
        assert_eq!(command("it's"), r"wallaby resume -- 'it'\''s'");
        assert_eq!(command("-x"), "wallaby resume -- '-x'");
    }
}
