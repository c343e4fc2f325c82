//! `wallaby dev`: a cluster on this machine.

#[cfg(unix)]
mod foreground;

use super::CommandResult;
use clap::{Args, Subcommand};
use std::path::PathBuf;
use wallaby_core::cluster::is_valid_voter_count;

/// Run a local multi-node cluster for development
#[derive(Debug, Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
Example:
  wallaby dev --nodes 3 --dir my-cluster
  wallaby dev stop node2 --dir my-cluster
  wallaby dev start node2 --dir my-cluster

Each node is a process with its own port, folder and log (DIR/NODE/log). Ctrl-C stops them all. \
Rerun the command to restart the same cluster."
)]
pub(super) struct DevArgs {
    #[command(subcommand)]
    action: Option<Action>,
    /// Number of nodes [default: 3, or those of an existing cluster]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=64))]
    nodes: Option<u32>,
    /// The cluster's folder
    #[arg(long, value_name = "DIR", default_value = DIR)]
    dir: PathBuf,
    /// Concurrent units per node; new clusters only
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1024))]
    slots: u32,
    /// Number of voters: 1, 3, 5 or 7; new clusters only [default: 3, or 1 with fewer nodes]
    #[arg(long, value_name = "N", value_parser = voters)]
    voters: Option<u32>,
    /// Replicas of each partition; new clusters only
    #[arg(long, value_name = "N", default_value_t = 2, value_parser = clap::value_parser!(u32).range(1..=16))]
    replicas: u32,
    /// A setting for every node, such as data_roots=/data; also python, user, env, cache, device,
    /// cpus and memory, or their WALLABY_NODE_ variables. It is kept in each node.toml
    #[arg(long = "set", value_name = "KEY=VALUE")]
    settings: Vec<String>,
    /// Seconds to wait for the cluster to be ready
    #[arg(long, value_name = "S", default_value_t = 60)]
    timeout: u64,
    /// Run in the background once the cluster is ready; stop it with `wallaby dev stop`
    #[arg(long)]
    detach: bool,
}

/// The default cluster folder.
const DIR: &str = "dev-cluster";

/// Selects the development cluster.
#[derive(Debug, Args)]
struct Folder {
    /// The cluster's folder [variable: WALLABY_CLUSTER] [default: dev-cluster]
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
}

impl Folder {
    fn path(&self) -> PathBuf {
        let from_env = || std::env::var_os("WALLABY_CLUSTER").map(PathBuf::from);
        let named = self.dir.clone().or_else(|| from_env().filter(|path| path.is_dir()));
        named.unwrap_or_else(|| DIR.into())
    }
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start a stopped node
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
        /// Print a JSON array of objects: name, pid (null if not running), log
        #[arg(long)]
        json: bool,
    },
}

fn voters(text: &str) -> Result<u32, String> {
    match text.parse() {
        Ok(number) if is_valid_voter_count(number) => Ok(number),
        _ => Err("expected 1, 3, 5 or 7".to_owned()),
    }
}

#[cfg(not(unix))]
pub(super) fn dev(args: &DevArgs) -> CommandResult {
    let _ = (&args.action, args.nodes, &args.dir, args.slots, args.voters, args.replicas);
    let _ = (args.timeout, args.detach, &args.settings);
    let reason = "`wallaby dev` needs a system with signals; `wallaby node` starts a node anywhere";
    Err(crate::error::Error::Usage(reason.to_owned()))
}

#[cfg(unix)]
pub(super) fn dev(args: &DevArgs) -> CommandResult {
    use crate::cluster::block_on;
    use foreground as run;
    match &args.action {
        None => block_on(run::run(args)),
        Some(Action::Start { node, folder, .. }) => block_on(run::start(node, &folder.path())),
        Some(Action::Stop { node, folder }) => block_on(run::stop(node.as_deref(), &folder.path())),
        Some(Action::Status { folder, json }) => run::status(&folder.path(), *json),
    }
}
