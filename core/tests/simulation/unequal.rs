use super::*;
use wallaby_core::ids::Timestamp;
use wallaby_core::resources::Request;

/// Three nodes of two slots. A program has one partition, a hopping model three.
fn three_nodes(trials: u32, epochs: u32, is_program: bool) -> Scenario {
    let mut scenario = fault_free(trials, epochs);
    scenario.machines = vec![MachineSpec { slots: 2, slowness: 1.0, joins_at: 0 }; 3];
    let study = &mut scenario.studies[0];
    (study.partitions, study.at) = (if is_program { 1 } else { 3 }, 2_000);
    study.program = is_program.then_some(Request { milligpus: Some(0), ..Request::default() });
    scenario
}

fn without_the_last_node(scenario: &Scenario) -> Scenario {
    let mut scenario = scenario.clone();
    scenario.machines[2].slots = 0;
    scenario
}

#[test]
fn a_slow_node_costs_little_more_than_its_absence() {
    for (is_program, epochs) in [(true, 1), (true, 10), (false, 4)] {
        for slowness in [3.0, 20.0] {
            for seed in 0..5 {
                let mut scenario = three_nodes(24, epochs, is_program);
                let without = run_scenario(seed, &without_the_last_node(&scenario)).millis;
                scenario.machines[2].slowness = slowness;
                let ratio = run_scenario(seed, &scenario).millis as f64 / without as f64;
                assert!(ratio <= 1.15, "{ratio:.2}: {is_program} {epochs} {slowness} {seed}");
            }
        }
    }
}

#[test]
fn unequal_trials_on_equal_nodes_waste_little() {
    for is_program in [true, false] {
        let mut scenario = three_nodes(40, 3, is_program);
        scenario.studies[0].spread = 30;
        scenario.studies[0].unit_millis = 500;
        let outcome = run_scenario(1, &scenario);
        assert!(
            outcome.computed_millis as f64 <= 1.05 * outcome.useful_millis as f64,
            "{outcome:?}"
        );
    }
}

#[test]
fn a_node_that_stays_broken_fails_no_trial_and_costs_little() {
    let mut scenario = three_nodes(40, 3, true);
    let without = run_scenario(1, &without_the_last_node(&scenario));
    scenario.unequal.broken = Some((2, Timestamp(u64::MAX)));
    let outcome = run_scenario(1, &scenario);
    assert_eq!(outcome.commits, without.commits);
    assert!(outcome.millis as f64 <= 1.05 * without.millis as f64, "{outcome:?}\n{without:?}");
}

#[test]
fn a_repaired_node_is_used_again() {
    let mut scenario = three_nodes(120, 3, true);
    let healthy = run_scenario(1, &scenario).millis;
    scenario.unequal.broken = Some((2, Timestamp(20_000)));
    assert!(run_scenario(1, &scenario).millis as f64 <= 1.1 * healthy as f64);
}

#[test]
fn programs_and_mixed_studies_use_every_class_and_others_the_largest() {
    for (is_program, mixed, uses_all) in
        [(true, false, true), (false, true, true), (false, false, false)]
    {
        let mut scenario = three_nodes(24, 2, is_program);
        let expected = if uses_all { scenario.clone() } else { without_the_last_node(&scenario) };
        (scenario.unequal.other_class, scenario.unequal.mixed_numerics) = ([0].into(), mixed);
        let ratio =
            run_scenario(1, &scenario).millis as f64 / run_scenario(1, &expected).millis as f64;
        assert!((0.9..1.1).contains(&ratio), "{ratio:.2}: {is_program} {mixed}");
    }
}

#[test]
fn work_that_was_not_reassigned_survives_a_freeze() {
    for machine in 0..3 {
        let mut scenario = three_nodes(6, 1, true);
        scenario.studies[0].unit_millis = 60_000;
        scenario.unequal.freeze = Some((machine, Timestamp(20_000), 12_000));
        let outcome = run_scenario(1, &scenario);
        assert!(outcome.computed_millis <= outcome.useful_millis + 100, "{outcome:?}");
    }
}

#[test]
fn work_that_another_node_has_taken_over_is_cancelled_after_a_freeze() {
    let mut scenario = three_nodes(4, 1, true);
    scenario.studies[0].unit_millis = 600_000;
    scenario.unequal.freeze = Some((1, Timestamp(20_000), 12_000));
    let outcome = run_scenario(1, &scenario);
    let wasted = outcome.computed_millis - outcome.useful_millis;
    assert!((20_000..60_000).contains(&wasted), "{wasted}");
}
