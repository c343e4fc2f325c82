//! Forced recovery: builds a data folder with this node as the only voter, from the records of
//! another journal. That is a backup's, or this node's own when the other voters are permanently
//! lost. No node may use the folder meanwhile.

use super::locked_folder::LockedFolder;
use super::{ClusterNodeError, new_incarnation_number};
use crate::cluster::identity::Identity;
use crate::restore::{NewJournal, Replay, RestoreError};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thiserror::Error;
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::{ClusterId, ClusterRecord, rejoin};
use wallaby_core::ids::Term;
use wallaby_journal::{JournalError, read_written};

/// The journal's name in the data folder.
const JOURNAL: &str = "journal.redb";

/// The name under which the previous journal is kept.
const FORMER: &str = "journal.redb.before-recovery";

/// Why a forced recovery failed.
#[derive(Debug, Error)]
pub enum ForcedRecoveryError {
    /// The folder, its identity or its blobs cannot be used.
    #[error(transparent)]
    Node(#[from] ClusterNodeError),
    /// A journal cannot be read or written.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The new journal cannot be built.
    #[error(transparent)]
    Restore(#[from] RestoreError),
    /// The folder holds data that would be lost.
    #[error(
        "{path} already holds a node's data, expected an empty or new folder",
        path = path.display()
    )]
    Occupied { path: PathBuf },
    /// The node has already been recovered.
    #[error("node {name:?} is already the only voter: start it")]
    AlreadyRecovered { name: String },
    /// The cluster still has a leader and a quorum.
    #[error(
        "no recovery is needed: {leader} is the leader of this cluster, and {there} of its \
         {voters} voters are online; start this node to rejoin"
    )]
    ClusterAlive {
        /// The name of the leader.
        leader: String,
        /// The number of online voters.
        there: usize,
        /// The total number of voters.
        voters: usize,
    },
    /// There is no journal to recover from.
    #[error(
        "{path} has no journal of node {name:?}: the node was never a voter with this folder",
        path = path.display()
    )]
    NoJournal { path: PathBuf, name: String },
}

/// The node whose folder is recovered.
#[derive(Debug, Clone, Copy)]
pub struct RecoveryTarget<'a> {
    /// The data folder.
    pub data: &'a Path,
    /// The node's name.
    pub name: &'a str,
    /// The fingerprint of the cluster's secret.
    pub secret: &'a str,
}

/// A forced recovery in progress: a folder whose new journal is being written.
pub struct ForcedRecovery {
    folder: LockedFolder,
    me: Identity,
    journal: NewJournal,
    /// The newest term of the earlier journal.
    term: Term,
    /// Whether the earlier journal is that of a survivor that has not been started since.
    is_done: bool,
}

impl ForcedRecovery {
    /// Starts a recovery in a folder that holds no node's data.
    ///
    /// # Errors
    /// [`ForcedRecoveryError`].
    pub async fn in_empty_folder(target: RecoveryTarget<'_>) -> Result<Self, ForcedRecoveryError> {
        let RecoveryTarget { data, name, secret } = target;
        let folder = LockedFolder::take(data, name, secret)?;
        let known = Identity::read(&folder.path, secret).map_err(ClusterNodeError::from)?;
        if known.is_some() || folder.path.join(JOURNAL).exists() {
            return Err(ForcedRecoveryError::Occupied { path: folder.path });
        }
        let name = name.replace("{n}", &folder.number.to_string());
        Self::start(folder, Identity::new(&name, new_incarnation_number(), secret), Term(0)).await
    }

    /// Starts a recovery in the folder of a surviving voter, copying all records of its journal.
    ///
    /// # Errors
    /// [`ForcedRecoveryError`].
    pub async fn of_survivor(target: RecoveryTarget<'_>) -> Result<Self, ForcedRecoveryError> {
        let RecoveryTarget { data, name, secret } = target;
        let folder = LockedFolder::take(data, name, secret)?;
        let known = Identity::read(&folder.path, secret).map_err(ClusterNodeError::from)?;
        let journal = folder.path.join(JOURNAL);
        let Some(me) = known.filter(|known| known.journal && journal.exists()) else {
            return Err(ForcedRecoveryError::NoJournal {
                path: folder.path,
                name: name.to_owned(),
            });
        };
        let (records, term) = read_written(&journal)?;
        let records: Vec<Vec<u8>> = records.into_iter().map(|(_, bytes)| bytes).collect();
        let newest = records.last().and_then(|record| ClusterRecord::decode(record).ok());
        let is_done = newest.as_ref().is_some_and(rejoin::is_freshly_recovered);
        let mut recovery = Self { is_done, ..Self::start(folder, me, term).await? };
        if let Err(error) = recovery.append(&records).await {
            return recovery.abort().await.and(Err(error));
        }
        Ok(recovery)
    }

    async fn start(
        folder: LockedFolder,
        me: Identity,
        term: Term,
    ) -> Result<Self, ForcedRecoveryError> {
        let journal = NewJournal::create(folder.path.join(JOURNAL), me.node()).await?;
        Ok(Self { folder, me, journal, term, is_done: false })
    }

    /// Adds records of the earlier journal, in order.
    ///
    /// # Errors
    /// As [`NewJournal::append`].
    pub async fn append(&mut self, records: &[Vec<u8>]) -> Result<(), ForcedRecoveryError> {
        Ok(self.journal.append(records).await?)
    }

    /// What the records so far amount to.
    pub fn replay(&self) -> &Replay {
        &self.journal.replay
    }

    /// An error if the node was already recovered and has not been started since.
    pub fn already_recovered(&self) -> Option<ForcedRecoveryError> {
        let name = self.me.name.clone();
        self.is_done.then_some(ForcedRecoveryError::AlreadyRecovered { name })
    }

    /// The blobs of the node.
    ///
    /// # Errors
    /// As [`BlobStore::open`].
    pub fn blobs(&self) -> Result<Arc<BlobStore>, ForcedRecoveryError> {
        let store = BlobStore::open(&self.folder.path.join("blobs"));
        Ok(Arc::new(store.map_err(ClusterNodeError::from)?))
    }

    /// Bootstraps the new cluster and installs its journal, so that the node can be started.
    /// An earlier journal is kept under another name.
    ///
    /// # Errors
    /// The folder is then unchanged, except for temporary files.
    pub async fn finish(mut self) -> Result<PathBuf, ForcedRecoveryError> {
        let cluster = ClusterId(new_incarnation_number() ^ self.me.id.rotate_left(24));
        let members = self.replay().catalog.members();
        let after = rejoin::predecessor(members.cluster, self.me.journal);
        let record = ClusterRecord::Bootstrapped { cluster, voters: members.voters.max(1), after };
        self.append(&[record.encode()]).await?;
        (self.me.cluster, self.me.journal) = (Some(cluster), true);
        let journal = self.folder.path.join(JOURNAL);
        let former = self.folder.path.join(FORMER);
        if journal.exists() {
            let keep = |()| {
                fs::hard_link(&journal, &former).or_else(|_| fs::copy(&journal, &former).map(drop))
            };
            ignore_not_found(fs::remove_file(&former))
                .and_then(keep)
                .map_err(|source| folder_error(&journal, source))?;
        }
        self.journal.install(self.term).await?;
        self.me.write(&self.folder.path).map_err(ClusterNodeError::from)?;
        Ok(self.folder.path.clone())
    }

    /// Aborts the recovery and leaves the folder unchanged.
    ///
    /// # Errors
    /// An I/O error.
    pub async fn abort(self) -> Result<(), ForcedRecoveryError> {
        Ok(self.journal.discard().await?)
    }
}

fn ignore_not_found(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn folder_error(path: &Path, source: io::Error) -> ClusterNodeError {
    ClusterNodeError::Folder { path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::ids::{NodeId, Seq, Timestamp};
    use wallaby_journal::{Journal, raise_term, read_journal};

    fn target(data: &Path) -> RecoveryTarget<'_> {
        RecoveryTarget { data, name: "b", secret: "c" }
    }

    fn entries(from: u8, to: u8) -> Vec<Vec<u8>> {
        let named = |id: u8| ClusterRecord::NodeNamed {
            node: NodeId(id.into()),
            name: id.to_string(),
            at: Timestamp(0),
        };
        (from..to).map(|id| named(id).encode()).collect()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_empty_folder_becomes_that_of_the_only_voter_and_no_other_is_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let mut recovery = ForcedRecovery::in_empty_folder(target(folder.path())).await.unwrap();
        recovery.append(&entries(0, 9)).await.unwrap();
        assert!(recovery.append(&[b"no record".to_vec()]).await.is_err());
        recovery.finish().await.unwrap();
        let me = Identity::read(folder.path(), "c").unwrap().unwrap();
        let (journal, _) = Journal::open(&folder.path().join(JOURNAL), me.node()).await.unwrap();
        // Plus the bootstrap record.
        assert_eq!(journal.read(Seq(0)).await.unwrap().len(), 10);
        journal.close().await.unwrap();
        let again = ForcedRecovery::in_empty_folder(target(folder.path())).await;
        assert!(matches!(again, Err(ForcedRecoveryError::Occupied { .. })));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_survivor_keeps_its_records_and_leads_in_a_later_term() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(JOURNAL);
        let none = ForcedRecovery::of_survivor(target(folder.path())).await;
        assert!(matches!(none, Err(ForcedRecoveryError::NoJournal { .. })));
        let me = Identity { journal: true, ..Identity::new("b", 0, "c") };
        me.write(folder.path()).unwrap();
        let (journal, _) = Journal::open(&path, me.node()).await.unwrap();
        journal.append(entries(0, 5)).await.unwrap();
        let term = journal.term();
        journal.close().await.unwrap();
        raise_term(&path, Term(40)).unwrap();
        let recovery = ForcedRecovery::of_survivor(target(folder.path())).await.unwrap();
        assert_eq!(recovery.replay().records, 5);
        recovery.finish().await.unwrap();
        let (former, _) = read_journal(&folder.path().join(FORMER)).unwrap();
        assert_eq!(former.len(), 5);
        let (journal, _) = Journal::open(&path, me.node()).await.unwrap();
        assert!(journal.term() > Term(40), "{} after {term}", journal.term());
        assert_eq!(journal.append(entries(5, 6)).await.unwrap(), Seq(6));
        journal.close().await.unwrap();
    }
}
