//! The dashboard and the REST API, for `wallaby ui` and for nodes. Handlers deserialise, call the
//! service and serialise; `web/routes.rs` lists them.

mod auth;
mod changes;
mod files;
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
use auth::Authenticator;
use axum::Router;
use axum::http::StatusCode;
use axum::middleware::from_fn_with_state;
use changes::Streams;
use problem::Problem;
use rest::Limits;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::{Command, Stdio};
use tokio_rustls::TlsAcceptor;
use tower_http::compression::CompressionLayer;
use wallaby_train::Registry;

/// What a node's dashboard needs from the node.
pub(crate) struct NodeBackend {
    pub(crate) client: Client,
    /// Signs the sessions with which a page fails over to another node.
    pub(crate) session_key: [u8; 32],
    /// Whether user code runs under accounts that can read nothing of the node.
    pub(crate) isolates_programs: bool,
}

/// The state that requests share. Each request also carries a [`Service`] for its caller.
#[derive(Clone, Default)]
struct AppState {
    streams: Streams,
    limits: Limits,
    isolates_programs: bool,
}

/// The local dashboard server of `wallaby ui`. It runs until the process exits.
pub(crate) struct Server {
    guard: Authenticator,
    streams: Streams,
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
        let port_error = |error: std::io::Error| {
            Error::Usage(format!("--port {port}: {error}, expected a free port, or 0 for any"))
        };
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(port_error)?;
        let port = listener.local_addr().map_err(port_error)?.port();
        let runs = std::path::absolute(runs).map_err(|source| Error::file(runs, source))?;
        let guard = Authenticator::for_owner(port, Service::new(Some(runs), cluster, registry))?;
        let state = AppState::default();
        let streams = state.streams.clone();
        serve(listener, None, state, guard.clone())?;
        Ok(Self { guard, streams })
    }

    /// The URL of the run list, or of one run's page. It contains the token, which grants full
    /// access.
    pub(crate) fn address(&self, run: Option<&Path>) -> String {
        let name = run.and_then(Path::file_name).map(|name| name.to_string_lossy());
        self.guard.address(&name.map_or("/".to_owned(), |name| format!("/studies/{name}")))
    }

    /// Opens that URL in the user's browser, if possible.
    pub(crate) fn open(&self, run: Option<&Path>) {
        let address = self.guard.one_time_address(&self.address(run));
        for program in ["xdg-open", "open"] {
            let mut command = Command::new(program);
            command.arg(&address).stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());
            if let Ok(mut child) = command.spawn() {
                let streams = self.streams.clone();
                streams.expect_browser(true);
                std::thread::spawn(move || {
                    if !child.wait().is_ok_and(|status| status.success()) {
                        streams.expect_browser(false);
                    }
                });
                return;
            }
        }
    }

    /// Notifies all pages of the shutdown, and lets them read the final state.
    pub(crate) fn finish(self) {
        self.streams.end();
    }
}

/// A node's dashboard, bound to its address but not yet serving.
pub(crate) struct NodeDashboard {
    listener: TcpListener,
    tls: Option<TlsAcceptor>,
}

impl NodeDashboard {
    /// `keys` are the TLS certificate and private key files.
    ///
    /// # Errors
    /// The address is in use, or the files are invalid.
    pub(crate) fn bind(address: SocketAddr, keys: Option<(&Path, &Path)>) -> Result<Self, Error> {
        let acceptor =
            keys.map(|(certificate, key)| tls::acceptor(certificate, key)).transpose()?;
        let listener = TcpListener::bind(address).map_err(|error| {
            let expected =
                "expected a free address of this host; choose another with --web HOST:PORT";
            Error::Usage(format!("node.web = \"{address}\": {error}, {expected}"))
        })?;
        Ok(Self { listener, tls: acceptor })
    }

    /// Serves the studies of a cluster to its users, who may upload data into `folder`.
    ///
    /// # Errors
    /// The runtime or the folder cannot be created.
    pub(crate) fn serve(
        self,
        backend: NodeBackend,
        folder: &Path,
        registry: &Registry,
    ) -> Result<(), Error> {
        let folder = std::path::absolute(folder).map_err(|source| Error::file(folder, source))?;
        let files = folder.join(files::FOLDER);
        std::fs::create_dir_all(&files).map_err(|source| Error::file(&files, source))?;
        let address = self.listener.local_addr();
        let port = address.map_err(|error| Error::Unexpected(error.to_string()))?.port();
        let service = Service::for_node(folder, backend.client.clone(), registry);
        let state =
            AppState { isolates_programs: backend.isolates_programs, ..AppState::default() };
        let guard = Authenticator::for_users(port, self.tls.is_some(), backend, service);
        serve(self.listener, self.tls, state, guard)
    }
}

/// Serves on a separate thread until the process exits.
fn serve(
    listener: TcpListener,
    tls_acceptor: Option<TlsAcceptor>,
    state: AppState,
    guard: Authenticator,
) -> Result<(), Error> {
    let unexpected = |error: std::io::Error| Error::Unexpected(error.to_string());
    listener.set_nonblocking(true).map_err(unexpected)?;
    let service = guard.service.clone();
    // The archives and partial uploads of a server that was killed.
    for folder in [service.workspace(), service.workspace().join(files::FOLDER)] {
        wallaby_util::scratch::remove_stale(&folder);
    }
    // Prefetch what the first page will request. An error recurs then.
    std::thread::spawn(move || {
        service.list(&ListRequest::default()).map(|(all, _)| service.prefetch(&all))
    });
    let app = router(state).layer(from_fn_with_state(guard, auth::check));
    let app = app.layer(CompressionLayer::new());
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(1).enable_all().build().map_err(unexpected)?;
    std::thread::spawn(move || {
        runtime.block_on(async {
            let listener = tokio::net::TcpListener::from_std(listener)?;
            match tls_acceptor {
                Some(acceptor) => {
                    axum::serve(tls::TlsListener::new(listener, acceptor)?, app).await
                }
                None => axum::serve(listener, app).await,
            }
        })
    });
    Ok(())
}

fn router(state: AppState) -> Router {
    let calls = routes::api().into_router().merge(changes::router()).merge(files::router());
    pages::router()
        .merge(node_proxy::router())
        .nest("/api/v1", calls)
        .fallback(|| async { Problem::no_endpoint() })
        .method_not_allowed_fallback(|| async {
            let message = "this URL does not accept this method".to_owned();
            Problem::new(StatusCode::METHOD_NOT_ALLOWED, message)
        })
        .with_state(state)
}
