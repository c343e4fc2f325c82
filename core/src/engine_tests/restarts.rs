//! An interruption repeats only what was running, under every policy.

use super::processes::{Processes, program_study};
use super::*;
use crate::spec::{Explore, PolicyKind};
use proptest::prelude::*;

const EPOCHS: u32 = 4;

/// Runs a study that is interrupted after `steps` units. Returns it with the trials that had a
/// process then, and the epochs that those had recorded.
fn interrupted(
    mut run: Processes,
    steps: usize,
    is_killed: bool,
) -> (Processes, Vec<TrialId>, u32) {
    for _ in 0..steps {
        run.step();
    }
    let starts_before = run.starts.len();
    let mut live: Vec<TrialId> = run.alive.values().chain(&run.suspended).copied().collect();
    if !is_killed {
        run.send(Event::PauseRequested);
        run.run();
        live.extend(&run.starts[starts_before..]);
    }
    let recorded = live.iter().map(|id| run.study().trial(*id).unwrap().epoch.0).sum();
    run.restart();
    run.run();
    assert_eq!(run.study().phase, Phase::Ended(Conclusion::TrialsSpent));
    (run, live, recorded)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn only_the_live_processes_start_again(
        policy in prop::sample::select(vec![
            PolicyKind::None,
            PolicyKind::Median { grace_epochs: 1, min_trials: 1 },
            PolicyKind::Median { grace_epochs: 2, min_trials: 3 },
            PolicyKind::Asha { min_epochs: 1, eta: 2 },
        ]),
        slots in 1..5_u32, steps in 0..40_usize, is_killed: bool, seed: u64,
    ) {
        let run = Processes::new(program_study(8, EPOCHS, policy), slots, false, seed);
        let (run, live, recorded) = interrupted(run, steps, is_killed);
        for trial in &run.study().trials {
            let starts = run.starts.iter().filter(|id| **id == trial.id).count();
            prop_assert!(starts <= 1 + usize::from(live.contains(&trial.id)), "{:?}", run.starts);
        }
        prop_assert!(run.repeated_epochs <= recorded);
    }

    /// These policies suspend a trial at a rung.
    #[test]
    fn a_pausing_policy_restarts_a_trial_only_if_it_was_live(
        policy in prop::sample::select(vec![
            PolicyKind::Halving { min_epochs: 1, eta: 2, cohort: 4 },
            PolicyKind::Hyperband { min_epochs: 1, eta: 2, epochs: EPOCHS, trials: None },
            PolicyKind::hyperband(1, 2, EPOCHS, 8),
            PolicyKind::Auto { min_epochs: 1, cohort: 4 },
        ]),
        slots in 1..5_u32, steps in 0..40_usize, is_killed: bool, seed: u64,
    ) {
        let run = Processes::new(program_study(8, EPOCHS, policy), slots, false, seed);
        let (run, live, _) = interrupted(run, steps, is_killed);
        for trial in &run.study().trials {
            let starts = run.starts.iter().filter(|id| **id == trial.id).count();
            prop_assert!(starts <= 1 + usize::from(live.contains(&trial.id)));
        }
    }

    #[test]
    fn a_population_restarts_only_its_live_members(
        explore in prop::sample::select(vec![Explore::Perturb, Explore::Bandit]),
        slots in 1..5_u32, steps in 0..30_usize, is_killed: bool, seed: u64,
    ) {
        let policy = PolicyKind::Population { size: 4, interval: 2, explore };
        let run = Processes::new(program_study(4, EPOCHS, policy), slots, true, seed);
        let (run, live, _) = interrupted(run, steps, is_killed);
        for trial in &run.study().trials {
            let starts = run.starts.iter().filter(|id| **id == trial.id).count();
            prop_assert!(starts <= 1 + usize::from(live.contains(&trial.id)));
        }
        prop_assert_eq!(run.study().repeated_epochs, 0);
    }
}
