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

/// How long pages may take to read the final state.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(5);

/// The open streams of a server.
#[derive(Clone, Default)]
pub(super) struct Streams {
    /// True once the server shuts down.
    ended: watch::Sender<bool>,
    /// The latest version of all studies, shared so that the cluster is polled once for all pages.
    latest: Arc<Mutex<Option<(Instant, String)>>>,
}

impl Streams {
    /// Ends all streams and waits for them to close. A browser that was just started may not have
    /// connected yet.
    pub(super) fn end(&self, expects_browser: bool) {
        let started = Instant::now();
        let wait_while = |is_connected: bool| {
            while (self.ended.receiver_count() > 0) == is_connected
                && started.elapsed() < SHUTDOWN_TIMEOUT
            {
                std::thread::sleep(POLL / 10);
            }
        };
        if expects_browser {
            wait_while(false);
        }
        self.ended.send_replace(true);
        wait_while(true);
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
