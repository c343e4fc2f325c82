//! The measurements in order, each on a fresh cluster.

use super::hops::HopBenchmark;
use super::local::LocalCluster;
use super::study::SyntheticStudy;
use super::{Row, faults, memory, saturation, slots};
use crate::cluster::block_on;
use crate::error::Error;
use crate::system::signals::Signals;
use wallaby_train::Registry;

/// A few short units, so that a killed node is always in the middle of one.
pub(super) const QUICK: SyntheticStudy =
    SyntheticStudy { name: "quick", rows: 120, features: 4, hidden: "[8]", trials: 3 };

/// Almost no computation, so that only the cluster's overhead is measured.
pub(super) const TINY: SyntheticStudy =
    SyntheticStudy { name: "tiny", rows: 60, features: 4, hidden: "[8]", trials: 6 };

/// Like [`TINY`], with 10,000 concurrent trials.
pub(super) const MANY: SyntheticStudy =
    SyntheticStudy { name: "many", rows: 60, features: 4, hidden: "[8]", trials: 10_000 };

/// 828,000 weights and their two Adam moments make a checkpoint of about 10 MB.
pub(super) const LARGE: SyntheticStudy =
    SyntheticStudy { name: "large", rows: 60, features: 16, hidden: "[900, 900]", trials: 6 };

/// Keeps every slot computing.
pub(super) const BUSY: SyntheticStudy =
    SyntheticStudy { name: "busy", rows: 6000, features: 32, hidden: "[128]", trials: 6 };

/// The results of the benchmark, possibly partial.
pub(crate) struct ClusterResults {
    pub(crate) rows: Vec<Row>,
    /// The error that ended the benchmark early, if any.
    pub(crate) failure: Option<Error>,
}

/// Runs all measurements; `full` adds the slow ones. Progress is reported through the callback.
/// Returns `None` if interrupted by a signal.
///
/// # Errors
/// The signal handlers cannot be installed.
pub(crate) fn measure(
    full: bool,
    registry: &Registry,
    log: &dyn Fn(&str),
) -> Result<Option<ClusterResults>, Error> {
    block_on(async {
        // Install the handlers before the first node starts, so that no node is orphaned.
        let mut signals =
            Signals::listen().map_err(|error| Error::Unexpected(error.to_string()))?;
        let mut rows = Vec::new();
        let run = async { run(full, registry, log, &mut rows).await.err() };
        let finished = tokio::select! {
            trouble = run => Some(trouble),
            () = signals.next() => None,
        };
        Ok(finished.map(|failure| ClusterResults { rows, failure }))
    })
}

/// Appends rows as they are measured, so that a later failure does not lose them.
async fn run(
    full: bool,
    registry: &Registry,
    log: &dyn Fn(&str),
    rows: &mut Vec<Row>,
) -> Result<(), Error> {
    {
        log("three nodes, units of 200 ms: kills and freezes");
        let mut local = LocalCluster::start("delay:200").await?;
        local.submit(&QUICK, registry).await?;
        rows.extend(faults::measure(&mut local, QUICK.name, log).await?);
    }
    {
        log("three new nodes: blobs, units per second");
        let local = LocalCluster::start("").await?;
        let mut hops = HopBenchmark::new(&local)?;
        rows.extend(hops.measure(&local, full, "", log).await?);
        local.submit(&TINY, registry).await?;
        rows.push(slots::throughput(&local, TINY.name, "units committed").await?);
        local.cancel(TINY.name).await?;
        log("blobs while all slots compute");
        local.submit(&BUSY, registry).await?;
        slots::wait_for_units(&local, BUSY.name, 3).await?;
        rows.extend(hops.measure(&local, full, " while training", log).await?);
        local.cancel(BUSY.name).await?;
        rows.extend(memory::measure(&local).await?);
    }
    {
        log("three new nodes, 10,000 trials running");
        let local = LocalCluster::start("").await?;
        local.submit(&MANY, registry).await?;
        rows.push(slots::throughput(&local, MANY.name, "units committed, 10,000 trials").await?);
        rows.push(memory::measure_leader(&local, "memory, leader of 10,000 trials").await?);
    }
    {
        log("three new nodes, units of 1 s, checkpoints of 10 MB");
        let local = LocalCluster::start("delay:1000").await?;
        local.submit(&LARGE, registry).await?;
        rows.extend(slots::utilisation(&local, LARGE.name).await?);
    }
    if full {
        log("three new nodes, all cores saturated for five minutes");
        let local = LocalCluster::start("delay:200").await?;
        local.submit(&QUICK, registry).await?;
        rows.push(saturation::measure(&local, QUICK.name).await?);
    }
    Ok(())
}
