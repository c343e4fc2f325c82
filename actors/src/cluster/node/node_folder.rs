//! The data folder of a node, and who the node is by what lies there.

use super::locked_folder::LockedFolder;
use super::{ClusterNodeArgs, ClusterNodeError};
use crate::cluster::identity::{Identity, IdentityError};
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use wallaby_core::cluster::ClusterId;

/// What is added to the name of a journal that is of no use to this node any more.
const SET_ASIDE: &str = "outdated";

/// The data folder of a node that may start.
pub(in crate::cluster) struct NodeFolder {
    folder: LockedFolder,
    secret: String,
    me: Mutex<Identity>,
}

impl NodeFolder {
    /// Takes the folder, and finds out who the node is. One that has had a journal and has lost it
    /// is a new one: others count on what was stored under its old number.
    pub(in crate::cluster) fn open(
        args: &ClusterNodeArgs,
        boot: u64,
    ) -> Result<Self, ClusterNodeError> {
        let secret = args.secret.cluster_id();
        let folder = LockedFolder::take(&args.data, &args.name, &secret)?;
        let name = args.name.replace("{n}", &folder.number.to_string());
        let new = || Identity::new(&name, boot, &secret);
        let journal = journal_of(&folder.path);
        let known = Identity::read(&folder.path, &secret)?;
        let me = match known.clone() {
            Some(known) if known.journal && !journal.exists() => {
                tracing::warn!(
                    journal = %journal.display(),
                    "the journal is missing: this node joins as a new one, initially as a \
                     non-voter"
                );
                Identity { cluster: known.cluster, ..new() }
            }
            Some(known) => Identity { name: name.clone(), ..known },
            None => {
                set_aside(&journal)?;
                new()
            }
        };
        // What is known need not be written: a disk may have no room.
        if known.as_ref() != Some(&me) {
            me.write(&folder.path)?;
        }
        Ok(Self { folder, secret, me: Mutex::new(me) })
    }

    /// Who the node is.
    pub(in crate::cluster) fn me(&self) -> Identity {
        self.me.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// The folder itself.
    pub(in crate::cluster) fn path(&self) -> &Path {
        &self.folder.path
    }

    /// The node belongs to a cluster, or begins to keep its journal.
    pub(in crate::cluster) fn belong_to(
        &self,
        cluster: ClusterId,
        journal: bool,
    ) -> Result<(), IdentityError> {
        let mut me = self.me.lock().unwrap_or_else(PoisonError::into_inner);
        let belongs =
            Identity { cluster: Some(cluster), journal: journal || me.journal, ..me.clone() };
        if *me != belongs {
            belongs.write(&self.folder.path)?;
            *me = belongs;
        }
        Ok(())
    }

    /// Gives up its number and its journal; the process must end. It still belongs to `cluster`, if
    /// there is one.
    pub(in crate::cluster) fn begin_again(
        &self,
        boot: u64,
        cluster: Option<ClusterId>,
    ) -> Result<(), IdentityError> {
        let me = self.me();
        set_aside(&self.journal())?;
        // The number must be another one than this life may have drawn.
        Identity { cluster, ..Identity::new(&me.name, boot + 1, &self.secret) }
            .write(&self.folder.path)
    }

    /// The journal.
    pub(in crate::cluster) fn journal(&self) -> PathBuf {
        journal_of(&self.folder.path)
    }

    /// The folder of the blobs.
    pub(in crate::cluster) fn blobs(&self) -> PathBuf {
        self.folder.path.join("blobs")
    }

    /// The folder that tells, after a crash, what was under way.
    pub(in crate::cluster) fn running(&self) -> PathBuf {
        self.folder.path.join("running")
    }
}

fn journal_of(folder: &Path) -> PathBuf {
    folder.join("journal.redb")
}

/// Keeps a journal that this node must not use any more where a person finds it.
fn set_aside(journal: &Path) -> Result<(), IdentityError> {
    let aside = journal.with_extension(format!("redb.{SET_ASIDE}"));
    match std::fs::rename(journal, &aside) {
        Ok(()) => tracing::warn!(journal = %aside.display(), "an old journal was set aside"),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => {}
        Err(source) => return Err(IdentityError::File { path: journal.to_owned(), source }),
    }
    Ok(())
}
