//! A node's persistent identity: an id that lasts as long as its data folder, and its cluster.
//!
//! A voter that has lost its journal has lost votes and acknowledgements that others rely on, so it
//! must not return with the same id. Ids are therefore generated, never configured, and an id whose
//! journal is gone is discarded. The node joins as a new one, and votes again when the leader
//! promotes it.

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

/// Why a node's identity cannot be read or written.
#[derive(Debug, Error)]
pub enum IdentityError {
    /// The file is corrupt.
    #[error(
        "{path} is corrupt: {why}; restore it, or move the whole folder away: the node then \
         joins as a new one, and the cluster loses any data stored only in this folder",
        path = path.display()
    )]
    Corrupt { path: PathBuf, why: String },
    /// A newer Wallaby wrote it.
    #[error("{path} has format {found}, expected at most {FORMAT}: use the newer wallaby that wrote it", path = path.display())]
    Newer { path: PathBuf, found: u32 },
    /// It was written with another secret.
    #[error("{path} belongs to a cluster with another secret ({found}), expected {expected}: the \
         secret has changed, or the folder belongs to another cluster", path = path.display())]
    OtherSecret {
        path: PathBuf,
        /// The fingerprint of the secret that it was written with.
        found: String,
        /// The fingerprint of this node's secret.
        expected: String,
    },
    /// An I/O error.
    #[error("{path}: {source}", path = path.display())]
    File {
        /// The file or folder.
        path: PathBuf,
        source: io::Error,
    },
}

/// A node's identity, as stored in its file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Identity {
    pub(crate) format: u32,
    pub(crate) id: u64,
    /// Its name at its last start.
    pub(crate) name: String,
    /// The fingerprint of the cluster's secret.
    pub(crate) secret: String,
    /// The cluster that it belongs to, or whose journal it keeps; `None` until it has one.
    pub(crate) cluster: Option<ClusterId>,
    /// Whether it has had a journal. If so, it may not return without it.
    pub(crate) journal: bool,
}

impl Identity {
    /// A new node, whose id is derived from its name and incarnation number `incarnation_number`.
    pub(crate) fn new(name: &str, incarnation_number: u64, secret: &str) -> Self {
        let mut hasher = blake3::Hasher::new();
        hasher.update(&incarnation_number.to_le_bytes()).update(name.as_bytes());
        let [a, b, c, d, e, ..] = *hasher.finalize().as_bytes();
        // 40 bits are short enough to read, and exact in every JSON parser.
        let id = u64::from_le_bytes([a, b, c, d, e, 0, 0, 0]);
        let name = name.to_owned();
        let secret = secret.to_owned();
        Self { format: FORMAT, id, name, secret, cluster: None, journal: false }
    }

    pub(crate) fn node(&self) -> NodeId {
        NodeId(self.id)
    }

    /// Reads the identity in a data folder; `None` if there is none. The folder identifies the
    /// node, not its name: a recreated container has a new name and the old volume.
    pub(crate) fn read(folder: &Path, secret: &str) -> Result<Option<Self>, IdentityError> {
        let path = folder.join(FILE);
        let text = match fs::read_to_string(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|source| IdentityError::File { path: path.clone(), source })?,
        };
        let corrupt = |error: serde_json::Error| IdentityError::Corrupt {
            path: path.clone(),
            why: error.to_string(),
        };
        let mut json: serde_json::Value = serde_json::from_str(&text).map_err(corrupt)?;
        // Before its other fields, which differ between formats.
        match json["format"].as_u64().and_then(|found| u32::try_from(found).ok()) {
            Some(1) => json = format1::identity(&json),
            Some(found) if found > FORMAT => return Err(IdentityError::Newer { path, found }),
            _ => {}
        }
        let identity: Self = serde_json::from_value(json).map_err(corrupt)?;
        if identity.secret != secret {
            let found = identity.secret;
            let expected = secret.to_owned();
            return Err(IdentityError::OtherSecret { path, found, expected });
        }
        Ok(Some(identity))
    }

    /// Writes the file atomically and durably, through a temporary file and a rename.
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
        let corrupt = Identity::read(folder.path(), "c").unwrap_err().to_string();
        assert!(corrupt.contains("is corrupt"), "{corrupt}");
    }

    #[test]
    fn every_incarnation_without_a_folder_gets_a_new_id() {
        assert_ne!(Identity::new("t", 0, "c").id, Identity::new("t", 1, "c").id);
        assert_ne!(Identity::new("t", 0, "c").id, Identity::new("u", 0, "c").id);
    }
}
