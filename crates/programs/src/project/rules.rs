//! Which files belong to a project: the user's patterns, and the defaults.

use glob::{MatchOptions, Pattern};
use std::path::Path;

const SOURCE: [&str; 11] = ["py", "pyx", "sh", "bash", "r", "R", "jl", "js", "lua", "pl", "rb"];
const CONFIG: [&str; 6] = ["yaml", "yml", "toml", "cfg", "ini", "gin"];

/// `code.include` and `code.exclude`. As in `.gitignore`, a pattern without a slash matches at any
/// depth, and one that matches a folder matches all that is in it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Rules {
    /// Added to the defaults.
    pub include: Vec<String>,
    /// Wins over `include`.
    pub exclude: Vec<String>,
}

impl Rules {
    /// Validates a pattern.
    pub fn check(pattern: &str) -> Result<(), String> {
        if pattern.split('/').any(|part| part == "..") {
            return Err(
                "expected a path inside the project; model.folder can name a parent folder"
                    .to_owned(),
            );
        }
        Pattern::new(pattern)
            .map(drop)
            .map_err(|error| format!("expected a glob pattern: {}", error.msg))
    }

    pub(super) fn includes(&self, path: &str) -> bool {
        self.include.iter().any(|pattern| matches(pattern, path))
    }

    pub(super) fn excludes(&self, path: &str) -> bool {
        self.exclude.iter().any(|pattern| matches(pattern, path))
    }

    /// Whether an include pattern names something below this folder.
    pub(super) fn reaches_into(&self, folder: &str) -> bool {
        self.include
            .iter()
            .any(|pattern| Path::new(pattern.trim_start_matches("./")).starts_with(folder))
    }
}

pub(super) fn matches(pattern: &str, path: &str) -> bool {
    let pattern = pattern.trim_end_matches('/');
    let anchored = match pattern.contains('/') {
        true => pattern.trim_start_matches("./").trim_start_matches('/').to_owned(),
        false => format!("**/{pattern}"),
    };
    let options = MatchOptions { require_literal_separator: true, ..MatchOptions::new() };
    Pattern::new(&anchored).is_ok_and(|glob| {
        Path::new(path).ancestors().any(|part| glob.matches_path_with(part, options))
    })
}

pub(super) fn extension(path: &Path) -> &str {
    path.extension().and_then(|extension| extension.to_str()).unwrap_or_default()
}

pub(super) fn is_source(path: &Path) -> bool {
    SOURCE.contains(&extension(path))
}

pub(super) fn is_config(path: &Path) -> bool {
    CONFIG.contains(&extension(path))
}

pub(super) fn is_site_packages(folder: &Path) -> bool {
    folder.ends_with("site-packages") || folder.ends_with("dist-packages")
}

/// The reason why a folder is never part of a project, if there is one.
pub(super) fn non_project_reason(folder: &Path) -> Option<&'static str> {
    let has = |names: &[&str]| names.iter().any(|name| folder.join(name).exists());
    let name = folder.file_name()?.to_string_lossy();
    if is_site_packages(folder)
        || name == "node_modules"
        || has(&["pyvenv.cfg", "conda-meta", "lib-dynload"])
    {
        Some("installed packages")
    } else if name == "__pycache__" || has(&["CACHEDIR.TAG"]) {
        Some("cache")
    } else {
        (name.ends_with(".study") || has(&["run.lock", "node.json", "cluster.secret"]))
            .then_some("Wallaby's own")
    }
}
