//! Finds this node's cluster, or bootstraps one with other nodes. Core's [`Bootstrap`] and
//! [`Forming`] decide; this module feeds them gossip and executes their actions.

use super::node::journal_manager::{JournalManager, lineages};
use super::node::mirror_restore::{Restore, restore};
use super::node::node_folder::SetAside;
use super::node::{ClusterNodeError, new_incarnation_number};
use crate::clock::Clock;
use crate::directory::{Directory, NodeLiveness, keys};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use wallaby_core::cluster::forming::{Forming, FormingAction, FormingView};
use wallaby_core::cluster::{Bootstrap, BootstrapAction, ClusterId, ClusterStatus, rejoin};
use wallaby_core::ids::NodeId;
use wallaby_journal::Journal;

/// How often gossip is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// How often the node logs what it is waiting for.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// How long a node that has found a cluster waits for its mirror's first answer.
const MIRROR_WAIT: Duration = Duration::from_secs(5);

/// Returns once this node belongs to an established cluster. `heard_from_seeds` returns whether all seeds have
/// responded, and `objection` why this node must not bootstrap yet.
pub(super) async fn join_or_bootstrap(
    keeper: &Arc<JournalManager>,
    heard_from_seeds: impl Fn() -> bool,
    objection: impl Fn() -> Option<String>,
) -> Result<ClusterId, ClusterNodeError> {
    let me = keeper.folder.identity().node();
    let mut bootstrap = Bootstrap::new(me, keeper.voters);
    let mut clock = Clock::start();
    let mut forming = None;
    let new_cluster = ClusterId(new_incarnation_number() ^ me.0.rotate_left(24));
    let mut logged_at = Instant::now();
    loop {
        if let Some(cluster) = keeper.established_cluster() {
            return Ok(cluster);
        }
        let mut others = peer_statuses(&keeper.directory, me);
        let view = keeper.mirror_view.borrow().clone();
        let is_replaced = |status: &ClusterStatus| matches!(status, ClusterStatus::Member(cluster) if view.replaced.contains(cluster));
        others.retain(|_, status| !is_replaced(status));
        if let Some(cluster) = keeper.folder.identity().cluster
            && let Some(journal) = keeper.journal()
        {
            let now = clock.now();
            let forming = forming.get_or_insert_with(|| Forming::new(me, cluster, now));
            let voters: BTreeSet<NodeId> =
                journal.leadership().borrow().voters.iter().copied().collect();
            let replaced_voters =
                voters.iter().filter(|voter| keeper.directory.is_replaced(**voter)).count();
            let view = FormingView { voters: &voters, replaced_voters, others: &others };
            apply(forming.poll(now, view), keeper, journal, cluster).await?;
        } else {
            let backed = bootstrap.backs();
            match bootstrap.poll(clock.now(), &others, heard_from_seeds()) {
                // The mirror may say that this cluster has been replaced.
                BootstrapAction::Join(_)
                    if keeper.mirror.is_some()
                        && !view.is_known()
                        && keeper.api.uptime() < MIRROR_WAIT => {}
                BootstrapAction::Join(cluster) => {
                    if let Some(others) = voter_count_mismatches(&keeper.directory, keeper.voters) {
                        tracing::warn!(
                            "the nodes disagree on the number of voters: this one has {}, \
                             {others}; the cluster keeps the number it was bootstrapped with",
                            keeper.voters
                        );
                    }
                    return Ok(cluster);
                }
                BootstrapAction::Found if objection().is_some() => {}
                BootstrapAction::Found => match restore(keeper).await? {
                    Restore::Done => {}
                    Restore::Later(why) => {
                        tracing::warn!("waiting to start a cluster: {why}");
                        tokio::time::sleep(LOG_INTERVAL / 2).await;
                    }
                    // Another bootstrapping node may have recruited this one while it read the mirror.
                    Restore::Nothing if keeper.directory.cluster().is_some() => {}
                    Restore::Nothing => {
                        keeper.open(new_cluster).await?.bootstrap(&[me]).await?;
                        tracing::info!(cluster = %new_cluster, "bootstrapping a cluster");
                    }
                },
                BootstrapAction::Wait if bootstrap.backs() != backed => {
                    let backs = bootstrap.backs().map_or(String::new(), |node| node.0.to_string());
                    keeper.gossip.set(keys::BACKS, backs);
                }
                BootstrapAction::Wait => {}
            }
        }
        if logged_at.elapsed() >= LOG_INTERVAL {
            logged_at = Instant::now();
            log_progress(keeper, others.len() + 1, objection());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The gossiped cluster status of the other live nodes, except those of a replaced cluster.
fn peer_statuses(directory: &Directory, me: NodeId) -> BTreeMap<NodeId, ClusterStatus> {
    let alive = directory
        .all_clusters()
        .into_iter()
        .filter(|listing| listing.liveness == NodeLiveness::Alive);
    let statuses = alive.filter_map(|listing| Some((listing.id()?, listing.cluster_status())));
    let lineages = lineages(directory);
    statuses
        .filter(|(node, status)| *node != me && !rejoin::is_superseded(*status, &lineages))
        .collect()
}

/// Describes the live nodes that are configured with a different number of voters.
fn voter_count_mismatches(directory: &Directory, own: u32) -> Option<String> {
    let alive = directory
        .all_clusters()
        .into_iter()
        .filter(|listing| listing.liveness == NodeLiveness::Alive);
    let others = alive.filter_map(|listing| {
        let voters = listing.number::<u32>(keys::VOTERS).filter(|voters| *voters != own)?;
        Some(format!("{} has {voters}", listing.member.name))
    });
    Some(others.collect::<Vec<_>>().join(", ")).filter(|text| !text.is_empty())
}

/// Returns an error if the node must restart or exit.
async fn apply(
    action: FormingAction,
    keeper: &JournalManager,
    journal: &Journal,
    cluster: ClusterId,
) -> Result<(), ClusterNodeError> {
    if let Some(failure) = journal.failure() {
        return Err(failure.into());
    }
    match action {
        FormingAction::Wait => return Ok(()),
        FormingAction::Abandon => {}
        FormingAction::AbandonIfEmpty => {
            if journal.has_records().await? {
                return Ok(());
            }
            // The first record may arrive, and be acknowledged, until the journal has stopped.
            journal.halt().await;
            if journal.has_records().await? {
                let why = format!("cluster {cluster} has just been bootstrapped: rejoining it");
                return Err(ClusterNodeError::MustRestart(why));
            }
        }
    }
    keeper.folder.reset_identity(new_incarnation_number(), None, SetAside::Outdated)?;
    Err(ClusterNodeError::MustRestart(format!(
        "cluster {cluster} was never bootstrapped: looking for another cluster"
    )))
}

fn log_progress(keeper: &JournalManager, there: usize, objection: Option<String>) {
    let expected = keeper.voters;
    if let Some(others) = voter_count_mismatches(&keeper.directory, expected) {
        tracing::warn!(
            "the nodes disagree on the number of voters: this one has {expected}, {others}; \
                 restart them with the same --voters"
        );
    } else if there < expected as usize {
        tracing::warn!(
            there,
            expected,
            "waiting for other nodes: a new cluster starts once all its voters are up \
                 (--voters)"
        );
    } else if let Some(objection) = objection.filter(|_| keeper.journal().is_none()) {
        tracing::warn!("{objection}");
    } else {
        tracing::warn!(there, expected, "waiting for the cluster to bootstrap");
    }
}
