//! The credentials that `wallaby login` saves: a cluster's dashboard URLs and a user's token. They
//! replace the cluster secret.

use super::config::ClusterConfig;
use crate::error::Error;
use serde::{Deserialize, Serialize};
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use wallaby_util::atomic_file::{AtomicFile, Durability};

/// A saved login.
#[derive(Serialize, Deserialize)]
pub(crate) struct Login {
    /// Base URLs, such as `http://10.0.0.1:7780`.
    pub(crate) addresses: Vec<String>,
    pub(crate) token: String,
}

impl Login {
    /// The path of the current user's login file.
    pub(crate) fn file() -> Option<PathBuf> {
        let variable = |name: &str| std::env::var_os(name).filter(|path| !path.is_empty());
        let home_config = || Some(PathBuf::from(variable("HOME")?).join(".config"));
        let folder = variable("XDG_CONFIG_HOME").map(PathBuf::from).or_else(home_config)?;
        Some(folder.join("wallaby").join("login.json"))
    }

    /// The configuration of the logged-in cluster, if any.
    pub(crate) fn cluster() -> Option<ClusterConfig> {
        let secret_file = Self::file()?;
        let seeds = Self::read(&secret_file)?.addresses;
        Some(ClusterConfig { secret_file, seeds, mirror: None })
    }

    /// The login behind `config`, if it came from one: its seeds are then URLs.
    pub(super) fn for_config(config: &ClusterConfig) -> Option<Self> {
        let is_login = config.seeds.first().is_some_and(|address| address.contains("://"));
        is_login.then(|| Self::read(&config.secret_file))?
    }

    fn read(file: &Path) -> Option<Self> {
        serde_json::from_str(&std::fs::read_to_string(file).ok()?).ok()
    }

    /// Saves the login to a file that only its owner can read.
    ///
    /// # Errors
    /// An I/O error.
    pub(crate) fn write(&self, file: &Path) -> Result<(), Error> {
        let file_error = |source| Error::file(file, source);
        let folder = file.parent().unwrap_or(Path::new("."));
        std::fs::create_dir_all(folder).map_err(file_error)?;
        forget(file)?;
        let text = serde_json::to_string_pretty(self).expect("texts are JSON");
        let mut private = AtomicFile::unique_in(folder).map_err(file_error)?;
        private.write_all(text.as_bytes()).map_err(file_error)?;
        private.commit(file, Durability::Synced).map(drop).map_err(file_error)
    }
}

/// Deletes a login file and its pinned cluster id. Returns whether there was a login.
///
/// # Errors
/// An I/O error.
pub(crate) fn forget(file: &Path) -> Result<bool, Error> {
    let remove = |path: &Path| match std::fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        removed => removed.map(|()| true).map_err(|source| Error::file(path, source)),
    };
    remove(&file.with_extension("id"))?;
    remove(file)
}
