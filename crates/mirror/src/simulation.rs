//! Deterministic simulation of clusters that share a mirror: machines vanish, and partitions separate them from
//! each other and from the store.
//!
//! The nodes run the product's fencing protocol and its rules for a takeover, interleaved request by request.
//! A request that has failed may still take effect later. Consensus and gossip are idealised, and a commit is
//! one object with all records.
//!
//! These must hold:
//! - Each acknowledged commit extends the one before it, so the mirror never mixes two histories.
//! - No commit of a cluster is acknowledged after that of a restore which replaces it.
//! - The objects of the last commit exist.
//! - Once the faults end, all nodes come to be in one cluster, which writes the mirror.

mod node;
mod store;
mod world;

use std::cell::RefCell;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Waker};
use wallaby_core::ids::NodeId;
use wallaby_core::simulation::SimulationFailure;
use world::World;

/// How long faults are injected, and by when the cluster must have settled.
const FAULT_PERIOD_MILLIS: u64 = 240_000;
const END_MILLIS: u64 = FAULT_PERIOD_MILLIS + 240_000;

/// How often consensus advances, and a fault may occur.
const TICK_MILLIS: u64 = 1_000;

struct Task {
    node: NodeId,
    wake_at: u64,
    future: Pin<Box<dyn Future<Output = ()>>>,
}

/// Simulates the scenario of `seed`. Returns how many clusters were restored from the mirror.
///
/// # Errors
/// The first violation.
pub fn simulate(seed: u64) -> Result<u64, SimulationFailure> {
    let world = Rc::new(RefCell::new(World::new(seed)));
    let (mut tasks, mut tick_at, mut step) = (Vec::<Task>::new(), 0, 0);
    while world.borrow().violation.is_none() && tick_at <= END_MILLIS {
        step += 1;
        tasks.retain(|task| world.borrow().machine(task.node).is_some());
        let started = std::mem::take(&mut world.borrow_mut().started);
        for node in started {
            let wake_at = world.borrow().now;
            let futures = node::start(store::Link::new(Rc::clone(&world), node));
            tasks.extend(futures.map(|future| Task { node, wake_at, future }));
        }
        match tasks.iter_mut().min_by_key(|task| task.wake_at).filter(|it| it.wake_at < tick_at) {
            Some(task) => {
                world.borrow_mut().now = task.wake_at;
                let is_done =
                    task.future.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_ready();
                task.wake_at = if is_done { u64::MAX } else { world.borrow().wake_at };
            }
            None => {
                world.borrow_mut().tick(tick_at);
                tick_at += TICK_MILLIS;
            }
        }
    }
    let world = world.borrow();
    match world.violation.clone().or_else(|| world.check_settled().err()) {
        Some(what) => Err(SimulationFailure { seed, step, millis: world.now, what }),
        None => Ok(world.clusters.len() as u64 - 1),
    }
}

#[test]
fn the_mirror_has_one_history_and_superseded_clusters_stop() {
    let restores =
        (0..500).map(|seed| simulate(seed).unwrap_or_else(|failure| panic!("{failure}")));
    assert!(restores.filter(|count| *count > 1).count() > 50);
}

#[test]
fn a_former_leader_that_no_longer_votes_gives_up_its_lease() {
    simulate(7_007_232).unwrap();
}
