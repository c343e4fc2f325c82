use super::*;
use crate::folder::Entry;
use std::time::UNIX_EPOCH;

fn at(seconds: f64) -> SystemTime {
    UNIX_EPOCH + Duration::from_secs_f64(seconds)
}

/// A program that reports every `interval` seconds, and overwrites one file.
#[derive(Clone, Copy)]
struct Program<'a> {
    file: (&'a str, u64),
    interval: f64,
    /// In intervals, as is `trains`.
    saves: &'a [f64],
    /// The part of each interval in which steps are observed.
    trains: Option<[f64; 2]>,
}

const PROGRAM: Program<'_> =
    Program { file: ("model.pt", 1), interval: 10.0, saves: &[], trains: None };

impl Program<'_> {
    fn files(&self, until: f64) -> Listing {
        let entry = |it: &f64| Entry { bytes: self.file.1, modified: at(it * self.interval) };
        let last = self.saves.iter().rfind(|it| **it <= until);
        Listing(last.map(|it| (self.file.0.to_owned(), entry(it))).into_iter().collect())
    }

    /// The reports that get a model, of six, and the state after the exit.
    fn run(&self) -> (Vec<u32>, ModelSaves) {
        let (mut saves, mut ranking) = (ModelSaves::default(), Vec::new());
        for report in 1..=6 {
            let time = |share: f64| at((f64::from(report - 1) + share) * self.interval);
            let shares = (1..100).map(|it| f64::from(it) / 100.0);
            let trains = |it: &f64| self.trains.is_some_and(|[from, to]| from < *it && *it < to);
            let captured = CapturedReport {
                interval: Some([time(0.0), time(1.0)]),
                steps: shares.filter(trains).map(time).collect(),
                is_printed: true,
                ..CapturedReport::default()
            };
            saves.add_report(&self.files(report.into()), &captured);
            ranking.extend(saves.is_late.then_some(report - 1));
            ranking.extend((!saves.lacks_model).then_some(report));
        }
        ranking.extend(saves.add_later(&self.files(7.0), true).then_some(6));
        (ranking, saves)
    }
}

#[test]
fn times_pair_a_save_only_where_they_leave_no_doubt() {
    for (habit, saves, ranking) in [
        ("with some reports", &[2.0, 4.0, 6.0][..], &[2, 4, 6][..]),
        ("before each evaluation", &[0.6, 1.6, 2.6, 3.6, 4.6, 5.6], &[2, 3, 4, 5, 6]),
        ("before each long one", &[0.3, 1.3, 2.3, 3.3, 4.3, 5.3], &[2, 3, 4, 5, 6]),
        ("before some evaluations", &[1.3, 3.3, 5.3], &[6]),
        ("soon after each report", &[1.05, 2.05, 3.05, 4.05, 5.05, 6.05], &[1, 2, 3, 4, 5, 6]),
        ("first and after each", &[0.0, 1.05, 2.05, 3.05, 4.05, 5.05, 6.05], &[1, 2, 3, 4, 5, 6]),
        ("long after each report", &[1.95, 2.95, 3.95, 4.95, 5.95, 6.95], &[6]),
        ("on a schedule of its own", &[0.8, 1.6, 2.4, 3.2, 4.0, 4.8, 5.6], &[4]),
    ] {
        let found = Program { saves, ..PROGRAM }.run().0;
        assert_eq!(found, ranking, "{habit}");
    }
}

#[test]
fn a_short_epoch_does_not_get_the_save_of_the_one_before() {
    let saves = &[1.4, 2.4, 3.4, 4.4, 5.4, 6.4];
    assert_eq!(Program { saves, interval: 0.2, ..PROGRAM }.run().0, [6]);
}

#[test]
fn the_time_for_which_a_program_was_held_does_not_count() {
    // It was stopped between a save and its print, or has saved as soon as `wallaby.report` returned.
    for (hold, saved, is_late) in [([2.0, 100.0], 2.0, false), ([1.0, 99.0], 99.0, true)] {
        let mut saves = ModelSaves::default();
        saves.add_report(&Listing::default(), &CapturedReport::default());
        let (interval, hold) = (Some([1.0, 100.0].map(at)), Some(hold.map(at)));
        let files = Program { saves: &[saved], interval: 1.0, ..PROGRAM }.files(100.0);
        saves.add_report(&files, &CapturedReport { interval, hold, ..CapturedReport::default() });
        assert_eq!((saves.is_late, saves.lacks_model), (is_late, is_late));
    }
}

#[test]
fn a_report_that_is_read_late_keeps_its_save() {
    let mut saves = ModelSaves::default();
    let (interval, not_before) = (Some([0.0, 3.0].map(at)), Some(at(0.9)));
    let files = Program { saves: &[1.0], interval: 1.0, ..PROGRAM }.files(3.0);
    saves.add_report(&files, &CapturedReport { interval, not_before, ..CapturedReport::default() });
    assert!(!saves.lacks_model);
}

#[test]
fn observed_steps_decide_whatever_the_times_suggest() {
    for (trains, saves, ranking) in [
        ([0.0, 0.15], &[0.2, 2.2][..], &[1, 3][..]),
        ([0.96, 1.0], &[1.95, 3.95], &[1, 3]),
        ([0.0, 1.0], &[1.1, 2.95, 4.0], &[4]),
    ] {
        assert_eq!(Program { saves, trains: Some(trains), ..PROGRAM }.run().0, ranking);
    }
}

#[test]
fn a_best_model_that_no_report_has_got_is_that_of_the_best() {
    for (file, saves, is_best) in [
        ("model.pt", &[6.1][..], false),
        ("best.pt", &[6.1], true),
        ("best.pt", &[6.0], true),
        ("best.pt", &[1.7, 2.7], true),
        ("best.pt", &[1.0, 2.0], false),
        ("best.pt", &[1.0, 6.0], false),
    ] {
        let (_, end) = Program { file: (file, 1), saves, ..PROGRAM }.run();
        assert_eq!(end.has_final_best(), is_best, "{file} {saves:?}");
    }
}

#[test]
fn a_large_or_binary_file_of_any_name_is_a_model_and_another_only_raises_doubt() {
    for file in [("net", 1 << 20), ("net.npz", 9)] {
        let (ranking, end) = Program { file, saves: &[6.1], ..PROGRAM }.run();
        assert_eq!((ranking, end.saves_models, end.is_unscored()), (vec![6], true, false));
    }
    let (ranking, end) = Program { file: ("state", 9), saves: &[2.0], ..PROGRAM }.run();
    assert_eq!((ranking, end.saves_models, end.is_unscored()), (vec![], false, true));
}

#[test]
fn files_that_may_be_a_later_reports_are_left_to_that_one() {
    let (mut saves, files) =
        (ModelSaves::default(), Program { saves: &[1.0], ..PROGRAM }.files(1.0));
    let lacks = [true, false, false].map(|is_overtaken| {
        saves.add_report(&files, &CapturedReport { is_overtaken, ..CapturedReport::default() });
        saves.lacks_model
    });
    assert_eq!(lacks, [true, false, true]);
}
