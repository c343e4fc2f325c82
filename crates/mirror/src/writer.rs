//! Changes a mirror. Nothing counts before the commit, and every call can be repeated after an error.

use crate::index::{self, Entry, Index, Name, OBJECTS, Piece};
use crate::lease::{Lease, Owner, State, now_millis};
use crate::uploads::Uploads;
use crate::{Layout, Location, MirrorError, PinnedBlob, THREADS, UploadOrder};
use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, Read};
use wallaby_core::ids::Digest;
use wallaby_util::parallel;

/// Records and logs grow, and each commit writes their last piece again.
const GROWING_PIECE_BYTES: usize = 256 << 10;

/// A mirror that this process has claimed.
pub struct Mirror {
    objects: Location,
    index: Index,
    lease: Lease,
    committed: State,
    is_changed: bool,
    /// The objects that are stored or queued, by digest.
    known: BTreeMap<String, Piece>,
    uploads: Uploads,
    /// The digests of the pieces that other nodes have been asked to upload.
    delegated: BTreeSet<String>,
    /// The objects of earlier writers, until the first commit shows which of them are garbage.
    inherited: BTreeSet<String>,
    /// The objects that the last commit does not need.
    garbage: BTreeSet<String>,
    /// The full pieces of the records, and the rest.
    records: (Vec<Piece>, Vec<u8>),
}

impl Mirror {
    /// Claims a mirror. `accepts` says whether this writer's history continues the one with a mark.
    ///
    /// # Errors
    /// It cannot be reached, has a live writer, or is not accepted.
    pub fn claim(
        location: &Location,
        owner: Owner,
        accepts: &dyn Fn(&str) -> bool,
    ) -> Result<Self, MirrorError> {
        let (lease, committed) = Lease::take(location, owner, accepts)?;
        let objects = location.join(OBJECTS);
        // What a corrupt page has listed is uploaded again.
        let pages = parallel::try_map(&committed.pages, THREADS, |page| {
            match index::read_page(page, &objects) {
                Err(MirrorError::Corrupt(_)) => Ok(Vec::new()),
                entries => entries,
            }
        })?;
        let mut index: Index = pages.into_iter().flatten().collect();
        let is_earlier = |key: &String| {
            let (digest, rest) = key.split_once('-')?;
            Digest::from_hex(digest)?;
            Some(rest.split('.').next()?.parse::<u64>().ok()? < lease.generation)
        };
        let lengths = objects.lengths()?;
        let inherited = lengths.keys().filter(|it| is_earlier(it) == Some(true)).cloned().collect();
        index
            .retain(|_, entry| entry.pieces.iter().all(|it| lengths.get(&it.key()) == Some(&it.1)));
        let known =
            index.values().flat_map(|it| &it.pieces).map(|it| (it.0.clone(), it.clone())).collect();
        let (delegated, garbage, records) = Default::default();
        Ok(Self {
            uploads: Uploads::new(objects.clone()),
            objects,
            index,
            delegated,
            lease,
            committed,
            is_changed: true,
            known,
            inherited,
            garbage,
            records,
        })
    }

    /// Notes the members of the writer's cluster, for new nodes to find.
    ///
    /// # Errors
    /// The lease is lost, and the mirror must be claimed again.
    pub fn check_lease(&self, members: Vec<String>) -> Result<(), MirrorError> {
        self.lease.check(members)
    }

    /// Whether the store still lists all objects with their lengths. If not, a new claim replaces them.
    ///
    /// # Errors
    /// The store fails.
    pub fn is_whole(&mut self) -> Result<bool, MirrorError> {
        self.uploads.finish()?;
        let lengths = self.objects.lengths()?;
        Ok(self.known.values().all(|it| lengths.get(&it.key()) == Some(&it.1)))
    }

    /// The blobs with their sizes, committed or not.
    pub fn blobs(&self) -> BTreeMap<Digest, u64> {
        index::blobs(&self.index)
    }

    fn enqueue(&mut self, bytes: Vec<u8>) -> Piece {
        self.enqueue_as(Digest::of(&bytes).to_string(), bytes)
    }

    fn enqueue_as(&mut self, digest: String, bytes: Vec<u8>) -> Piece {
        let new = Piece(digest.clone(), bytes.len() as u64, self.lease.generation);
        let queue = || {
            self.garbage.remove(&new.key());
            self.uploads.push(new.key(), bytes);
            new
        };
        self.known.entry(digest).or_insert_with(queue).clone()
    }

    fn add_piece(&mut self, digest: String, bytes: Vec<u8>) -> Result<Piece, MirrorError> {
        // An unreachable store must not make the queue grow with each attempt.
        self.uploads.start()?;
        let piece = self.enqueue_as(digest, bytes);
        Ok(self.uploads.start().map(|()| piece)?)
    }

    fn set(&mut self, name: Name, entry: Entry) {
        self.is_changed |= self.index.get(&name) != Some(&entry);
        self.index.insert(name, entry);
    }

    /// Appends to the records of this writer, or with `restarts` replaces them. Its first commit
    /// replaces those of earlier writers.
    pub fn add_records<'a>(&mut self, records: impl Iterator<Item = &'a [u8]>, restarts: bool) {
        let (mut full, mut rest) =
            if restarts { Default::default() } else { std::mem::take(&mut self.records) };
        for record in records {
            rest.extend((record.len() as u32).to_le_bytes());
            rest.extend(record);
            if rest.len() >= GROWING_PIECE_BYTES {
                full.push(self.enqueue(std::mem::take(&mut rest)));
            }
            self.is_changed = true;
        }
        self.records = (full, rest);
    }

    pub fn has_blob(&self, digest: Digest) -> bool {
        self.index.contains_key(&Name::Blob(digest.to_string()))
    }

    /// Adds a blob, without the chunks that the mirror has. `is_superseded` is asked before each piece.
    ///
    /// # Errors
    /// [`MirrorError::Blob`] if it is corrupt, [`MirrorError::Superseded`], or the store's error.
    pub fn add_blob(
        &mut self,
        blob: PinnedBlob,
        is_superseded: &dyn Fn() -> bool,
    ) -> Result<(), MirrorError> {
        let (name, mut pieces) = (Name::Blob(blob.digest.to_string()), Vec::new());
        let layout = blob.cut(|_, digest, bytes| match is_superseded() {
            true => Err(MirrorError::Superseded),
            false => self.add_piece(digest, bytes).map(|piece| pieces.push(piece)),
        })?;
        self.set(name, Entry { pieces, is_chunked: layout.is_chunked });
        Ok(())
    }

    /// The order for a node that has a blob. It leaves out the pieces that the mirror has, and those of earlier
    /// orders. What it names is garbage until [`Mirror::add_delegated`].
    pub fn delegate(&mut self, layout: &Layout) -> UploadOrder {
        let (generation, mut pieces) = (self.lease.generation, BTreeSet::new());
        for (position, (digest, _)) in layout.pieces.iter().enumerate() {
            if !self.known.contains_key(digest) && self.delegated.insert(digest.clone()) {
                self.garbage.insert(Piece(digest.clone(), 0, generation).key());
                pieces.insert(position);
            }
        }
        UploadOrder { writer: self.lease.writer.clone(), generation, pieces }
    }

    /// Adds a blob whose order has been carried out. Returns false if it needs a piece of an order that has not.
    pub fn add_delegated(&mut self, blob: Digest, layout: &Layout, order: &UploadOrder) -> bool {
        for (digest, length) in order.pieces.iter().map(|position| &layout.pieces[*position]) {
            let piece = Piece(digest.clone(), *length, order.generation);
            self.garbage.remove(&piece.key());
            self.known.entry(digest.clone()).or_insert(piece);
        }
        let pieces = layout.pieces.iter().map(|(digest, _)| self.known.get(digest).cloned());
        let Some(pieces) = pieces.collect() else { return false };
        self.set(Name::Blob(blob.to_string()), Entry { pieces, is_chunked: layout.is_chunked });
        true
    }

    /// No order is being carried out any more.
    pub fn forget_orders(&mut self) {
        self.delegated.clear();
    }

    pub fn file_length(&self, path: &str) -> Option<u64> {
        self.index.get(&Name::File(path.to_owned())).map(Entry::length)
    }

    /// Adds or replaces a file.
    ///
    /// # Errors
    /// It cannot be read, or the store fails.
    pub fn add_file(&mut self, path: &str, mut content: impl Read) -> Result<(), MirrorError> {
        let mut entry = Entry::default();
        loop {
            let mut piece = Vec::new();
            if io::copy(&mut content.by_ref().take(GROWING_PIECE_BYTES as u64), &mut piece)? == 0 {
                self.set(Name::File(path.to_owned()), entry);
                return Ok(());
            }
            entry.pieces.push(self.add_piece(Digest::of(&piece).to_string(), piece)?);
        }
    }

    /// Drops all other blobs and files.
    pub fn retain(
        &mut self,
        keeps_blob: impl Fn(Digest) -> bool,
        keeps_file: impl Fn(&str) -> bool,
    ) {
        let count = self.index.len();
        self.index.retain(|name, _| match name {
            Name::Records => true,
            Name::Blob(digest) => Digest::from_hex(digest).is_some_and(&keeps_blob),
            Name::File(path) => keeps_file(path),
        });
        self.is_changed |= self.index.len() != count;
    }

    /// Makes all changes count at once.
    ///
    /// # Errors
    /// The store fails, or has another writer by now.
    pub fn commit(&mut self, mark: &str) -> Result<(), MirrorError> {
        if !self.is_changed && self.committed.mark == mark {
            return Ok(());
        }
        // An unreachable store must not make the queue grow with each attempt.
        self.uploads.finish()?;
        let (mut pieces, rest) = self.records.clone();
        pieces.push(self.enqueue(rest));
        self.set(Name::Records, Entry { pieces, is_chunked: false });
        let pages = index::pages(&self.index).into_iter().map(|page| self.enqueue(page)).collect();
        self.uploads.finish()?;
        let state = State { mark: mark.to_owned(), at: now_millis(), pages };
        self.lease.commit(state.clone())?;
        self.committed = state;
        let used = self.index.values().flat_map(|it| &it.pieces).chain(&self.committed.pages);
        let used: BTreeSet<String> = used.map(Piece::key).collect();
        self.garbage.extend(
            self.known.extract_if(.., |_, it| !used.contains(&it.key())).map(|(_, it)| it.key()),
        );
        self.garbage.extend(std::mem::take(&mut self.inherited).difference(&used).cloned());
        self.is_changed = false;
        Ok(())
    }

    /// Deletes the objects that the last commit does not need, until `is_interrupted`. Returns whether
    /// all are gone.
    ///
    /// # Errors
    /// The store fails.
    pub fn delete_garbage(
        &mut self,
        is_interrupted: &dyn Fn() -> bool,
    ) -> Result<bool, MirrorError> {
        while !self.garbage.is_empty() && !is_interrupted() {
            let keys: Vec<String> = self.garbage.iter().take(4 * THREADS).cloned().collect();
            parallel::try_for_each(&keys, THREADS, |key| self.objects.delete(key))?;
            keys.iter().for_each(|key| _ = self.garbage.remove(key));
        }
        Ok(self.garbage.is_empty())
    }

    /// Lets the next writer start at once.
    pub fn release(self) {
        self.lease.release();
    }
}
