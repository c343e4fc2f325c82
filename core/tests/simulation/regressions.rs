//! The scenarios that once found a bug. A change of the product changes their histories, so each is
//! run with further seeds until its situation has occurred. The simulation checks the outcome.

use super::run_scenario;
use wallaby_core::simulation::Situation::*;
use wallaby_core::simulation::{Maintenance, Scenario, Situation};

const ROUNDS_MAX: u64 = 300;

fn reach(situation: Situation, draw: fn(u64) -> Scenario, seeds: &[u64]) {
    let is_met = |round: &u64| {
        let met = seeds
            .iter()
            .filter(|seed| run_scenario(*seed + round, &draw(**seed)).has_met(situation));
        met.count() > 0
    };
    let round = (0..ROUNDS_MAX).find(is_met);
    assert!(round.is_some(), "{situation:?} no longer occurs: make the scenario reach it");
}

const BUILT_IN: fn(u64) -> Scenario = Scenario::draw_without_programs;
const FORMAT_6: fn(u64) -> Scenario = Scenario::draw_without_snapshots;

fn without_maintenance(seed: u64) -> Scenario {
    Scenario { maintenance: Maintenance::default(), ..Scenario::draw_without_auto(seed) }
}

#[test]
fn a_pbt_successor_starts_from_the_retrained_state_of_its_donor() {
    reach(DonorRolledBack, BUILT_IN, &[505_262, 507_070, 507_589]);
}

#[test]
fn a_study_cancelled_while_paused_leaves_no_checkpoint() {
    reach(CancelledWhilePaused, BUILT_IN, &[502_263, 508_073]);
}

#[test]
fn a_study_is_not_accepted_with_data_that_only_a_dismissed_node_has() {
    reach(DismissedDuringSubmission, BUILT_IN, &[204_935_231_851_585, 204_935_231_868_813]);
}

#[test]
fn a_draining_node_stays_while_it_may_have_the_last_copy_of_a_partition() {
    reach(DrainingWithLastCopy, BUILT_IN, &[204_935_231_862_957]);
}

#[test]
fn the_best_checkpoint_survives_a_drain_and_the_loss_of_its_other_holder() {
    reach(DrainingWithReplicaOfBest, Scenario::draw, &[37_779_668_280_696]);
}

#[test]
fn a_draining_node_stays_while_the_other_members_are_unreachable() {
    reach(
        DrainingAlone,
        |seed| Scenario { kills_at_drains: true, ..BUILT_IN(seed) },
        &[204_935_231_884_506],
    );
}

#[test]
fn a_deposed_leader_may_release_a_checkpoint_that_its_trial_has_left_behind() {
    reach(
        DeposedLeaderReleased,
        BUILT_IN,
        &[50_985, 71_207, 73_997, 77_135, 83_455].map(|it| it + 204_935_231_800_000),
    );
}

#[test]
fn steering_may_make_a_released_checkpoint_the_best() {
    reach(
        SteeredToReleasedBest,
        FORMAT_6,
        &[
            1_359,
            1_925,
            25_357_727_720_132,
            8_700_001_334,
            8_700_001_484,
            8_700_010_725,
            8_700_012_589,
        ],
    );
}

#[test]
fn a_study_may_be_steered_after_a_full_disk_has_evicted_checkpoints() {
    reach(SteeredAfterEviction, FORMAT_6, &[157_986_354_617_505]);
}

#[test]
fn a_trial_survives_four_losses_that_are_not_its_fault() {
    reach(
        SurvivedFourLosses,
        FORMAT_6,
        &[153_008_023_364_258, 68_164_074_907_006, 1_264_651_944_607],
    );
}

#[test]
fn a_trial_may_diverge_on_the_only_holder_of_its_data_while_that_node_is_quarantined() {
    reach(FailedOnQuarantinedNode, Scenario::draw, &[1_755_704_100_955]);
}

#[test]
fn a_deleted_study_leaves_no_process() {
    reach(
        DeletedWithProcess,
        |seed| Scenario { deletes_at_isolation: true, ..FORMAT_6(seed) },
        &[1_358],
    );
}

#[test]
fn a_program_is_stopped_once_its_trial_has_ended_elsewhere() {
    reach(EndedWithTwoProcesses, without_maintenance, &[91_003_059]);
}

#[test]
fn a_leader_without_a_quorum_removes_no_checkpoint_that_the_journal_still_needs() {
    reach(LeaderWithoutQuorum, without_maintenance, &[91_015_459]);
}

#[test]
fn a_study_that_changes_its_numerics_class_leaves_no_unneeded_checkpoint() {
    reach(ClassChanged, FORMAT_6, &[82_207_578_285_832]);
}

#[test]
fn a_move_survives_the_corruption_of_its_only_new_copy() {
    reach(
        MovedCopyCorrupted,
        |seed| Scenario { corrupts_moves: true, ..FORMAT_6(seed) },
        &[160_946_117_108_500],
    );
}

#[test]
fn a_study_outlives_all_its_machines() {
    reach(
        AllMachinesReplaced,
        |_| Scenario { turnover_millis: Some(30_000), faults: 1, ..super::fault_free(12, 6) },
        &[0, 1_000, 2_000],
    );
}

#[test]
fn a_study_that_ends_early_has_the_same_progress_once_it_is_unloaded() {
    run_scenario(8_012_106, &Scenario::draw(8_012_106));
}
