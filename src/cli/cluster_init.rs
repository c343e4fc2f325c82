//! `wallaby cluster`.

use super::{CommandResult, report, show};
use crate::cluster::{ClusterArgs, ClusterError};
use crate::error::Code;
use crate::node::{create, hosts};
use clap::{Args, Subcommand};
use std::path::PathBuf;

/// Start and stop a cluster over ssh, or generate its secret and certificates
#[derive(Debug, Args)]
#[command(after_help = "Example:\n  wallaby cluster init my-cluster")]
pub(super) struct ClusterCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Start nodes on hosts over ssh; repeat it to add hosts or restart dead nodes
    #[command(after_help = "\
Example:
  wallaby cluster up my-cluster host1 host2 me@host3 --python /opt/venv/bin/python
  wallaby submit study.toml --cluster my-cluster

It copies this binary and the secret, and remembers the hosts and options in DIR. The nodes outlive \
the login, but not a reboot. Options apply to the nodes that it starts.")]
    Up {
        /// The cluster's folder on this machine, for --cluster
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// Hosts as ssh takes them; HOST=IP selects the address for the cluster's traffic
        #[arg(value_name = "HOST")]
        hosts: Vec<String>,
        #[command(flatten)]
        options: hosts::Options,
    },
    /// Stop the nodes of `cluster up`, and keep their data
    #[command(after_help = "Example:\n  wallaby cluster down my-cluster")]
    Down {
        /// The cluster's folder on this machine
        #[arg(value_name = "DIR")]
        dir: PathBuf,
        /// Only these hosts
        #[arg(value_name = "HOST")]
        hosts: Vec<String>,
    },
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
        Action::Up { dir, hosts, options } => {
            hosts::up(dir, hosts, options)?;
            report(&format!("`wallaby submit FILE --cluster {}` starts a study", dir.display()));
            Vec::new()
        }
        Action::Down { dir, hosts } => hosts::down(dir, hosts).map(|()| Vec::new())?,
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
