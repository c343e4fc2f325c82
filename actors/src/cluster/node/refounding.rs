//! Forced recovery: builds a data folder with this node as the only voter, from the records of
//! another journal. That is a backup's, or this node's own when the other voters are permanently
//! lost. No node may use the folder meanwhile.

use super::locked_folder::LockedFolder;
use super::{ClusterNodeError, boot};
use crate::cluster::identity::Identity;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use thiserror::Error;
use wallaby_blobs::BlobStore;
use wallaby_core::cluster::{ClusterId, ClusterRecord, Members};
use wallaby_core::ids::Term;
use wallaby_journal::{Journal, JournalError, raise_term, read_written};
use wallaby_util::atomic_file::{self, Durability};

/// The journal's name in the data folder.
const JOURNAL: &str = "journal.redb";

/// The name under which the previous journal is kept.
const FORMER: &str = "journal.redb.before-recovery";

/// Records in one commit.
const BATCH: usize = 1_000;

/// Why a forced recovery failed.
#[derive(Debug, Error)]
pub enum RefoundingError {
    /// The folder, its identity or its blobs cannot be used.
    #[error(transparent)]
    Node(#[from] ClusterNodeError),
    /// A journal cannot be read or written.
    #[error(transparent)]
    Journal(#[from] JournalError),
    /// The folder holds data that would be lost.
    #[error(
        "{path} already holds a node's data, expected an empty or new folder",
        path = path.display()
    )]
    Occupied { path: PathBuf },
    /// The node has already been recovered.
    #[error("node {name:?} is already the only voter: start it")]
    Alone { name: String },
    /// The cluster still has a leader and a quorum.
    #[error(
        "no recovery is needed: {leader} is the leader of this cluster, and {there} of its \
         {voters} voters are online; start this node to rejoin"
    )]
    Lives {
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
pub struct Founder<'a> {
    /// The data folder.
    pub data: &'a Path,
    /// The node's name.
    pub name: &'a str,
    /// The fingerprint of the cluster's secret.
    pub secret: &'a str,
}

/// A forced recovery in progress: a folder whose new journal is being written.
pub struct Refounding {
    folder: LockedFolder,
    me: Identity,
    journal: Journal,
    aside: PathBuf,
    /// The newest term of the earlier journal.
    term: Term,
    /// Whether the earlier journal is that of a survivor that has not been started since.
    is_done: bool,
}

impl Refounding {
    /// Starts a recovery in a folder that holds no node's data.
    ///
    /// # Errors
    /// [`RefoundingError`].
    pub async fn in_empty_folder(founder: Founder<'_>) -> Result<Self, RefoundingError> {
        let Founder { data, name, secret } = founder;
        let folder = LockedFolder::take(data, name, secret)?;
        let known = Identity::read(&folder.path, secret).map_err(ClusterNodeError::from)?;
        if known.is_some() || folder.path.join(JOURNAL).exists() {
            return Err(RefoundingError::Occupied { path: folder.path });
        }
        let name = name.replace("{n}", &folder.number.to_string());
        Self::begin(folder, Identity::new(&name, boot(), secret), Term(0)).await
    }

    /// Starts a recovery in the folder of a surviving voter, copying all records of its journal.
    /// Also returns the encoded records.
    ///
    /// # Errors
    /// [`RefoundingError`].
    pub async fn of_survivor(
        founder: Founder<'_>,
    ) -> Result<(Self, Vec<Vec<u8>>), RefoundingError> {
        let Founder { data, name, secret } = founder;
        let folder = LockedFolder::take(data, name, secret)?;
        let known = Identity::read(&folder.path, secret).map_err(ClusterNodeError::from)?;
        let journal = folder.path.join(JOURNAL);
        let Some(me) = known.filter(|known| known.journal && journal.exists()) else {
            return Err(RefoundingError::NoJournal { path: folder.path, name: name.to_owned() });
        };
        let (records, term) = read_written(&journal)?;
        let records: Vec<Vec<u8>> = records.into_iter().map(|(_, bytes)| bytes).collect();
        let newest = records.last().map(|record| ClusterRecord::decode(record));
        let is_done = matches!(newest, Some(Ok(ClusterRecord::Founded { after: Some(_), .. })));
        let begun = Self { is_done, ..Self::begin(folder, me, term).await? };
        for batch in records.chunks(BATCH) {
            begun.append(batch.to_vec()).await?;
        }
        Ok((begun, records))
    }

    async fn begin(
        folder: LockedFolder,
        me: Identity,
        term: Term,
    ) -> Result<Self, RefoundingError> {
        let aside = folder.path.join(format!("{JOURNAL}.new"));
        // Left over from an interrupted recovery.
        absent_or(fs::remove_file(&aside)).map_err(|source| trouble(&aside, source))?;
        let (journal, _) = Journal::open(&aside, me.node()).await?;
        Ok(Self { folder, me, journal, aside, term, is_done: false })
    }

    /// Adds records of the earlier journal, in order.
    ///
    /// # Errors
    /// As [`Journal::append`].
    pub async fn append(&self, records: Vec<Vec<u8>>) -> Result<(), RefoundingError> {
        if !records.is_empty() {
            self.journal.append(records).await?;
        }
        Ok(())
    }

    /// An error if the node was already recovered and has not been started since. Other nodes could
    /// not follow a chain of two successors.
    pub fn needless(&self) -> Option<RefoundingError> {
        let name = self.me.name.clone();
        self.is_done.then_some(RefoundingError::Alone { name })
    }

    /// The blobs of the node.
    ///
    /// # Errors
    /// As [`BlobStore::open`].
    pub fn blobs(&self) -> Result<Arc<BlobStore>, RefoundingError> {
        let store = BlobStore::open(&self.folder.path.join("blobs"));
        Ok(Arc::new(store.map_err(ClusterNodeError::from)?))
    }

    /// Bootstraps the new cluster and installs its journal, so that the node can be started.
    /// `members` are those of the earlier cluster. An earlier journal is kept under another name.
    ///
    /// # Errors
    /// The folder is then unchanged, except for temporary files.
    pub async fn finish(mut self, members: &Members) -> Result<PathBuf, RefoundingError> {
        let cluster = ClusterId(boot() ^ self.me.id.rotate_left(24));
        // Nodes of the earlier cluster follow a survivor, and not a backup.
        let after = members.cluster.filter(|_| self.me.journal);
        let founded = ClusterRecord::Founded { cluster, voters: members.voters.max(1), after };
        self.append(vec![founded.encode()]).await?;
        (self.me.cluster, self.me.journal) = (Some(cluster), true);
        self.journal.close().await?;
        // Nodes that have seen the earlier leaders ignore any lower term.
        raise_term(&self.aside, self.term)?;
        let journal = self.folder.path.join(JOURNAL);
        let former = self.folder.path.join(FORMER);
        let name = || -> io::Result<()> {
            if journal.exists() {
                absent_or(fs::remove_file(&former))?;
                fs::hard_link(&journal, &former)
                    .or_else(|_| fs::copy(&journal, &former).map(drop))?;
            }
            atomic_file::replace(&self.aside, &journal, Durability::Synced)
        };
        name().map_err(|source| trouble(&journal, source))?;
        self.me.write(&self.folder.path).map_err(ClusterNodeError::from)?;
        Ok(self.folder.path.clone())
    }

    /// Aborts the recovery and leaves the folder unchanged.
    ///
    /// # Errors
    /// An I/O error.
    pub async fn give_up(self) -> Result<(), RefoundingError> {
        self.journal.close().await?;
        fs::remove_file(&self.aside).map_err(|source| trouble(&self.aside, source).into())
    }
}

fn absent_or(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        removed => removed,
    }
}

fn trouble(path: &Path, source: io::Error) -> ClusterNodeError {
    ClusterNodeError::Folder { path: path.to_owned(), source }
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::ids::Seq;
    use wallaby_journal::read_journal;

    fn founder(data: &Path) -> Founder<'_> {
        Founder { data, name: "b", secret: "c" }
    }

    fn entries(from: u8, to: u8) -> Vec<Vec<u8>> {
        (from..to).map(|number| vec![number]).collect()
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn an_empty_folder_becomes_that_of_the_only_voter_and_no_other_is_overwritten() {
        let folder = tempfile::tempdir().unwrap();
        let begun = Refounding::in_empty_folder(founder(folder.path())).await.unwrap();
        begun.append(entries(0, 9)).await.unwrap();
        begun.finish(&Members::default()).await.unwrap();
        let me = Identity::read(folder.path(), "c").unwrap().unwrap();
        let (journal, _) = Journal::open(&folder.path().join(JOURNAL), me.node()).await.unwrap();
        // Plus the bootstrap record.
        assert_eq!(journal.read(Seq(0)).await.unwrap().len(), 10);
        journal.close().await.unwrap();
        let again = Refounding::in_empty_folder(founder(folder.path())).await;
        assert!(matches!(again, Err(RefoundingError::Occupied { .. })));
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_survivor_keeps_its_records_and_leads_in_a_later_term() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join(JOURNAL);
        let none = Refounding::of_survivor(founder(folder.path())).await;
        assert!(matches!(none, Err(RefoundingError::NoJournal { .. })));
        let me = Identity { journal: true, ..Identity::new("b", 0, "c") };
        me.write(folder.path()).unwrap();
        let (journal, _) = Journal::open(&path, me.node()).await.unwrap();
        journal.append(entries(0, 5)).await.unwrap();
        let term = journal.term();
        journal.close().await.unwrap();
        raise_term(&path, Term(40)).unwrap();
        let (begun, records) = Refounding::of_survivor(founder(folder.path())).await.unwrap();
        assert_eq!(records, entries(0, 5));
        begun.finish(&Members::default()).await.unwrap();
        let (former, _) = read_journal(&folder.path().join(FORMER)).unwrap();
        assert_eq!(former.len(), 5);
        let (journal, _) = Journal::open(&path, me.node()).await.unwrap();
        assert!(journal.term() > Term(40), "{} after {term}", journal.term());
        assert_eq!(journal.append(entries(5, 6)).await.unwrap(), Seq(6));
        journal.close().await.unwrap();
    }
}
