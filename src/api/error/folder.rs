//! Why a run folder cannot be used.

use super::refusal;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use thiserror::Error;

/// The version of the layout that this build writes, and the newest it reads.
pub const FORMAT: u32 = 1;

/// Why a run folder cannot be used.
#[derive(Debug, Error)]
pub enum FolderError {
    /// There is no run in it.
    #[error(
        "{path} is not a run folder: it has no run.json; `wallaby list` shows the runs there are",
        path = path.display()
    )]
    NotARun {
        /// The folder.
        path: PathBuf,
    },
    /// Something else lies there.
    #[error(
        "{path} is not empty and not a run folder, expected an empty or a new one; choose \
         another with --run",
        path = path.display()
    )]
    Occupied {
        /// The folder.
        path: PathBuf,
    },
    /// A file lies there.
    #[error(
        "{path} is a file, expected a folder: an empty or a new one; choose another with --run",
        path = path.display()
    )]
    NotAFolder {
        /// The file.
        path: PathBuf,
    },
    /// A newer Wallaby made it.
    #[error(
        "{path} has format {found}, expected at most {FORMAT}: made by a newer wallaby, use that \
         version",
        path = path.display()
    )]
    Newer {
        /// The folder.
        path: PathBuf,
        /// Its format.
        found: u64,
    },
    /// `run.json` is not what was written.
    #[error("{path} is corrupt: {why}", path = path.display())]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// A pending `extend`, `enqueue`, `pause` or `cancel` cannot be read.
    #[error(
        "{path}: cannot read this pending request ({why}); to drop it, delete the file",
        path = path.display()
    )]
    Order {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// Another process uses it.
    #[error(
        "{path} is in use by process {process}, expected no other; wait for it, or stop it with \
         `kill {process}`",
        path = path.display()
    )]
    InUse {
        /// The folder.
        path: PathBuf,
        /// The other process.
        process: String,
    },
    /// It belongs to another study.
    #[error("{path} holds another study ({found}): the study file, the seed or the data differs", path = path.display())]
    OtherStudy {
        /// The folder.
        path: PathBuf,
        /// The study it holds.
        found: String,
    },
    /// The study has changed since its newest run began, which has not ended.
    #[error("{choices}")]
    Changed {
        /// What differs, and what can be done.
        choices: String,
    },
    /// Only the Python process that started the study has its code.
    #[error("{message}")]
    NeedsPython {
        /// What cannot be done, and what to do instead.
        message: String,
    },
    /// `--new` on a folder that has a run already.
    #[error("{path} holds a run already, and --new starts another: choose another --run", path = path.display())]
    Taken {
        /// The folder.
        path: PathBuf,
    },
    /// The numbers of a study's runs are used up.
    #[error("{path} exists and no run can have a greater number: choose a --run", path = path.display())]
    NoNumber {
        /// The folder of the greatest number.
        path: PathBuf,
    },
    /// The system refuses.
    #[error("{path}: {words}", path = path.display(), words = refusal(source))]
    File {
        /// The file or folder.
        path: PathBuf,
        /// What the system says.
        source: io::Error,
    },
}

impl FolderError {
    /// Whether the folder may be there to read, but not to write in.
    pub(crate) fn is_denied(&self) -> bool {
        let Self::File { source, .. } = self else { return false };
        matches!(source.kind(), ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem)
    }
}

/// What the system says, and what to do about it.
fn refusal(source: &io::Error) -> String {
    let words = refusal::words(source);
    match source.kind() {
        ErrorKind::PermissionDenied
        | ErrorKind::ReadOnlyFilesystem
        | ErrorKind::NotADirectory
        | ErrorKind::AlreadyExists
        | ErrorKind::InvalidFilename => {
            format!("{words}, expected a folder to read and write in; choose another with --run")
        }
        _ => words,
    }
}

/// The command that goes on with a run, as a shell takes it.
pub(crate) fn resume_command(run: &Path) -> String {
    command_on("resume", run)
}

/// A command line with a run or study as its last argument, quoted for a shell.
pub(crate) fn command_on(command: &str, run: &Path) -> String {
    let path = run.display().to_string();
    let plain = |letter: char| letter.is_alphanumeric() || "/._-".contains(letter);
    if !path.starts_with('-') && path.chars().all(plain) {
        return format!("wallaby {command} {path}");
    }
    format!("wallaby {command} -- '{}'", path.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_to_go_on_can_be_pasted_into_a_shell() {
        let command = |run: &str| resume_command(Path::new(run));
        assert_eq!(command("runs/digits-1"), "wallaby resume runs/digits-1");
        assert_eq!(command("/tmp/försök_2.b"), "wallaby resume /tmp/försök_2.b");
        assert_eq!(command("my run"), "wallaby resume -- 'my run'");
        assert_eq!(command("it's"), r"wallaby resume -- 'it'\''s'");
        assert_eq!(command("-x"), "wallaby resume -- '-x'");
    }
}
