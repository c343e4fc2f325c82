//! Runs 300 random simulations, and the seeds that once found a bug.

#![cfg(test)]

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
}

/// Four single-slot nodes, one study whose units take 6 s, and no faults.
fn fault_free(trials: u32, epochs: u32) -> Scenario {
    let mut scenario = Scenario::draw_without_programs(0);
    let machine = MachineSpec { slots: 1, slowness: 1.0, joins_at: 0 };
    scenario.machines = vec![machine; 4];
    (scenario.voters, scenario.replicas) = (3, 2);
    (scenario.faults, scenario.duplicates, scenario.losses) = (0, 0.0, 0.0);
    scenario.studies = vec![StudyPlan {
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

/// For seeds from before scenarios had programs. Those of `wallaby simulate` need [`run_seed`].
fn run_regression_seed(seed: u64) -> SimulationStats {
    run_scenario(seed, &Scenario::draw_without_programs(seed))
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
        // Two of the fourteen trials do it. Their first crashes count as accidents for each other.
        let most = crashes.max().unwrap_or_default();
        assert!((2 * 8..=2 * 20).contains(&most), "{most} crashes with {slots} slots");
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
fn a_pbt_successor_starts_from_the_retrained_state_of_a_donor_that_lost_two_checkpoints() {
    assert!(run_regression_seed(505_262).rollbacks > 0);
}

#[test]
fn a_pbt_successor_starts_from_the_retrained_state_of_a_donor_that_restarted_from_scratch() {
    assert!(run_regression_seed(507_070).rollbacks > 0);
}

#[test]
fn a_pbt_successor_starts_from_the_retrained_state_of_a_donor_that_was_rolled_back_four_times() {
    assert!(run_regression_seed(507_589).rollbacks > 0);
}

#[test]
fn a_study_cancelled_while_paused_leaves_no_checkpoint() {
    assert!(run_regression_seed(502_263).released > 0);
}

#[test]
fn a_study_cancelled_while_paused_leaves_no_checkpoint_under_a_new_leader() {
    assert!(run_regression_seed(508_073).released > 0);
}

#[test]
fn a_study_is_not_accepted_with_data_that_only_a_dismissed_node_has() {
    for seed in [204_935_231_851_585, 204_935_231_868_813] {
        assert!(run_regression_seed(seed).studies > 0);
    }
}

#[test]
fn a_draining_node_stays_while_it_may_have_the_last_copy_of_a_partition() {
    assert!(run_regression_seed(204_935_231_862_957).studies > 0);
}

#[test]
fn a_draining_node_stays_while_the_other_members_are_unreachable() {
    assert!(run_regression_seed(204_935_231_884_506).studies > 0);
}

#[test]
fn a_deposed_leader_may_release_a_checkpoint_that_its_trial_has_left_behind() {
    for seed in [50_985, 71_207, 73_997, 77_135, 83_455] {
        assert!(run_regression_seed(204_935_231_800_000 + seed).studies > 0);
    }
}

#[test]
fn a_delayed_release_may_remove_a_checkpoint_that_steering_has_since_made_the_best() {
    assert!(run_seed(25_357_727_720_132).released > 0);
}

#[test]
fn an_exclusion_may_make_a_checkpoint_the_best_that_was_evicted_after_a_full_disk() {
    assert!(run_seed(157_986_354_617_505).released > 0);
}

#[test]
fn a_trial_survives_four_crashes_that_another_study_causes_on_its_node() {
    assert!(run_seed(153_008_023_364_258).crashes >= 4);
}

#[test]
fn a_trial_survives_five_accidents_that_include_a_crash_of_all_nodes() {
    assert!(run_seed(68_164_074_907_006).elections >= 2);
}

#[test]
fn a_trial_survives_four_accidents_while_all_other_nodes_stay_up() {
    assert!(run_seed(1_264_651_944_607).faults >= 4);
}

#[test]
fn a_unit_that_starts_after_its_study_was_deleted_leaves_no_process() {
    assert!(run_seed(89_224_967_525_978).deleted > 0);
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

fn run_without_maintenance(seed: u64) -> SimulationStats {
    run_scenario(
        seed,
        &Scenario { maintenance: Maintenance::default(), ..Scenario::draw_without_auto(seed) },
    )
}

#[test]
fn a_hung_program_is_stopped_once_its_trial_has_ended_elsewhere() {
    assert!(run_without_maintenance(91_003_059).faults > 0);
}

#[test]
fn a_leader_without_a_quorum_removes_no_checkpoint_that_the_journal_still_needs() {
    assert!(run_without_maintenance(91_015_459).faults > 0);
}

#[test]
fn steered_studies_keep_their_best_checkpoint_and_may_give_up_on_broken_nodes() {
    for seed in [8_700_001_334, 8_700_001_484, 8_700_010_725, 8_700_012_589] {
        assert!(
            run_scenario(seed, &Scenario::draw_without_snapshots(seed)).faults > 0,
            "seed {seed}"
        );
    }
}

#[test]
fn a_study_that_changes_its_numerics_class_leaves_no_unneeded_checkpoint() {
    assert!(run_seed(82_207_578_285_832).released > 0);
}

#[test]
fn no_fault_corrupts_the_only_replica_of_a_partition_while_it_moves() {
    assert!(run_seed(160_946_117_108_500).moved > 0);
}
