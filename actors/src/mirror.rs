//! Keeps a mirror up to date, for a local run and for a cluster's leader. It has its own thread, and
//! training never waits for it.

mod pass;
mod wanted;

use crate::cluster::api_types::MirrorInfo;
use crate::history::History;
use pass::Session;
use std::path::PathBuf;
use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};
use tokio::runtime::Handle;
use tokio::sync::{oneshot, watch};
use wallaby_core::cluster::Catalog;
use wallaby_core::ids::{Digest, Timestamp};
use wallaby_journal::Journal;
use wallaby_mirror::lease::Owner;
use wallaby_mirror::{Location, Mirror, MirrorError, PinnedBlob};

/// The pause between two passes.
const INTERVAL: Duration = Duration::from_secs(3);
/// How often the store is checked for lost objects, as it is before the last pass.
const AUDIT_INTERVAL: Duration = Duration::from_secs(600);
/// How long a store may fail or hang while a command waits for it.
pub const OUTAGE_MAX: Duration = Duration::from_secs(20);

/// What differs between a local run and a cluster. All methods may block.
pub trait MirrorSource: Send + 'static {
    fn owner(&self) -> Owner;

    /// Identifies the history of `catalog`, whose last record of a study has the time `newest`.
    fn mark(&self, catalog: &Catalog, newest: Timestamp) -> String;

    /// Whether this history continues the one with that mark.
    fn accepts(&self, mark: &str) -> bool;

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

/// A handle to the thread, which ends with the last handle.
#[derive(Debug, Clone)]
pub struct Mirroring {
    pub location: Location,
    status: watch::Receiver<MirrorStatus>,
    flushes: mpsc::Sender<(bool, oneshot::Sender<()>)>,
}

impl Mirroring {
    /// Call it within a runtime.
    pub fn start(
        location: Location,
        journal: Journal,
        history: History,
        mut source: impl MirrorSource,
    ) -> Self {
        let (flushes, requests) = mpsc::channel();
        let (publish, status) =
            watch::channel(MirrorStatus { complete_at: None, missing: 0, error: None });
        let handle = Self { location: location.clone(), status, flushes };
        let runtime = Handle::current();
        std::thread::spawn(move || {
            let mut session: Option<Session> = None;
            let mut waiting: Vec<(bool, oneshot::Sender<()>)> = Vec::new();
            let mut audited_at = Instant::now();
            loop {
                if audited_at.elapsed() >= AUDIT_INTERVAL
                    || waiting.iter().any(|(is_last, _)| *is_last)
                {
                    audited_at = Instant::now();
                    session.take_if(|it| !it.mirror.is_whole().unwrap_or(false));
                }
                session.take_if(|it| it.mirror.check_lease(source.owner().members).is_err());
                let claim = || {
                    Mirror::claim(&location, source.owner(), &|mark| source.accepts(mark))
                        .map(Session::new)
                };
                let claimed = session.take().map_or_else(claim, Ok);
                let began = Instant::now();
                let passed = claimed.and_then(|it| {
                    session.insert(it).pass(&mut source, &journal, &history, &runtime)
                });
                let is_last = passed.is_ok() && waiting.iter().any(|(is_last, _)| *is_last);
                publish.send_modify(|status| match passed {
                    Ok(missing) => {
                        *status = MirrorStatus { complete_at: Some(began), missing, error: None }
                    }
                    Err(error) => status.error = Some(Arc::new(error)),
                });
                if let Some(session) = session.take_if(|_| is_last) {
                    return session.mirror.release();
                }
                waiting.clear();
                match requests.recv_timeout(INTERVAL) {
                    Err(mpsc::RecvTimeoutError::Disconnected) => return,
                    request => waiting.extend(request.into_iter().chain(requests.try_iter())),
                }
            }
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

    pub fn info(&self) -> MirrorInfo {
        let status = self.status();
        MirrorInfo {
            location: self.location.to_string(),
            seconds_behind: status.complete_at.map(|at| at.elapsed().as_secs()),
            missing: status.missing as u64,
            error: status.error.as_ref().map(ToString::to_string),
        }
    }
}
