//! A paused trial continues in its process, or starts over.

use super::processes::{Processes, program_study};
use super::*;
use crate::engine::check_decisions;
use crate::ids::Epoch;
use crate::spec::PolicyKind;
use proptest::prelude::*;

const EPOCHS: u32 = 8;
const TRIALS: u32 = 12;
const AUTO: PolicyKind = PolicyKind::Auto { min_epochs: 1, cohort: 16 };

fn pausing_policies() -> impl Strategy<Value = PolicyKind> {
    prop::sample::select(vec![
        PolicyKind::Halving { min_epochs: 1, eta: 2, cohort: 6 },
        PolicyKind::hyperband(1, 2, EPOCHS, TRIALS),
        AUTO,
    ])
}

fn ends(run: &Processes) -> Vec<(Epoch, Option<TrialEnd>)> {
    run.study().trials.iter().map(|it| (it.last_epoch(), it.end.clone())).collect()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn each_trial_has_one_process_and_none_is_left(
        policy in pausing_policies(), slots in 1..5_u32, seed: u64,
    ) {
        let mut run = Processes::new(program_study(TRIALS, EPOCHS, policy), slots, false, seed);
        run.run();
        prop_assert_eq!(&run.study().phase, &Phase::Ended(Conclusion::TrialsSpent));
        prop_assert_eq!((run.starts.len(), run.repeated_epochs), (TRIALS as usize, 0));
        prop_assert!(run.alive.is_empty() && run.suspended.is_empty());
    }

    #[test]
    fn a_trial_whose_process_was_ended_starts_over(
        policy in pausing_policies(), slots in 1..3_u32, seed: u64,
    ) {
        let mut run = Processes::new(program_study(TRIALS, EPOCHS, policy), slots, false, seed);
        run.can_suspend = false;
        run.run();
        let study = run.study();
        prop_assert_eq!(&study.phase, &Phase::Ended(Conclusion::TrialsSpent));
        // No process has continued another's training.
        prop_assert!(run.repeated_epochs == 0 && study.repeated_epochs > 0);
        prop_assert!(study.warnings.contains_key("no memory"));
        prop_assert_eq!(study.trial(study.best().unwrap().0).unwrap().results.len(), EPOCHS as usize);
        prop_assert!(policy != AUTO || study.epochs_trained() * 10 <= u64::from(TRIALS * EPOCHS) * 11);
        check_decisions(&run.leader.journal).unwrap();
    }

    #[test]
    fn neither_the_slots_nor_a_crash_change_a_decision(
        slots in 1..5_u32, steps in 0..80_usize, seed: u64,
    ) {
        let study = || program_study(TRIALS, EPOCHS, AUTO);
        let mut plain = Processes::new(study(), 1, false, 0);
        plain.run();
        let mut run = Processes::new(study(), slots, false, seed);
        for _ in 0..steps {
            run.step();
        }
        run.restart();
        run.run();
        prop_assert_eq!(ends(&run), ends(&plain));
    }
}

#[test]
fn a_small_budget_allows_for_trials_that_start_over() {
    for trials in 5..=9 {
        let mut study = program_study(trials, EPOCHS, AUTO);
        study.spec.search.inputs = crate::spec::Inputs::Named { lag: 8 };
        let mut run = Processes::new(study, 2, false, 0);
        run.can_suspend = false;
        run.run();
        let trained = run.study().epochs_trained();
        assert!(
            trained * 10 <= u64::from(trials * EPOCHS) * 11,
            "{trials} trials: {trained} epochs"
        );
    }
}

#[test]
fn where_trials_start_over_a_good_one_passes_a_rung_in_its_process() {
    let mut study = program_study(60, EPOCHS, AUTO);
    study.spec.search.inputs = crate::spec::Inputs::Named { lag: 2 };
    let mut run = Processes::new(study, 2, false, 0);
    run.can_suspend = false;
    run.run();
    let study = run.study();
    let mut outcomes = std::collections::BTreeSet::new();
    for trial in &study.trials {
        let legs = study.legs.of(trial.id).unwrap();
        let Some((rung, most)) = legs.legs.last().unwrap().gate else { continue };
        let is_good = study.cost_at(trial, rung) <= most;
        assert_eq!(trial.last_epoch().0 > rung, is_good);
        assert!(!legs.restarts.contains_key(&rung));
        outcomes.insert(is_good);
    }
    assert_eq!(outcomes.len(), 2);
    check_decisions(&run.leader.journal).unwrap();
}

/// A study on one slot, with the last unit and the checkpoint of its first suspended trial.
fn with_suspended_trial() -> (Processes, UnitAttempt, Digest) {
    let mut run = Processes::new(program_study(TRIALS, EPOCHS, AUTO), 1, false, 0);
    while run.suspended.is_empty() {
        run.step();
    }
    let mut records = run.leader.journal.iter().rev();
    let last = records.find_map(|entry| match &entry.record {
        Record::UnitCommitted(it) => Some((
            UnitAttempt { slot: it.slot, unit: it.unit, fence: it.fence, input: None },
            it.output.state,
        )),
        _ => None,
    });
    let (last, state) = last.unwrap();
    (run, last, state)
}

#[test]
fn a_new_leader_continues_a_trial_on_its_node_and_ends_a_process_that_is_outdated() {
    let (run, last, state) = with_suspended_trial();
    let mut leader = run.leader.successor().0;
    leader.send(joined(1, 1, offer(1, [0])));
    let outdated = leader.send(Event::ProcessSuspended(last, Digest::of(b"another")));
    assert!(outdated.contains(&Command::EndSuspended(last)));
    assert!(
        !leader.send(Event::ProcessSuspended(last, state)).contains(&Command::EndSuspended(last))
    );
    assert_eq!(leader.engine.home_of(last.unit.trial), Some(last.slot));
    assert!(leader.send(Event::CancelRequested).contains(&Command::EndSuspended(last)));
}

#[test]
fn a_pause_or_a_drain_ends_the_suspended_processes() {
    for event in [Event::PauseRequested, Event::NodeDraining(NodeId(1))] {
        let (mut run, ..) = with_suspended_trial();
        run.send(event);
        run.run();
        assert!(run.suspended.is_empty());
    }
}

#[test]
fn steps_of_an_earlier_release_are_not_judged_by_the_rules_of_today() {
    let mut run = Processes::new(program_study(TRIALS, EPOCHS, AUTO), 1, false, 0);
    run.run();
    let mut journal = run.leader.journal.clone();
    for entry in &mut journal {
        if let Record::EpochDecided { leg: Some(leg), .. } = &mut entry.record {
            leg.epochs += 1;
        }
    }
    assert!(check_decisions(&journal).is_err());
    for entry in &mut journal {
        if let Record::TermBegan { rules, .. } = &mut entry.record {
            *rules = None;
        }
    }
    check_decisions(&journal).unwrap();
}
