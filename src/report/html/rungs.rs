//! The rungs of successive halving, and the trials that reached each.

use std::collections::BTreeMap;
use wallaby_core::ids::TrialId;
use wallaby_core::policy::{self, Halving};
use wallaby_core::spec::PolicyKind;
use wallaby_core::study::Study;

/// Maps each rung's epoch to the trials that reached it and are compared there. The final epoch is
/// the last rung. Empty if the policy does no halving.
pub(super) fn rungs(study: &Study) -> BTreeMap<u32, Vec<u32>> {
    let mut rungs: BTreeMap<u32, Vec<u32>> = BTreeMap::new();
    let policy = study.creation.spec.search.policy;
    let epochs = study.creation.spec.budget.epochs;
    let of_auto = policy::rungs_of(study);
    for trial in &study.trials {
        let Some(compared) = of_auto.clone().or_else(|| rungs_of(trial.id, policy, epochs)) else {
            break;
        };
        let reached = trial.last_epoch().0;
        for rung in compared.into_iter().chain([epochs]).take_while(|rung| *rung <= reached) {
            rungs.entry(rung).or_default().push(trial.id.0);
        }
    }
    rungs
}

/// A trial's rungs before its final epoch.
fn rungs_of(trial: TrialId, policy: PolicyKind, epochs: u32) -> Option<Vec<u32>> {
    let halving = halving(policy)?;
    let first = halving.cohort_of(trial).1.min_epochs;
    let next = |rung: &u32| rung.checked_mul(halving.eta());
    Some(std::iter::successors(Some(first), next).take_while(|rung| *rung < epochs).collect())
}

fn halving(policy: PolicyKind) -> Option<Halving> {
    match policy {
        PolicyKind::Asha { min_epochs, eta } => Some(Halving::of_cohorts(min_epochs, eta, 1)),
        policy => Halving::of(policy),
    }
}
