//! `wallaby node`.

use super::{CommandResult, show};
use crate::cluster::config::{ConfigFlags, NodeConfig};
use crate::node::{address, serve};
use clap::Args;
use std::path::PathBuf;
use wallaby_train::Registry;

/// A node's log filter when `WALLABY_LOG` is not set. Below the warning level its libraries log
/// whole messages, and they warn about routine events such as elections and closed sessions.
/// chitchat's transport is silenced: its socket only decodes gossip, any local process can send to
/// it, and each stray datagram would be logged.
pub(super) const DEFAULT_LOG_FILTER: &str = "warn,chitchat::transport=off,openraft=off,ractor=error,ractor_cluster=error,\
    wallaby=info,wallaby_actors=info,wallaby_links=info,wallaby_core=info";

/// Run a cluster node
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby cluster init my-cluster
  wallaby node --config my-cluster/cluster.toml

A new cluster bootstraps once --voters nodes have found each other. After that any node can \
join, including one that has lost its disk.

Ctrl-C stops the node; it resumes when restarted. It first finishes its units and hands over its \
vote and any data that only it holds, for at most 8 seconds. A second Ctrl-C stops it \
immediately. SIGTERM is forwarded to user code immediately, which then gets its \
budget.grace_period.

Every setting is a configuration key, an environment variable and a flag. Flags override \
variables, which override the file. The file is optional if they supply all required settings.")]
pub(super) struct NodeArgs {
    /// The configuration file [variable: WALLABY_CLUSTER]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// No effect: a node that has lost its disk rejoins automatically
    #[arg(long = "rejoin")]
    _rejoin: bool,
    #[command(flatten)]
    settings: ConfigFlags,
}

pub(super) fn node(args: &NodeArgs, registry: &Registry) -> CommandResult {
    let mut config = NodeConfig::from_command_line(args.config.as_deref(), &args.settings)?;
    if let Some(warning) = address::correct(&mut config) {
        tracing::warn!("{warning}");
    }
    serve::serve(&config, registry, show)
}
