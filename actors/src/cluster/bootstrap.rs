//! Finds this node's cluster, or bootstraps one with other nodes. Core's [`Bootstrap`] decides; this
//! module feeds it gossip and executes its actions.

use super::node::journal_manager::JournalManager;
use super::node::{ClusterNodeError, new_incarnation_number};
use crate::clock::Clock;
use crate::directory::{Directory, NodeLiveness, keys};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use wallaby_core::cluster::{
    Bootstrap, BootstrapAction, ClusterId, ClusterStatus, should_abandon_bootstrap,
};
use wallaby_core::ids::NodeId;

/// How often gossip is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// How often the node logs what it is waiting for.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// How long a node in a bootstrapping cluster waits without seeing any of its voters.
const ORPHAN_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns once this node belongs to an established cluster. `heard_from_seeds` returns whether all seeds have
/// responded.
pub(super) async fn join_or_bootstrap(
    keeper: &Arc<JournalManager>,
    heard_from_seeds: impl Fn() -> bool,
) -> Result<ClusterId, ClusterNodeError> {
    let me = keeper.folder.identity().node();
    let mut bootstrap = Bootstrap::new(me, keeper.voters);
    let mut clock = Clock::start();
    let mut wait = BootstrapWait::new();
    loop {
        if let Some(cluster) = keeper.established_cluster() {
            return Ok(cluster);
        }
        let others = peer_statuses(&keeper.directory, me);
        if let Some(cluster) = keeper.folder.identity().cluster
            && keeper.journal().is_some()
        {
            wait.check_still_viable(keeper, cluster, &others)?;
        } else {
            // The leader's first entries arrive only after the journal has been opened.
            wait.voter_seen_at = Instant::now();
            let backed = bootstrap.backs();
            match bootstrap.poll(clock.now(), &others, heard_from_seeds()) {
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
                BootstrapAction::Found => {
                    let cluster = ClusterId(new_incarnation_number() ^ me.0.rotate_left(24));
                    keeper.open(cluster).await?.bootstrap(&[me]).await?;
                    tracing::info!(%cluster, "bootstrapping a cluster");
                }
                BootstrapAction::Wait if bootstrap.backs() != backed => {
                    let backs = bootstrap.backs().map_or(String::new(), |node| node.0.to_string());
                    keeper.gossip.set(keys::BACKS, backs);
                }
                BootstrapAction::Wait => {}
            }
        }
        wait.log_progress(keeper, others.len() + 1);
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The gossiped cluster status of the other live nodes.
fn peer_statuses(directory: &Directory, me: NodeId) -> BTreeMap<NodeId, ClusterStatus> {
    let alive = directory
        .all_clusters()
        .into_iter()
        .filter(|listing| listing.liveness == NodeLiveness::Alive);
    let statuses = alive.filter_map(|listing| Some((listing.id()?, listing.cluster_status())));
    statuses.filter(|(node, _)| *node != me).collect()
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

/// The timers of a node that waits for its cluster to bootstrap.
struct BootstrapWait {
    logged_at: Instant,
    /// When a voter of the bootstrapping cluster was last seen.
    voter_seen_at: Instant,
}

impl BootstrapWait {
    fn new() -> Self {
        Self { logged_at: Instant::now(), voter_seen_at: Instant::now() }
    }

    /// Abandons a bootstrapping cluster if there is a better one, or too few of its voters are
    /// left. The node must then restart.
    fn check_still_viable(
        &mut self,
        keeper: &JournalManager,
        cluster: ClusterId,
        others: &BTreeMap<NodeId, ClusterStatus>,
    ) -> Result<(), ClusterNodeError> {
        let Some(journal) = keeper.journal() else { return Ok(()) };
        let me = journal.node();
        let voters = journal.leadership().borrow().voters.clone();
        if voters.iter().any(|voter| *voter == me || others.contains_key(voter)) {
            self.voter_seen_at = Instant::now();
        }
        let counted_on = voters.contains(&me) && voters.len() > 1;
        let orphaned = self.voter_seen_at.elapsed() >= ORPHAN_TIMEOUT;
        // A replaced node has discarded its journal, and never votes here again.
        let replaced = voters.iter().filter(|voter| keeper.directory.is_replaced(**voter)).count();
        let lost_quorum = replaced > 0 && 2 * replaced >= voters.len();
        if !lost_quorum && (counted_on || !(orphaned || should_abandon_bootstrap(cluster, others)))
        {
            return Ok(());
        }
        keeper.folder.reset_identity(new_incarnation_number(), None)?;
        Err(ClusterNodeError::MustRestart(format!(
            "cluster {cluster} was never bootstrapped: looking for another cluster"
        )))
    }

    fn log_progress(&mut self, keeper: &JournalManager, there: usize) {
        if self.logged_at.elapsed() < LOG_INTERVAL {
            return;
        }
        self.logged_at = Instant::now();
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
        } else {
            tracing::warn!(there, expected, "waiting for the cluster to bootstrap");
        }
    }
}
