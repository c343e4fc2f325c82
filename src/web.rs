//! `wallaby ui`: pages for a browser, and an interface for other programs, on this computer.
//!
//! Whatever is asked here is answered as a command of this program answers it, so that all ways to a study
//! mean the same and say the same words. `web/calls.rs` lists the calls; the description for programs follows from it.

mod answers;
mod call;
mod calls;
mod changes;
mod cluster;
mod field;
mod files;
mod guard;
mod memory;
mod openapi;
mod pages;
mod problem;
mod tls;
mod written;

pub(crate) use answers::CLUSTER;
pub(crate) use guard::new_token;

use crate::cluster::Client;
use crate::error::Error;
use crate::open_run::OpenRun;
use crate::progress::Progress;
use axum::Router;
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use changes::{LastLook, Listeners};
use guard::Guard;
use memory::Memory;
use problem::Problem;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;
use tower_http::compression::CompressionLayer;
use wallaby_core::record::Entry;

/// A cluster whose studies are served.
#[derive(Clone)]
pub(crate) struct Served {
    pub(crate) client: Arc<Client>,
    /// What tells commands which cluster it is.
    pub(crate) variables: Vec<(&'static str, String)>,
    /// Signs what logs somebody in at another node.
    pub(crate) session_key: [u8; 32],
    /// Whether programs of users can read nothing of the node.
    pub(crate) keeps_programs_apart: bool,
}

/// What is served.
#[derive(Clone)]
struct Site {
    /// The folder of the runs; that of a node has none, only what was uploaded.
    runs: Arc<PathBuf>,
    cluster: Option<Served>,
    /// Whether this is a node, which others use too: its files are not theirs.
    is_node: bool,
    listeners: Listeners,
    last_look: LastLook,
    memory: Memory,
    /// So many commands may run at once.
    permits: Arc<Semaphore>,
    /// So many archives may be made or sent at once.
    archives: Arc<Semaphore>,
}

const COMMANDS_MAX: usize = 8;

const ARCHIVES_MAX: usize = 4;

impl Site {
    fn new(runs: PathBuf, cluster: Option<Served>, is_node: bool) -> Self {
        Self {
            runs: Arc::new(runs),
            cluster,
            is_node,
            listeners: Listeners::default(),
            last_look: LastLook::default(),
            memory: Memory::default(),
            permits: Arc::new(Semaphore::new(COMMANDS_MAX)),
            archives: Arc::new(Semaphore::new(ARCHIVES_MAX)),
        }
    }

    /// The study that an address names: a run here, or one of the cluster. If both have the name,
    /// `cluster:NAME` is the latter.
    fn study(&self, name: &str) -> Result<Named, Problem> {
        let (given, is_plain) = match name.strip_prefix("cluster:") {
            Some(name) => (name, false),
            None => (name, true),
        };
        let is_usable = !given.is_empty() && !given.starts_with(['.', '-']);
        if is_usable && !given.contains(['/', '\\', '\0']) {
            let folder = self.runs.join(given);
            if is_plain && !self.is_node && folder.join("run.json").is_file() {
                return Ok(Named::run(&folder));
            }
            if self.cluster.is_some() {
                return Ok(Named { text: given.to_owned(), is_remote: true });
            }
        }
        Err(Problem::not_found(format!("{} has no run {name:?}", self.runs.display())))
    }

    /// Refuses a study of the cluster that is not there.
    async fn find(&self, study: &Named) -> Result<(), Problem> {
        if let Some(cluster) = self.cluster.as_ref().filter(|_| study.is_remote) {
            let found = cluster.client.study(&study.text).await;
            found.map_err(|error| Problem::of_error(&error.into()))?;
        }
        Ok(())
    }
}

/// A study as commands call it.
#[derive(Clone)]
struct Named {
    /// Its run folder, or its name in the cluster.
    text: String,
    is_remote: bool,
}

impl Named {
    fn run(folder: &Path) -> Self {
        Self { text: folder.display().to_string(), is_remote: false }
    }

    fn key(&self) -> String {
        format!("{} {}", self.is_remote, self.text)
    }
}

/// A server that answers until this process ends.
pub(crate) struct Server {
    guard: Guard,
    listeners: Listeners,
    memory: Memory,
    runs: Arc<PathBuf>,
    /// Whether a browser was started.
    has_browser: bool,
}

impl Server {
    /// Serves the runs in a folder, and the studies of a cluster, on this computer only. `port` 0 is any
    /// that is free.
    ///
    /// # Errors
    /// The port is taken.
    pub(crate) fn start(runs: &Path, cluster: Option<Served>, port: u16) -> Result<Self, Error> {
        let refused = |error: std::io::Error| {
            Error::Usage(format!("--port {port}: {error}, expected a free port, or 0 for any"))
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(refused)?;
        let port = listener.local_addr().map_err(refused)?.port();
        let guard = Guard::own(port).map_err(|error| Error::Unexpected(error.to_string()))?;
        let runs = std::path::absolute(runs).map_err(|source| Error::file(runs, source))?;
        let site = Site::new(runs, cluster, false);
        let Site { listeners, memory, runs, .. } = site.clone();
        serve(listener, None, site, guard.clone())?;
        Ok(Self { guard, listeners, memory, runs, has_browser: false })
    }

    /// The address of the list of all runs, or of the page of one; who has it may do everything.
    pub(crate) fn address(&self, run: Option<&Path>) -> String {
        let name = run.and_then(Path::file_name).map(|name| name.to_string_lossy());
        self.guard.address(&name.map_or("/".to_owned(), |name| format!("/studies/{name}")))
    }

    /// Opens it in the user's browser, if there is a way to.
    pub(crate) fn open(&mut self, run: Option<&Path>) {
        let address = self.guard.once(&self.address(run));
        for program in ["xdg-open", "open"] {
            let mut command = Command::new(program);
            command.arg(&address).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            if let Ok(mut child) = command.spawn() {
                // Nobody waits for a browser, but somebody has to take note of its end.
                std::thread::spawn(move || child.wait());
                self.has_browser = true;
                return;
            }
        }
    }

    /// What is to hear of a run with which this process goes on.
    pub(crate) fn listener(&self, run: &OpenRun, entries: Vec<Entry>) -> Box<dyn Progress> {
        let name = run.folder.path().file_name().unwrap_or_default();
        Box::new(self.memory.feed(&self.runs.join(name), run.study.clone(), entries))
    }

    /// Tells all pages that it ends, and lets them read the last state.
    pub(crate) fn finish(self) {
        self.listeners.dismiss(self.has_browser);
    }
}

/// The pages of a node, at an address that is taken; they do not answer yet.
pub(crate) struct Pages {
    listener: TcpListener,
    encrypts: Option<TlsAcceptor>,
}

impl Pages {
    /// `keys` are the files of a certificate and its key.
    ///
    /// # Errors
    /// The address is taken, or the files are of no use.
    pub(crate) fn at(address: SocketAddr, keys: Option<(&Path, &Path)>) -> Result<Self, Error> {
        let encrypts =
            keys.map(|(certificate, key)| tls::acceptor(certificate, key)).transpose()?;
        let listener = TcpListener::bind(address).map_err(|error| {
            let expected =
                "expected a free address of this host; choose another with --web HOST:PORT";
            Error::Usage(format!("node.web = \"{address}\": {error}, {expected}"))
        })?;
        Ok(Self { listener, encrypts })
    }

    /// Serves the studies of a cluster to its users, who may upload data into `folder`.
    ///
    /// # Errors
    /// No threads, no folder.
    pub(crate) fn serve(self, cluster: Served, folder: &Path) -> Result<(), Error> {
        let folder = std::path::absolute(folder).map_err(|source| Error::file(folder, source))?;
        let files = folder.join(files::FOLDER);
        std::fs::create_dir_all(&files).map_err(|source| Error::file(&files, source))?;
        let address = self.listener.local_addr();
        let port = address.map_err(|error| Error::Unexpected(error.to_string()))?.port();
        let guard = Guard::of_users(port, self.encrypts.is_some(), &cluster);
        let site = Site::new(folder, Some(cluster), true);
        serve(self.listener, self.encrypts, site, guard)
    }
}

/// Answers on a thread of its own, until the process ends.
fn serve(
    listener: TcpListener,
    encrypts: Option<TlsAcceptor>,
    site: Site,
    guard: Guard,
) -> Result<(), Error> {
    let unexpected = |error: std::io::Error| Error::Unexpected(error.to_string());
    listener.set_nonblocking(true).map_err(unexpected)?;
    let early = site.clone();
    let app = router(site).layer(from_fn_with_state(guard, guard::check));
    let app = app.layer(CompressionLayer::new());
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).enable_all().build().map_err(unexpected)?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            tokio::task::spawn_blocking(move || answers::look_ahead(&early));
            let listener = tokio::net::TcpListener::from_std(listener)?;
            match encrypts {
                Some(acceptor) => axum::serve(tls::Encrypted::on(listener, acceptor)?, app).await,
                None => axum::serve(listener, app).await,
            }
        })
    });
    Ok(())
}

fn router(site: Site) -> Router {
    let calls = calls::router().merge(changes::router()).merge(files::router());
    pages::router()
        .merge(cluster::router())
        .nest("/api/v1", calls)
        .fallback(|| async { Problem::not_found("there is nothing at this address".to_owned()) })
        .method_not_allowed_fallback(|| async {
            let words = "this URL does not accept this method".to_owned();
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, words)
        })
        .with_state(site)
}
