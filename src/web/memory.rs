//! Studies that were asked for lately. They are read once and then kept up to date, so that nobody waits for what
//! was read before.

use super::{Named, Site};
use crate::cli::{Question, ReadRun};
use crate::cluster::{Client, RemoteStudy};
use crate::error::Error;
use crate::overview::{Overview, runs_in, state_and_progress};
use crate::progress::Progress;
use crate::recorded::Recorded;
use crate::report::{self, Past};
use crate::run_folder::{FolderError, LABEL, RunFolder};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant, SystemTime};
use tokio::runtime::Handle;
use wallaby_actors::cluster::api_types::StudyInfo;
use wallaby_actors::journal::Recovery;
use wallaby_core::cluster::label::Label;
use wallaby_core::record::Entry;
use wallaby_core::study::Study;

/// So many studies are kept.
const STUDIES_MAX: usize = 8;

/// See the module; clones are the same one.
#[derive(Clone, Default)]
pub(super) struct Memory(Arc<Contents>);

#[derive(Default)]
struct Contents {
    /// By what commands call them, with the moment of the last question.
    studies: Mutex<BTreeMap<String, (Instant, Place)>>,
    overviews: Mutex<BTreeMap<PathBuf, (Seen, Overview)>>,
}

/// Who asks for a study waits for those who read it.
type Place = Arc<Mutex<Option<Kept>>>;

struct Kept {
    recorded: Recorded,
    past: Past,
    seen: Seen,
    /// Whether a [`Feed`] keeps it up to date.
    is_fed: bool,
}

/// What tells one state of a study from another.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Seen {
    /// A run: when its journal, its report and its label were written, and by which process it is used.
    Here { written: [Option<SystemTime>; 3], process: Option<String> },
    /// A study of a cluster: its number, how many records were read, what people say and want of it, and
    /// what it waits for.
    Elsewhere { id: u64, records: u64, decided: (Label, u32), causes: Vec<String> },
}

impl Seen {
    /// A run as it looks from outside.
    pub(super) fn of(folder: &RunFolder) -> Self {
        let written =
            |name| std::fs::metadata(folder.join(name)).and_then(|file| file.modified()).ok();
        let process = match folder.lock_to_read() {
            Err(FolderError::InUse { process, .. }) => Some(process),
            _ => None,
        };
        Seen::Here { written: ["journal.redb", report::FILE, LABEL].map(written), process }
    }
}

impl From<&StudyInfo> for Seen {
    fn from(study: &StudyInfo) -> Self {
        let decided = (study.label.clone(), study.priority);
        let causes = study.causes.iter().map(|cause| cause.cause.clone()).collect();
        Seen::Elsewhere { id: study.id, records: study.records, decided, causes }
    }
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Memory {
    /// What a command says of a study.
    ///
    /// # Errors
    /// As those of the command.
    pub(super) fn answer(
        &self,
        site: &Site,
        study: &Named,
        question: &Question,
    ) -> Result<String, Error> {
        let place = self.place(study);
        let mut kept = locked(&place);
        let Kept { recorded, past, .. } = renew(&mut kept, site, study)?;
        question.answer(&ReadRun { recorded, past })
    }

    /// Reads studies that somebody is likely to ask for, one after the other.
    pub(super) fn expect(&self, site: &Site, studies: impl Iterator<Item = Named>) {
        let known = |study: &Named| locked(&self.0.studies).contains_key(&study.key());
        let new = studies.filter(|study| !known(study)).map(|study| (self.place(&study), study));
        let (new, site) = (new.collect::<Vec<_>>(), site.clone());
        Handle::current().spawn_blocking(move || {
            for (place, study) in new {
                // Whoever asks is told what is wrong.
                let _ = renew(&mut locked(&place), &site, &study);
            }
        });
    }

    /// What keeps a run up to date that this process itself goes on with.
    pub(super) fn feed(&self, run: &Path, study: Study, entries: Vec<Entry>) -> Feed {
        let (folder, entries_len) = (RunFolder::at(run), entries.len() as u64);
        let place = self.place(&Named::run(run));
        let seen = Seen::of(&folder);
        let recorded = Recorded {
            folder,
            entries,
            study,
            recovery: Recovery { entries: entries_len, torn: None },
            in_use: Some(std::process::id().to_string()),
            lock: None,
            distant: None,
        };
        *locked(&place) = Some(Kept { is_fed: true, ..Kept::new(recorded, seen) });
        Feed(place)
    }

    fn place(&self, study: &Named) -> Place {
        let mut studies = locked(&self.0.studies);
        let key = study.key();
        let (last, place) =
            studies.entry(key).or_insert_with(|| (Instant::now(), Place::default()));
        *last = Instant::now();
        let place = Arc::clone(place);
        while studies.len() > STUDIES_MAX {
            // What somebody reads or feeds stays.
            let unused = studies.iter().filter(|(_, (_, place))| Arc::strong_count(place) == 1);
            let oldest = unused.min_by_key(|(_, (last, _))| *last);
            let Some(oldest) = oldest.map(|(key, _)| key.clone()) else { break };
            studies.remove(&oldest);
        }
        place
    }

    /// The runs in a folder.
    ///
    /// # Errors
    /// It cannot be read.
    pub(super) fn overviews(&self, runs: &Path, archived: bool) -> Result<Vec<Overview>, Error> {
        let mut known = locked(&self.0.overviews);
        let runs = runs_in(runs)?.into_iter().filter(|run| archived || !run.label().archived);
        let overview = |folder: RunFolder| {
            let (path, seen) = (folder.path().to_owned(), Seen::of(&folder));
            if let Some((_, overview)) = known.get(&path).filter(|(last, _)| *last == seen) {
                return Some(overview.clone());
            }
            let overview = Overview::read_by(folder, |folder| {
                let place = self.place(&Named::run(folder.path()));
                Ok(state_and_progress(&renew_here(&mut locked(&place), folder.path())?.recorded))
            })?;
            known.insert(path, (seen, overview.clone()));
            Some(overview)
        };
        Ok(runs.filter_map(overview).collect())
    }
}

/// Brings what is kept of a study up to date, or reads it.
fn renew<'a>(
    kept: &'a mut Option<Kept>,
    site: &Site,
    study: &Named,
) -> Result<&'a mut Kept, Error> {
    if let (true, Some(cluster)) = (study.is_remote, &site.cluster) {
        return Handle::current().block_on(renew_remote(kept, &cluster.client, &study.text));
    }
    renew_here(kept, Path::new(&study.text))
}

fn renew_here<'a>(kept: &'a mut Option<Kept>, run: &Path) -> Result<&'a mut Kept, Error> {
    let folder = RunFolder::at(run);
    let seen = Seen::of(&folder);
    match kept {
        Some(known) if known.is_fed || known.seen == seen => {}
        _ => *kept = Some(Kept::new(Recorded::look(folder)?, seen)),
    }
    Ok(kept.as_mut().expect("it was read if it was not there"))
}

async fn renew_remote<'a>(
    kept: &'a mut Option<Kept>,
    client: &Arc<Client>,
    name: &str,
) -> Result<&'a mut Kept, Error> {
    let info = client.study(name).await?;
    let known = match kept.as_ref().map(|kept| &kept.seen) {
        Some(Seen::Elsewhere { id, records, .. }) if *id == info.id => *records,
        _ => 0,
    };
    if known == 0 || known > info.records {
        let remote = RemoteStudy::read(Arc::clone(client), name).await?;
        let seen = Seen::from(&StudyInfo { records: remote.entries.len() as u64, ..info });
        return Ok(kept.insert(Kept::new(Recorded::of_cluster(remote)?, seen)));
    }
    let mut records = known;
    while records < info.records {
        let more = client.records(name, records, Duration::ZERO).await?;
        if more.is_empty() {
            break;
        }
        records += more.len() as u64;
        let seen = Seen::from(&StudyInfo { records, ..info.clone() });
        // Of what contradicts itself nothing is kept.
        let mut renewed = kept.take().expect("some of its records are known");
        more.into_iter().try_for_each(|entry| renewed.add(entry))?;
        kept.insert(renewed).seen = seen;
    }
    let kept = kept.as_mut().expect("some of its records are known");
    if let Some(distant) = &mut kept.recorded.distant {
        distant.info = info;
    }
    Ok(kept)
}

impl Kept {
    fn new(mut recorded: Recorded, seen: Seen) -> Self {
        let past = Past::of(&recorded.entries);
        recorded.forget_entries();
        // A journal that could not be copied was read under its lock, which others need.
        recorded.lock = None;
        Self { recorded, past, seen, is_fed: false }
    }

    fn add(&mut self, entry: Entry) -> Result<(), Error> {
        self.past.add(&entry);
        self.recorded.apply(entry)
    }
}

/// Takes in what happens to a run as its own process sees it: its journal need not be read for that.
pub(super) struct Feed(Place);

impl Progress for Feed {
    fn entry(&mut self, _: &Study, entry: &Entry) {
        let mut kept = locked(&self.0);
        if kept.as_mut().is_some_and(|kept| kept.add(entry.clone()).is_err()) {
            // It is read from the journal then.
            *kept = None;
        }
    }
}

impl Drop for Feed {
    fn drop(&mut self) {
        if let Some(kept) = &mut *locked(&self.0) {
            kept.is_fed = false;
        }
    }
}
