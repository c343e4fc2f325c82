//! The contract in virtual time, over generated programs that are killed, signalled or fail between any
//! two of their steps. The oracle is the plain run: what its log has, and which save it would load.

mod program;
mod world;

use crate::folder::{Entry, Leftover, Listing, Notes};
use crate::header::Recorded;
use crate::{Action, Ahead, Contract, Ending, Event, Fault, Files, Header, Readings, Report};
use crate::{Source, Start, Terms, Unit};
use program::{FINAL, Script, epoch_of, scripts};
use proptest::prelude::*;
use std::time::UNIX_EPOCH;
use wallaby_core::curve::Position;
use wallaby_core::program::Resume;
use wallaby_core::spec::{Direction, EPOCHS};
use world::{Accident, World};

fn terms(resume: Resume, never_prunes: bool) -> Terms {
    Terms {
        resume,
        metrics: vec!["loss".to_owned()],
        direction: Direction::Minimize,
        progress: None,
        is_dynamic: false,
        never_prunes,
        is_durable: true,
    }
}

fn accidents(has_errors: bool) -> impl Strategy<Value = Vec<(u32, Accident)>> {
    let accident = prop_oneof![
        any::<bool>().prop_map(|loses_result| Accident::Crash { loses_result }),
        Just(Accident::Kill),
        Just(Accident::Sigterm),
        Just(if has_errors { Accident::Error } else { Accident::Kill }),
    ];
    // Most steps only train, so half of the accidents are aimed at the end of an epoch.
    let steps =
        prop_oneof![0..60u32, (0..4u32, 9..15u32).prop_map(|(epochs, rest)| 12 * epochs + rest)];
    prop::collection::vec((steps, accident), 0..4)
}

/// The recorded epochs: the program's own number, and the value.
fn curve(world: &World) -> Vec<(u32, f64)> {
    let epochs = world.journal.iter().filter(|it| it.output.reported.is_some());
    epochs
        .map(|it| (it.output.position.unwrap().epoch.unwrap() as u32, it.header.metrics["loss"]))
        .collect()
}

fn run(script: &Script, terms: Terms, epochs: u32, accidents: Vec<(u32, Accident)>) -> World {
    let mut world = World::new(script.clone(), terms, epochs, accidents);
    assert_eq!(world.run(), Ok(()));
    assert_eq!(world.deleted, [], "files were deleted");
    world
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(4000))]

    #[test]
    fn the_defaults_repeat_no_more_than_the_plain_run_and_lose_nothing(
        script in scripts(),
        accidents in accidents(true),
    ) {
        let world = run(&script, terms(Resume::Latest, true), *EPOCHS.end(), accidents);
        let has_torn = world.restarts.iter().any(|(plain, _)| plain.is_none());
        // With a torn save, the plain run fails.
        if script.loads && !has_torn {
            prop_assert!(world.restarts.iter().all(|(plain, ours)| ours >= plain), "{:?}", world.restarts);
        }
        let curve = curve(&world);
        let mut log: Vec<(u32, f64)> = Vec::new();
        for report in &world.log {
            let value = (report.number.unwrap() as u32, report.metrics["loss"]);
            log.extend((!log.contains(&value)).then_some(value));
        }
        if has_torn {
            prop_assert!(curve.iter().all(|value| log.contains(value)));
        } else {
            let sorted = |mut values: Vec<(u32, f64)>| {
                values.sort_by(|a, b| a.partial_cmp(b).unwrap());
                values
            };
            prop_assert_eq!(sorted(curve), sorted(log));
        }
        prop_assert!(world.journal.last().unwrap().files.0.contains_key(FINAL));
    }

    #[test]
    fn a_declared_length_records_each_epoch_once(
        script in scripts(),
        accidents in accidents(false),
        resume in prop_oneof![Just(Resume::Never), Just(Resume::Reported), Just(Resume::Latest)],
    ) {
        let script = Script { is_noisy: false, epochs: script.epochs + 1, ..script };
        let world = run(&script, terms(resume, false), script.epochs, accidents);
        let numbers: Vec<u32> = curve(&world).iter().map(|(number, _)| *number).collect();
        // A gap that comes again after its epoch was redone is taken for the program's own, and said.
        if world.warnings.iter().any(|it| it.contains("may be missing")) {
            prop_assert!(numbers.is_sorted_by(|a, b| a < b), "{numbers:?}");
        } else {
            prop_assert_eq!(numbers, (1..=script.epochs).collect::<Vec<_>>());
        }
    }

    #[test]
    fn under_a_policy_no_epoch_counts_twice(script in scripts(), accidents in accidents(false)) {
        let world = run(&script, terms(Resume::Latest, false), *EPOCHS.end(), accidents);
        prop_assert!(curve(&world).is_sorted_by(|a, b| a.0 < b.0), "{:?}", curve(&world));
    }

    #[test]
    fn an_undisturbed_epoch_has_its_own_save(script in scripts(), never_prunes: bool) {
        // A call says that the files are ready.
        let saves_first = script.saves_first || script.source == Source::Call;
        let script = Script { saves_every: 1, saves_first, ..script };
        let world = run(&script, terms(Resume::Latest, never_prunes), *EPOCHS.end(), Vec::new());
        for epoch in world.journal.iter().filter(|it| it.output.reported.is_some()) {
            let newest = epoch.files.0.values().filter_map(epoch_of).max();
            prop_assert_eq!(newest, Some(epoch.header.reports));
        }
    }
}

#[test]
fn only_a_change_of_the_metric_training_starts_another_training() {
    for (first, ranks_last) in [(Some(2.0), None), (None, Some(true))] {
        let mut unit = Unit { epochs: *EPOCHS.end(), ..Unit::default() };
        let terms = terms(Resume::Latest, true);
        let start = Start::plan(&terms, &unit, &Leftover::Nothing);
        let mut contract = Contract::new(terms, unit.clone(), &start, Default::default());
        let mut outputs = Vec::new();
        for training in [first, Some(2.0)] {
            let mut report = Report { source: Source::Call, ..Report::default() };
            report.metrics.insert("loss".to_owned(), 1.0);
            report.metrics.extend(training.map(|it| ("training".to_owned(), it)));
            assert_eq!(contract.handle(Event::Reported(report)), Action::Capture);
            let Action::Store(outcome) = contract.handle(Event::Captured { is_exact: true }) else {
                panic!("the epoch was not stored");
            };
            outputs.push(outcome.output.ranks_last);
            unit.before = outcome.header;
            contract.continue_with(unit.clone(), Default::default(), false, false);
        }
        assert_eq!(outputs, [None, ranks_last]);
    }
}

#[test]
fn a_long_backlog_keeps_its_best_and_its_last_report() {
    let report = |at: i32| Report {
        metrics: [("loss".to_owned(), f64::from((at - 1500).abs()))].into(),
        ..Report::default()
    };
    let (terms, mut reports) =
        (terms(Resume::Latest, false), Vec::from_iter((0..3000).map(report)));
    let kept = terms.worth_keeping(reports.iter().map(|it| &it.metrics));
    assert_eq!(kept, Vec::from_iter((0..1000).chain([1500, 2999])));
    terms.shorten(&mut reports, 2);
    assert_eq!(reports, [1500, 2998, 2999].map(report));
}

/// The unit of a program that is restarted after these epochs of its own.
fn paused_after(epochs: [u32; 4]) -> Unit {
    let recorded =
        |(epoch, own)| Recorded { epoch, position: printed(Some(own)).position, objective: 1.0 };
    let trail = (1..).zip(epochs).map(recorded).collect();
    let before = Header { reports: 4, is_unannounced: true, trail, ..Header::default() };
    Unit { before, epochs: *EPOCHS.end(), ..Unit::default() }
}

fn with_ahead(mut unit: Unit, ahead: Ahead) -> Unit {
    unit.before.ahead = Some(ahead);
    unit
}

fn saved() -> Listing {
    Listing([("model.pt".to_owned(), Entry { bytes: 1, modified: UNIX_EPOCH })].into())
}

fn printed(epoch: Option<u32>) -> Report {
    Report {
        metrics: [("loss".to_owned(), 0.5)].into(),
        source: Source::Print,
        position: Position { epoch: epoch.map(f64::from), step: None },
        ..Report::default()
    }
}

/// Whether a restarted program starts over after its first event, and whether there is a warning.
fn verdict(unit: &Unit, leftover: &Leftover, event: Event) -> (bool, bool) {
    let terms = terms(Resume::Latest, false);
    let start = Start::plan(&terms, unit, leftover);
    let mut contract = Contract::new(terms, unit.clone(), &start, saved());
    let action = contract.handle(event);
    assert!(!matches!(action, Action::Fail(_)), "{action:?}");
    let starts_over = matches!(action, Action::Store(it) if it.files == Files::None);
    (starts_over, !contract.take_warnings().is_empty())
}

#[test]
fn a_pause_costs_no_report_however_long_the_training_is() {
    let (even, doubling) = (paused_after([1, 2, 3, 4]), paused_after([1, 2, 4, 8]));
    let ahead = with_ahead(even.clone(), Ahead::default());
    let short = Unit { may_go_on: true, ..even.clone() };
    let brief = Unit { is_brief: true, ..short.clone() };
    let exited = with_ahead(brief.clone(), Ahead { has_exited: true, ..Ahead::default() });
    let late = Unit { may_hide_report: true, ..even.clone() };
    let (paused, crashed) =
        (Leftover::Nothing, Leftover::Stored { is_intact: true, has_saves: true });
    for (unit, leftover, first, expected) in [
        (&ahead, &paused, Some(5), (false, false)),
        (&ahead, &paused, Some(9), (true, true)),
        (&ahead, &paused, None, (true, false)),
        (&ahead, &crashed, None, (false, true)),
        (&exited, &paused, None, (false, false)),
        (&late, &paused, Some(5), (false, false)),
        (&late, &paused, Some(9), (true, true)),
        (&late, &paused, None, (true, false)),
        (&late, &crashed, None, (false, false)),
        (&brief, &paused, Some(5), (false, false)),
        (&brief, &paused, None, (true, false)),
        (&brief, &crashed, None, (false, false)),
        (&short, &paused, None, (false, true)),
        (&even, &paused, Some(6), (true, true)),
        (&even, &crashed, Some(6), (false, true)),
        (&even, &paused, None, (false, false)),
        (&doubling, &paused, Some(16), (false, true)),
    ] {
        let exit = Event::Exited(Ending::Success, Readings::default());
        let event = first.map_or(exit, |it| Event::Reported(printed(Some(it))));
        assert_eq!(verdict(unit, leftover, event), expected, "{unit:?} {leftover:?} {first:?}");
    }
}

#[test]
fn a_failure_starts_over_only_a_brief_training_or_one_with_a_torn_save() {
    for (is_brief, was_saving, starts_over) in
        [(true, false, true), (false, true, true), (false, false, false)]
    {
        let ahead = Ahead { was_saving, ..Ahead::default() };
        let failure = Ending::Fault(Fault::Failed("out of memory".to_owned()), saved());
        let event = Event::Exited(failure, Readings::default());
        let unit = with_ahead(Unit { is_brief, ..paused_after([1, 2, 3, 4]) }, ahead);
        assert_eq!(verdict(&unit, &Leftover::Nothing, event), (starts_over, starts_over));
    }
}

#[test]
fn unread_reports_count_only_if_they_continue_the_printed_ones() {
    let prints = paused_after([1, 2, 3, 4]).before;
    let calls = Header { is_unannounced: false, ..prints.clone() };
    for (before, epochs, counts) in [
        (&prints, vec![Some(5), Some(6)], true),
        (&calls, vec![Some(5)], false),
        (&Header::default(), vec![Some(1)], false),
        (&prints, vec![Some(4), Some(5)], false),
        (&prints, vec![Some(5), None], false),
    ] {
        let mut notes = Notes::default();
        notes.note_stored(None, None, 0);
        let unread = epochs.iter().map(|it| printed(*it)).collect();
        assert_eq!(notes.add_unread(&terms(Resume::Latest, false), before, unread), counts);
        let recovered = Vec::from_iter(
            notes.unrecorded(None).iter().map(|it| it.position.epoch.map(|it| it as u32)),
        );
        assert_eq!(recovered, if counts { epochs } else { Vec::new() });
    }
}
