//! Who a node is: a number that it keeps in its data folder for as long as it keeps its data, and the
//! cluster that it belongs to.
//!
//! A voter that has lost its journal has lost votes and acknowledgements that others count on, and must
//! not come back under its number. So a number is never chosen but drawn, and one whose journal is gone
//! is given up: the node joins as a new one, and votes again when the leader wants it to.

use serde::{Deserialize, Serialize};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use thiserror::Error;
use wallaby_core::cluster::ClusterId;
use wallaby_core::ids::NodeId;
use wallaby_journal::format1;
use wallaby_util::atomic_file::{self, Access};
use wallaby_util::private;

/// The version of the file that this build writes, and the newest it reads.
const FORMAT: u32 = 2;

/// The file's name in the data folder.
const FILE: &str = "node.json";

/// Why a node is nobody.
#[derive(Debug, Error)]
pub enum IdentityError {
    /// The file is not what was written.
    #[error(
        "{path} is corrupt: {why}; restore it, or move the whole folder away: the node then \
         joins as a new one, and the cluster loses any data stored only in this folder",
        path = path.display()
    )]
    Damaged {
        /// The file.
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// A newer Wallaby wrote it.
    #[error("{path} has format {found}, expected at most {FORMAT}: use the newer wallaby that wrote it", path = path.display())]
    Newer {
        /// The file.
        path: PathBuf,
        /// Its format.
        found: u32,
    },
    /// It was written with another secret.
    #[error("{path} belongs to a cluster with another secret ({found}), expected {expected}: the \
         secret has changed, or the folder belongs to another cluster", path = path.display())]
    OtherSecret {
        /// The file.
        path: PathBuf,
        /// What the secret of its cluster is known by.
        found: String,
        /// Ours.
        expected: String,
    },
    /// The system refuses.
    #[error("{path}: {source}", path = path.display())]
    File {
        /// The file or folder.
        path: PathBuf,
        /// What the system says.
        source: io::Error,
    },
}

/// A node's identity, as its file says.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) format: u32,
    /// Its number.
    pub(crate) id: u64,
    /// Its name when it was last there.
    pub(crate) name: String,
    /// What the cluster's secret is known by.
    pub(crate) secret: String,
    /// The cluster that it belongs to, or whose journal it keeps; `None` until it has one.
    pub(crate) cluster: Option<ClusterId>,
    /// Whether it has had a journal, without which it may not come back.
    pub(crate) journal: bool,
}

impl Identity {
    /// A new node, which takes its number in the life `boot`.
    pub(crate) fn new(name: &str, boot: u64, secret: &str) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&boot.to_le_bytes()).update(name.as_bytes());
        let [a, b, c, d, e, ..] = *hasher.finalize().as_bytes();
        // Few enough digits to be read, and an exact number in every JSON reader.
        let id = u64::from_le_bytes([a, b, c, d, e, 0, 0, 0]);
        let (name, secret) = (name.to_owned(), secret.to_owned());
        Self { format: FORMAT, id, name, secret, cluster: None, journal: false }
    }

    /// Its number.
    pub(crate) fn node(&self) -> NodeId {
        NodeId(self.id)
    }

    /// What the data folder says; `None` if it says nothing. A node is its folder, whatever its name: a
    /// container made anew has another name and the old volume.
    pub(crate) fn read(folder: &Path, secret: &str) -> Result<Option<Self>, IdentityError> {
        let path = folder.join(FILE);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|source| IdentityError::File { path: path.clone(), source })?,
        };
        let damaged = |error: serde_json::Error| IdentityError::Damaged {
            path: path.clone(),
            why: error.to_string(),
        };
        let mut json: serde_json::Value = serde_json::from_str(&text).map_err(damaged)?;
        // Before its other fields, which differ between formats.
        match json["format"].as_u64().and_then(|found| u32::try_from(found).ok()) {
            Some(1) => json = format1::identity(&json),
            Some(found) if found > FORMAT => return Err(IdentityError::Newer { path, found }),
            _ => {}
        }
        let identity: Self = serde_json::from_value(json).map_err(damaged)?;
        if identity.secret != secret {
            let (found, expected) = (identity.secret, secret.to_owned());
            return Err(IdentityError::OtherSecret { path, found, expected });
        }
        Ok(Some(identity))
    }

    /// Writes the file: aside, then renamed, durable once this returns.
    pub(crate) fn write(&self, folder: &Path) -> Result<(), IdentityError> {
        let path = folder.join(FILE);
        let text = serde_json::to_string_pretty(self).expect("texts and numbers are JSON");
        let write = || -> io::Result<()> {
            private::create_folder(folder)?;
            atomic_file::write(&path, text.as_bytes(), Access::Private)
        };
        write().map_err(|source| IdentityError::File { path: path.clone(), source })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_identity_is_kept_under_any_name_and_no_other_secret() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(Identity::read(folder.path(), "c").unwrap(), None);
        let identity =
            Identity { cluster: Some(ClusterId(7)), journal: true, ..Identity::new("a", 5, "c") };
        identity.write(folder.path()).unwrap();
        assert_eq!(Identity::read(folder.path(), "c").unwrap(), Some(identity));
        let other = Identity::read(folder.path(), "d").unwrap_err().to_string();
        assert!(other.contains("another secret"), "{other}");
        fs::write(folder.path().join(FILE), "{}").unwrap();
        let damaged = Identity::read(folder.path(), "c").unwrap_err().to_string();
        assert!(damaged.contains("is corrupt"), "{damaged}");
    }

    #[test]
    fn every_life_without_a_folder_has_another_number() {
        assert_ne!(Identity::new("t", 0, "c").id, Identity::new("t", 1, "c").id);
        assert_ne!(Identity::new("t", 0, "c").id, Identity::new("u", 0, "c").id);
    }
}
