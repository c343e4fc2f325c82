//! How a node finds its cluster, or founds one with others. What it does is decided in core
//! ([`Founding`]); here it looks at gossip, and does it.

use super::node::keeper::Keeper;
use super::node::{ClusterNodeError, boot};
use crate::clock::Clock;
use crate::directory::{Directory, Presence, keys};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use wallaby_core::cluster::{Belonging, ClusterId, Founding, FoundingStep, is_given_up};
use wallaby_core::ids::NodeId;

/// How often the others are looked at.
const LOOK: Duration = Duration::from_millis(50);

/// How often it is said what is waited for.
const SAY: Duration = Duration::from_secs(10);

/// How long a node whose cluster is being founded waits for somebody who votes there.
const ORPHANED: Duration = Duration::from_secs(10);

/// Returns once this node belongs to a cluster that exists. `heard` tells whether all seeds have
/// answered.
pub(super) async fn belong_somewhere(
    keeper: &Arc<Keeper>,
    heard: impl Fn() -> bool,
) -> Result<ClusterId, ClusterNodeError> {
    let me = keeper.folder.me().node();
    let mut founding = Founding::new(me, keeper.voters);
    let (mut clock, mut waiting) = (Clock::start(), Waiting::new());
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

/// What the others that are there tell of clusters.
fn others(directory: &Directory, me: NodeId) -> BTreeMap<NodeId, Belonging> {
    let there = directory.everybody().into_iter().filter(|it| it.presence == Presence::Alive);
    let told = there.filter_map(|listing| Some((listing.id()?, listing.belonging())));
    told.filter(|(node, _)| *node != me).collect()
}

/// The live nodes that are configured with another number of voters, in words.
fn disagreeing(directory: &Directory, own: u32) -> Option<String> {
    let alive = directory.everybody().into_iter().filter(|it| it.presence == Presence::Alive);
    let others = alive.filter_map(|listing| {
        let voters = listing.number::<u32>(keys::VOTERS).filter(|voters| *voters != own)?;
        Some(format!("{} has {voters}", listing.member.name))
    });
    Some(others.collect::<Vec<_>>().join(", ")).filter(|words| !words.is_empty())
}

/// Waits, and says from time to time for whom.
struct Waiting {
    said: Instant,
    /// When somebody who votes in the cluster that is being founded was last there.
    led: Instant,
}

impl Waiting {
    fn new() -> Self {
        Self { said: Instant::now(), led: Instant::now() }
    }

    /// A node that keeps the journal of a cluster that does not exist yet stays with it, unless there
    /// is a better one, or too few of its voters are left.
    fn stay(
        &mut self,
        keeper: &Keeper,
        cluster: ClusterId,
        others: &BTreeMap<NodeId, Belonging>,
    ) -> Result<(), ClusterNodeError> {
        let Some(journal) = keeper.journal() else { return Ok(()) };
        let (me, voters) = (journal.node(), journal.leadership().borrow().voters.clone());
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
