//! Disaster recovery for clusters: `wallaby backup`, `restore` and `recover`.

use super::{CommandResult, acknowledge, connect, report, show};
use crate::api::requests::BackupRequest;
use crate::cluster::client::forget_cluster;
use crate::cluster::config::{ClusterConfig, ConfigFlags, ConfigOverrides, NodeConfig};
use crate::cluster::{Client, ClusterArgs, ClusterError, backup, block_on, has_quorum};
use crate::error::{Code, Error};
use crate::format::timestamp;
use clap::Args;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use wallaby_actors::cluster::api_types::{MemberInfo, NodeInfo, NodeState, Role};
use wallaby_actors::cluster::node::forced_recovery::{
    ForcedRecovery, ForcedRecoveryError, RecoveryTarget,
};
use wallaby_actors::cluster::node::mirror_watch::replace_cluster;
use wallaby_actors::cluster::operations;
use wallaby_core::ids::Timestamp;
use wallaby_data::diagnostic::counted;
use wallaby_links::secret::Secret;
use wallaby_mirror::{Location, lease};
use wallaby_train::Registry;

/// How long `recover` waits for a leader to respond before it assumes that there is none.
const LEADER_TIMEOUT: Duration = Duration::from_secs(3);

/// How long gossip may take to show that voters are lost.
const SETTLING_MAX: Duration = Duration::from_secs(60);

/// Back up a cluster to a single file
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby backup cluster.tar --cluster my-cluster
  wallaby backup cluster.tar --checkpoints

The backup holds every study with its journal records, data and best model. The cluster keeps \
running meanwhile. `wallaby restore` creates a new cluster from it.")]
pub(super) struct BackupArgs {
    /// The backup file to create
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    request: BackupRequest,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn backup(args: &BackupArgs, registry: &Registry) -> CommandResult {
    acknowledge(&connect(&args.cluster, registry)?.back_up(&args.file, &args.request)?)
}

/// Which node a command is about.
#[derive(Debug, Args)]
struct LocalNodeArgs {
    /// The node's configuration file [variable: WALLABY_CLUSTER]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    settings: ConfigFlags,
}

impl LocalNodeArgs {
    /// Returns the node's configuration and the cluster id derived from the secret.
    fn read(&self) -> Result<(NodeConfig, String), Error> {
        let config = NodeConfig::from_command_line(self.config.as_deref(), &self.settings)?;
        let secret = Secret::read(&config.cluster.secret_file).map_err(ClusterError::from)?;
        Ok((config, secret.cluster_id()))
    }
}

fn bootstrap_node((config, secret): &(NodeConfig, String)) -> RecoveryTarget<'_> {
    RecoveryTarget { data: &config.data, name: &config.name, secret }
}

/// Restore a backup as the first node of a new cluster
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby restore cluster.tar --config my-cluster/cluster.toml
  wallaby node --config my-cluster/cluster.toml

The node's data folder must be empty. Start this node first. The other nodes must join with \
empty data folders: an existing one belongs to the old cluster.")]
pub(super) struct RestoreArgs {
    /// A file written by `wallaby backup`
    #[arg(value_name = "FILE")]
    file: PathBuf,
    #[command(flatten)]
    node: LocalNodeArgs,
}

/// A restored backup is another history than its mirror's, so it could never write there.
fn require_unused(mirror: &Location) -> Result<(), Error> {
    match lease::peek(mirror) {
        Ok(Some((_, state))) if !state.mark.is_empty() => Err(Error::Usage(format!(
            "cluster.mirror: {mirror} has a cluster as of {}, so a restored backup would not be mirrored; \
             set an empty mirror on all nodes, or start new nodes without the backup to continue from it",
            timestamp::iso(Timestamp(state.at))
        ))),
        Ok(_) => Ok(()),
        Err(error) => {
            report(&format!(
                "warning: cluster.mirror: {mirror}: {error}; the restored cluster needs it empty"
            ));
            Ok(())
        }
    }
}

pub(super) fn restore(args: &RestoreArgs) -> CommandResult {
    let node = args.node.read()?;
    node.0.cluster.mirror.iter().try_for_each(require_unused)?;
    let restored = block_on_multi_thread(backup::restore(&args.file, bootstrap_node(&node)))?;
    forget_cluster(&node.0.cluster.secret_file);
    let data = node.0.data.display();
    let at = timestamp::iso(restored.at);
    show(&format!(
        "{data} has {} and {}, as they were at {at}\n",
        counted(restored.studies as u64, "study", "studies"),
        counted(restored.blobs, "blob", "blobs")
    ));
    report(&format!("what the cluster did after {at} is not in the backup"));
    if !restored.checkpoints {
        report("trials that had not ended restart: the backup was made without --checkpoints");
    }
    if restored.missing > 0 {
        report(&format!("{} blobs were missing when it was made", restored.missing));
    }
    Ok(Code::Done)
}

/// Force recovery from one voter after quorum is permanently lost
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby recover --config my-cluster/cluster.toml
  wallaby recover --config my-cluster/cluster.toml --lose-newest-records
  wallaby recover --config my-cluster/cluster.toml --from-mirror

With --from-mirror, run it on any machine, and stop no node. The surviving nodes restore the \
cluster from its mirror, and lose what that lacks.

Otherwise, stop this node first. It becomes the cluster's only voter. Records that only the lost voters had \
are lost; without --lose-newest-records the command only shows what this node has. If several \
voters survive, choose the one with the newest record.

The other nodes rejoin automatically when they reach it, and keep their data. So does a lost \
voter that returns; its journal is set aside. More voters are promoted soon afterwards.")]
pub(super) struct RecoverArgs {
    /// Perform the recovery, and lose the records that only other voters had
    #[arg(long)]
    lose_newest_records: bool,
    /// Have the running nodes continue from the cluster's mirror instead
    #[arg(long, conflicts_with = "lose_newest_records")]
    from_mirror: bool,
    #[command(flatten)]
    node: LocalNodeArgs,
}

pub(super) fn recover(args: &RecoverArgs) -> CommandResult {
    if args.from_mirror {
        return recover_from_mirror(&args.node);
    }
    let node = args.node.read()?;
    let (studies, newest) = block_on_multi_thread(async {
        let recovery = ForcedRecovery::of_survivor(bootstrap_node(&node)).await?;
        let objection = match recovery.already_recovered() {
            None => check_for_live_leader(&node.0).await?,
            objection => objection,
        };
        if let Some(reason) = objection {
            recovery.abort().await?;
            return Err(reason.into());
        }
        let replay = recovery.replay();
        let found = (replay.catalog.studies().count() as u64, replay.newest);
        if args.lose_newest_records {
            recovery.finish().await?;
        } else {
            recovery.abort().await?;
        }
        Ok(found)
    })?;
    let name = &node.0.name;
    let (studies, newest) = (counted(studies, "study", "studies"), timestamp::iso(newest));
    show(&format!("{name} has {studies}, and its newest record is of {newest}\n"));
    if args.lose_newest_records {
        forget_cluster(&node.0.cluster.secret_file);
        show(&format!("{name} is the only voter now; start it, and the other nodes join it\n"));
    } else {
        report("nothing is changed yet; add --lose-newest-records to do it");
    }
    Ok(Code::Done)
}

/// What nodes without a cluster wait for.
const TOO_FEW_NODES: &str = "the nodes that respond have no cluster yet: they restore the \
    mirror, or start an empty cluster, once as many run as cluster.voters";

/// Each node notices a loss at its own time, so the one that answers may still show a quorum that no leader confirms.
async fn settled_nodes(client: &Client) -> Result<Vec<NodeInfo>, ClusterError> {
    let began = Instant::now();
    loop {
        let nodes = client.nodes().await?;
        if !has_quorum(&nodes) {
            return Ok(nodes);
        }
        match client.call(operations::list_members()).await {
            Ok(_) => return Ok(nodes),
            Err(error) if began.elapsed() > SETTLING_MAX => return Err(error),
            Err(_) => tokio::time::sleep(LEADER_TIMEOUT / 10).await,
        }
    }
}

fn recover_from_mirror(args: &LocalNodeArgs) -> CommandResult {
    let overrides = ConfigOverrides::from_environment(&args.settings);
    let config = match &args.config {
        Some(path) => Some(ClusterConfig::read(path, &overrides)?),
        None => ClusterArgs::default().config_with(&overrides)?,
    };
    let config = config.ok_or(ClusterError::NotConfigured)?;
    let expected = "--from-mirror: expected a configuration with cluster.mirror";
    let mirror = config.mirror.clone().ok_or_else(|| Error::Usage(expected.to_owned()))?;
    let secret = Secret::read(&config.secret_file).map_err(ClusterError::from)?.cluster_id();
    let client = Client::new(config)?.with_leader_timeout(LEADER_TIMEOUT);
    let nodes = block_on(settled_nodes(&client))?;
    let cluster = client.cluster_id().and_then(|id| id.parse().ok());
    let cluster = cluster.ok_or_else(|| Error::Usage(TOO_FEW_NODES.to_owned()))?;
    if has_quorum(&nodes) {
        return Err(Error::Usage(
            "no recovery is needed: the cluster has a leader and a quorum".to_owned(),
        ));
    }
    let has_live = |role| nodes.iter().any(|it| it.role == role && it.state != NodeState::Left);
    let has_journal = has_live(Role::Leader) || has_live(Role::Voter);
    let replay =
        has_journal.then(|| block_on(backup::replay_cluster(&client, |_| Ok(())))).transpose()?;
    // The operator has seen that no leader has a quorum, whatever its term.
    let term = has_live(Role::Leader).then_some(u64::MAX);
    let at = replace_cluster(&mirror, &secret, cluster, replay.map(|it| it.newest), term)
        .map_err(|why| Error::Usage(format!("cluster.mirror: {mirror}: {why}")))?;
    show(&format!(
        "the nodes continue from {mirror} as of {}, once as many run as the cluster has voters\n",
        timestamp::iso(at)
    ));
    Ok(Code::Done)
}

/// Returns an error value if the cluster still has a leader: recovery would cause split brain.
async fn check_for_live_leader(node: &NodeConfig) -> Result<Option<ForcedRecoveryError>, Error> {
    let client = Client::new(node.cluster.clone())?.with_leader_timeout(LEADER_TIMEOUT);
    let Ok(members) = client.call(operations::list_members()).await else { return Ok(None) };
    let is_voter = |member: &&MemberInfo| matches!(member.role, Role::Leader | Role::Voter);
    let voters: Vec<&MemberInfo> = members.members.iter().filter(is_voter).collect();
    let there = voters.iter().filter(|voter| voter.state != NodeState::Left).count();
    let leader = voters.iter().find(|voter| voter.role == Role::Leader);
    let leader = leader.map_or_else(String::new, |leader| leader.name.clone());
    Ok(Some(ForcedRecoveryError::ClusterAlive { leader, there, voters: voters.len() }))
}

/// Runs `work` on a multi-threaded runtime, which the journal needs.
fn block_on_multi_thread<T>(work: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build();
    runtime.map_err(|error| Error::Unexpected(error.to_string()))?.block_on(work)
}
