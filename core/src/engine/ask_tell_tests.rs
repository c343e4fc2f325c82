use super::*;
use crate::constraint::Constraint;
use crate::engine::check_decisions;
use crate::program::{Dynamic, ProgramSpec};
use crate::search::importance::Undetermined;
use crate::space::{Scale, Space};
use crate::spec::{Direction, EPOCHS, Inputs, Ranking, SamplerKind};
use crate::testing::creation;

fn search(sampler: Option<SamplerKind>) -> CallerSearch {
    let (sampler_name, pruner_name) = Default::default();
    CallerSearch { sampler, seed: 3, startup_trials: 6, sampler_name, pruner_name }
}

/// A new session, and its journal's first record.
fn session() -> (AskTell, JournalEntry) {
    let mut creation = creation(1, *EPOCHS.end(), 1);
    let spec = &mut creation.spec;
    let dynamic = Some(Dynamic { chooses_sampler: true, directions: vec![Direction::Minimize] });
    spec.program = Some(ProgramSpec { keeps_slots: true, dynamic, ..ProgramSpec::default() });
    (spec.search.space, spec.search.inputs) = (Space::default(), Inputs::Arrived);
    spec.ranking = Some(Ranking::Returned);
    spec.limits = vec![Constraint::parse("violation <= 0").unwrap()];
    let first =
        JournalEntry { at: Timestamp(0), record: Record::StudyCreated(creation.clone().into()) };
    let checkpoint = (Digest::of(b""), 0);
    let session = AskTell::new(Study::new(creation), Term(1), NodeId(1), checkpoint, Timestamp(0));
    (session.unwrap(), first)
}

fn x_of(session: &mut AskTell, trial: TrialId) -> f64 {
    let range = Domain::Float { low: 0.0, high: 1.0, scale: Scale::Linear, points: None };
    session.suggest(trial, "x", range, None).unwrap().as_f64().unwrap()
}

fn loss(value: f64) -> Metrics {
    [("loss".to_owned(), value)].into()
}

#[test]
fn pruned_trials_count_for_importance_only_if_early_values_say_something() {
    let has_importance = |early: fn(f64) -> f64, patience: Option<u32>| {
        let (mut session, _) = session();
        for count in 0..20 {
            let trial = session.ask(&search(Some(SamplerKind::Sobol)), 40).unwrap();
            let x = x_of(&mut session, trial);
            session.report(trial, loss(early(x))).unwrap();
            let outcome = if count < 6 {
                session.report(trial, loss(x)).unwrap();
                Outcome::Completed(loss(x))
            } else {
                Outcome::Pruned
            };
            session.tell(trial, outcome).unwrap();
        }
        let mut study = session.study().clone();
        study.creation.spec.search.patience = patience;
        study.importance_for(&study.creation.spec.objective).map(|_| ())
    };
    for patience in [None, Some(5)] {
        assert_eq!(has_importance(|x| x + 1.0, patience), Ok(()));
        let too_few = Undetermined::TooFewResults { found: 6, needed: 10 };
        assert_eq!(has_importance(|_| 2.0, patience), Err(too_few));
    }
}

#[test]
fn its_journal_replays_across_rests_open_trials_and_changes_of_sampler() {
    let (mut session, first) = session();
    let samplers =
        [Some(SamplerKind::Sobol), None, Some(SamplerKind::Tpe), Some(SamplerKind::CmaEs)];
    for sampler in samplers {
        for round in 0..4 {
            let trials = [(); 2].map(|()| session.ask(&search(sampler), 40).unwrap());
            for trial in trials.into_iter().rev() {
                let cost = (x_of(&mut session, trial) - 0.3).powi(2);
                if round % 2 == 1 {
                    session.report(trial, loss(cost - 1.0)).unwrap();
                }
                let outcome = match trial.0 % 8 {
                    3 => Outcome::Pruned,
                    5 => Outcome::Failed("it broke".to_owned()),
                    _ => Outcome::Completed(loss(cost)),
                };
                session.tell(trial, outcome).unwrap();
            }
        }
        session.rest().unwrap();
    }
    let journal = [vec![first], session.take_entries()].concat();
    let decoded: Vec<_> =
        journal.iter().map(|entry| JournalEntry::decode(&entry.encode()).unwrap()).collect();
    assert_eq!(&Study::replay(&decoded).unwrap(), session.study());
    assert_eq!(check_decisions(&decoded), Ok(32 + 16));
    let best = session.study().best().unwrap().1.value;
    assert!((0.0..1e-3).contains(&best), "a returned value wins, not a reported one: {best}");
    assert_eq!((session.study().trials_max(), session.study().active().count()), (32, 0));
}

#[test]
fn the_sampler_learns_the_constraint_of_trials_that_also_report() {
    let (mut session, _) = session();
    let mut feasible = 0;
    for number in 0..40 {
        let trial = session.ask(&search(None), 40).unwrap();
        let x = x_of(&mut session, trial);
        session.report(trial, loss(x)).unwrap();
        let mut metrics = loss(x);
        metrics.insert("violation".to_owned(), (0.6 - x).max(0.0));
        session.tell(trial, Outcome::Completed(metrics)).unwrap();
        feasible += u32::from(number >= 20 && x > 0.5);
    }
    assert!((0.6..0.65).contains(&session.study().best().unwrap().1.value));
    assert!(feasible >= 10, "{feasible}");
}

#[test]
fn an_ended_trial_does_not_change_and_an_infinite_result_is_a_failure() {
    let (mut session, _) = session();
    let trial = session.ask(&search(None), 1).unwrap();
    session.report(trial, loss(f64::NAN)).unwrap();
    session.tell(trial, Outcome::Completed(loss(f64::NEG_INFINITY))).unwrap();
    session.take_entries();
    assert!(session.tell(trial, Outcome::Completed(loss(0.0))).is_err());
    assert!(session.report(trial, loss(0.0)).is_err());
    assert!(session.set_attribute(trial, "a".to_owned(), "1".to_owned()).is_err());
    assert_eq!((session.take_entries(), session.study().best()), (Vec::new(), None));
}
