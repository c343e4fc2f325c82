//! The dashboard and the REST API, for `wallaby ui` and for nodes. Handlers deserialise, call the
//! service and serialise; `web/routes.rs` lists them.

mod changes;
mod files;
mod guard;
mod node_proxy;
mod openapi;
mod pages;
mod problem;
mod reply;
mod rest;
mod routes;
mod tls;

use crate::api::requests::ListRequest;
use crate::cluster::Client;
use crate::error::Error;
use crate::service::Service;
use axum::Router;
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use changes::Streams;
use guard::Guard;
use problem::Problem;
use rest::Limits;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};
use tokio_rustls::TlsAcceptor;
use tower_http::compression::CompressionLayer;
use wallaby_train::Registry;

/// What a node's dashboard needs from the node.
pub(crate) struct Served {
    pub(crate) client: Client,
    /// Signs the sessions with which a page fails over to another node.
    pub(crate) session_key: [u8; 32],
    /// Whether user code runs under accounts that can read nothing of the node.
    pub(crate) isolates_programs: bool,
}

/// The state that requests share. Each request also carries a [`Service`] for its caller.
#[derive(Clone, Default)]
struct Site {
    streams: Streams,
    limits: Limits,
    isolates_programs: bool,
}

/// The local dashboard server of `wallaby ui`. It runs until the process exits.
pub(crate) struct Server {
    guard: Guard,
    streams: Streams,
    /// Whether a browser was started.
    has_browser: bool,
}

impl Server {
    /// Serves the runs in a folder and a cluster's studies on the loopback interface. Port 0 picks
    /// a free one.
    ///
    /// # Errors
    /// The port is taken.
    pub(crate) fn start(
        runs: &Path,
        cluster: Option<Client>,
        port: u16,
        registry: &Registry,
    ) -> Result<Self, Error> {
        let refused = |error: std::io::Error| {
            Error::Usage(format!("--port {port}: {error}, expected a free port, or 0 for any"))
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(refused)?;
        let port = listener.local_addr().map_err(refused)?.port();
        let runs = std::path::absolute(runs).map_err(|source| Error::file(runs, source))?;
        let guard = Guard::own(port, Service::new(Some(runs), cluster, registry))?;
        let site = Site::default();
        let streams = site.streams.clone();
        serve(listener, None, site, guard.clone())?;
        Ok(Self { guard, streams, has_browser: false })
    }

    /// The URL of the run list, or of one run's page. It contains the token, which grants full
    /// access.
    pub(crate) fn address(&self, run: Option<&Path>) -> String {
        let name = run.and_then(Path::file_name).map(|name| name.to_string_lossy());
        self.guard.address(&name.map_or("/".to_owned(), |name| format!("/studies/{name}")))
    }

    /// Opens that URL in the user's browser, if possible.
    pub(crate) fn open(&mut self, run: Option<&Path>) {
        let address = self.guard.once(&self.address(run));
        for program in ["xdg-open", "open"] {
            let mut command = Command::new(program);
            command.arg(&address).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            if let Ok(mut child) = command.spawn() {
                // Reap the child without blocking.
                std::thread::spawn(move || child.wait());
                self.has_browser = true;
                return;
            }
        }
    }

    /// Notifies all pages of the shutdown, and lets them read the final state.
    pub(crate) fn finish(self) {
        self.streams.end(self.has_browser);
    }
}

/// A node's dashboard, bound to its address but not yet serving.
pub(crate) struct Pages {
    listener: TcpListener,
    encrypts: Option<TlsAcceptor>,
}

impl Pages {
    /// `keys` are the TLS certificate and private key files.
    ///
    /// # Errors
    /// The address is in use, or the files are invalid.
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
    /// The runtime or the folder cannot be created.
    pub(crate) fn serve(
        self,
        served: Served,
        folder: &Path,
        registry: &Registry,
    ) -> Result<(), Error> {
        let folder = std::path::absolute(folder).map_err(|source| Error::file(folder, source))?;
        let files = folder.join(files::FOLDER);
        std::fs::create_dir_all(&files).map_err(|source| Error::file(&files, source))?;
        let address = self.listener.local_addr();
        let port = address.map_err(|error| Error::Unexpected(error.to_string()))?.port();
        let service = Service::of_node(folder, served.client.clone(), registry);
        let site = Site { isolates_programs: served.isolates_programs, ..Site::default() };
        let guard = Guard::of_users(port, self.encrypts.is_some(), served, service);
        serve(self.listener, self.encrypts, site, guard)
    }
}

/// Serves on a separate thread until the process exits.
fn serve(
    listener: TcpListener,
    encrypts: Option<TlsAcceptor>,
    site: Site,
    guard: Guard,
) -> Result<(), Error> {
    let unexpected = |error: std::io::Error| Error::Unexpected(error.to_string());
    listener.set_nonblocking(true).map_err(unexpected)?;
    let service = guard.service.clone();
    // Prefetch what the first page will request. An error recurs then.
    std::thread::spawn(move || {
        service.list(&ListRequest::default()).map(|(all, _)| service.prefetch(&all))
    });
    let app = router(site).layer(from_fn_with_state(guard, guard::check));
    let app = app.layer(CompressionLayer::new());
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).enable_all().build().map_err(unexpected)?;
    std::thread::spawn(move || {
        runtime.block_on(async {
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
    let calls = routes::api().into_router().merge(changes::router()).merge(files::router());
    pages::router()
        .merge(node_proxy::router())
        .nest("/api/v1", calls)
        .fallback(|| async { Problem::no_endpoint() })
        .method_not_allowed_fallback(|| async {
            let words = "this URL does not accept this method".to_owned();
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, words)
        })
        .with_state(site)
}
