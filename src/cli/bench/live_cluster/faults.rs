//! Measures how soon crashed or frozen nodes are detected, and their units run elsewhere.

use super::local::{LocalCluster, leader};
use super::row::{Row, median_and_max};
use super::watch::{Tail, millis_since};
use super::{POLL_INTERVAL, WAIT_TIMEOUT};
use crate::cluster::Client;
use crate::error::Error;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState, RunningInfo};
use wallaby_core::ids::{NodeId, Timestamp};
use wallaby_core::record::{JournalEntry, Record};
use wallaby_core::unit::{Failure, Unit};

/// How many times each fault is injected.
const REPETITIONS: usize = 5;

/// How long to wait for the cluster to recover from a fault.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

/// The fault injected into a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    Kill,
    Freeze,
}

/// Latencies in milliseconds; `None` if the event did not happen before the timeout.
#[derive(Debug, Default)]
struct RecoveryTimes {
    /// From the fault to the record that the unit was lost.
    loss_recorded: Option<f64>,
    /// From the fault until another node stops reporting the victim as alive.
    not_alive: Option<f64>,
    /// From that record to the start of the successful attempt.
    rerun: Option<f64>,
    /// Whether the unit's trial was first rolled back to an older checkpoint.
    rolled_back: bool,
}

impl RecoveryTimes {
    fn summary(&self) -> String {
        let time = |millis: Option<f64>| {
            millis.map_or_else(|| "-".to_owned(), |millis| format!("{millis:.0} ms"))
        };
        let back = if self.rolled_back { ", after its trial was rolled back" } else { "" };
        let recorded = time(self.loss_recorded);
        let not_alive = time(self.not_alive);
        let again = time(self.rerun);
        format!("  loss recorded {recorded}, not alive {not_alive}, runs again {again}{back}")
    }
}

/// Kills trainers, then leaders, then freezes trainers.
///
/// # Errors
/// The cluster does not recover, or the study makes no progress.
pub(super) async fn measure(
    local: &mut LocalCluster,
    study: &str,
    log: &dyn Fn(&str),
) -> Result<Vec<Row>, Error> {
    let mut rows = Vec::new();
    let killed = repeat_trainer_fault(local, study, Fault::Kill, log).await?;
    let mut elections = Vec::new();
    for repetition in 1..=REPETITIONS {
        log(&format!("kill -9 of the leader, {repetition} of {REPETITIONS}"));
        elections.extend(kill_leader(local, study).await?);
    }
    // Freeze last: a frozen node's clock falls behind, and that node may later become leader.
    let frozen = repeat_trainer_fault(local, study, Fault::Freeze, log).await?;
    for (name, times, goal) in [("kill -9", &killed, 1500.0), ("SIGSTOP", &frozen, 2000.0)] {
        let recorded = collect_latencies(times, |times| times.loss_recorded);
        let not_alive = collect_latencies(times, |times| times.not_alive);
        rows.extend(median_and_max(
            &format!("{name}, loss recorded"),
            &recorded,
            REPETITIONS,
            goal,
        ));
        rows.extend(median_and_max(&format!("{name}, not alive"), &not_alive, REPETITIONS, goal));
    }
    for (name, times) in [("kill -9", &killed), ("SIGSTOP", &frozen)] {
        let again = collect_latencies(times, |times| times.rerun);
        rows.extend(median_and_max(
            &format!("{name}, lost unit runs again"),
            &again,
            REPETITIONS,
            1000.0,
        ));
    }
    rows.extend(median_and_max("new leader", &elections, REPETITIONS, 2000.0));
    Ok(rows)
}

fn collect_latencies(
    times: &[RecoveryTimes],
    select: impl Fn(&RecoveryTimes) -> Option<f64>,
) -> Vec<f64> {
    times.iter().filter_map(select).collect()
}

async fn repeat_trainer_fault(
    local: &mut LocalCluster,
    study: &str,
    fault: Fault,
    log: &dyn Fn(&str),
) -> Result<Vec<RecoveryTimes>, Error> {
    let name = match fault {
        Fault::Kill => "kill -9",
        Fault::Freeze => "SIGSTOP",
    };
    let mut times = Vec::new();
    for repetition in 1..=REPETITIONS {
        log(&format!("{name} of a trainer, {repetition} of {REPETITIONS}"));
        let measured = inject_trainer_fault(local, study, fault).await?;
        log(&measured.summary());
        times.push(measured);
    }
    Ok(times)
}

/// Injects `fault` into a non-leader in the middle of a unit, and times the leader's reaction.
async fn inject_trainer_fault(
    local: &mut LocalCluster,
    study: &str,
    fault: Fault,
) -> Result<RecoveryTimes, Error> {
    let nodes = local.wait_until_ready().await?;
    let leader = leader(&nodes)?;
    let victim = wait_for_unit_start(local, study, |id| id != leader.id).await?;
    let mut tail = Tail::from_now(local, &leader.api, study).await?;
    let started = Instant::now();
    match fault {
        Fault::Kill => local.kill(&victim.node)?,
        Fault::Freeze => local.freeze(&victim.node)?,
    }
    let observer = local.client_for(&leader.api)?;
    let times = observe_recovery(&observer, &mut tail, &victim, started).await;
    match fault {
        Fault::Kill => local.restart(&victim.node).await?,
        Fault::Freeze => local.thaw(&victim.node).await?,
    }
    Ok(times)
}

/// Polls until the victim is reported as down and its unit has run again, or until the timeout.
async fn observe_recovery(
    observer: &Client,
    tail: &mut Tail,
    victim: &RunningInfo,
    started: Instant,
) -> RecoveryTimes {
    let mut times = RecoveryTimes::default();
    let mut loss = LostUnitTracker::new(victim.slot.node);
    let complete = |times: &RecoveryTimes| times.not_alive.is_some() && times.rerun.is_some();
    while !complete(&times) && started.elapsed() < RECOVERY_TIMEOUT {
        if times.not_alive.is_none() {
            let nodes = observer.nodes().await;
            if nodes.is_ok_and(|nodes| !is_alive(&nodes, &victim.node)) {
                times.not_alive = Some(millis_since(started));
            }
        }
        for entry in tail.poll().await.unwrap_or_default() {
            loss.apply(&entry);
        }
        if loss.unit.is_some() && times.loss_recorded.is_none() {
            times.loss_recorded = Some(millis_since(started));
        }
        (times.rerun, times.rolled_back) = (loss.rerun_millis, loss.rolled_back);
        sleep(POLL_INTERVAL).await;
    }
    times
}

fn is_alive(nodes: &[NodeInfo], name: &str) -> bool {
    nodes.iter().any(|node| node.name == name && node.state == NodeState::Alive)
}

/// Tracks a unit that was lost with its node through the journal records. Does no I/O.
#[derive(Debug)]
struct LostUnitTracker {
    node: NodeId,
    unit: Option<(Unit, Timestamp)>,
    rerun_millis: Option<f64>,
    rolled_back: bool,
}

impl LostUnitTracker {
    fn new(node: NodeId) -> Self {
        Self { node, unit: None, rerun_millis: None, rolled_back: false }
    }

    fn apply(&mut self, entry: &JournalEntry) {
        match (&entry.record, self.unit) {
            (Record::UnitFailed { unit, slot, failure: Failure::TrainerLost, .. }, None)
                if slot.node == self.node =>
            {
                self.unit = Some((*unit, entry.at));
            }
            (Record::UnitCommitted(commit), Some((unit, lost)))
                if commit.unit == unit && self.rerun_millis.is_none() =>
            {
                self.rerun_millis = Some(commit.started.millis_since(lost) as f64);
            }
            (Record::TrialRolledBack { trial, .. }, Some((unit, _)))
                if *trial == unit.trial && self.rerun_millis.is_none() =>
            {
                self.rolled_back = true;
            }
            _ => {}
        }
    }
}

/// Waits for a unit to start on a node whose id satisfies `accepts_node`.
async fn wait_for_unit_start(
    local: &LocalCluster,
    study: &str,
    accepts_node: impl Fn(u64) -> bool,
) -> Result<RunningInfo, Error> {
    let started = Instant::now();
    let mut before: Option<Vec<RunningInfo>> = None;
    while started.elapsed() < WAIT_TIMEOUT {
        let Ok(running) = local.client().running(study).await else {
            sleep(POLL_INTERVAL).await;
            continue;
        };
        let is_new = |unit: &&RunningInfo| {
            let before = before.as_ref();
            accepts_node(unit.slot.node.0) && before.is_some_and(|before| !before.contains(unit))
        };
        if let Some(unit) = running.iter().find(is_new) {
            return Ok(unit.clone());
        }
        before = Some(running);
        sleep(POLL_INTERVAL).await;
    }
    Err(Error::TimedOut(format!("no unit of {study} began within {} s", WAIT_TIMEOUT.as_secs())))
}

/// Kills the leader. Returns the milliseconds until another node serves a record of the next term.
async fn kill_leader(local: &mut LocalCluster, study: &str) -> Result<Option<f64>, Error> {
    let nodes = local.wait_until_ready().await?;
    let victim = leader(&nodes)?.name.clone();
    wait_for_unit_start(local, study, |_| true).await?;
    let survivor = nodes.iter().find(|node| node.name != victim);
    let survivor = survivor.ok_or_else(|| Error::Unexpected("a cluster of one".to_owned()))?;
    let mut tail = Tail::from_now(local, &survivor.api, study).await?;
    let started = Instant::now();
    local.kill(&victim)?;
    let mut elected = None;
    while elected.is_none() && started.elapsed() < RECOVERY_TIMEOUT {
        let entries = tail.poll().await.unwrap_or_default();
        if entries.iter().any(|entry| matches!(entry.record, Record::TermBegan { .. })) {
            elected = Some(millis_since(started));
        } else {
            sleep(POLL_INTERVAL).await;
        }
    }
    local.restart(&victim).await?;
    Ok(elected)
}

#[cfg(test)]
mod tests {
    use super::*;
    use wallaby_core::ids::{Digest, Epoch, Fence, PartitionId, SlotId, Term, TrialId};
    use wallaby_core::record::Commit;
    use wallaby_core::unit::{UnitOutput, UnitStep};

    #[test]
    fn tracker_follows_the_victims_unit_to_its_successful_attempt() {
        let unit = |trial| Unit {
            trial: TrialId(trial),
            epoch: Epoch(1),
            step: UnitStep::Train(PartitionId(0)),
        };
        let slot = |node| SlotId { node: NodeId(node), index: 0 };
        let fence = |attempt| Fence { term: Term(1), attempt };
        let lost = |trial, node, at| JournalEntry {
            at: Timestamp(at),
            record: Record::UnitFailed {
                annotations: None,
                others: Default::default(),
                unit: unit(trial),
                fence: fence(1),
                slot: slot(node),
                failure: Failure::TrainerLost,
            },
        };
        let done = |trial, started| {
            let output = UnitOutput {
                state: Digest([0; 32]),
                bytes: 1,
                metrics: [].into(),
                millis: 10,
                program: None,
            };
            let unit = unit(trial);
            let fence = fence(2);
            let slot = slot(1);
            let commit =
                Commit { unit, fence, slot, started: Timestamp(started), output, numerics: None };
            JournalEntry { at: Timestamp(started + 10), record: Record::UnitCommitted(commit) }
        };
        let mut loss = LostUnitTracker::new(NodeId(2));
        for entry in [lost(0, 3, 90), lost(1, 2, 100), done(0, 120), done(1, 140), done(1, 190)] {
            loss.apply(&entry);
        }
        assert_eq!(loss.unit, Some((unit(1), Timestamp(100))));
        assert_eq!((loss.rerun_millis, loss.rolled_back), (Some(40.0), false));
    }
}
