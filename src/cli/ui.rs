//! `wallaby ui`.

use super::{CommandResult, report, show};
use crate::cluster::ClusterArgs;
use crate::run::folder::{RUNS, RunFolder};
use crate::web::Server;
use clap::Args;
use std::path::{Path, PathBuf};
use wallaby_train::Registry;

/// Open the dashboard to monitor and control studies
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby ui
  wallaby ui runs/digits-1
  wallaby ui --cluster my-cluster --no-open

The dashboard is reachable only from this machine, and only through the printed URL. Ctrl-C \
stops the dashboard, not the studies.")]
pub(super) struct UiArgs {
    /// The run to open [default: the list of all runs]
    #[arg(value_name = "RUN")]
    run: Option<PathBuf>,
    /// The folder that holds the runs [default: that of RUN, else runs]
    #[arg(long, value_name = "DIR", conflicts_with = "run")]
    dir: Option<PathBuf>,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// The port; 0 picks a free one
    #[arg(long, value_name = "PORT", default_value_t = 0)]
    port: u16,
    /// Print the URL without opening a browser
    #[arg(long)]
    no_open: bool,
}

pub(super) fn ui(args: &UiArgs, registry: &Registry) -> CommandResult {
    if let Some(run) = &args.run {
        RunFolder::at(run).require()?;
    }
    let parent = args.run.as_deref().map(parent_folder);
    let runs = parent.or_else(|| args.dir.clone()).unwrap_or_else(|| RUNS.into());
    let server = Server::start(&runs, args.cluster.client_if_any()?, args.port, registry)?;
    show(&format!("{}\n", server.address(args.run.as_deref())));
    if !args.no_open {
        server.open(args.run.as_deref());
    }
    report("Ctrl-C stops the dashboard, not the studies");
    loop {
        std::thread::park();
    }
}

/// The folder that contains a run.
pub(super) fn parent_folder(run: &Path) -> PathBuf {
    match run.parent() {
        Some(parent) if parent != Path::new("") => parent.to_owned(),
        _ => PathBuf::from("."),
    }
}
