//! What a simulated node does with the mirror: it writes it as the leader, watches it, and restores it.

use super::store::Link;
use super::world::{Cluster, VOTERS};
use crate::MirrorError;
use crate::fencing::{self, Claim, Owner, REPLACED, State, Store};
use crate::index::{OBJECTS, Piece};
use std::cell::Cell;
use std::pin::Pin;
use std::rc::Rc;
use wallaby_core::cluster::takeover::{Step, Watch};
use wallaby_core::ids::Timestamp;

/// The tasks of a node's process.
pub(super) fn start(link: Link) -> [Pin<Box<dyn Future<Output = ()>>>; 2] {
    let is_rejected = Rc::new(Cell::new(false));
    [Box::pin(write(link.clone(), Rc::clone(&is_rejected))), Box::pin(watch(link, is_rejected))]
}

/// The node as a writer, and its records, if it believes that it leads.
fn leadership(link: &Link) -> Option<(Owner, Vec<u8>)> {
    let world = link.world();
    let machine = world.machine(link.node)?;
    let (id, (term, count)) = (machine.cluster.clone()?, machine.leads?);
    let records = world.clusters[&id].records[..count].to_vec();
    Some((Owner { id, term, ..Owner::default() }, records))
}

async fn write(link: Link, is_rejected: Rc<Cell<bool>>) {
    loop {
        let outcome = match leadership(&link) {
            Some((owner, _)) => write_term(&link, owner).await,
            None => Ok(()),
        };
        is_rejected.set(!matches!(outcome, Ok(()) | Err(MirrorError::Io(_))));
        link.pause(1_000).await;
    }
}

/// Commits until the term or the claim ends. Each commit makes the objects before it garbage.
async fn write_term(link: &Link, owner: Owner) -> Result<(), MirrorError> {
    let ancestors = link.world().clusters[&owner.id].ancestors.clone();
    let accepts = |mark: &str| mark == owner.id || ancestors.iter().any(|id| id == mark);
    let (mut claim, _) = Claim::take(link, owner.clone(), &accepts).await?;
    let mut garbage = link.names(OBJECTS).await?;
    garbage.retain(|key| {
        key.rsplit('-').next().and_then(|it| it.parse().ok()) < Some(claim.generation)
    });
    while let Some((_, records)) = leadership(link).filter(|(now, _)| now.term == owner.term) {
        claim.check(None)?;
        let page = Piece(link.random_id(), records.len() as u64, claim.generation);
        let state =
            State { mark: owner.id.clone(), at: link.now_millis(), pages: vec![page.clone()] };
        let is_stored = link.write(OBJECTS, &page.key(), records.clone()).await.is_ok();
        if is_stored && claim.commit(link, state).await.is_ok() {
            link.world().acknowledge(claim.generation, &owner.id, &records);
            while let Some(key) = garbage.pop() {
                let _ = link.remove(OBJECTS, &key).await;
            }
        }
        garbage.push(page.key());
        link.pause(3_000).await;
    }
    Ok(())
}

async fn watch(link: Link, is_rejected: Rc<Cell<bool>>) {
    let (node, mut replaced) = (link.node, Vec::new());
    let recover_after = link.world().recover_after_millis;
    let mut watch = Watch::new(VOTERS as u32, Some(recover_after), Timestamp(link.now_millis()));
    loop {
        link.pause(2_000).await;
        let has_quorum = link.world().has_quorum(node);
        if watch.observe(Timestamp(link.now_millis()), has_quorum, is_rejected.get()).is_some() {
            replaced = link.names(REPLACED).await.unwrap_or(replaced);
            // As at a meeting, which starts the wait for a lease to expire.
            let _ = fencing::peek(&link).await;
        }
        let cluster = link.world().machine(node).and_then(|it| it.cluster.clone());
        let Some(cluster) = cluster else {
            find_cluster(&link, &replaced).await;
            continue;
        };
        let alive = link.world().survivors(node);
        let has_left = match watch.step(node, &alive, replaced.contains(&cluster)) {
            Step::Stay => false,
            Step::TakeOver => {
                let term = leadership(&link).map(|(owner, _)| owner.term);
                fencing::give_up(&link, &cluster, term).await.is_ok()
            }
            Step::Leave | Step::Exit => true,
        };
        if has_left {
            return link.world().replace(node);
        }
    }
}

/// Joins a cluster that is not known to be replaced. Without one, the first of enough nodes restores it.
async fn find_cluster(link: &Link, replaced: &[String]) {
    let (found, free) = {
        let world = link.world();
        let mut clusters = world.reached_by(link.node).filter_map(|it| it.cluster.clone());
        let free = world.reached_by(link.node).filter(|it| it.cluster.is_none());
        (clusters.find(|id| !replaced.contains(id)), free.map(|it| it.node).collect::<Vec<_>>())
    };
    if let Some(cluster) = found {
        link.world().join(link.node, &cluster);
    } else if free.len() >= VOTERS && free.iter().min() == Some(&link.node) {
        // It tries again in its next round.
        let _ = restore(link).await;
    }
}

async fn restore(link: &Link) -> Result<(), MirrorError> {
    let id = link.random_id();
    let (mut claim, state) =
        Claim::take(link, Owner { id: id.clone(), ..Owner::default() }, &|_| true).await?;
    let page = state.pages.first().ok_or(MirrorError::OtherHistory)?;
    let records = link.read(OBJECTS, &page.key()).await?.ok_or_else(|| page.corrupt())?;
    // The records name the clusters that have written them, but not a restore that has come no further.
    let ancestors = link.world().clusters.get(&state.mark).map(|it| it.ancestors.clone());
    let ancestors = ancestors.map(|all| [all, vec![state.mark]].concat()).unwrap_or_default();
    claim.succeed(link, &ancestors).await?;
    let mut world = link.world();
    world.acknowledge(claim.generation, &id, &records);
    world.join(link.node, &id);
    world.clusters.insert(id, Cluster { records, ancestors, voters: vec![link.node], term: 0 });
    Ok(())
}
