//! Finds this node's cluster, or bootstraps one with other nodes. Core's [`Founding`] decides; this
//! module feeds it gossip and executes its actions.

use super::node::keeper::Keeper;
use super::node::{ClusterNodeError, boot};
use crate::clock::Clock;
use crate::directory::{Directory, Presence, keys};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use wallaby_core::cluster::{Belonging, ClusterId, Founding, FoundingStep, is_given_up};
use wallaby_core::ids::NodeId;

/// How often gossip is polled.
const LOOK: Duration = Duration::from_millis(50);

/// How often the node logs what it is waiting for.
const SAY: Duration = Duration::from_secs(10);

/// How long a node in a bootstrapping cluster waits without seeing any of its voters.
const ORPHANED: Duration = Duration::from_secs(10);

/// Returns once this node belongs to an established cluster. `heard` returns whether all seeds have
/// responded.
pub(super) async fn belong_somewhere(
    keeper: &Arc<Keeper>,
    heard: impl Fn() -> bool,
) -> Result<ClusterId, ClusterNodeError> {
    let me = keeper.folder.me().node();
    let mut founding = Founding::new(me, keeper.voters);
    let mut clock = Clock::start();
    let mut waiting = Waiting::new();
    loop {
        if let Some(cluster) = keeper.founded() {
            return Ok(cluster);
        }
        let others = others(&keeper.directory, me);
        if let Some(cluster) = keeper.folder.me().cluster.filter(|_| keeper.journal().is_some()) {
            waiting.stay(keeper, cluster, &others)?;
        } else {
            // The leader's first entries arrive only after the journal has been opened.
            waiting.led = Instant::now();
            let backed = founding.backs();
            match founding.look(clock.now(), &others, heard()) {
                FoundingStep::Join(cluster) => {
                    if let Some(others) = disagreeing(&keeper.directory, keeper.voters) {
                        tracing::warn!(
                            "the nodes disagree on the number of voters: this one has {}, \
                             {others}; the cluster keeps the number it was bootstrapped with",
                            keeper.voters
                        );
                    }
                    return Ok(cluster);
                }
                FoundingStep::Found => {
                    let cluster = ClusterId(boot() ^ me.0.rotate_left(24));
                    keeper.open(cluster).await?.found(&[me]).await?;
                    tracing::info!(%cluster, "bootstrapping a cluster");
                }
                FoundingStep::Wait if founding.backs() != backed => {
                    let backs = founding.backs().map_or(String::new(), |node| node.0.to_string());
                    keeper.gossip.set(keys::BACKS, backs);
                }
                FoundingStep::Wait => {}
            }
        }
        waiting.say(keeper, others.len() + 1);
        tokio::time::sleep(LOOK).await;
    }
}

/// The gossiped cluster status of the other live nodes.
fn others(directory: &Directory, me: NodeId) -> BTreeMap<NodeId, Belonging> {
    let there = directory.everybody().into_iter().filter(|it| it.presence == Presence::Alive);
    let told = there.filter_map(|listing| Some((listing.id()?, listing.belonging())));
    told.filter(|(node, _)| *node != me).collect()
}

/// Describes the live nodes that are configured with a different number of voters.
fn disagreeing(directory: &Directory, own: u32) -> Option<String> {
    let alive = directory.everybody().into_iter().filter(|it| it.presence == Presence::Alive);
    let others = alive.filter_map(|listing| {
        let voters = listing.number::<u32>(keys::VOTERS).filter(|voters| *voters != own)?;
        Some(format!("{} has {voters}", listing.member.name))
    });
    Some(others.collect::<Vec<_>>().join(", ")).filter(|words| !words.is_empty())
}

/// The timers of a node that waits for its cluster to bootstrap.
struct Waiting {
    said: Instant,
    /// When a voter of the bootstrapping cluster was last seen.
    led: Instant,
}

impl Waiting {
    fn new() -> Self {
        Self { said: Instant::now(), led: Instant::now() }
    }

    /// Abandons a bootstrapping cluster if there is a better one, or too few of its voters are
    /// left. The node must then restart.
    fn stay(
        &mut self,
        keeper: &Keeper,
        cluster: ClusterId,
        others: &BTreeMap<NodeId, Belonging>,
    ) -> Result<(), ClusterNodeError> {
        let Some(journal) = keeper.journal() else { return Ok(()) };
        let me = journal.node();
        let voters = journal.leadership().borrow().voters.clone();
        if voters.iter().any(|voter| *voter == me || others.contains_key(voter)) {
            self.led = Instant::now();
        }
        let counted_on = voters.contains(&me) && voters.len() > 1;
        let orphaned = self.led.elapsed() >= ORPHANED;
        // A replaced node has discarded its journal, and never votes here again.
        let replaced = voters.iter().filter(|it| keeper.directory.is_replaced(**it)).count();
        let lost_quorum = replaced > 0 && 2 * replaced >= voters.len();
        if !lost_quorum && (counted_on || !(orphaned || is_given_up(cluster, others))) {
            return Ok(());
        }
        keeper.folder.begin_again(boot(), None)?;
        Err(ClusterNodeError::BeginsAgain(format!(
            "cluster {cluster} was never bootstrapped: looking for another cluster"
        )))
    }

    fn say(&mut self, keeper: &Keeper, there: usize) {
        if self.said.elapsed() < SAY {
            return;
        }
        self.said = Instant::now();
        let expected = keeper.voters;
        if let Some(others) = disagreeing(&keeper.directory, expected) {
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
