//! What a trial that runs its own pruner learns of the others, as under `optimize(cluster=…)` of
//! `wallaby.optuna`. It is not recorded: only the trial's decision is.

use crate::program::{Peer, Peers};
use crate::record::TrialEnd;
use crate::study::Study;
use crate::trial::Trial;

/// The attribute with which a trial asks for its peers, and which they get to see.
const PRUNER_STATE: &str = "wallaby:pruner";

/// The metric that says how far a report is.
const STEP: &str = "step";

/// Bounds the message; the newest trials count.
const PEERS_MAX: usize = 5000;

/// The other trials at the step of this one's last report.
pub(super) fn peers_of(study: &Study, trial: &Trial) -> Option<Peers> {
    trial.attributes.get(PRUNER_STATE)?;
    let step = *trial.results.last()?.metrics.get(STEP)?;
    let objective = &study.creation.spec.objective.metric;
    let peer = |other: &Trial| {
        let mut reports = other.results.iter().filter_map(|result| {
            Some((*result.metrics.get(STEP)?, *result.metrics.get(objective)?))
        });
        let last = reports.next_back();
        // Most trials report at the same steps.
        let aligned = other.results.get(trial.results.len() - 1).map(|result| &result.metrics);
        let aligned = aligned.filter(|metrics| metrics.get(STEP) == Some(&step));
        let at_step = aligned
            .and_then(|metrics| Some((step, *metrics.get(objective)?)))
            .or_else(|| reports.find(|report| report.0 == step));
        Peer {
            trial: other.id.0,
            is_completed: other.end == Some(TrialEnd::Completed),
            reports: at_step.into_iter().chain(last).collect(),
            state: other.attributes.get(PRUNER_STATE).cloned(),
        }
    };
    let others = study.trials.iter().rev().filter(|other| other.id != trial.id);
    Some(Peers { step, trials: others.take(PEERS_MAX).map(peer).collect() })
}
