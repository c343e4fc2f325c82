//! Edits and revisions: what happens to finished, running and interrupted trials, and to the search.

use super::processes::{Processes, program_study, range};
use super::*;
use crate::record::{Pause, Revision};
use crate::space::{Domain, Space};
use crate::spec::{Budget, PolicyKind, SamplerKind};

fn next_revision(study: &Study, changes_code: bool, space: Option<Space>) -> Event {
    let mut revised = study.creation.clone();
    revised.revision =
        Some(Revision { number: study.revision() + 1, changes_code, changes: Vec::new() });
    revised.spec.search.space = space.unwrap_or(revised.spec.search.space);
    Event::RevisionRequested(revised.into())
}

/// A study of four trials and three epochs, in which trial 0 has recorded two epochs.
fn halfway(resumable: bool) -> Processes {
    let mut run = Processes::new(program_study(4, 3, PolicyKind::None), 1, resumable, 0);
    for _ in 0..4 {
        run.step();
    }
    run
}

/// For each epoch of a trial, the revision of the code that gave its loss.
fn revisions_by_epoch(run: &Processes, trial: usize) -> Vec<u32> {
    let results = run.study().trials[trial].results.iter();
    results.map(|result| 1 + (result.metrics["loss"] / 10.0) as u32).collect()
}

fn values(run: &Processes) -> Vec<f64> {
    run.study().trials.iter().map(|trial| trial.config["x"].as_f64().unwrap()).collect()
}

#[test]
fn after_an_edit_live_processes_run_to_their_end_and_the_study_pauses() {
    for policy in [PolicyKind::None, PolicyKind::Median { grace_epochs: 1, min_trials: 9 }] {
        for seed in 0..8 {
            let mut run = Processes::new(program_study(6, 3, policy), 3, false, seed);
            while run.starts.len() < 3 {
                run.step();
            }
            run.is_edited = true;
            run.run();
            assert_eq!(run.study().phase, Phase::Paused(Pause::CodeChanged("train.py".to_owned())));
            for id in &run.starts {
                assert_eq!(run.study().trial(*id).unwrap().end, Some(TrialEnd::Completed));
            }
        }
    }
}

#[test]
fn a_live_process_keeps_its_revision() {
    let mut run = halfway(false);
    run.send(next_revision(run.study(), true, None));
    run.run();
    assert_eq!(revisions_by_epoch(&run, 0), [1, 1, 1]);
    for trial in 1..4 {
        assert_eq!(revisions_by_epoch(&run, trial), [2, 2, 2]);
        assert_eq!(run.study().trials[trial].first_revision, 2);
    }
    assert_eq!(run.starts.len(), 4);
}

#[test]
fn an_interrupted_trial_restarts_with_the_new_code_unless_it_can_resume() {
    for (resumable, by_epoch, first_revision) in [(false, [2, 2, 2], 2), (true, [1, 1, 2], 1)] {
        let mut run = halfway(resumable);
        run.send(next_revision(run.study(), true, None));
        run.restart();
        run.run();
        let trial = &run.study().trials[0];
        assert_eq!((trial.first_revision, trial.revision), (first_revision, 2));
        assert_eq!(revisions_by_epoch(&run, 0), by_epoch);
        assert_eq!(trial.best.unwrap().value >= 10.0, !resumable);
        check_decisions(&run.leader.journal).unwrap();
    }
}

#[test]
fn a_repeated_revision_or_one_with_other_data_is_ignored() {
    let mut run = halfway(false);
    let revision = next_revision(run.study(), true, None);
    run.send(revision.clone());
    run.send(revision);
    let Event::RevisionRequested(mut other) = next_revision(run.study(), true, None) else {
        panic!()
    };
    other.manifest.validation.digest = Digest::of(b"other rows");
    run.send(Event::RevisionRequested(other));
    assert_eq!(run.study().revision(), 2);
}

#[test]
fn a_widened_grid_tries_only_its_new_points() {
    let grid = |values: &[f64]| {
        Space::from([("x", Domain::Choice(values.iter().map(|x| (*x).into()).collect()))])
    };
    let mut study = program_study(20, 1, PolicyKind::None);
    (study.spec.search.space, study.spec.search.sampler) =
        (grid(&[1.0, 2.0, 3.0]), SamplerKind::Grid);
    let mut run = Processes::new(study, 2, false, 0);
    run.run();
    run.send(next_revision(run.study(), false, Some(grid(&[0.0, 2.0, 3.0, 4.0]))));
    run.run();
    assert_eq!(values(&run), [1.0, 2.0, 3.0, 0.0, 4.0]);
    assert_eq!(run.study().phase, Phase::Ended(Conclusion::TrialsSpent));
    check_decisions(&run.leader.journal).unwrap();
}

#[test]
fn earlier_trials_inform_the_sampler_in_a_changed_range() {
    for sampler in [SamplerKind::Gp, SamplerKind::Tpe, SamplerKind::CmaEs, SamplerKind::Nsga2] {
        for (low, high) in [(-1.0, 1.0), (0.0, 0.9)] {
            let mut study = program_study(16, 1, PolicyKind::None);
            study.spec.search.sampler = sampler;
            let mut run = Processes::new(study, 2, false, 0);
            run.run();
            run.send(next_revision(run.study(), false, Some(range(low, high))));
            run.send(Event::BudgetRequested(Budget {
                trials: Some(21),
                ..run.study().creation.spec.budget
            }));
            run.run();
            let new = &values(&run)[16..];
            assert!(
                new.len() == 5 && new.iter().all(|x| (low..=high).contains(x)),
                "{sampler:?} {new:?}"
            );
            if sampler == SamplerKind::Gp {
                // The optimum is at the lower end, which a random point would miss.
                assert!(new[0] < low + 0.02, "{new:?}");
            }
            check_decisions(&run.leader.journal).unwrap();
        }
    }
}

#[test]
fn only_the_records_of_a_revision_have_format_4() {
    let mut run = halfway(false);
    run.send(next_revision(run.study(), true, None));
    run.run();
    for entry in &run.leader.journal {
        assert_eq!(JournalEntry::decode(&entry.encode()).as_ref(), Ok(entry));
    }
}
