//! Plain-language messages for file system errors.

use std::io::{self, ErrorKind};

/// Describes an I/O error by its kind, without the path.
pub(crate) fn describe(error: &io::Error) -> String {
    let message = match error.kind() {
        ErrorKind::NotFound => "no such file or folder",
        ErrorKind::IsADirectory => "is a folder",
        ErrorKind::NotADirectory => "a part of the path is a file, not a folder",
        ErrorKind::AlreadyExists => "is a file",
        ErrorKind::PermissionDenied | ErrorKind::ReadOnlyFilesystem => "permission is denied",
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => "no space left",
        ErrorKind::InvalidFilename => "the name is too long or holds what no name may hold",
        ErrorKind::InvalidData if error.to_string().contains("UTF-8") => "not UTF-8",
        _ => return error.to_string(),
    };
    message.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs;

    #[test]
    fn known_error_kinds_show_no_os_error_number() {
        let root = tempfile::tempdir().unwrap();
        let file = root.path().join("file");
        fs::write(&file, b"\xff").unwrap();
        let results = [
            fs::read(root.path().join("none")).map(drop),
            fs::read(root.path()).map(drop),
            fs::read(file.join("below")).map(drop),
            fs::create_dir_all(&file),
            fs::read_to_string(&file).map(drop),
            fs::File::create(root.path().join("long".repeat(100))).map(drop),
        ];
        for error in results.map(Result::unwrap_err) {
            let message = describe(&error);
            assert!(!message.contains("os error") && !message.contains("stream"), "{message}");
        }
    }
}
