//! Runs 300 random simulations, and the seeds that once found a bug.

#[path = "simulation_tests/unequal.rs"]
mod unequal;

use super::*;

fn history(seed: u64) -> Outcome {
    simulate(seed).unwrap_or_else(|failed| {
        panic!("{failed}; replay: wallaby simulate --seeds 1 --first-seed {seed}")
    })
}

#[test]
fn three_hundred_clusters_keep_every_promise() {
    let outcomes: Vec<Outcome> = (0..300).map(history).collect();
    let sum = |count: fn(&Outcome) -> u64| outcomes.iter().map(count).sum::<u64>();
    assert!(sum(|o| o.faults) > 2_000, "too few faults were injected");
    assert!(sum(|o| o.elections) > 200 && sum(|o| o.rollbacks) > 20);
    assert!(sum(|o| o.duplicates) > 1_000 && sum(|o| o.lost) > 1_000);
    assert!(sum(|o| o.moved) > 5_000 && sum(|o| o.released) > 5_000);
    assert!(sum(|o| o.deleted) > 10 && sum(|o| o.abandoned) > 10);
    assert!(sum(|o| o.vanished) > 50 && sum(|o| o.replaced) > 50);
}

/// Four single-slot nodes, one study whose units take 6 s, and no faults.
fn calm(trials: u32, epochs: u32) -> Scenario {
    let mut scenario = Scenario::draw_without_programs(0);
    let machine = MachineSpec { slots: 1, slowness: 1.0, joins_at: 0 };
    scenario.machines = vec![machine; 4];
    (scenario.voters, scenario.replicas) = (3, 2);
    (scenario.faults, scenario.duplicates, scenario.losses) = (0, 0.0, 0.0);
    scenario.studies = vec![StudyPlan {
        trials,
        epochs,
        partitions: 6,
        order: crate::spec::Order::Rotation,
        policy: crate::spec::PolicyKind::None,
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

fn history_of(seed: u64, scenario: &Scenario) -> Outcome {
    run(seed, scenario.clone(), None).unwrap_or_else(|failed| panic!("{failed}"))
}

fn named(seed: u64) -> Outcome {
    history_of(seed, &Scenario::draw_without_programs(seed))
}

const MINUTE: u64 = 60_000;

#[test]
fn twenty_minutes_of_kills_every_five_seconds_fail_no_trial_and_the_study_gets_on() {
    // Nodes that restart at once, and downtimes in which three of four may be offline.
    for away_millis in [1_000, 15_000] {
        let kills = Kills { every_millis: 5_000, until_millis: 20 * MINUTE, away_millis };
        let scenario = Scenario { kills: Some(kills), ..calm(12, 6) };
        for seed in 0..10 {
            // The oracle requires every trial to complete with the checkpoint of a fault-free run.
            let outcome = history_of(seed, &scenario);
            assert!(outcome.faults > 150, "{outcome:?}");
            // Without faults it takes a little more than 12 minutes.
            assert!(outcome.millis < 30 * MINUTE, "seed {seed}: {outcome:?}");
        }
    }
}

#[test]
fn trials_that_take_their_nodes_down_end_after_few_deaths_and_no_others_do() {
    for slots in [1, 2, 4] {
        let mut scenario = calm(14, 2);
        scenario.studies[0].bad_trials = true;
        for machine in scenario.machines.iter_mut() {
            machine.slots = slots;
        }
        let crashes = (0..10).map(|seed| history_of(seed, &scenario).crashes);
        // Two of the fourteen trials do it.
        let most = crashes.max().unwrap_or_default();
        assert!((4..=2 * 16).contains(&most), "{most} crashes with {slots} slots");
    }
}

#[test]
fn a_trial_that_takes_its_nodes_down_is_found_among_kills_too() {
    let kills = Kills { every_millis: 20_000, until_millis: 10 * MINUTE, away_millis: 5_000 };
    let mut scenario = Scenario { kills: Some(kills), ..calm(7, 3) };
    scenario.studies[0].bad_trials = true;
    for seed in 0..10 {
        assert!(history_of(seed, &scenario).crashes >= 4);
    }
}

#[test]
fn a_seed_gives_the_same_cluster_every_time() {
    for seed in [1, 2, 3] {
        assert_eq!(simulate(seed), simulate(seed));
    }
}

#[test]
fn a_cluster_is_founded_once_whatever_its_nodes_see() {
    let founded: Vec<u64> = (0..3_000)
        .map(|seed| {
            let mut trace = Trace::default();
            founding::found(seed, Some(&mut trace)).unwrap_or_else(|failed| {
                panic!("{}\n{failed}", trace.lines().collect::<Vec<_>>().join("\n"))
            })
        })
        .collect();
    assert!(founded.iter().all(|clusters| *clusters >= 1));
}

#[test]
fn a_pbt_successor_starts_from_the_retrained_state_of_a_donor_that_lost_two_checkpoints() {
    assert!(named(505_262).rollbacks > 0);
}

#[test]
fn a_pbt_successor_starts_from_the_retrained_state_of_a_donor_that_restarted_from_scratch() {
    assert!(named(507_070).rollbacks > 0);
}

#[test]
fn a_pbt_successor_starts_from_the_retrained_state_of_a_donor_that_was_rolled_back_four_times() {
    assert!(named(507_589).rollbacks > 0);
}

#[test]
fn a_study_cancelled_while_paused_leaves_no_checkpoint() {
    assert!(named(502_263).released > 0);
}

#[test]
fn a_study_cancelled_while_paused_leaves_no_checkpoint_under_a_new_leader() {
    assert!(named(508_073).released > 0);
}

#[test]
fn a_study_is_not_accepted_with_data_that_only_a_dismissed_node_has() {
    for seed in [204_935_231_851_585, 204_935_231_868_813] {
        assert!(named(seed).studies > 0);
    }
}

#[test]
fn a_draining_node_stays_while_it_may_have_the_last_copy_of_a_partition() {
    assert!(named(204_935_231_862_957).studies > 0);
}

#[test]
fn a_draining_node_stays_while_the_other_members_are_unreachable() {
    assert!(named(204_935_231_884_506).studies > 0);
}

#[test]
fn a_deposed_leader_may_release_a_checkpoint_that_its_trial_has_left_behind() {
    for seed in [50_985, 71_207, 73_997, 77_135, 83_455] {
        assert!(named(204_935_231_800_000 + seed).studies > 0);
    }
}

#[test]
fn wiped_voters_that_are_cut_off_can_found_a_second_cluster() {
    for seed in [204_935_231_862_130, 204_935_231_890_374] {
        assert_eq!(founding::found(seed, None), Ok(2));
    }
}

#[test]
fn without_faults_programs_repeat_no_epoch_even_on_unequal_nodes_beside_another_study() {
    use crate::spec::PolicyKind::{self, Asha, Median};
    for policy in [
        PolicyKind::None,
        Asha { min_epochs: 1, eta: 2 },
        Median { grace_epochs: 1, min_trials: 2 },
    ] {
        let mut scenario = calm(4, 2);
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
            assert_eq!(history_of(seed, &scenario).repeated_epochs, 0, "{policy:?}, seed {seed}");
        }
    }
}

#[test]
fn a_hung_program_is_stopped_once_its_trial_has_ended_elsewhere() {
    assert!(history_of(91_003_059, &Scenario::draw(91_003_059)).faults > 0);
}

#[test]
fn a_leader_without_a_quorum_removes_no_checkpoint_that_the_journal_still_needs() {
    assert!(history_of(91_015_459, &Scenario::draw(91_015_459)).faults > 0);
}
