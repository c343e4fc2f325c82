//! `wallaby dev`: a cluster on this machine.

#[cfg(unix)]
mod foreground;

use super::Outcome;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use wallaby_core::cluster::is_voters;

/// Run a whole cluster on this computer, to try things out
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Example:
  wallaby dev --nodes 3 --dir my-cluster
  wallaby dev stop node2 --dir my-cluster
  wallaby dev start node2 --dir my-cluster

Each node is a process with its own port, folder and log (DIR/NODE/log). Ctrl-C stops all of them.
The same command starts the same cluster again."
)]
pub(super) struct DevArgs {
    #[command(subcommand)]
    action: Option<Action>,
    /// How many nodes [default: 3, or those of an existing cluster]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    nodes: Option<u32>,
    /// The folder of the cluster
    #[arg(long, value_name = "DIR", default_value = DIR)]
    dir: PathBuf,
    /// How many units each node runs at once; for a new cluster
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    slots: u32,
    /// How many nodes vote: 1, 3, 5 or 7; for a new cluster [default: 3 if there are so many, else 1]
    #[arg(long, value_name = "N", value_parser = voters)]
    voters: Option<u32>,
    /// How many nodes hold each partition; for a new cluster
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=16))]
    replicas: u32,
    /// How many seconds to wait until the cluster is ready
    #[arg(long, value_name = "S", default_value_t = 60)]
    timeout: u64,
    /// Return when the cluster is ready; `wallaby dev stop` ends it
    #[arg(long)]
    detach: bool,
}

/// The folder, if nobody says otherwise.
const DIR: &str = "dev-cluster";

/// The cluster that is meant.
#[derive(Debug, Args)]
struct Folder {
    /// The folder of the cluster [variable: WALLABY_CLUSTER] [default: dev-cluster]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl Folder {
    fn path(&self) -> PathBuf {
        let of_variable = || std::env::var_os("WALLABY_CLUSTER").map(PathBuf::from);
        let named = self.dir.clone().or_else(|| of_variable().filter(|path| path.is_dir()));
        named.unwrap_or_else(|| DIR.into())
    }
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start a node that was stopped
    #[command(after_help = "Example:\n  wallaby dev start node2 --dir my-cluster")]
    Start {
        /// The node
        #[arg(value_name = "NODE")]
        node: String,
        /// No effect: a node that has lost its disk rejoins automatically
        #[arg(long = "rejoin")]
        _rejoin: bool,
        #[command(flatten)]
        folder: Folder,
    },
    /// Stop a node, or all nodes
    #[command(
        after_help = "Example:\n  wallaby dev stop node2 --dir my-cluster\n  wallaby dev stop --dir my-cluster"
    )]
    Stop {
        /// The node [default: all nodes]
        #[arg(value_name = "NODE")]
        node: Option<String>,
        #[command(flatten)]
        folder: Folder,
    },
    /// Show which nodes are running
    #[command(after_help = "Example:\n  wallaby dev status --dir my-cluster")]
    Status {
        #[command(flatten)]
        folder: Folder,
        /// Print a JSON array of objects: name, pid (null if it does not run), log
        #[arg(long)]
        json: bool,
    },
}

fn voters(text: &str) -> Result<u32, String> {
    match text.parse() {
        Ok(number) if is_voters(number) => Ok(number),
        _ => Err("expected 1, 3, 5 or 7".to_owned()),
    }
}

#[cfg(not(unix))]
pub(super) fn dev(args: &DevArgs) -> Outcome {
    let _ = (&args.action, args.nodes, &args.dir, args.slots, args.voters, args.replicas);
    let _ = (args.timeout, args.detach);
    let why = "`wallaby dev` needs a system with signals; `wallaby node` starts a node anywhere";
    Err(crate::Error::Usage(why.to_owned()))
}

#[cfg(unix)]
pub(super) fn dev(args: &DevArgs) -> Outcome {
    use crate::cluster::block_on;
    use foreground as run;
    match &args.action {
        None => block_on(run::run(args)),
        Some(Action::Start { node, folder, .. }) => block_on(run::start(node, &folder.path())),
        Some(Action::Stop { node, folder }) => block_on(run::stop(node.as_deref(), &folder.path())),
        Some(Action::Status { folder, json }) => run::status(&folder.path(), *json),
    }
}
