//! Measures false positives of the failure detector while all CPU cores are saturated.

use super::POLL_INTERVAL;
use super::local::LocalCluster;
use super::row::Row;
use super::slots::wait_for_units;
use crate::error::Error;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::available_parallelism;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use wallaby_actors::cluster::api_types::NodeState;

const DURATION: Duration = Duration::from_secs(300);

/// Threads that spin until this is dropped.
struct CpuLoad(Arc<AtomicBool>);

impl CpuLoad {
    /// Starts one thread per core.
    fn start() -> Self {
        let stopped = Arc::new(AtomicBool::new(false));
        for _ in 0..available_parallelism().map_or(1, |cores| cores.get()) {
            let stopped = Arc::clone(&stopped);
            std::thread::spawn(move || {
                while !stopped.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            });
        }
        Self(stopped)
    }
}

impl Drop for CpuLoad {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Counts how often any node stopped reporting another as alive.
///
/// # Errors
/// The study does not start.
pub(super) async fn measure(local: &LocalCluster, study: &str) -> Result<Row, Error> {
    wait_for_units(local, study, 3).await?;
    let observers = local.client().nodes().await?;
    let observers = observers.into_iter().map(|node| local.client_for(&node.api));
    let observers = observers.collect::<Result<Vec<_>, Error>>()?;
    let _busy = CpuLoad::start();
    let started = Instant::now();
    let mut not_alive: BTreeSet<(usize, String)> = BTreeSet::new();
    let mut deaths = 0;
    let mut responses = 0_u64;
    while started.elapsed() < DURATION {
        for (observer, client) in observers.iter().enumerate() {
            // A failed request says nothing about the other nodes.
            let Ok(nodes) = client.nodes().await else { continue };
            responses += 1;
            for node in nodes {
                let pair = (observer, node.name);
                if node.state == NodeState::Alive {
                    not_alive.remove(&pair);
                } else if not_alive.insert(pair) {
                    deaths += 1;
                }
            }
        }
        sleep(POLL_INTERVAL).await;
    }
    let deaths = (responses > 0).then_some(f64::from(deaths));
    Ok(Row::new("false deaths in 5 min", deaths, "").with_goal(0.0))
}
