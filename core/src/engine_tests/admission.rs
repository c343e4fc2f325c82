//! Start-up, proposals, and the ways in which a study ends.

use super::*;
use crate::models::Models;
use crate::space::{Domain, Scale, Space};
use crate::spec::SamplerKind;
use crate::value::Value;

/// A grid of `points` points.
fn grid(points: i64, trials: Option<u32>) -> Creation {
    let mut creation = creation(1, 1, 1);
    let domain = Domain::Choice((0..points).map(Into::into).collect());
    creation.spec.search.space = Space::from([("width", domain)]);
    creation.spec.search.sampler = SamplerKind::Grid;
    creation.spec.budget.trials = trials;
    creation
}

/// Runs a study to its end. Returns the number of trials and the final phase.
fn run_to_end(creation: Creation, slots: u32) -> (usize, Phase) {
    let (mut leader, mut attempts) = Leader::with_nodes(creation, [offer(slots, [0])]);
    while let Some(attempt) = attempts.pop() {
        attempts.extend(leader.complete(attempt, 0.5));
    }
    (leader.engine.study().trials.len(), leader.engine.study().phase.clone())
}

fn spent() -> Phase {
    Phase::Ended(Conclusion::TrialsSpent)
}

#[test]
fn a_leader_first_records_its_term() {
    let (mut leader, commands) = Leader::start(creation(2, 1, 1));
    assert_eq!(commands, [append(1, 0, [term_began(1)])]);
    assert_eq!(leader.persist(), [], "there is no node to propose trials for");
    assert_eq!(leader.send(Event::Ticked), []);
}

#[test]
fn a_whole_study_of_one_trial_one_partition_and_one_epoch() {
    let (mut leader, _) = Leader::start(creation(1, 1, 1));
    let commands = leader.wait(10).send(joined(1, 1, offer(1, [0])));
    assert_eq!(commands, [append(2, 10, [proposed(0)])]);
    let commands = leader.wait(10).persist();
    assert_eq!(commands, [closing(start_fresh(slot(1, 0), train(0, 1, 0), fence(1, 1)))]);

    let training = only(&commands);
    let commands = leader.wait(100).finish(training, 0.75);
    let trained = commit(training, 20, output(state(0, 1, 1), 0.75));
    assert_eq!(commands, [append(3, 120, [trained])]);
    let commands = leader.wait(10).persist();
    let validate = start_from(slot(1, 0), validation(0, 1), fence(1, 2), state(0, 1, 1), 1);
    assert_eq!(commands, [validate]);

    let measuring = only(&commands);
    let commands = leader.wait(50).finish(measuring, 0.5);
    let measured = commit(measuring, 130, output(state(0, 1, 1), 0.5));
    let over = Record::StudyEnded { cause: Conclusion::TrialsSpent };
    assert_eq!(commands, [append(4, 180, [measured, ended(0, TrialEnd::Completed), over])]);
    assert_eq!(leader.persist(), [Command::Rest]);
    assert_eq!(leader.send(Event::Ticked), [], "there is only one rest");
}

#[test]
fn many_trials_are_proposed_in_batches() {
    let mut creation = creation(600, 1, 1);
    creation.spec.search.concurrency = Some(600);
    let (mut leader, _) = Leader::start(creation);
    leader.persist();
    let first = appended(&leader.send(joined(1, 1, offer(1, [0])))).len();
    let others = [(); 3].map(|()| appended(&leader.persist()).len());
    assert_eq!((first, others), (256, [256, 88, 0]));
}

#[test]
fn nothing_starts_before_its_proposal_is_durable() {
    let (mut leader, _) = Leader::start(creation(2, 1, 2));
    leader.send(joined(1, 1, offer(2, [0, 1])));
    assert_eq!(leader.send(Event::Ticked), []);
    assert_eq!(leader.send(Event::Appended(Seq(1))), [], "only the term is durable");
    let first = start_fresh(slot(1, 0), train(0, 1, 0), fence(1, 1));
    assert_eq!(leader.send(Event::Appended(Seq(2))), [first]);
    let second = start_fresh(slot(1, 1), train(1, 1, 1), fence(1, 2));
    assert_eq!(leader.send(Event::Appended(Seq(3))), [second]);
}

#[test]
fn an_older_or_a_repeated_append_changes_nothing() {
    let (mut leader, attempts) = Leader::with_nodes(creation(1, 1, 1), [offer(1, [0])]);
    leader.finish(attempts[0], 0.5);
    assert_eq!(leader.send(Event::Appended(Seq(1))), []);
    assert_eq!(leader.send(Event::Appended(Seq(2))), []);
    assert_eq!(started(&leader.persist()).len(), 1);
    assert_eq!(leader.persist(), []);
}

#[test]
fn twice_as_many_trials_as_slots_are_active() {
    let (mut leader, _) = Leader::start(creation(50, 1, 1));
    let commands = leader.send(joined(1, 1, offer(3, [0])));
    assert_eq!(appended(&commands), (0..6).map(proposed).collect::<Vec<_>>());
    let commands = leader.send(joined(2, 1, offer(1, [])));
    assert_eq!(appended(&commands), [proposed(6), proposed(7)]);
    assert_eq!(appended(&leader.send(Event::Ticked)), []);
}

#[test]
fn the_last_trials_all_start() {
    let (mut leader, _) = Leader::start(creation(4, 1, 1));
    let commands = leader.send(joined(1, 1, offer(1, [0])));
    assert_eq!(appended(&commands), [0, 1, 2, 3].map(proposed), "no remainder starts late");
}

#[test]
fn concurrency_limits_the_active_trials() {
    let mut creation = creation(3, 1, 1);
    creation.spec.search.concurrency = Some(1);
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(4, [0])]);
    assert_eq!(leader.engine.study().trials.len(), 1);
    let validation = leader.complete(attempts[0], 0.5)[0];
    let commands = leader.finish(validation, 0.5);
    let result = commit(validation, 0, output(state(0, 1, 1), 0.5));
    assert_eq!(commands, [append(4, 0, [result, ended(0, TrialEnd::Completed), proposed(1)])]);
}

#[test]
fn no_more_trials_are_proposed_than_the_budget_has() {
    let mut creation = creation(3, 1, 1);
    creation.spec.search.concurrency = Some(9);
    let (mut leader, _) = Leader::start(creation);
    let commands = leader.send(joined(1, 1, offer(4, [0])));
    assert_eq!(appended(&commands), [proposed(0), proposed(1), proposed(2)]);
    assert_eq!(appended(&leader.send(Event::Ticked)), []);
}

#[test]
fn a_grid_without_a_budget_is_searched_exhaustively() {
    assert_eq!(run_to_end(grid(5, None), 2), (5, spent()));
}

#[test]
fn a_grid_ends_the_study_before_a_larger_budget_does() {
    assert_eq!(run_to_end(grid(3, Some(10)), 1), (3, spent()));
    assert_eq!(run_to_end(grid(10, Some(3)), 1), (3, spent()));
}

#[test]
fn a_sampler_without_proposals_ends_the_study() {
    let mut creation = grid(2, Some(4));
    let continuous = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
    creation.spec.search.space.domains.insert("rate".to_owned(), continuous);
    assert_eq!(run_to_end(creation, 1), (0, spent()), "there is no grid over a continuous range");
}

#[test]
fn an_enqueued_configuration_does_not_consume_a_grid_point() {
    let mut creation = grid(4, None);
    creation.spec.search.first = vec![[("width".to_owned(), 2.into())].into()];
    let (mut leader, mut attempts) = Leader::with_nodes(creation, [offer(1, [0])]);
    while let Some(attempt) = attempts.pop() {
        attempts.extend(leader.complete(attempt, 0.5));
    }
    let widths = leader.engine.study().trials.iter().map(|trial| trial.config["width"].clone());
    assert_eq!(widths.collect::<Vec<_>>(), [2, 0, 1, 2, 3].map(Value::Int));
}

#[test]
fn a_proposal_completes_the_fixed_settings_of_the_model() {
    let mut creation = grid(1, None);
    creation.spec.models = Models(vec![[("depth".to_owned(), 3.into())].into()]);
    let (leader, attempts) = Leader::with_nodes(creation, [offer(1, [0])]);
    assert_eq!(attempts.len(), 1);
    let config = &leader.engine.study().trials[0].config;
    assert_eq!(*config, [("depth".to_owned(), 3.into()), ("width".to_owned(), 0.into())].into());
}

#[test]
fn a_spent_wall_clock_ends_the_study_when_its_units_are_done() {
    let mut creation = creation(2, 3, 1);
    creation.spec.budget.wall_clock_seconds = Some(10);
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(1, [0])]);
    let stop = [Command::StopUnit(attempts[0])];
    assert_eq!(leader.wait(10_000).send(Event::Ticked), stop, "a unit is running");
    let commands = leader.finish(attempts[0], 0.5);
    let records = [
        commit(attempts[0], 0, output(state(0, 1, 1), 0.5)),
        ended(0, TrialEnd::OutOfBudget),
        ended(1, TrialEnd::OutOfBudget),
        Record::StudyEnded { cause: Conclusion::WallClockSpent },
    ];
    assert_eq!(commands, [append(4, 10_000, records)]);
    assert_eq!(leader.persist(), [Command::Rest], "with more time it would go on from its state");
}

#[test]
fn the_wall_clock_does_not_run_between_terms() {
    let mut creation = creation(1, 3, 1);
    creation.spec.budget.wall_clock_seconds = Some(10);
    let (mut leader, attempts) = Leader::with_nodes(creation, [offer(1, [0])]);
    leader.wait(6_000).complete(attempts[0], 0.5);
    let (mut second, _) = leader.wait(60_000).successor();
    assert_eq!(second.settle(joined(1, 1, offer(1, [0]))).len(), 1, "4 of 10 seconds are left");
}

#[test]
fn the_maximum_wall_clock_budget_does_not_overflow() {
    let mut creation = creation(1, 1, 1);
    creation.spec.budget.wall_clock_seconds = Some(u64::MAX);
    assert_eq!(run_to_end(creation, 1), (1, spent()));
}
