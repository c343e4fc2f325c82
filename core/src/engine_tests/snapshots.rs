//! A program's snapshots between two epochs.

use super::processes::program_study;
use super::*;
use crate::program::{ProgramOutput, RESUMES};
use crate::record::TrialEnd;
use crate::spec::PolicyKind;
use crate::unit::Discard;

/// A study of one trial, and the unit that it runs.
pub(super) struct Run(pub(super) Leader, pub(super) Option<Start>);

impl Run {
    fn new() -> Self {
        Self::with_epochs(2)
    }

    pub(super) fn with_epochs(epochs: u32) -> Self {
        let mut study = program_study(1, epochs, PolicyKind::None);
        study.spec.models.0 = vec![[(RESUMES.to_owned(), "latest".into())].into()];
        study.spec.budget.trial_timeout_seconds = Some(1000);
        let mut run = Self(Leader::start(study).0, None);
        run.send(joined(1, 1, offer(1, [0])));
        run
    }

    pub(super) fn send(&mut self, event: Event) {
        for command in [self.0.send(event), self.0.persist(), self.0.persist()].concat() {
            if let Command::StartUnit(start) = command {
                self.1 = Some(start);
            }
        }
    }

    fn snapshot(&mut self, number: u8, holds_slot: bool, millis: u64) {
        let program = ProgramOutput { holds_slot, is_snapshot: Some(true), ..Default::default() };
        let output = UnitOutput {
            state: Digest([number; 32]),
            bytes: 1,
            metrics: Default::default(),
            millis,
            program: Some(program.into()),
        };
        let attempt = self.1.take().unwrap().attempt;
        self.send(Event::UnitFinished(attempt, output));
    }

    /// Returns the input of the next attempt.
    fn fail(&mut self, failure: Failure) -> Option<u8> {
        let attempt = self.1.take().unwrap().attempt;
        self.send(Event::UnitFailed(attempt, failure));
        self.1.as_ref()?.attempt.input.map(|state| state.0[0])
    }

    fn has_failed(&self) -> bool {
        matches!(self.0.engine.study().trials[0].end, Some(TrialEnd::Failed(_)))
    }
}

#[test]
fn a_discard_goes_back_no_further_than_it_says() {
    let mut run = Run::new();
    (1..=20).for_each(|number| run.snapshot(number, true, 1));
    assert_eq!(run.0.engine.kept_states().count(), 2);
    let inputs = [Discard::Unstored, Discard::Newest, Discard::Epoch]
        .map(|it| run.fail(Failure::SaveDiscarded(it, String::new())));
    assert_eq!(inputs, [Some(20), Some(19), None]);
    assert_eq!(run.1.unwrap().history.unwrap().is_redone, Some(true));
}

#[test]
fn a_pause_collects_the_save_of_a_waiting_process() {
    let mut run = Run::new();
    run.send(Event::PauseRequested);
    run.snapshot(1, true, 1);
    assert_eq!(run.1.clone().unwrap().history.unwrap().is_leaving, Some(true));
    assert!(!run.0.engine.is_at_rest());
    run.snapshot(2, false, 1);
    assert!(run.0.engine.is_at_rest() && run.1.is_none());
}

#[test]
fn kills_between_snapshots_fail_a_trial_late_and_a_timeout_at_once() {
    let mut run = Run::new();
    let last = (1..=200).find(|number| {
        run.snapshot(*number, true, 1);
        run.fail(Failure::Program("killed".to_owned()));
        run.has_failed()
    });
    assert_eq!(last, Some(105));
    let mut run = Run::new();
    run.snapshot(1, true, 1_000_000);
    assert!(run.has_failed());
}

#[test]
fn a_program_survives_any_number_of_lost_nodes_while_it_saves() {
    let mut run = Run::new();
    for number in 1..=200 {
        run.snapshot(number, true, 1);
        for _ in 0..3 {
            assert_eq!(run.fail(Failure::TrainerLost), Some(number));
        }
    }
    assert_eq!((4..).find(|_| run.fail(Failure::TrainerLost).is_none()), Some(16));
    assert!(run.has_failed());
}

#[test]
fn programs_that_were_lost_together_fill_the_slots_again_until_their_last_tries() {
    let mut run = Run(Leader::start(program_study(3, 1, PolicyKind::None)).0, None);
    for node in 1..=13 {
        run.send(left(node - 1, 1));
        run.send(joined(node, 1, offer(3, [0])));
        assert_eq!(run.0.engine.running_len(), if node <= 12 { 3 } else { 1 }, "on node {node}");
    }
    assert!(run.0.engine.idle_reasons()[0].starts_with("2 trials failed or lost repeatedly"));
}
