//! The measurements in order, each on a fresh cluster.

use super::hops::Hops;
use super::local::Local;
use super::study::Made;
use super::{Row, faults, memory, saturation, slots};
use crate::cluster::block_on;
use crate::error::Error;
use crate::system::signals::Signals;
use wallaby_train::Registry;

/// A few short units, so that a killed node is always in the middle of one.
pub(super) const QUICK: Made =
    Made { name: "quick", rows: 120, features: 4, hidden: "[8]", trials: 3 };

/// Almost no computation, so that only the cluster's overhead is measured.
pub(super) const TINY: Made =
    Made { name: "tiny", rows: 60, features: 4, hidden: "[8]", trials: 6 };

/// Like [`TINY`], with 10,000 concurrent trials.
pub(super) const MANY: Made =
    Made { name: "many", rows: 60, features: 4, hidden: "[8]", trials: 10_000 };

/// 828,000 weights and their two Adam moments make a checkpoint of about 10 MB.
pub(super) const LARGE: Made =
    Made { name: "large", rows: 60, features: 16, hidden: "[900, 900]", trials: 6 };

/// Keeps every slot computing.
pub(super) const BUSY: Made =
    Made { name: "busy", rows: 6000, features: 32, hidden: "[128]", trials: 6 };

/// The results of the benchmark, possibly partial.
pub(crate) struct Measured {
    pub(crate) rows: Vec<Row>,
    /// The error that ended the benchmark early, if any.
    pub(crate) trouble: Option<Error>,
}

/// Runs all measurements; `full` adds the slow ones. Progress is reported through the callback.
/// Returns `None` if interrupted by a signal.
///
/// # Errors
/// The signal handlers cannot be installed.
pub(crate) fn measure(
    full: bool,
    registry: &Registry,
    tell: &dyn Fn(&str),
) -> Result<Option<Measured>, Error> {
    block_on(async {
        // Install the handlers before the first node starts, so that no node is orphaned.
        let mut signals =
            Signals::listen().map_err(|error| Error::Unexpected(error.to_string()))?;
        let mut rows = Vec::new();
        let run = async { run(full, registry, tell, &mut rows).await.err() };
        let ended = tokio::select! {
            trouble = run => Some(trouble),
            () = signals.next() => None,
        };
        Ok(ended.map(|trouble| Measured { rows, trouble }))
    })
}

/// Appends rows as they are measured, so that a later failure does not lose them.
async fn run(
    full: bool,
    registry: &Registry,
    tell: &dyn Fn(&str),
    rows: &mut Vec<Row>,
) -> Result<(), Error> {
    {
        tell("three nodes, units of 200 ms: kills and freezes");
        let mut local = Local::start("delay:200").await?;
        local.submit(&QUICK, registry).await?;
        rows.extend(faults::measure(&mut local, QUICK.name, tell).await?);
    }
    {
        tell("three new nodes: blobs, units per second");
        let local = Local::start("").await?;
        let mut hops = Hops::new(&local)?;
        rows.extend(hops.measure(&local, full, "", tell).await?);
        local.submit(&TINY, registry).await?;
        rows.push(slots::rate(&local, TINY.name, "units committed").await?);
        local.cancel(TINY.name).await?;
        tell("blobs while all slots compute");
        local.submit(&BUSY, registry).await?;
        slots::under_way(&local, BUSY.name, 3).await?;
        rows.extend(hops.measure(&local, full, " while training", tell).await?);
        local.cancel(BUSY.name).await?;
        rows.extend(memory::measure(&local).await?);
    }
    {
        tell("three new nodes, 10,000 trials running");
        let local = Local::start("").await?;
        local.submit(&MANY, registry).await?;
        rows.push(slots::rate(&local, MANY.name, "units committed, 10,000 trials").await?);
        rows.push(memory::of_leader(&local, "memory, leader of 10,000 trials").await?);
    }
    {
        tell("three new nodes, units of 1 s, checkpoints of 10 MB");
        let local = Local::start("delay:1000").await?;
        local.submit(&LARGE, registry).await?;
        rows.extend(slots::shares(&local, LARGE.name).await?);
    }
    if full {
        tell("three new nodes, all cores saturated for five minutes");
        let local = Local::start("delay:200").await?;
        local.submit(&QUICK, registry).await?;
        rows.push(saturation::measure(&local, QUICK.name).await?);
    }
    Ok(())
}
