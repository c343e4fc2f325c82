//! An error may be the fault of a GPU, such as one that another user has filled. So it is confirmed
//! on another, and [`Health`] judges a machine's GPUs as it does a cluster's nodes.

use crate::Hosting;
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};
use wallaby_core::ids::{Epoch, NodeId, PartitionId, TrialId};
use wallaby_core::study::Health;
use wallaby_core::unit::{Failure, Unit, UnitStep};

/// This long after its last error, a quarantined GPU is tried again.
const QUARANTINE: Duration = Duration::from_secs(60);

/// What follows from a unit's outcome.
#[derive(Debug, PartialEq)]
pub(crate) enum Verdict {
    /// The unit runs again, on other GPUs.
    Confirm,
    /// The outcome stands, with these warnings.
    Final(Vec<String>),
}

/// What one study has seen of the GPUs, by their position.
#[derive(Debug, Default)]
pub(crate) struct GpuHealth {
    health: Health,
    last_errors: BTreeMap<usize, Instant>,
    /// The start of the last process that has succeeded. An older one may have its memory already.
    last_successes: BTreeMap<usize, Instant>,
    /// Those of each trial's running unit, and when its process got them.
    used: BTreeMap<u32, (Vec<usize>, Instant)>,
    /// Those on which a trial's current unit has failed, and when it first did.
    failed: BTreeMap<u32, (BTreeSet<usize>, Instant)>,
    named: BTreeSet<NodeId>,
}

fn id(gpu: &usize) -> NodeId {
    NodeId(*gpu as u64)
}

impl GpuHealth {
    pub(crate) fn note_use(&mut self, trial: u32, gpus: &[usize], since: Instant) {
        self.used.insert(trial, (gpus.to_vec(), since));
    }

    /// The GPUs that a trial must not get. None, if more than `spare` would be.
    pub(crate) fn avoided(&self, trial: u32, spare: usize) -> BTreeSet<usize> {
        let recent = self.last_errors.iter().filter(|(_, at)| at.elapsed() < QUARANTINE);
        let quarantined = recent.map(|it| it.0).filter(|gpu| self.health.is_quarantined(id(gpu)));
        let quarantined: BTreeSet<usize> = quarantined.copied().collect();
        let failed = self.failed.get(&trial).map(|it| it.0.clone()).unwrap_or_default();
        let choices = [&quarantined | &failed, quarantined];
        choices.into_iter().find(|it| it.len() <= spare).unwrap_or_default()
    }

    /// `names` are those of all GPUs.
    pub(crate) fn judge(
        &mut self,
        hosting: &Hosting,
        failure: Option<&Failure>,
        names: &[String],
    ) -> Verdict {
        let trial = hosting.trial;
        let (gpus, leased) = self.used.remove(&trial).unwrap_or((Vec::new(), Instant::now()));
        let step = UnitStep::Train(PartitionId(0));
        let unit = Unit { trial: TrialId(trial), epoch: Epoch(hosting.epoch), step };
        match failure {
            Some(Failure::Stopped) => return Verdict::Final(Vec::new()),
            _ if gpus.is_empty() => {}
            None => {
                for gpu in &gpus {
                    self.health.succeeded(id(gpu), unit, true);
                    self.last_successes.insert(*gpu, leased);
                }
            }
            Some(
                failure @ (Failure::Refused(_) | Failure::SaveDiscarded(..) | Failure::Program(_)),
            ) => {
                let needs_witness = self.note_error(unit, &gpus, failure, names.len());
                // The leader repeats a killed unit itself, and counts the attempts.
                if matches!(failure, Failure::Program(_)) {
                    return Verdict::Final(Vec::new());
                }
                if needs_witness {
                    return Verdict::Confirm;
                }
                self.health.trial_ended(unit.trial);
            }
            Some(_) => {}
        }
        self.failed.remove(&trial);
        let quarantined = self.health.quarantined();
        let new = quarantined.filter(|(gpu, _)| failure.is_none() && self.named.insert(*gpu));
        let warn = |(gpu, error): (NodeId, &str)| {
            let (gpu, host) = (&names[gpu.0 as usize], rustix::system::uname());
            let host = host.nodename().to_string_lossy();
            format!(
                "GPU {gpu} of {host} fails where another succeeds, so it is left out, and tried again every \
                 minute: {error}"
            )
        };
        Verdict::Final(new.map(warn).collect())
    }

    /// Returns whether other GPUs should confirm it.
    fn note_error(&mut self, unit: Unit, gpus: &[usize], failure: &Failure, all: usize) -> bool {
        let has_erred_last = |gpu: &usize| self.last_errors.get(gpu) > self.last_successes.get(gpu);
        let doubted: Vec<usize> = gpus.iter().copied().filter(has_erred_last).collect();
        for gpu in gpus {
            self.health.failed(id(gpu), unit, failure);
            self.last_errors.insert(*gpu, Instant::now());
        }
        let entry = self.failed.entry(unit.trial.0).or_insert((BTreeSet::new(), Instant::now()));
        let before = entry.0.len();
        entry.0.extend(gpus);
        let (failed, since) = entry.clone();
        // Another job may fill several GPUs at once, so only a success since the first error counts.
        let is_witness = |gpu| {
            self.last_successes.get(gpu).is_some_and(|at| *at > since) && !doubted.contains(gpu)
        };
        let is_confirmed = before > 0
            && (gpus.iter().all(is_witness)
                || self.health.fails_everywhere((0..all).map(|gpu| id(&gpu)), unit));
        let has_others = self.avoided(unit.trial.0, all - gpus.len()).is_superset(&failed);
        failed.len() > before && has_others && !is_confirmed
    }
}
