//! The policies against tables worked out by hand.

use super::*;
use crate::constraint::Constraint;
use crate::record::{Record, TrialEnd};
use crate::spec::{Direction, Inputs, PolicyKind};
use crate::testing::{creation, ended, epoch_of, proposed, rolled_back, study};
use crate::unit::Failure;

const ASHA: PolicyKind = PolicyKind::Asha { min_epochs: 1, eta: 2 };
const MEDIAN: PolicyKind = PolicyKind::Median { grace_epochs: 1, min_trials: 1 };

/// A study of trials of one partition with these objectives, epoch by epoch.
fn table(direction: Direction, trials: &[&[f64]]) -> Study {
    let mut creation = creation(99, 99, 1);
    creation.spec.objective.direction = direction;
    let mut records: Vec<Record> = (0..trials.len() as u32).map(proposed).collect();
    for (trial, objectives) in (0..).zip(trials) {
        for (epoch, objective) in (1..).zip(*objectives) {
            records.extend(epoch_of(trial, epoch, 1, *objective));
        }
    }
    study(creation, records)
}

/// This policy's decision for a trial, based on the results that have arrived.
fn decide(kind: PolicyKind, study: &Study, trial: u32, epoch: u32) -> Decision {
    let mut search = study.creation.spec.search.clone();
    (search.policy, search.inputs) = (kind, Inputs::Arrived);
    let trial = TrialId(trial);
    let epoch = Epoch(epoch);
    let trials = study.trials.len() as u32;
    let decision = policy(&search).decide(&Boundary { study, trial, epoch, trials });
    decision.expect("what has arrived is enough")
}

/// The decision for the table's last trial after its last epoch.
fn verdict(kind: PolicyKind, direction: Direction, trials: &[&[f64]]) -> Decision {
    let study = table(direction, trials);
    let trial = study.trials.last().expect("a table has a trial");
    decide(kind, &study, trial.id.0, trial.results.len() as u32)
}

/// The decisions for trials that finish their first epoch one after another.
fn verdicts(kind: PolicyKind, direction: Direction, objectives: &[f64]) -> String {
    let rows: Vec<[f64; 1]> = objectives.iter().map(|objective| [*objective]).collect();
    let rows: Vec<&[f64]> = rows.iter().map(<[f64; 1]>::as_slice).collect();
    let upto = (1..=rows.len()).map(|len| verdict(kind, direction, &rows[..len]));
    upto.map(|decision| if decision == Decision::Continue { '+' } else { '-' }).collect()
}

#[test]
fn without_a_policy_every_trial_continues() {
    let worst = [0.1, 0.2, 0.9, 5.0, 9.0];
    assert_eq!(verdicts(PolicyKind::None, Direction::Minimize, &worst), "+++++");
}

#[test]
fn every_policy_continues_the_first_trial() {
    for kind in [PolicyKind::None, ASHA, MEDIAN] {
        for direction in [Direction::Minimize, Direction::Maximize] {
            assert_eq!(verdict(kind, direction, &[&[1e9]]), Decision::Continue, "{kind:?}");
            assert_eq!(verdict(kind, direction, &[&[-1e9]]), Decision::Continue, "{kind:?}");
        }
    }
}

#[test]
fn asha_promotes_the_better_half() {
    // n = 1: 1 place; 2: 1; 3: 1; 4: 2; 5: 2; 6: 3.
    let values = [0.5, 0.6, 0.4, 0.45, 0.44, 0.46];
    assert_eq!(verdicts(ASHA, Direction::Minimize, &values), "+-+++-");
    let mirrored = values.map(|value| -value);
    assert_eq!(verdicts(ASHA, Direction::Maximize, &mirrored), "+-+++-");
    assert_eq!(verdicts(ASHA, Direction::Maximize, &values), "++---+");
}

#[test]
fn an_infeasible_result_ranks_last() {
    let mut creation = creation(99, 99, 1);
    creation.spec.limits = vec![Constraint::parse("loss >= 0.3").unwrap()];
    let mut records: Vec<Record> = (0..2).map(proposed).collect();
    for (trial, loss) in [(0, 0.5), (1, 0.1)] {
        records.extend(epoch_of(trial, 1, 1, loss));
    }
    let study = study(creation, records);
    assert_eq!(decide(ASHA, &study, 1, 1), Decision::Stop);
    assert_eq!(study.best().unwrap().0, TrialId(0));
}

#[test]
fn asha_with_a_larger_eta_is_stricter() {
    let thirds = PolicyKind::Asha { min_epochs: 1, eta: 3 };
    // One place until six have come, then two.
    let values = [0.5, 0.4, 0.6, 0.45, 0.41, 0.405];
    assert_eq!(verdicts(thirds, Direction::Minimize, &values), "++---+");
}

#[test]
fn asha_lets_ties_share_a_rank() {
    assert_eq!(verdicts(ASHA, Direction::Minimize, &[0.5, 0.5, 0.5]), "+++");
    assert_eq!(verdicts(ASHA, Direction::Minimize, &[0.4, 0.5, 0.5]), "+--");
}

#[test]
fn asha_compares_only_at_its_rungs() {
    let kind = PolicyKind::Asha { min_epochs: 2, eta: 3 };
    let good = [0.1; 20];
    let stops = |epochs: usize| {
        let bad = vec![0.9; epochs];
        verdict(kind, Direction::Minimize, &[&good, &bad]) == Decision::Stop
    };
    let rungs: Vec<usize> = (1..=20).filter(|epoch| stops(*epoch)).collect();
    assert_eq!(rungs, [2, 6, 18]);
}

#[test]
fn asha_compares_with_the_rung_and_not_with_later_epochs() {
    let late_bloomer: &[f64] = &[0.9, 0.1];
    let verdict = verdict(ASHA, Direction::Minimize, &[late_bloomer, &[0.5]]);
    assert_eq!(verdict, Decision::Continue);
}

#[test]
fn a_trial_that_never_reached_a_rung_does_not_count_there() {
    // Second rung, at epoch 2: trial 1 stopped or failed before it, so that 2 have reached it.
    let rows: [&[f64]; 3] = [&[0.5, 0.5], &[0.1], &[0.4, 0.6]];
    assert_eq!(verdict(ASHA, Direction::Minimize, &rows), Decision::Stop);
    let rows: [&[f64]; 3] = [&[0.5, 0.5], &[0.1], &[0.4, 0.4]];
    assert_eq!(verdict(ASHA, Direction::Minimize, &rows), Decision::Continue);
}

#[test]
fn a_trial_that_failed_counts_at_the_rungs_it_reached_and_at_no_other() {
    let mut study = table(Direction::Minimize, &[&[0.1], &[0.5, 0.5]]);
    let failed = ended(0, TrialEnd::Failed(Failure::Diverged("loss is NaN".to_owned())));
    let at = crate::ids::Timestamp(9);
    study.apply(&crate::record::JournalEntry { at, record: failed }).unwrap();
    let decide = |epoch| decide(ASHA, &study, 1, epoch);
    assert_eq!((decide(1), decide(2)), (Decision::Stop, Decision::Continue));
}

#[test]
fn a_rolled_back_result_no_longer_counts() {
    for kind in [ASHA, MEDIAN] {
        let mut study = table(Direction::Minimize, &[&[0.1], &[0.5]]);
        let decide = |study: &Study| decide(kind, study, 1, 1);
        let before = decide(&study);
        let at = crate::ids::Timestamp(9);
        study.apply(&crate::record::JournalEntry { at, record: rolled_back(0, 1, 0) }).unwrap();
        assert_eq!((before, decide(&study)), (Decision::Stop, Decision::Continue), "{kind:?}");
    }
}

#[test]
fn the_median_rule_prunes_trials_worse_than_the_median() {
    // Medians of the others: none, 0.5, 0.55, 0.55, 0.525.
    let values = [0.5, 0.6, 0.55, 0.4, 0.5];
    assert_eq!(verdicts(MEDIAN, Direction::Minimize, &values), "+-+++");
    let mirrored = values.map(|value| -value);
    assert_eq!(verdicts(MEDIAN, Direction::Maximize, &mirrored), "+-+++");
    assert_eq!(verdicts(MEDIAN, Direction::Maximize, &values), "+++--");
}

#[test]
fn the_median_rule_compares_running_means() {
    // Means after two epochs: 0.5 of the other; 0.45 and 0.55 of a trial that ends alike.
    let other: &[f64] = &[0.6, 0.4];
    let minimize = Direction::Minimize;
    assert_eq!(verdict(MEDIAN, minimize, &[other, &[0.3, 0.6]]), Decision::Continue);
    assert_eq!(verdict(MEDIAN, minimize, &[other, &[0.5, 0.6]]), Decision::Stop);
}

#[test]
fn the_median_rule_waits_for_its_epochs_and_for_enough_others() {
    let kind = PolicyKind::Median { grace_epochs: 2, min_trials: 2 };
    let good: &[f64] = &[0.1, 0.1, 0.1];
    let bad: &[f64] = &[0.9, 0.9];
    let minimize = Direction::Minimize;
    assert_eq!(verdict(kind, minimize, &[good, good, &bad[..1]]), Decision::Continue, "grace");
    assert_eq!(verdict(kind, minimize, &[good, bad]), Decision::Continue, "too few");
    let short = &good[..1];
    assert_eq!(verdict(kind, minimize, &[good, short, bad]), Decision::Continue, "too few here");
    assert_eq!(verdict(kind, minimize, &[good, good, bad]), Decision::Stop);
}

#[test]
fn the_median_of_an_even_count_is_the_midpoint() {
    let rows = |own: f64| [[0.2], [0.4], [own]];
    for (own, expected) in
        [(0.29, Decision::Continue), (0.3, Decision::Continue), (0.31, Decision::Stop)]
    {
        let rows = rows(own);
        let rows: Vec<&[f64]> = rows.iter().map(<[f64; 1]>::as_slice).collect();
        assert_eq!(verdict(MEDIAN, Direction::Minimize, &rows), expected, "{own}");
    }
}

/// The verdicts on a cohort whose trials have these `loss` and `size` after one epoch.
fn verdicts_by_front(kind: PolicyKind, results: &[[f64; 2]]) -> String {
    let mut creation = creation(99, 99, 1);
    let size = crate::spec::Objective { metric: "size".to_owned(), direction: Direction::Minimize };
    creation.spec.others = vec![size];
    let mut records: Vec<Record> = (0..results.len() as u32).map(proposed).collect();
    for (trial, [loss, size]) in (0..).zip(results) {
        for mut record in epoch_of(trial, 1, 1, *loss) {
            if let Record::UnitCommitted(commit) = &mut record {
                commit.output.metrics.insert("size".to_owned(), *size);
            }
            records.push(record);
        }
    }
    let study = study(creation, records);
    let continues = |trial| decide(kind, &study, trial, 1) == Decision::Continue;
    (0..results.len() as u32).map(|trial| if continues(trial) { '+' } else { '-' }).collect()
}

#[test]
fn pareto_pruning_keeps_the_front() {
    // The front is 0, 3 and 5; the last has the worst loss of all.
    let results = [[1.0, 8.0], [2.0, 9.0], [3.0, 9.5], [4.0, 4.0], [5.0, 5.0], [9.0, 1.0]];
    for kind in [ASHA, MEDIAN, PolicyKind::Halving { min_epochs: 1, eta: 2, cohort: 6 }] {
        assert_eq!(verdicts_by_front(kind, &results), "+--+-+", "{kind:?}");
    }
}

#[test]
fn halving_keeps_the_extremes_of_a_large_front_and_the_median_rule_keeps_all() {
    let results = [[2.0, 3.0], [1.0, 4.0], [4.0, 1.0], [3.0, 2.0]];
    let halving = PolicyKind::Halving { min_epochs: 1, eta: 2, cohort: 4 };
    assert_eq!(verdicts_by_front(halving, &results), "-++-");
    assert_eq!(verdicts_by_front(MEDIAN, &results), "++++");
}
