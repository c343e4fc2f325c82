//! Determinism: the final weights and the best trial equal those of a fault-free single-process
//! run.

use std::collections::BTreeSet;
use wallaby::wallaby_core::study::{Phase, Study};

pub(super) fn check(
    study: &Study,
    baseline: &Study,
    failing: &BTreeSet<u32>,
    violations: &mut Vec<String>,
) {
    if !matches!(study.phase, Phase::Ended(_)) {
        violations.push(format!("it has not ended: {:?}", study.phase));
    }
    for (actual, expected) in study.trials.iter().zip(&baseline.trials) {
        let id = expected.id;
        if failing.contains(&id.0) {
            continue;
        }
        if actual.config != expected.config {
            violations.push(format!("{id} has another configuration than undisturbed"));
        }
        if actual.last_state != expected.last_state {
            let actual = actual.last_state;
            let expected = expected.last_state;
            violations
                .push(format!("{id} ends with the weights {actual:?}, expected {expected:?}"));
        }
        if actual.results != expected.results {
            violations.push(format!("{id} has other metrics than undisturbed"));
        }
    }
    let best = baseline.best();
    let counts = best.is_none_or(|(trial, _)| !failing.contains(&trial.0));
    if counts && study.best() != best {
        violations.push(format!("the best is {:?}, expected {best:?}", study.best()));
    }
}
