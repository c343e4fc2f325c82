//! Tells whoever listens that something has changed, as server-sent events.

use super::memory::Seen;
use super::problem::Problem;
use super::{Named, Site};
use crate::overview::runs_in;
use crate::run_folder::RunFolder;
use axum::Router;
use axum::body::Body;
use axum::extract::{Path as Segment, State};
use axum::http::{HeaderName, header};
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use bytes::Bytes;
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::mpsc::{Sender, channel};
use tokio::sync::{Mutex, watch};
use wallaby_actors::cluster::api_types::{NodeState, Role, StudyInfo};
use wallaby_actors::pieces::Pieces;

/// Between two looks at what was written.
const LOOK: Duration = Duration::from_millis(250);

/// What cannot be seen from outside, such as a process that died, is looked at so often. By these
/// events a page also knows that its node lives.
const RENEWED: Duration = Duration::from_secs(5);

/// How long pages may take to read the last state.
const FAREWELL: Duration = Duration::from_secs(5);

/// Whoever listens; told when it is over.
#[derive(Clone)]
pub(super) struct Listeners(Arc<watch::Sender<bool>>);

impl Default for Listeners {
    fn default() -> Self {
        Self(Arc::new(watch::channel(false).0))
    }
}

impl Listeners {
    /// Says that it is over, and waits until nobody listens any more. A browser that `was_started` may only
    /// be about to listen.
    pub(super) fn dismiss(&self, was_started: bool) {
        let began = Instant::now();
        while was_started && self.0.receiver_count() == 0 && began.elapsed() < FAREWELL {
            std::thread::sleep(LOOK / 10);
        }
        self.0.send_replace(true);
        while self.0.receiver_count() > 0 && began.elapsed() < FAREWELL {
            std::thread::sleep(LOOK / 10);
        }
    }
}

pub(super) const OF_ALL: &str = "/changes";

pub(super) const OF_ONE: &str = "/studies/{study}/changes";

pub(super) fn router() -> Router<Site> {
    Router::new().route(OF_ALL, get(of_all)).route(OF_ONE, get(of_one))
}

async fn of_all(State(site): State<Site>) -> Response {
    tell(site, None)
}

async fn of_one(
    State(site): State<Site>,
    Segment(name): Segment<String>,
) -> Result<Response, Problem> {
    let study = site.study(&name)?;
    site.find(&study).await?;
    Ok(tell(site, Some(study)))
}

/// What the studies look like from outside, or one of them.
async fn look(site: &Site, study: Option<&Named>) -> Vec<(String, Seen)> {
    let run = |folder: RunFolder| (folder.path().display().to_string(), Seen::of(&folder));
    let mut all = match study {
        Some(study) if study.is_remote => Vec::new(),
        Some(study) => vec![run(RunFolder::at(Path::new(&study.text)))],
        None => runs_in(&site.runs).unwrap_or_default().into_iter().map(run).collect(),
    };
    if let Some(cluster) = site.cluster.as_ref().filter(|_| study.is_none_or(|it| it.is_remote)) {
        // That nobody answers is told by the calls.
        let studies = match study {
            Some(study) => cluster.client.study(&study.text).await.into_iter().collect(),
            None => cluster.client.studies().await.unwrap_or_default(),
        };
        let seen = |it: &StudyInfo| (format!("{} {}", it.name, it.phase), Seen::from(it));
        all.extend(studies.iter().map(seen));
    }
    all
}

/// The studies and the nodes, as they look from outside.
type Outside = (Vec<(String, Seen)>, Vec<(u64, Role, NodeState)>);

/// The last look at everything, and when it was. However many listen, the cluster is asked once.
pub(super) type LastLook = Arc<Mutex<Option<(Instant, Arc<Outside>)>>>;

async fn look_at_all(site: &Site) -> Arc<Outside> {
    let mut last = site.last_look.lock().await;
    if let Some((_, seen)) = last.as_ref().filter(|(at, _)| at.elapsed() < LOOK) {
        return Arc::clone(seen);
    }
    let seen = Arc::new((look(site, None).await, look_at_nodes(site).await));
    *last = Some((Instant::now(), Arc::clone(&seen)));
    seen
}

async fn look_at_nodes(site: &Site) -> Vec<(u64, Role, NodeState)> {
    let Some(cluster) = &site.cluster else { return Vec::new() };
    let nodes = cluster.client.nodes().await.unwrap_or_default();
    nodes.iter().map(|node| (node.id, node.role, node.state)).collect()
}

/// An event at once, one after each change, and one at the end.
fn tell(site: Site, study: Option<Named>) -> Response {
    let (sender, events) = channel(1);
    tokio::spawn(follow(site, study, sender));
    let headers = [
        (header::CONTENT_TYPE, "text/event-stream"),
        (header::CACHE_CONTROL, "no-store"),
        // Servers in between would collect events before they pass them on.
        (HeaderName::from_static("x-accel-buffering"), "no"),
    ];
    (headers, Body::new(Pieces(events))).into_response()
}

async fn follow(site: Site, study: Option<Named>, sender: Sender<Result<Bytes, Infallible>>) {
    let mut over = site.listeners.0.subscribe();
    let (mut last, mut told) = (None, Instant::now());
    while !*over.borrow_and_update() {
        let seen = match &study {
            Some(study) => Arc::new((look(&site, Some(study)).await, Vec::new())),
            None => look_at_all(&site).await,
        };
        if last.as_ref() == Some(&seen) && told.elapsed() < RENEWED {
            tokio::select! {
                () = tokio::time::sleep(LOOK) => continue,
                _ = over.changed() => continue,
                () = sender.closed() => return,
            }
        }
        (last, told) = (Some(seen), Instant::now());
        if sender.send(Ok(Bytes::from_static(b"event: change\ndata: {}\n\n"))).await.is_err() {
            return;
        }
    }
    let _ = sender.send(Ok(Bytes::from_static(b"event: end\ndata: {}\n\n"))).await;
    // The page reads the last state, and closes the connection.
    sender.closed().await;
}
