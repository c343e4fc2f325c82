//! One update of a mirror. It takes the studies as of one record, and pins their checkpoints before it
//! uploads any, since training soon deletes them. A trial whose checkpoint has gone even so keeps its
//! earlier one in the mirror, and rolls back to that after a restore. In a cluster, the nodes that have
//! the other blobs upload them meanwhile.
//!
//! After a notice, the machines may be gone at any moment. An update then starts over if a newer checkpoint
//! replaces the one that it uploads, and commits after each large one.

use super::wanted::{CANDIDATES_MAX, Wanted};
use super::{Delegated, MirrorSource};
use crate::history::History;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::time::{Duration, Instant, SystemTime};
use tokio::runtime::Handle;
use wallaby_core::engine::MirroredBlobs;
use wallaby_core::ids::{Digest, Seq};
use wallaby_journal::Journal;
use wallaby_mirror::{Mirror, MirrorError, PinnedBlob};

/// Each pinned blob may hold a file open.
const PINNED_MAX: usize = 128;
/// How often a pass starts over because a checkpoint was replaced.
const CUTS_MAX: usize = 3;
/// When the blobs that no node had are looked for again without a new record.
const RETRY_AFTER: Duration = Duration::from_secs(15);
/// After a notice, a commit follows this many bytes. Each leaves the link idle for a few requests.
const COMMIT_AFTER_BYTES: u64 = 16 << 20;

/// What a pass reads.
pub(super) struct Origin {
    pub(super) source: Box<dyn MirrorSource>,
    pub(super) journal: Journal,
    pub(super) history: History,
    pub(super) runtime: Handle,
}

pub(super) struct Session {
    pub(super) mirror: Mirror,
    /// The first record that it lacks, and the mark up to there.
    next: Seq,
    mark: String,
    /// How many records the journal had compacted away when it was last read whole.
    compacted: u64,
    missing: usize,
    /// Its blobs, unless they have changed.
    blobs: Option<MirroredBlobs>,
    retry_at: Option<Instant>,
    /// The length and modification time of each file when it was added.
    stamps: BTreeMap<String, (u64, SystemTime)>,
}

/// The studies as of one record.
struct Cut {
    wanted: Wanted,
    end: Seq,
    mark: String,
}

enum Upload {
    Own(PinnedBlob),
    Delegated(Digest, Box<dyn Delegated>),
}

impl Upload {
    fn digest(&self) -> Digest {
        match self {
            Self::Own(blob) => blob.digest,
            Self::Delegated(digest, _) => *digest,
        }
    }

    fn bytes(&self) -> u64 {
        match self {
            Self::Own(blob) => blob.bytes,
            Self::Delegated(_, upload) => upload.bytes(),
        }
    }

    /// Adds the blob to the mirror, unless no intact copy is left.
    fn finish(
        self,
        mirror: &mut Mirror,
        source: &mut dyn MirrorSource,
        is_superseded: &dyn Fn(&dyn MirrorSource) -> bool,
    ) -> Result<(), MirrorError> {
        let blob = match self {
            Self::Own(blob) => Some(blob),
            Self::Delegated(digest, mut upload) => loop {
                match upload.poll(mirror) {
                    Some(true) => return Ok(()),
                    Some(false) => break source.pin(digest),
                    None if is_superseded(source) => return Err(MirrorError::Superseded),
                    None => {}
                }
            },
        };
        match blob.map(|blob| mirror.add_blob(blob, &|| is_superseded(source))) {
            Some(Err(MirrorError::Blob(error))) => {
                tracing::warn!(%error, "a corrupt copy is not mirrored")
            }
            added => added.unwrap_or(Ok(()))?,
        }
        Ok(())
    }
}

#[derive(Default)]
struct Batch {
    pinned: Vec<Upload>,
    found: BTreeSet<Digest>,
    absent: BTreeSet<Digest>,
    /// Whether a superseded checkpoint may end the pass.
    may_start_over: bool,
}

impl Batch {
    /// Returns whether the mirror has the blob, or is going to.
    fn add(
        &mut self,
        blob: Digest,
        mirror: &mut Mirror,
        origin: &mut Origin,
    ) -> Result<bool, MirrorError> {
        if self.found.contains(&blob) || mirror.has_blob(blob) || origin.source.is_external(blob) {
            return Ok(true);
        }
        let delegated = origin.source.delegate(blob, mirror).map(|it| Upload::Delegated(blob, it));
        let Some(pinned) = delegated.or_else(|| origin.source.pin(blob).map(Upload::Own)) else {
            self.absent.insert(blob);
            return Ok(false);
        };
        self.found.insert(blob);
        self.pinned.push(pinned);
        if self.pinned.len() >= PINNED_MAX
            || self.pinned.iter().map(Upload::bytes).sum::<u64>() > origin.source.pinned_bytes_max()
        {
            for blob in std::mem::take(&mut self.pinned) {
                blob.finish(mirror, &mut *origin.source, &|_| false)?;
            }
        }
        Ok(true)
    }
}

impl Session {
    pub(super) fn new(mirror: Mirror) -> Self {
        let (mark, stamps) = Default::default();
        Self {
            mirror,
            next: Seq(0),
            mark,
            compacted: 0,
            missing: 0,
            blobs: None,
            retry_at: None,
            stamps,
        }
    }

    pub(super) fn blobs(&mut self) -> MirroredBlobs {
        self.blobs.get_or_insert_with(|| self.mirror.blobs().into()).clone()
    }

    /// Whether there are records that it lacks.
    pub(super) fn is_behind(&self, history: &History) -> bool {
        history.read_at(|_, next, _| next != self.next)
    }

    /// Returns how many needed blobs no node has.
    pub(super) fn pass(&mut self, origin: &mut Origin) -> Result<usize, MirrorError> {
        let applied = *origin.journal.applied().borrow();
        let size = origin.runtime.block_on(async {
            origin.history.wait_for(applied).await;
            origin.journal.size().await.map_err(io::Error::other)
        })?;
        // A deleted study's records leave the mirror once they have left the journal.
        let compacted = applied.saturating_sub(size.records);
        if compacted > self.compacted + size.records / 4 {
            (self.next, self.compacted) = (Seq(0), compacted);
        }
        if self.retry_at.is_some_and(|at| at <= Instant::now()) || self.is_behind(&origin.history) {
            let attempt = |cuts| self.add_studies(origin, cuts < CUTS_MAX);
            let mut attempts = (1..=CUTS_MAX).map(attempt);
            attempts.find(|it| !matches!(it, Err(MirrorError::Superseded))).unwrap_or(Ok(()))?;
        }
        self.add_files(&mut *origin.source)?;
        self.mirror.commit(&self.mark).map(|()| self.missing)
    }

    fn add_studies(
        &mut self,
        origin: &mut Origin,
        may_start_over: bool,
    ) -> Result<(), MirrorError> {
        let mut batch = Batch { may_start_over, ..Batch::default() };
        self.blobs = None;
        self.mirror.forget_orders();
        let cut = self.pin(&mut batch, origin)?;
        let (needed, mut uncommitted) = ([&cut.wanted.best[..], &cut.wanted.data].concat(), 0);
        let lacks = |mirror: &Mirror, source: &dyn MirrorSource| {
            let lacking =
                needed.iter().filter(|it| !mirror.has_blob(**it) && !source.is_external(**it));
            lacking.collect::<BTreeSet<_>>().len()
        };
        for blob in batch.pinned {
            if origin.source.has_notice()
                && uncommitted >= COMMIT_AFTER_BYTES
                && lacks(&self.mirror, &*origin.source) == 0
            {
                self.retry_at = Some(Instant::now());
                self.add_records(&cut, origin)?;
                self.mirror.commit(&self.mark)?;
                uncommitted = 0;
            }
            let digest = blob.digest();
            uncommitted += blob.bytes();
            let was_newest = !cut.wanted.is_superseded(&digest);
            let is_superseded = |source: &dyn MirrorSource| {
                batch.may_start_over
                    && source.has_notice()
                    && origin.history.read_at(|catalog, end, _| {
                        let is_replaced = |wanted: Wanted| match was_newest {
                            true => wanted.is_superseded(&digest),
                            false => wanted.newest != cut.wanted.newest,
                        };
                        end != cut.end && is_replaced(Wanted::of(catalog))
                    })
            };
            blob.finish(&mut self.mirror, &mut *origin.source, &is_superseded)?;
            if !self.mirror.has_blob(digest) {
                batch.absent.insert(digest);
            }
        }
        self.missing = lacks(&self.mirror, &*origin.source);
        self.add_records(&cut, origin)?;
        let delay = if self.missing > 0 { Duration::ZERO } else { RETRY_AFTER };
        self.retry_at =
            (self.missing > 0 || !batch.absent.is_empty()).then(|| Instant::now() + delay);
        Ok(())
    }

    /// Takes the studies as they are now, and pins what the mirror lacks of them, in the order of upload.
    fn pin(&mut self, batch: &mut Batch, origin: &mut Origin) -> Result<Cut, MirrorError> {
        let (mirror, mut cuts) = (&mut self.mirror, 0);
        let cut = loop {
            let cut = origin.history.read_at(|catalog, end, at| Cut {
                wanted: Wanted::of(catalog),
                end,
                mark: origin.source.mark(catalog, at),
            });
            batch.absent.clear();
            for blob in &cut.wanted.best {
                batch.add(*blob, mirror, origin)?;
            }
            cuts += 1;
            if batch.absent.is_empty() || cuts == CUTS_MAX {
                break cut;
            }
        };
        let Wanted { newest, epoch_ends, excluded, lasting, data, .. } = &cut.wanted;
        for choices in [newest, epoch_ends] {
            // The trials that are furthest ahead of the mirror go first, so that none starves.
            let mut choices: Vec<_> = choices.iter().collect();
            choices.sort_by_cached_key(|all| {
                std::cmp::Reverse(all.iter().take_while(|it| !mirror.has_blob(**it)).count())
            });
            for all in choices {
                for blob in all.iter().take(CANDIDATES_MAX) {
                    if batch.add(*blob, mirror, origin)? {
                        break;
                    }
                }
            }
        }
        for blob in excluded.iter().chain(lasting).chain(data) {
            batch.add(*blob, mirror, origin)?;
        }
        Ok(cut)
    }

    /// Adds the records up to the cut, and drops the blobs and files that it does not need.
    fn add_records(&mut self, cut: &Cut, origin: &Origin) -> Result<(), MirrorError> {
        let changes = origin.runtime.block_on(origin.journal.changes_since(self.next));
        let changes = changes.map_err(io::Error::other)?;
        let new = changes.records.iter().filter(|(seq, _)| *seq < cut.end);
        let restarts = self.next == Seq(0) || changes.restart;
        self.mirror.add_records(new.map(|(_, bytes)| &bytes[..]), restarts);
        (self.next, self.mark) = (cut.end, cut.mark.clone());
        let kept = cut.wanted.kept(|it| self.mirror.has_blob(*it));
        origin.history.read(|catalog| {
            self.mirror.retain(|it| kept.contains(&it), |it| origin.source.keeps_file(it, catalog))
        });
        self.stamps.retain(|name, _| self.mirror.file_length(name).is_some());
        Ok(())
    }

    fn add_files(&mut self, source: &mut dyn MirrorSource) -> Result<(), MirrorError> {
        for (name, path) in source.files(&self.mirror) {
            let Ok(stamp) = path.metadata().and_then(|it| Ok((it.len(), it.modified()?))) else {
                continue;
            };
            if self.stamps.get(&name) != Some(&stamp)
                && let Ok(file) = File::open(&path)
            {
                self.mirror.add_file(&name, file)?;
                self.stamps.insert(name, stamp);
            }
        }
        Ok(())
    }
}
