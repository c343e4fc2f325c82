//! `wallaby node`.

use super::{Outcome, show};
use crate::cluster::config::{NodeConfig, Settings};
use crate::cluster::serve;
use clap::Args;
use std::path::PathBuf;
use wallaby_train::Registry;

/// The diagnostics of a node, if `WALLABY_LOG` does not choose others. Its libraries print whole
/// messages if they are asked for more than warnings, and warn of what is ordinary here: elections,
/// sessions that end. Of chitchat's own socket only the codec of gossip is left, to which anybody on
/// this machine may send, and it would say so each time.
pub(super) const DIAGNOSTICS: &str = "warn,chitchat::transport=off,openraft=off,ractor=error,ractor_cluster=error,\
    wallaby=info,wallaby_actors=info,wallaby_links=info,wallaby_core=info";

/// Run a node of a cluster
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby cluster init my-cluster
  wallaby node --config my-cluster/cluster.toml

A new cluster begins when as many nodes have found each other as are to vote (--voters). After that any
node joins it, also one that has lost its disk.

Ctrl-C ends the node; started again, it continues. It first finishes its units and hands over its vote
and the data that only it has, for 8 seconds at most. A second Ctrl-C ends it at once. SIGTERM is passed
on to users' programs immediately, and they get their budget.grace_period.

Each setting is a key of the configuration file, a variable and a flag. A flag is stronger than a
variable, and a variable is stronger than the file. The file is not needed if the others say all.")]
pub(super) struct NodeArgs {
    /// The configuration file [variable: WALLABY_CLUSTER]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    /// No effect: a node that has lost its disk rejoins automatically
    #[arg(long = "rejoin")]
    _rejoin: bool,
    #[command(flatten)]
    settings: Settings,
}

pub(super) fn node(args: &NodeArgs, registry: &Registry) -> Outcome {
    let config = NodeConfig::of_command_line(args.config.as_deref(), &args.settings)?;
    serve::serve(&config, registry, show)
}
