//! `wallaby cluster init`.

use super::{CommandResult, show};
use crate::cluster::{ClusterArgs, ClusterError};
use crate::error::Code;
use crate::node::create;
use clap::{Args, Subcommand};
use std::path::PathBuf;

/// Generate a cluster's secret, sample configuration and certificates
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  wallaby cluster init my-cluster")]
pub(super) struct ClusterCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Generate a new secret and a sample configuration
    #[command(after_help = "\
Example:
  wallaby cluster init my-cluster
  wallaby node --config my-cluster/cluster.toml

Every machine needs both files. The secret is the same everywhere; the [node] section of the \
configuration is per machine. The secret grants full control of the cluster.")]
    Init {
        /// The output folder
        #[arg(value_name = "DIR", default_value = ".")]
        dir: PathBuf,
    },
    /// Generate a client certificate for scraping node metrics
    #[command(after_help = "\
Example:
  wallaby cluster certificate prometheus --cluster my-cluster
  curl --cacert prometheus/authority.pem --cert prometheus/client.pem --key prometheus/client.key \\
    --connect-to node.wallaby:7701:10.0.0.1:7701 https://node.wallaby:7701/metrics

The key grants full control of the cluster. For a less trusted scraper, serve the metrics on \
`node.metrics` instead.")]
    Certificate {
        /// The output folder
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        #[command(flatten)]
        cluster: ClusterArgs,
    },
}

pub(super) fn cluster(args: &ClusterCommand) -> CommandResult {
    let files = match &args.action {
        Action::Init { dir } => create::cluster(dir)?.to_vec(),
        Action::Certificate { dir, cluster } => {
            let config = cluster.config()?.ok_or(ClusterError::NotConfigured)?;
            create::certificate(&config, dir)?.to_vec()
        }
    };
    for path in files {
        show(&format!("{}\n", path.display()));
    }
    Ok(Code::Done)
}
