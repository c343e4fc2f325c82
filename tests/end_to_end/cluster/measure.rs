//! Failure detection and recovery times, printed with `--nocapture`.

#![allow(clippy::print_stdout, reason = "prints its measurements")]

use super::api::Api;
use super::harness::Cluster;
use super::waiting::{DEADLINE, ensure, poll_until};
use std::time::{Duration, Instant};
use wallaby::wallaby_core::record::Record;
use wallaby_actors::cluster::api_types::{NodeState, RunningInfo, UnitInfo};

pub(crate) fn print_duration(what: &str, took: Duration) {
    println!("MEASURED {what}: {} ms", took.as_millis());
}

pub(crate) fn print_size(what: &str, bytes: u64) {
    println!("MEASURED {what}: {} KiB", bytes >> 10);
}

pub(crate) fn print_ratio(what: &str, ratio: f64) {
    println!("MEASURED {what}: {ratio:.2}");
}

/// Waits until `observer` suspects a node or sees it as gone.
#[track_caller]
pub(crate) fn await_detection(cluster: &Cluster, observer: &str, name: &str, since: Instant) {
    cluster.await_state(observer, name, &[NodeState::Suspected, NodeState::Left]);
    print_duration("a node is known to be gone", since.elapsed());
}

/// Waits until more than `before` units are committed. To prove progress after a fault, callers add
/// the number of units that may have been in flight.
#[track_caller]
pub(crate) fn await_progress(cluster: &Cluster, study: &str, before: u64, since: Instant) {
    cluster.await_units(study, before + 1);
    print_duration("units are committed again", since.elapsed());
}

/// Waits until a lost unit is running on another node, or has been committed by one.
#[track_caller]
pub(crate) fn await_rerun(cluster: &Cluster, study: &str, lost: &RunningInfo, since: Instant) {
    let elsewhere = |record: &Record| match record {
        Record::UnitCommitted(commit) => {
            UnitInfo::from(commit.unit) == lost.unit && commit.slot.node != lost.slot.node
        }
        _ => false,
    };
    poll_until("the lost unit runs elsewhere", DEADLINE, || {
        let running = cluster.running(study)?;
        let runs = running.iter().any(|r| r.unit == lost.unit && r.node != lost.node);
        let entries = cluster.query(|api: &Api, node| api.records(node, study))?;
        let done = entries.iter().any(|entry| elsewhere(&entry.record));
        ensure(runs || done, || format!("{lost:?} was lost, these run: {running:?}"))
    });
    print_duration("the lost unit runs again", since.elapsed());
}
