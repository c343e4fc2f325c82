//! A node's data folder, and the identity stored in it.

use super::locked_folder::LockedFolder;
use super::{ClusterNodeArgs, ClusterNodeError};
use crate::cluster::identity::{Identity, IdentityError};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use wallaby_core::cluster::ClusterId;
use wallaby_core::cluster::rejoin::{IdentityAction, identity_action};

/// Why a node must no longer use its journal, which gives the file its new name.
#[derive(Debug, Clone, Copy)]
pub(in crate::cluster) enum SetAside {
    Outdated,
    Corrupt,
}

/// The data folder of a node that may start.
pub(in crate::cluster) struct NodeFolder {
    folder: LockedFolder,
    /// The fingerprint of the secret.
    pub(super) secret: String,
    me: Mutex<Identity>,
}

impl NodeFolder {
    /// Locks the folder and loads the node's identity. A node that has lost its journal gets a new
    /// id, because others rely on what it stored under the old one.
    pub(in crate::cluster) fn open(
        args: &ClusterNodeArgs,
        incarnation_number: u64,
    ) -> Result<Self, ClusterNodeError> {
        let secret = args.secret.cluster_id();
        let folder = LockedFolder::take(&args.data, &args.name, &secret)?;
        let name = args.name.replace("{n}", &folder.number.to_string());
        let new = || Identity::new(&name, incarnation_number, &secret);
        let journal = journal_of(&folder.path);
        let stored = Identity::read(&folder.path, &secret)?;
        let action =
            identity_action(stored.as_ref().map(|stored| stored.journal), journal.exists());
        let me = match (action, stored.clone()) {
            (IdentityAction::Renew, Some(stored)) => {
                tracing::warn!(
                    journal = %journal.display(),
                    "the journal is missing: this node joins as a new one, initially as a \
                     non-voter"
                );
                Identity { cluster: stored.cluster, ..new() }
            }
            (IdentityAction::Keep, Some(stored)) => Identity { name: name.clone(), ..stored },
            (IdentityAction::Create, _) | (_, None) => {
                set_aside(&journal, SetAside::Outdated)?;
                new()
            }
        };
        if !me.journal && me.cluster.is_none() {
            // A restore was interrupted just before its end.
            set_aside(&journal, SetAside::Outdated)?;
        }
        // Avoid an unnecessary write, because the disk may be full.
        if stored.as_ref() != Some(&me) {
            me.write(&folder.path)?;
        }
        Ok(Self { folder, secret, me: Mutex::new(me) })
    }

    pub(in crate::cluster) fn identity(&self) -> Identity {
        self.me.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The folder itself.
    pub(in crate::cluster) fn path(&self) -> &Path {
        &self.folder.path
    }

    /// Persists that the node belongs to `cluster` and, if `journal` is set, that it has a journal.
    pub(in crate::cluster) fn set_cluster(
        &self,
        cluster: ClusterId,
        journal: bool,
    ) -> Result<(), IdentityError> {
        let mut me = self.me.lock().unwrap_or_else(PoisonError::into_inner);
        let updated =
            Identity { cluster: Some(cluster), journal: journal || me.journal, ..me.clone() };
        if *me != updated {
            updated.write(&self.folder.path)?;
            *me = updated;
        }
        Ok(())
    }

    /// Discards the node's id and journal. The process must then restart. The new identity belongs
    /// to `cluster`, if given.
    pub(in crate::cluster) fn reset_identity(
        &self,
        incarnation_number: u64,
        cluster: Option<ClusterId>,
        reason: SetAside,
    ) -> Result<(), IdentityError> {
        let me = self.identity();
        set_aside(&self.journal(), reason)?;
        // The id must differ from the one that this incarnation may have generated.
        Identity { cluster, ..Identity::new(&me.name, incarnation_number + 1, &self.secret) }
            .write(&self.folder.path)
    }

    /// The path of the journal.
    pub(in crate::cluster) fn journal(&self) -> PathBuf {
        journal_of(&self.folder.path)
    }

    /// The folder of the blobs.
    pub(in crate::cluster) fn blobs(&self) -> PathBuf {
        self.folder.path.join("blobs")
    }

    /// The folder that records the running units, for use after a crash.
    pub(in crate::cluster) fn running(&self) -> PathBuf {
        self.folder.path.join("running")
    }
}

fn journal_of(folder: &Path) -> PathBuf {
    folder.join("journal.redb")
}

/// Renames a journal that this node must no longer use, so that an operator can still find it.
fn set_aside(journal: &Path, reason: SetAside) -> Result<(), IdentityError> {
    let aside = journal.with_extension(match reason {
        SetAside::Outdated => "redb.outdated",
        SetAside::Corrupt => "redb.corrupt",
    });
    match std::fs::rename(journal, &aside) {
        Ok(()) => tracing::warn!(journal = %aside.display(), "an old journal was set aside"),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(source) => return Err(IdentityError::File { path: journal.to_owned(), source }),
    }
    Ok(())
}
