//! The valid targets of a rollback, and that resuming from each leads to the same trial.

use super::*;
use crate::testing::rolled_back;

const PARTITIONS: u32 = 3;

/// Records of an epoch: a visit of each partition, the validation, the decision.
const EPOCH_LEN: usize = PARTITIONS as usize + 2;

/// A study of one trial after the first `records` records of an undisturbed run.
fn after(records: usize) -> Study {
    let path = epochs(0, 3, PARTITIONS, 0.5).into_iter().take(records);
    study(creation(1, 9, PARTITIONS), std::iter::once(proposed(0)).chain(path).collect())
}

/// The (epoch, visited) targets to which the study accepts a rollback.
fn rollback_targets(study: &Study) -> Vec<(u32, u32)> {
    let all = (0..6).flat_map(|epoch| (0..=PARTITIONS + 1).map(move |visited| (epoch, visited)));
    let accepts =
        |place: &(u32, u32)| study.clone().apply(&at(99, rolled_back(0, place.0, place.1))).is_ok();
    all.filter(accepts).collect()
}

#[test]
fn an_untrained_trial_can_only_roll_back_to_its_start() {
    assert_eq!(rollback_targets(&after(0)), [(1, 0)]);
}

#[test]
fn mid_epoch_targets_are_in_this_epoch_and_the_previous_one() {
    assert_eq!(rollback_targets(&after(2)), [(1, 0), (1, 1), (1, 2)]);
    let middle_of_second = EPOCH_LEN + 2;
    let boundary = [(1, 3), (2, 0)];
    assert_eq!(
        rollback_targets(&after(middle_of_second)),
        [&[(1, 0), (1, 1), (1, 2)], &boundary[..], &[(2, 1), (2, 2)]].concat()
    );
}

#[test]
fn at_the_boundary_the_epoch_can_be_validated_again() {
    let visited = EPOCH_LEN - 2;
    for records in [visited, visited + 1] {
        assert_eq!(
            rollback_targets(&after(records)),
            [(1, 0), (1, 1), (1, 2), (1, 3)],
            "{records}"
        );
    }
    let decided = [(1, 0), (1, 1), (1, 2), (1, 3), (2, 0)];
    assert_eq!(rollback_targets(&after(EPOCH_LEN)), decided);
}

#[test]
fn beyond_the_previous_epoch_only_the_start_is_a_target() {
    let third = 2 * EPOCH_LEN;
    let before = [(1, 0), (2, 0), (2, 1), (2, 2), (2, 3), (3, 0)];
    assert_eq!(rollback_targets(&after(third)), before);
    assert_eq!(rollback_targets(&after(third + 1)), [&before[..], &[(3, 1)]].concat());
}

#[test]
fn a_rejected_rollback_says_what_is_missing() {
    let mut study = after(2 * EPOCH_LEN + 1);
    let rejected = study.apply(&at(99, rolled_back(0, 1, 1))).unwrap_err();
    assert_eq!(
        rejected.to_string(),
        "roll-back of trial 0 to epoch 1 after 1 partitions is invalid: no checkpoint is kept \
         for that point"
    );
}

#[test]
fn a_rollback_discards_later_progress() {
    let mut study = after(EPOCH_LEN + 2);
    study.apply(&at(99, rolled_back(0, 1, 3))).unwrap();
    let trial = &study.trials[0];
    assert_eq!((trial.epoch, trial.visited.len(), trial.undecided), (Epoch(1), 3, false));
    assert_eq!(trial.results, []);
    assert_eq!(trial.last_state, Some(state(0, 1, 3)));
    assert_eq!(trial.decided, Epoch(1), "what the policy has said stays said");
    assert_eq!(trial.training_loss(), Some(0.5));
}

#[test]
fn the_best_epoch_survives_a_roll_back_to_the_beginning() {
    let mut study = after(2 * EPOCH_LEN);
    let best = study.best();
    assert!(best.is_some());
    study.apply(&at(99, rolled_back(0, 1, 0))).unwrap();
    assert_eq!(study.best(), best);
    assert_eq!((study.trials[0].newest(), study.trials[0].last_state), (None, None));
}

#[test]
fn replaying_from_any_rollback_target_gives_the_same_trial() {
    let path = epochs(0, 3, PARTITIONS, 0.5);
    let mut tried = 0;
    for progress in 0..=path.len() {
        let undisturbed = after(progress);
        for (epoch, visited) in rollback_targets(&undisturbed) {
            let mut study = undisturbed.clone();
            study.apply(&at(99, rolled_back(0, epoch, visited))).unwrap();
            let done = (epoch as usize - 1) * EPOCH_LEN + visited as usize;
            for record in &path[done..progress.max(done)] {
                study.apply(&at(99, record.clone())).unwrap();
            }
            // The checkpoints before the target are forgotten.
            let known = &study.trials[0].checkpoints;
            assert!(known.iter().all(|c| undisturbed.trials[0].checkpoints.contains(c)));
            assert_eq!(known.last(), undisturbed.trials[0].checkpoints.last());
            study.trials[0].checkpoints = undisturbed.trials[0].checkpoints.clone();
            study.trials[0].earlier_epochs = undisturbed.trials[0].earlier_epochs.clone();
            study.trials[0].earlier_units = undisturbed.trials[0].earlier_units.clone();
            // Repeated work still counts towards the timeout.
            study.trials[0].compute_millis = undisturbed.trials[0].compute_millis;
            assert_eq!(study.trials, undisturbed.trials, "{progress} to {epoch}, {visited}");
            assert_eq!(study.standings, undisturbed.standings, "{progress} to {epoch}, {visited}");
            tried += 1;
        }
    }
    assert!(tried > 60, "only {tried} roll-backs were tried");
}

#[test]
fn a_trial_can_roll_back_twice_in_a_row() {
    let mut study = after(2 * EPOCH_LEN);
    study.apply(&at(98, rolled_back(0, 2, 2))).unwrap();
    assert_eq!(rollback_targets(&study), [(1, 0), (2, 0), (2, 1), (2, 2)]);
    study.apply(&at(99, rolled_back(0, 1, 0))).unwrap();
    let trial = &study.trials[0];
    assert_eq!((trial.epoch, trial.visited.len()), (Epoch(1), 0));
    assert_eq!(trial.last_state, None);
}

#[test]
fn a_pbt_donor_that_retrains_an_epoch_donates_only_the_new_state() {
    use crate::spec::{Explore, PolicyKind};
    let mut creation = creation(2, 3, 1);
    creation.spec.search.policy =
        PolicyKind::Population { size: 2, interval: 1, explore: Explore::Perturb };
    let epoch =
        |state| [committed(train(0, 1, 0), state, 1.0), committed(validation(0, 1), state, 1.0)];
    let discarded = Digest::of(b"discarded");
    let retrained = Digest::of(b"retrained");
    let mut records = vec![proposed(0), proposed(1)];
    records.extend(epoch(discarded));
    records.push(rolled_back(0, 1, 0));
    assert!(!study(creation.clone(), records.clone()).trials[0].can_donate(Epoch(1)));
    records.extend(epoch(retrained));
    let trial = TrialId(2);
    let from = Some((TrialId(0), Epoch(1)));
    records.push(Record::TrialProposed {
        trial,
        config: Config::new(),
        from,
        origin: None,
        leg: None,
    });
    assert_eq!(study(creation, records).trials[2].last_state, Some(retrained));
}

#[test]
fn the_best_checkpoint_keeps_its_own_metrics_when_its_epoch_is_retrained() {
    for (retrained, best) in [(0.9, 0.5), (0.1, 0.1)] {
        let mut records = vec![proposed(0)];
        records.extend(epoch_of(0, 1, 1, 0.5));
        records.push(rolled_back(0, 1, 0));
        records.extend(epoch_of(0, 1, 1, retrained));
        let study = study(creation(1, 3, 1), records);
        assert_eq!(study.trials[0].best_result().unwrap().metrics["loss"], best);
    }
}
