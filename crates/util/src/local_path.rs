//! Tells URLs from local paths. The file system takes `s3://bucket/x` for a folder named `s3:`.

use std::path::Path;

/// Whether the path starts with a URL scheme. One slash after it is enough, since Python's
/// `pathlib` and other tools merge the two.
pub fn is_url(path: &Path) -> bool {
    let is_in_scheme = |c: char| c.is_ascii_alphanumeric() || "+-.:".contains(c);
    path.to_string_lossy().split_once(":/").is_some_and(|(scheme, _)| {
        scheme.len() > 1
            && scheme.starts_with(|c: char| c.is_ascii_alphabetic())
            && scheme.chars().all(is_in_scheme)
    })
}

/// Checks a path as the user wrote it, before it is joined to a folder.
///
/// # Errors
/// It is a URL. The message follows the setting's name and value.
pub fn check(path: &Path) -> Result<(), &'static str> {
    if is_url(path) {
        return Err(
            "expected a local path, not a URL: use a disk or a mounted file system, or put \
                    ./ before a local path of this name",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_scheme_makes_a_url_but_only_at_the_start() {
        for url in ["s3://b/x", "S3://b", "gs:/b", "file:///x", "git+ssh://h", "cache::s3://b"] {
            assert!(is_url(Path::new(url)), "{url}");
        }
        for path in ["", "s3", "./s3://b", "/s3:/b", "runs/s3://b", "run:1/x", "12:/x", "C:/x"] {
            assert!(!is_url(Path::new(path)), "{path}");
        }
    }
}
