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
            let backed = founding.backs();
            match founding.look(clock.now(), &others, heard()) {
                FoundingStep::Join(cluster) => return Ok(cluster),
                FoundingStep::Found => {
                    let cluster = ClusterId(boot() ^ me.0.rotate_left(24));
                    keeper.open(cluster).await?.found(&[me]).await?;
                    tracing::info!(%cluster, "this node bootstraps a cluster");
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
    /// is a better one, or nobody is left of it.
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
        if counted_on || !(orphaned || is_given_up(cluster, others)) {
            return Ok(());
        }
        keeper.folder.begin_again(boot(), None)?;
        Err(ClusterNodeError::BeginsAgain(format!(
            "cluster {cluster} was never bootstrapped: this node looks for another one"
        )))
    }

    fn say(&mut self, keeper: &Keeper, there: usize) {
        if self.said.elapsed() < SAY {
            return;
        }
        self.said = Instant::now();
        let expected = keeper.voters;
        if there < expected as usize {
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
