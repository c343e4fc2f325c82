//! Runs 300 random simulations, and chosen scenarios.

#![cfg(test)]

mod regressions;
mod unequal;

use wallaby_core::simulation::*;

fn run_seed(seed: u64) -> SimulationStats {
    simulate(seed).unwrap_or_else(|failed| {
        panic!("{failed}; replay: wallaby simulate --seeds 1 --first-seed {seed}")
    })
}

#[test]
fn three_hundred_simulations_violate_no_invariant() {
    let outcomes: Vec<SimulationStats> = (0..300).map(run_seed).collect();
    let sum = |count: fn(&SimulationStats) -> u64| outcomes.iter().map(count).sum::<u64>();
    assert!(sum(|o| o.faults) > 2_000, "too few faults were injected");
    assert!(sum(|o| o.elections) > 200 && sum(|o| o.rollbacks) > 20);
    assert!(sum(|o| o.duplicates) > 1_000 && sum(|o| o.lost) > 1_000);
    assert!(sum(|o| o.moved) > 5_000 && sum(|o| o.released) > 5_000);
    assert!(sum(|o| o.deleted) > 10 && sum(|o| o.abandoned) > 10);
    assert!(sum(|o| o.vanished) > 50 && sum(|o| o.replaced) > 50);
    assert!(sum(|o| o.has_met(Situation::Cleaned).into()) > 20);
    assert!(sum(|o| o.has_met(Situation::Preempted).into()) > 0);
}

/// Four single-slot nodes, one study whose units take 6 s, and no faults.
fn fault_free(trials: u32, epochs: u32) -> Scenario {
    let mut scenario = Scenario::draw_without_programs(0);
    let machine = MachineSpec { slots: 1, slowness: 1.0, joins_at: 0 };
    scenario.machines = vec![machine; 4];
    (scenario.voters, scenario.replicas) = (3, 2);
    (scenario.faults, scenario.duplicates, scenario.losses) = (0, 0.0, 0.0);
    scenario.studies = vec![StudyPlan {
        parallel: None,
        promotion: None,
        shuffles: false,
        visits: false,
        preemptible: None,
        preempts_all: false,
        selects_zone: false,
        repeats: None,
        partitions_per_epoch: None,
        steerings: 0,
        snapshots: 0,
        trials,
        epochs,
        partitions: 6,
        order: wallaby_core::spec::PartitionOrder::Rotation,
        policy: wallaby_core::spec::PolicyKind::None,
        concurrency: None,
        panics: 0.0,
        hangs: 0.0,
        bad_trials: false,
        unit_millis: 6_000,
        spread: 1,
        kind: 0,
        priority: 10,
        at: 0,
        checkpoint_millis: 10,
        partition_millis: 100,
        program: None,
    }];
    scenario
}

fn run_scenario(seed: u64, scenario: &Scenario) -> SimulationStats {
    run(seed, scenario.clone(), None).unwrap_or_else(|failed| panic!("{failed}"))
}

const MINUTE: u64 = 60_000;

#[test]
fn twenty_minutes_of_kills_every_five_seconds_fail_no_trial() {
    // Nodes that restart at once, and downtimes in which three of four may be offline.
    for away_millis in [1_000, 15_000] {
        let kills = Kills { every_millis: 5_000, until_millis: 20 * MINUTE, away_millis };
        let scenario = Scenario { kills: Some(kills), ..fault_free(12, 6) };
        for seed in 0..10 {
            // The oracle requires every trial to complete with the checkpoint of a fault-free run.
            let outcome = run_scenario(seed, &scenario);
            assert!(outcome.faults > 150, "{outcome:?}");
            // Without faults it takes a little more than 12 minutes.
            assert!(outcome.millis < 30 * MINUTE, "seed {seed}: {outcome:?}");
        }
    }
}

#[test]
fn only_trials_that_crash_their_nodes_fail_and_after_few_crashes() {
    for slots in [1, 2, 4] {
        let mut scenario = fault_free(14, 2);
        scenario.studies[0].bad_trials = true;
        for machine in scenario.machines.iter_mut() {
            machine.slots = slots;
        }
        let crashes = (0..10).map(|seed| run_scenario(seed, &scenario).crashes);
        // Two of the fourteen trials do it. A crash of the leader may go unrecorded.
        let most = crashes.max().unwrap_or_default();
        assert!((2 * 16..=2 * 24).contains(&most), "{most} crashes with {slots} slots");
    }
}

#[test]
fn trial_that_crashes_its_nodes_is_identified_among_random_kills() {
    let kills = Kills { every_millis: 20_000, until_millis: 10 * MINUTE, away_millis: 5_000 };
    let mut scenario = Scenario { kills: Some(kills), ..fault_free(7, 3) };
    scenario.studies[0].bad_trials = true;
    for seed in 0..10 {
        assert!(run_scenario(seed, &scenario).crashes >= 4);
    }
}

#[test]
fn simulation_is_deterministic() {
    for seed in [1, 2, 3] {
        assert_eq!(simulate(seed), simulate(seed));
    }
}

#[test]
fn without_faults_programs_repeat_no_epoch_even_on_unequal_nodes_beside_another_study() {
    use wallaby_core::spec::PolicyKind::{self, Asha, Median};
    for policy in [
        PolicyKind::None,
        Asha { min_epochs: 1, eta: 2 },
        Median { grace_epochs: 1, min_trials: 2 },
    ] {
        let mut scenario = fault_free(4, 2);
        for machine in scenario.machines.iter_mut() {
            machine.slots = 3;
        }
        // Programs leave a node that is twice as slow, at the cost of a restart.
        scenario.machines[0].slowness = 1.5;
        let other = scenario.studies[0].clone();
        let program = Some(Default::default());
        scenario.studies.push(StudyPlan {
            trials: 24,
            epochs: 20,
            partitions: 1,
            spread: 3,
            kind: 1,
            policy,
            program,
            ..other
        });
        for seed in 0..5 {
            assert_eq!(run_scenario(seed, &scenario).repeated_epochs, 0, "{policy:?}, seed {seed}");
        }
    }
}
