//! The version of this build, and the commit that it was built from.

/// The version number.
pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

/// The abbreviated commit, or `unknown`; see `build.rs`. Uncommitted changes do not show.
pub(crate) const COMMIT: &str = env!("WALLABY_BUILD_COMMIT");

/// Formats a version for display.
pub(crate) fn describe(version: &str, commit: Option<&str>) -> String {
    match commit {
        Some(commit) => format!("{version} ({commit})"),
        None => version.to_owned(),
    }
}
