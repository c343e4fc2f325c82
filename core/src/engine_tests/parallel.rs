//! The search rules for many slots, with results in any order and with changes of leader.

use super::same_trials::{FRAGILE_SEED, PARTITIONS, assert_deterministic, run, search_study};
use super::*;
use crate::spec::{Budget, Inputs, PolicyKind, SamplerKind};

const AUTO: PolicyKind = PolicyKind::Auto { min_epochs: 1, cohort: 16 };

fn fragile(trials: u32, sampler: SamplerKind, policy: PolicyKind) -> Creation {
    let mut creation = search_study(trials, 9, sampler, policy);
    creation.spec.seed = FRAGILE_SEED;
    creation
}

#[test]
fn auto_stays_deterministic() {
    let trials = assert_deterministic(fragile(70, SamplerKind::Tpe, AUTO));
    assert!(trials.iter().filter(|it| it.2 == Some(TrialEnd::Stopped)).count() > 35);
}

#[test]
fn auto_in_arrival_order_ends_replays_and_can_be_extended() {
    for (slots, wall_clock_seconds) in [(1, None), (4, Some(1 << 30)), (64, Some(1 << 30))] {
        let mut creation = fragile(40, SamplerKind::Tpe, AUTO);
        creation.spec.search.inputs = Inputs::Arrived;
        creation.spec.budget.wall_clock_seconds = wall_clock_seconds;
        let budget = Budget { trials: Some(50), epochs: 14, ..creation.spec.budget };
        let (mut leader, attempts) = Leader::with_nodes(creation, [offer(slots, 0..PARTITIONS)]);
        run(&mut leader, attempts, slots, 1);
        let attempts = leader.settle(Event::BudgetRequested(budget));
        run(&mut leader, attempts, slots, 2);
        let study = leader.engine.study();
        assert_eq!((study.trials.len(), study.best().unwrap().1.epoch.0), (50, 14));
    }
}
