//! What the engine records of a program's reports, and of the files that it leaves at a failure.

use super::processes::program_study;
use super::snapshots::Run;
use super::*;
use crate::curve::{CurvePart, Point, Position};
use crate::ids::Epoch;
use crate::program::{Exit, ProgramOutput};
use crate::record::TrialEnd;
use crate::spec::PolicyKind;
use crate::trial::Trial;

impl Run {
    fn finish(&mut self, number: u8, program: ProgramOutput) {
        let (state, program) = (Digest([number; 32]), Some(program.into()));
        let output =
            UnitOutput { state, bytes: 1, metrics: Default::default(), millis: 1, program };
        let attempt = self.1.take().unwrap().attempt;
        self.send(Event::UnitFinished(attempt, output));
    }

    fn report(&self, value: f64) -> ProgramOutput {
        let metric = self.0.engine.study().creation.spec.objective.metric.clone();
        let reported = Some([(metric, value)].into());
        ProgramOutput { holds_slot: true, reported, ..Default::default() }
    }

    fn trial(&self) -> &Trial {
        &self.0.engine.study().trials[0]
    }
}

#[test]
fn a_report_is_one_unit() {
    let mut run = Run::with_epochs(3);
    for epoch in 1..=3 {
        let unit = run.1.clone().unwrap().attempt.unit;
        assert!(unit.epoch == Epoch(epoch) && matches!(unit.step, UnitStep::Train(_)));
        run.finish(epoch as u8, run.report(0.5));
        assert_eq!(run.trial().results.len(), epoch as usize);
    }
    assert_eq!(run.trial().end, Some(TrialEnd::Completed));
}

#[test]
fn a_failure_after_the_last_report_keeps_its_value_and_files() {
    let mut run = Run::with_epochs(1);
    run.finish(1, ProgramOutput { awaits_exit: Some(true), ..run.report(0.5) });
    assert_eq!(run.trial().end, None);
    let failure = Some(Failure::Refused("the upload failed".to_owned()));
    run.finish(2, ProgramOutput { failure, has_left_files: Some(true), ..Default::default() });
    assert!(matches!(run.trial().end, Some(TrialEnd::Failed(_))));
    assert_eq!(run.trial().results.len(), 1);
    assert_eq!(run.trial().files_at_failure(), Some(Digest([2; 32])));
    assert!(run.trial().lasting().any(|it| it.state == Digest([2; 32])));
}

#[test]
fn points_are_recorded_once_and_only_if_they_are_finite() {
    let mut run = Run::with_epochs(1);
    for (first, value) in [(0, 0.5), (0, 0.5), (1, f64::NAN), (1, 0.25)] {
        let position = Position { epoch: Some(f64::from(first)), step: None };
        let point =
            Point { position, metrics: [("loss".to_owned(), value)].into(), is_restart: false };
        let attempt = run.1.clone().unwrap().attempt;
        run.send(Event::UnitReported(attempt, CurvePart { first, points: vec![point] }));
    }
    let values: Vec<f64> =
        run.trial().curve.points().iter().map(|it| it.1.metrics["loss"]).collect();
    assert_eq!(values, [0.5, 0.25]);
    assert!(run.trial().results.is_empty());
}

#[test]
fn a_first_trial_of_open_length_shows_no_progress() {
    let mut run = Run::with_epochs(*crate::spec::EPOCHS.end());
    run.finish(1, run.report(0.5));
    assert_eq!(run.0.engine.study().progress_units().0, 0.0);
}

#[test]
fn only_its_own_exit_shows_a_programs_end_and_the_longest_trial_predicts_it() {
    let mut study = program_study(4, *crate::spec::EPOCHS.end(), PolicyKind::None);
    study.spec.derive_settings();
    let mut run = Run(Leader::start(study).0, None);
    run.send(joined(1, 1, offer(1, [0])));
    // For each epoch: whether the program has exited, and whether the next one is expected to be its last.
    let first = [(false, false), (false, false)];
    let as_long = [(false, true), (true, false)];
    let longer = [(false, true), (false, false), (false, false)];
    let exceeded = [(false, false), (false, true), (false, false)];
    let mut number = 0;
    for epochs in [&first[..], &as_long, &longer, &exceeded] {
        for &(has_exited, may_end) in epochs {
            number += 1;
            let output =
                ProgramOutput { has_exited: has_exited.then_some(true), ..run.report(0.5) };
            run.finish(number, output);
            let history = run.1.clone().unwrap().history.unwrap();
            let flags = [history.may_go_on, history.may_end, history.is_brief];
            assert_eq!(flags.map(|it| it.is_some()), [!has_exited, may_end, true], "{number}");
        }
        let exit = Some(Exit { early: true, ..Exit::default() });
        run.finish(number, ProgramOutput { exit, ..ProgramOutput::default() });
    }
}

#[test]
fn only_an_epoch_with_a_model_ranks_a_program_that_saves_models() {
    // The epochs with a save, whether it comes at the exit and is the best model, and the epoch that ranks.
    for (saved, at_exit, expected) in [
        (&[][..], None, 2),
        (&[3, 4], None, 3),
        (&[1], None, 2),
        (&[], Some(false), 4),
        (&[], Some(true), 2),
    ] {
        let mut study = program_study(1, *crate::spec::EPOCHS.end(), PolicyKind::None);
        study.spec.keep = Some(1);
        let direction = study.spec.objective.direction;
        let mut run = Run(Leader::start(study).0, None);
        run.send(joined(1, 1, offer(1, [0])));
        for (epoch, cost) in (1..).zip([0.9, 0.1, 0.5, 0.7]) {
            let output = ProgramOutput {
                lacks_model: (!saved.contains(&epoch)).then_some(true),
                saves_models: saved.iter().any(|it| (2..=epoch).contains(it)).then_some(true),
                ..run.report(direction.cost(cost))
            };
            run.finish(epoch, output);
        }
        let exit = ProgramOutput {
            exit: Some(Exit { early: true, ..Exit::default() }),
            completes_epoch: at_exit.map(|_| true),
            saves_models: at_exit.map(|_| true),
            has_final_best: at_exit.filter(|is_best| *is_best),
            ..ProgramOutput::default()
        };
        run.finish(5, exit);
        let best = run.trial().best.unwrap();
        let state = Digest([at_exit.map_or(expected, |_| 5); 32]);
        assert_eq!((best.epoch.0, best.state), (expected.into(), state), "{saved:?} {at_exit:?}");
        assert!(!best.is_provisional && run.trial().lasting().any(|it| it.state == state));
    }
}
