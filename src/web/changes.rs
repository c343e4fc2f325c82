//! Server-sent events that tell a page when to reload a study, or the list of all.

use super::AppState;
use super::problem::Problem;
use super::rest::route;
use crate::api::requests::StudyRef;
use crate::api::roles::Operation;
use crate::service::Service;
use axum::extract::{Path, State};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Router};
use futures_util::stream::poll_fn;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{Sender, channel};
use tokio::sync::{Mutex, watch};

const POLL: Duration = Duration::from_millis(250);

/// An event is sent at least this often. It tells a page that its server is alive.
const HEARTBEAT: Duration = Duration::from_secs(5);

/// How long a browser may take from its start to its first connection.
const BROWSER_START_TIMEOUT: Duration = Duration::from_secs(20);

/// How long connected pages may take to read the final state.
const FINAL_READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The open streams of a server.
#[derive(Clone, Default)]
pub(super) struct Streams {
    /// True once the server shuts down.
    ended: watch::Sender<bool>,
    /// When a browser was started, until a page connects.
    browser_started: watch::Sender<Option<Instant>>,
    /// The latest version of all studies, shared so that the cluster is polled once for all pages.
    latest: Arc<Mutex<Option<(Instant, String)>>>,
}

impl Streams {
    /// Sets whether [`Self::end`] waits for the first page of a browser that is starting now.
    pub(super) fn expect_browser(&self, is_expected: bool) {
        self.browser_started.send_replace(is_expected.then(Instant::now));
    }

    /// Ends all streams and waits for them to close.
    pub(super) fn end(&self) {
        let is_starting = |since: Instant| since.elapsed() < BROWSER_START_TIMEOUT;
        while { *self.browser_started.borrow() }.is_some_and(is_starting) {
            std::thread::sleep(POLL / 10);
        }
        self.ended.send_replace(true);
        let ended = Instant::now();
        while self.ended.receiver_count() > 0 && ended.elapsed() < FINAL_READ_TIMEOUT {
            std::thread::sleep(POLL / 10);
        }
    }

    async fn version(&self, service: &Service, study: Option<&StudyRef>) -> String {
        if let Some(study) = study {
            // The page learns of an error when it reloads.
            return format!("{:?}", service.version(study).await.ok());
        }
        let mut latest = self.latest.lock().await;
        match &*latest {
            Some((at, version)) if at.elapsed() < POLL => version.clone(),
            _ => {
                let version = service.version_of_all().await;
                latest.insert((Instant::now(), version)).1.clone()
            }
        }
    }

    fn open(self, service: Service, study: Option<StudyRef>) -> Response {
        let (sender, mut names) = channel(1);
        tokio::spawn(self.feed(service, study, sender));
        let event = |name| Ok::<_, Infallible>(Event::default().event(name).data("{}"));
        let events = poll_fn(move |context| names.poll_recv(context).map(|name| name.map(event)));
        // Otherwise nginx buffers the events.
        ([("x-accel-buffering", "no")], Sse::new(events)).into_response()
    }

    async fn feed(self, service: Service, study: Option<StudyRef>, sender: Sender<&'static str>) {
        let mut ended = self.ended.subscribe();
        self.expect_browser(false);
        let mut last = None;
        let mut sent = Instant::now();
        while !*ended.borrow_and_update() {
            let version = Some(self.version(&service, study.as_ref()).await);
            if version != last || sent.elapsed() >= HEARTBEAT {
                (last, sent) = (version, Instant::now());
                let _ = sender.send("change").await;
            }
            tokio::select! {
                () = tokio::time::sleep(POLL) => {}
                _ = ended.changed() => {}
                () = sender.closed() => return,
            }
        }
        let _ = sender.send("end").await;
        // The page reads the final state, and then closes the connection.
        sender.closed().await;
    }
}

pub(super) fn router() -> Router<AppState> {
    route(Operation::FollowStudies, stream_all).merge(route(Operation::FollowStudy, stream_study))
}

async fn stream_all(
    State(state): State<AppState>,
    Extension(service): Extension<Service>,
) -> Result<Response, Problem> {
    service.caller().authorize(Operation::FollowStudies)?;
    Ok(state.streams.open(service, None))
}

async fn stream_study(
    State(state): State<AppState>,
    Extension(service): Extension<Service>,
    Path(name): Path<String>,
) -> Result<Response, Problem> {
    let study = service.resolve(&name)?;
    service.version(&study).await?;
    Ok(state.streams.open(service, Some(study)))
}
