//! One update of a mirror. It takes the studies as of one record, and pins their checkpoints before it
//! uploads any, since training soon deletes them. A trial whose checkpoint has gone even so keeps its
//! earlier one in the mirror, and rolls back to that after a restore.

use super::MirrorSource;
use super::wanted::Wanted;
use crate::history::History;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io;
use std::time::{Duration, Instant, SystemTime};
use tokio::runtime::Handle;
use wallaby_core::ids::{Digest, Seq};
use wallaby_journal::Journal;
use wallaby_mirror::{Mirror, MirrorError, PinnedBlob};

/// Each pinned blob may hold a file open.
const PINNED_MAX: usize = 128;
/// How many of a trial's checkpoints are looked for.
const CANDIDATES_MAX: usize = 3;
/// How often a pass starts over because a best checkpoint was replaced before it was pinned.
const CUTS_MAX: usize = 3;
/// When the blobs that no node had are looked for again without a new record.
const RETRY_AFTER: Duration = Duration::from_secs(15);

pub(super) struct Session {
    pub(super) mirror: Mirror,
    /// The first record that it lacks, and the mark up to there.
    next: Seq,
    mark: String,
    /// How many records the journal had compacted away when it was last read whole.
    compacted: u64,
    missing: usize,
    retry_at: Option<Instant>,
    /// The length and modification time of each file when it was added.
    stamps: BTreeMap<String, (u64, SystemTime)>,
}

#[derive(Default)]
struct Batch {
    pinned: Vec<PinnedBlob>,
    found: BTreeSet<Digest>,
    absent: BTreeSet<Digest>,
}

impl Batch {
    /// Returns whether the mirror has the blob, or is going to.
    fn add(
        &mut self,
        blob: Digest,
        mirror: &mut Mirror,
        source: &mut dyn MirrorSource,
    ) -> Result<bool, MirrorError> {
        if self.found.contains(&blob) || mirror.has_blob(blob) || source.is_external(blob) {
            return Ok(true);
        }
        let Some(pinned) = source.pin(blob) else {
            self.absent.insert(blob);
            return Ok(false);
        };
        self.found.insert(blob);
        self.pinned.push(pinned);
        if self.pinned.len() >= PINNED_MAX
            || self.pinned.iter().map(|it| it.bytes).sum::<u64>() > source.pinned_bytes_max()
        {
            self.upload(mirror)?;
        }
        Ok(true)
    }

    fn upload(&mut self, mirror: &mut Mirror) -> Result<(), MirrorError> {
        for blob in self.pinned.drain(..) {
            match mirror.add_blob(blob) {
                Err(MirrorError::Blob(error)) => {
                    tracing::warn!(%error, "a corrupt copy is not mirrored")
                }
                added => added?,
            }
        }
        Ok(())
    }
}

impl Session {
    pub(super) fn new(mirror: Mirror) -> Self {
        let (mark, stamps) = Default::default();
        Self { mirror, next: Seq(0), mark, compacted: 0, missing: 0, retry_at: None, stamps }
    }

    /// Returns how many needed blobs no node has.
    pub(super) fn pass(
        &mut self,
        source: &mut dyn MirrorSource,
        journal: &Journal,
        history: &History,
        runtime: &Handle,
    ) -> Result<usize, MirrorError> {
        let applied = *journal.applied().borrow();
        let records = runtime
            .block_on(async {
                history.wait_for(applied).await;
                journal.size().await.map_err(io::Error::other)
            })?
            .records;
        // A deleted study's records leave the mirror once they have left the journal.
        let compacted = applied.saturating_sub(records);
        let restarts = compacted > self.compacted + records / 4;
        let is_due = restarts || self.retry_at.is_some_and(|at| at <= Instant::now());
        if is_due || history.read_at(|_, next, _| next != self.next) {
            let (wanted, end, mark) = self.add_blobs(source, history)?;
            let from = if restarts { Seq(0) } else { self.next };
            let changes =
                runtime.block_on(journal.changes_since(from)).map_err(io::Error::other)?;
            let new = changes.records.iter().filter(|(seq, _)| *seq < end);
            self.mirror.add_records(new.map(|(_, bytes)| &bytes[..]), restarts || changes.restart);
            self.compacted = if restarts { compacted } else { self.compacted };
            (self.next, self.mark) = (end, mark);
            let kept = wanted.kept(|it| self.mirror.has_blob(*it));
            history.read(|catalog| {
                self.mirror.retain(|it| kept.contains(&it), |it| source.keeps_file(it, catalog))
            });
            self.stamps.retain(|name, _| self.mirror.file_length(name).is_some());
        }
        self.add_files(source)?;
        self.mirror.commit(&self.mark).map(|()| self.missing)
    }

    fn add_blobs(
        &mut self,
        source: &mut dyn MirrorSource,
        history: &History,
    ) -> Result<(Wanted, Seq, String), MirrorError> {
        let (mirror, mut batch, mut cuts) = (&mut self.mirror, Batch::default(), 0);
        let (mut wanted, end, mark) = loop {
            let cut = history
                .read_at(|catalog, end, at| (Wanted::of(catalog), end, source.mark(catalog, at)));
            batch.absent.clear();
            for blob in &cut.0.best {
                batch.add(*blob, mirror, source)?;
            }
            cuts += 1;
            if batch.absent.is_empty() || cuts == CUTS_MAX {
                break cut;
            }
        };
        // The trials that are furthest ahead of the mirror go first, so that none starves.
        wanted.choices.sort_by_cached_key(|all| {
            std::cmp::Reverse(all.iter().take_while(|it| !mirror.has_blob(**it)).count())
        });
        for all in &wanted.choices {
            for blob in all.iter().take(CANDIDATES_MAX) {
                if batch.add(*blob, mirror, source)? {
                    break;
                }
            }
        }
        for blob in wanted.lasting.iter().chain(&wanted.data) {
            batch.add(*blob, mirror, source)?;
        }
        batch.upload(mirror)?;
        let needed: BTreeSet<_> = wanted.best.iter().chain(&wanted.data).collect();
        self.missing = needed
            .into_iter()
            .filter(|it| !mirror.has_blob(**it) && !source.is_external(**it))
            .count();
        let delay = if self.missing > 0 { Duration::ZERO } else { RETRY_AFTER };
        self.retry_at =
            (self.missing > 0 || !batch.absent.is_empty()).then(|| Instant::now() + delay);
        Ok((wanted, end, mark))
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
