//! Keeps a mirror up to date, for a local run and for a cluster's leader. It has its own thread, and
//! training never waits for it.

mod access;
mod pass;
mod wanted;

use crate::cluster::api_types::MirrorInfo;
use crate::history::History;
use pass::{Origin, Session};
use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use wallaby_core::cluster::Catalog;
use wallaby_core::engine::MirroredBlobs;
use wallaby_core::ids::{Digest, Timestamp};
use wallaby_journal::Journal;
use wallaby_mirror::lease::Owner;
use wallaby_mirror::{Location, Mirror, MirrorError, PinnedBlob};

pub(crate) use access::MirrorAccess;
pub use wanted::{CANDIDATES_MAX, Wanted};

/// The pause between two passes.
const INTERVAL: Duration = Duration::from_secs(3);
/// After a notice, a new record ends that pause this soon.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// A node may drain for longer than any notice, and garbage must not pile up meanwhile.
const DELETION_DELAY_MAX: Duration = Duration::from_secs(300);
/// A mirror that is further behind than this is reported.
pub const LAG_MAX: Duration = Duration::from_secs(120);
/// How often the store is checked for lost objects, as it is before the last pass.
const AUDIT_INTERVAL: Duration = Duration::from_secs(600);
/// How long a store may fail or hang while a command waits for it.
pub const OUTAGE_MAX: Duration = Duration::from_secs(20);

/// A blob that another node is uploading. Dropping it cancels that.
pub trait Delegated: Send {
    fn bytes(&self) -> u64;

    /// Waits for a moment. Once the upload has ended, returns whether the blob was added.
    fn poll(&mut self, mirror: &mut Mirror) -> Option<bool>;
}

/// What differs between a local run and a cluster. All methods may block.
pub trait MirrorSource: Send + 'static {
    fn owner(&self) -> Owner;

    /// The location that the user has set, which may be above the mirror's own.
    fn root(&self) -> &Location;

    /// Whether a machine is about to go.
    fn has_notice(&self) -> bool;

    /// Identifies the history of `catalog`, whose last record of a study has the time `newest`.
    fn mark(&self, catalog: &Catalog, newest: Timestamp) -> String;

    /// Whether this history continues the one with that mark.
    fn accepts(&self, mark: &str) -> bool;

    /// Has another node upload it. `None` if this one must do that.
    fn delegate(&mut self, _blob: Digest, _mirror: &mut Mirror) -> Option<Box<dyn Delegated>> {
        None
    }

    /// `None` if no node has it.
    fn pin(&mut self, blob: Digest) -> Option<PinnedBlob>;

    /// How many bytes may be pinned at once.
    fn pinned_bytes_max(&self) -> u64;

    /// Whether it is a file of the user's, which is not mirrored.
    fn is_external(&self, _blob: Digest) -> bool {
        false
    }

    /// The files that may have changed, each with its name in the mirror.
    fn files(&mut self, mirror: &Mirror) -> Vec<(String, PathBuf)>;

    fn keeps_file(&self, name: &str, catalog: &Catalog) -> bool;
}

/// How a mirror stands.
#[derive(Debug, Clone)]
pub struct MirrorStatus {
    /// The mirror has all that happened before this; `None` until the first pass has ended.
    pub complete_at: Option<Instant>,
    /// Needed blobs that no node had in the last pass.
    pub missing: usize,
    /// The blobs that it had after the last pass.
    pub blobs: Option<MirroredBlobs>,
    /// Why the last pass failed.
    pub error: Option<Arc<MirrorError>>,
}

impl MirrorStatus {
    /// Whether waiting would not help, since the mirror belongs to another writer.
    pub fn is_rejected(&self) -> bool {
        use MirrorError::{InUse, Newer, OtherHistory, TakenOver};
        matches!(self.error.as_deref(), Some(InUse(_) | TakenOver | OtherHistory | Newer(_)))
    }
}

/// Whether it is the last, and what to drop when it is done.
type Flush = (bool, oneshot::Sender<()>);

/// A handle to the thread, which ends with the last handle.
#[derive(Debug, Clone)]
pub struct Mirroring {
    pub location: Location,
    status: watch::Receiver<MirrorStatus>,
    flushes: mpsc::Sender<Flush>,
    is_in_doubt: Arc<AtomicBool>,
    started_at: Instant,
}

impl Mirroring {
    /// Call it within a runtime.
    pub fn start(
        location: Location,
        journal: Journal,
        history: History,
        source: impl MirrorSource,
    ) -> Self {
        let (flushes, requests) = mpsc::channel();
        let (publish, status) = watch::channel(MirrorStatus {
            complete_at: None,
            missing: 0,
            blobs: None,
            error: None,
        });
        let is_in_doubt = Arc::new(AtomicBool::new(false));
        let handle = Self {
            location: location.clone(),
            status,
            flushes,
            is_in_doubt: Arc::clone(&is_in_doubt),
            started_at: Instant::now(),
        };
        let origin =
            Origin { source: Box::new(source), journal, history, runtime: Handle::current() };
        std::thread::spawn(move || {
            keep_up_to_date(&location, origin, &requests, &is_in_doubt, &publish)
        });
        handle
    }

    /// Waits for a pass that starts after this call, unless the store hangs. If it `is_last` and succeeds,
    /// the mirror is released.
    pub async fn flush(&self, is_last: bool) -> MirrorStatus {
        let (done, mut ended) = oneshot::channel();
        let _ = self.flushes.send((is_last, done));
        while tokio::time::timeout(Duration::from_secs(1), &mut ended).await.is_err() {
            if let Some(status) = self.if_hung() {
                return status;
            }
        }
        self.status()
    }

    /// Has the next pass check the store for lost objects.
    pub(crate) fn audit(&self) {
        self.is_in_doubt.store(true, Relaxed);
    }

    /// Whether its last pass has succeeded.
    pub(crate) fn is_released(&self) -> bool {
        self.status.has_changed().is_err()
    }

    fn if_hung(&self) -> Option<MirrorStatus> {
        let error = std::io::Error::other("the store does not respond");
        (wallaby_mirror::silence() > OUTAGE_MAX).then(|| MirrorStatus {
            error: Some(Arc::new(error.into())),
            ..self.status.borrow().clone()
        })
    }

    pub fn status(&self) -> MirrorStatus {
        self.if_hung().unwrap_or_else(|| self.status.borrow().clone())
    }

    /// For how long it has lacked something, at most.
    pub fn lag(&self) -> Duration {
        self.status.borrow().complete_at.unwrap_or(self.started_at).elapsed()
    }

    pub fn info(&self) -> MirrorInfo {
        let status = self.status();
        MirrorInfo {
            location: self.location.to_string(),
            seconds_behind: status.complete_at.map(|at| at.elapsed().as_secs()),
            missing: status.missing as u64,
            keeps_deleted: wallaby_mirror::keeps_deleted_objects(),
            error: status.error.as_ref().map(ToString::to_string),
        }
    }
}

/// Runs until the last flush has succeeded, or the last handle is gone.
fn keep_up_to_date(
    location: &Location,
    mut origin: Origin,
    requests: &mpsc::Receiver<Flush>,
    is_in_doubt: &AtomicBool,
    publish: &watch::Sender<MirrorStatus>,
) {
    let mut session: Option<Session> = None;
    let mut waiting: Vec<Flush> = Vec::new();
    let (mut audited_at, mut deleted_at) = (Instant::now(), Instant::now());
    loop {
        let is_last = waiting.iter().any(|(is_last, _)| *is_last);
        if is_in_doubt.swap(false, Relaxed) || is_last || audited_at.elapsed() >= AUDIT_INTERVAL {
            audited_at = Instant::now();
            session.take_if(|it| !it.mirror.is_whole().unwrap_or(false));
        }
        let source = &origin.source;
        session.take_if(|it| it.mirror.check_lease(source.owner().members).is_err());
        let claim = || {
            source.root().require_volume()?;
            Mirror::claim(location, source.owner(), &|mark| source.accepts(mark)).map(Session::new)
        };
        let claimed = session.take().map_or_else(claim, Ok);
        let began = Instant::now();
        let passed = claimed.and_then(|claimed| {
            let session = session.insert(claimed);
            let missing = session.pass(&mut origin)?;
            // After a notice, deleting must not delay a save.
            let may_wait = !is_last && deleted_at.elapsed() < DELETION_DELAY_MAX;
            let end = origin.history.read_at(|_, end, _| end);
            let is_behind = session.is_behind(&origin.history);
            let has_new_records = || is_behind || origin.history.read_at(|_, now, _| now != end);
            if session
                .mirror
                .delete_garbage(&|| may_wait && origin.source.has_notice() && has_new_records())?
            {
                deleted_at = Instant::now();
            }
            Ok(missing)
        });
        let has_passed = passed.is_ok();
        if matches!(&passed, Err(MirrorError::Io(error)) if error.kind() == ErrorKind::NotFound) {
            session = None;
        }
        publish.send_modify(|status| match passed {
            Ok(missing) => {
                let blobs = session.as_mut().map(Session::blobs);
                *status = MirrorStatus { complete_at: Some(began), missing, blobs, error: None }
            }
            Err(error) => status.error = Some(Arc::new(error)),
        });
        if let Some(session) = session.take_if(|_| is_last && has_passed) {
            return session.mirror.release();
        }
        waiting.clear();
        let paused_at = Instant::now();
        let is_urgent = || {
            let is_behind = |it: &Session| it.is_behind(&origin.history);
            has_passed && origin.source.has_notice() && session.as_ref().is_some_and(is_behind)
        };
        while waiting.is_empty() && paused_at.elapsed() < INTERVAL {
            match requests.recv_timeout(POLL_INTERVAL) {
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
                request => waiting.extend(request.into_iter().chain(requests.try_iter())),
            }
            if is_urgent() {
                break;
            }
        }
    }
}
