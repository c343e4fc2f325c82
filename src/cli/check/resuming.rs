//! `wallaby check --trial --interrupt`: compares a run that is interrupted once with one that is not.

use super::trial::Rehearsal;
use crate::cli::{report, show};
use crate::error::Error;
use crate::format::text::truncated_list;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use wallaby_core::program::Resume;
use wallaby_core::unit::{Failure, Metrics};
use wallaby_executor::Progress;
use wallaby_programs::checkpoint::{Archive, Moment};

/// A shorter unit might end before its interruption, which therefore comes at its start.
const UNIT_TIME_MIN: Duration = Duration::from_millis(500);

pub(super) fn check(whole: &Rehearsal<'_>, mut second: Rehearsal<'_>) -> Result<(), Error> {
    let whole_files = files(whole);
    show("\nthe same trial, interrupted once:\n");
    interrupt(whole, &mut second)
        .map_err(|failure| second.error("failed in its second run", &failure))?;
    if second.has_ended() {
        return Err(Error::CheckFailed("the second run ended before its interruption; if it loads what the first one saved, save in \
            $WALLABY_FOLDER, and otherwise let it train longer".to_owned()));
    }
    let (recorded, kept) = (second.study.trials[0].results.len(), files(&second));
    let names: Vec<&String> = kept.keys().collect();
    show(&format!(
        "  interrupted; files kept: {}\n",
        if names.is_empty() { "none".to_owned() } else { truncated_list(&names) }
    ));
    second.finish().map_err(|failure| second.error("failed after its interruption", &failure))?;
    for warning in second.study.warnings.keys().filter(|it| !whole.study.warnings.contains_key(*it))
    {
        report(&format!("warning: {warning}"));
    }
    let [usual, taken] =
        [whole, &second].map(|run| run.times.iter().sum::<Duration>().as_secs_f64());
    let repeated = second.study.repeated_epochs;
    show(&format!(
        "lost: {repeated} of {recorded} recorded epochs were trained again; it took {taken:.1} s instead of {usual:.1} s\n"
    ));
    let second_files = files(&second);
    let all: BTreeSet<&String> = whole_files.keys().chain(second_files.keys()).collect();
    let different: Vec<_> =
        all.into_iter().filter(|path| whole_files.get(*path) != second_files.get(*path)).collect();
    if !different.is_empty() {
        show(&format!(
            "final files that differ, as logs and times may: {}\n",
            truncated_list(&different)
        ));
    }
    let problem = match Resume::of(&whole.study.trials[0].config) {
        Resume::Never => Some("it starts over, since model.resumes is not set"),
        _ if kept.is_empty() => Some(
            "nothing was stored to resume from; it must save in $WALLABY_FOLDER before `wallaby.report` or \
            `wallaby.checkpoint()`, or set model.resumes = \"latest\"",
        ),
        _ if recorded > 0 && repeated >= recorded as u64 => {
            Some("it starts over; it must load its save from $WALLABY_FOLDER")
        }
        _ => None,
    };
    let problems: Vec<String> = problem
        .map(|it| format!("the trial does not resume: {it}"))
        .into_iter()
        .chain(difference(whole, &second, recorded))
        .collect();
    if !problems.is_empty() {
        return Err(Error::CheckFailed(problems.join("\n")));
    }
    show("the resumed run has the same results as the uninterrupted one\n");
    Ok(())
}

/// Stops the second run in the middle of the unit that was the first run's middle one.
fn interrupt(whole: &Rehearsal<'_>, second: &mut Rehearsal<'_>) -> Result<(), Failure> {
    let middle = whole.times.len() / 2;
    while second.times.len() < middle && !second.has_ended() {
        second.advance(&Arc::default())?;
    }
    let progress = Arc::new(Progress::default());
    let (time, timer) = (whole.times[middle], Arc::clone(&progress));
    if middle > 0 && time < UNIT_TIME_MIN {
        progress.stop();
    }
    std::thread::spawn(move || {
        // The first unit starts with imports, and the last one may end with exports.
        std::thread::sleep(time.mul_f64(if middle == 0 { 0.6 } else { 0.3 }));
        timer.stop();
    });
    while !second.has_ended() {
        match second.advance(&progress) {
            Err(Failure::Stopped) => break,
            Err(Failure::SaveDiscarded(_, why)) => {
                report(&format!("warning: {why}"));
                break;
            }
            other => other?,
        }
    }
    Ok(())
}

/// The first objective that differs. Other metrics may be durations.
fn difference(whole: &Rehearsal<'_>, second: &Rehearsal<'_>, recorded: usize) -> Option<String> {
    let [expected, found] = [whole, second].map(|run| {
        let trial = &run.study.trials[0];
        let returned = trial.exit.as_ref().and_then(|exit| exit.returned.clone());
        let epochs =
            trial.results.iter().map(|result| (result.epoch.to_string(), result.metrics.clone()));
        epochs
            .chain(returned.map(|metrics| ("the return value".to_owned(), metrics)))
            .collect::<Vec<(String, Metrics)>>()
    });
    for (index, ((place, expected), (_, found))) in expected.iter().zip(&found).enumerate() {
        for name in whole.study.creation.spec.objectives().map(|objective| &objective.metric) {
            let Some((expected, found)) =
                expected.get(name).zip(found.get(name)).filter(|(a, b)| a != b)
            else {
                continue;
            };
            let cause = match index < recorded {
                true => {
                    "That is before the interruption, so the program is not deterministic: seed it from $WALLABY_SEED"
                }
                false => {
                    "If the program is deterministic, its save lacks state: the optimizer, the schedule, the random generators or the position in the data"
                }
            };
            return Some(format!(
                "the interrupted run differs in {place}: {name} = {found} instead of {expected}. {cause}"
            ));
        }
    }
    (expected.len() != found.len()).then(|| {
        format!("the interrupted run has {} results instead of {}", found.len(), expected.len())
    })
}

/// The hash of each file in a run's newest checkpoint.
fn files(run: &Rehearsal<'_>) -> BTreeMap<String, blake3::Hash> {
    let mut hashes = BTreeMap::new();
    let reader =
        run.study.trials[0].last_state.and_then(|state| run.executor.blobs.reader(&state, 0).ok());
    if let Some(archive) = reader.and_then(|(reader, _)| Archive::open(reader, Moment::End).ok()) {
        // A file that cannot be read shows as a difference.
        let _ = archive.merged().unpack(|path, content| {
            hashes
                .insert(path.to_owned(), blake3::Hasher::new().update_reader(content)?.finalize());
            Ok(())
        });
    }
    hashes
}
