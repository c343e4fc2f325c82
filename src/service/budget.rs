//! Turns a request to extend a study into its new budget, and rejects one that leaves nothing to do.

use crate::api::requests::ExtendRequest;
use crate::error::Error;
use crate::run::folder::RunFolder;
use crate::run::orders;
use crate::run::recorded::Recorded;
use crate::study_file::{StudyFile, seconds_of};
use wallaby_blobs::BlobStore;
use wallaby_core::engine::Event;
use wallaby_core::policy::Population;
use wallaby_core::record::Conclusion;
use wallaby_core::spec::{Budget, LAGS};
use wallaby_core::study::{Phase, Study};
use wallaby_train::Registry;

/// The whole new budget.
pub(super) fn extended_budget(
    request: &ExtendRequest,
    recorded: &Recorded,
    registry: &Registry,
) -> Result<Budget, Error> {
    let now = recorded.study.creation.spec.budget;
    let whole = |text: &String, now: u32| match text.strip_prefix('+').map(str::parse::<u32>) {
        Some(Ok(more)) => now.saturating_add(more).to_string(),
        _ => text.clone(),
    };
    let time = |text: &String, now: u64| match text.strip_prefix('+').and_then(seconds_of) {
        Some(more) => format!("{}s", now.saturating_add(more)),
        None => text.clone(),
    };
    // If there was no limit, `+N` counts from what the study has used.
    let study = &recorded.study;
    let trials = now.trials.unwrap_or(u32::try_from(study.trials_max()).unwrap_or(u32::MAX));
    let wall_clock = now.wall_clock_seconds.unwrap_or(study.active_millis.div_ceil(1000));
    let compute = now.compute_seconds.unwrap_or(study.compute_millis.div_ceil(1000));
    let given = [
        ("trials", request.trials.as_ref().map(|text| whole(text, trials))),
        ("epochs", request.epochs.as_ref().map(|text| whole(text, now.epochs))),
        ("wall_clock", request.wall_clock.as_ref().map(|text| time(text, wall_clock))),
        ("compute", request.compute.as_ref().map(|text| time(text, compute))),
        (
            "trial_timeout",
            request
                .trial_timeout
                .as_ref()
                .map(|text| time(text, now.trial_timeout_seconds.unwrap_or(0))),
        ),
        ("target", request.target.clone()),
    ];
    let given = given.into_iter().filter_map(|(key, text)| Some((key, text?)));
    let (none, some): (Vec<_>, Vec<_>) = given.partition(|(_, text)| text == "none");
    if none.is_empty() && some.is_empty() && request.lag.is_none() {
        let why = "nothing to change, expected --trials, --epochs, --wall-clock, --compute, --target or --lag";
        return Err(Error::Usage(why.to_owned()));
    }
    let overrides: Vec<String> =
        some.iter().map(|(key, text)| format!("budget.{key}={text}")).collect();
    let read = reread(recorded, &overrides, registry)?.budget;
    if request.lag.is_some() && study.lag_limit().is_none() {
        let why = "--lag has no effect: this study's sampler waits for no results";
        return Err(Error::Usage(why.to_owned()));
    }
    if let Some(lag) = request.lag.filter(|lag| !LAGS.contains(lag)) {
        return Err(Error::Usage(format!(
            "--lag {lag}: expected an integer from 0 to {}",
            LAGS.end()
        )));
    }
    let mut budget = Budget { lag: request.lag.or(now.lag), ..now };
    for (key, _) in some {
        match key {
            "trials" => budget.trials = read.trials,
            "epochs" => budget.epochs = read.epochs,
            "wall_clock" => budget.wall_clock_seconds = read.wall_clock_seconds,
            "compute" => budget.compute_seconds = read.compute_seconds,
            "trial_timeout" => budget.trial_timeout_seconds = read.trial_timeout_seconds,
            _ => budget.target = read.target,
        }
    }
    for (key, _) in none {
        match key {
            "wall_clock" => budget.wall_clock_seconds = None,
            "compute" => budget.compute_seconds = None,
            "trial_timeout" => budget.trial_timeout_seconds = None,
            "target" => budget.target = None,
            _ => return Err(Error::Usage(format!("--{key} none: expected a number"))),
        }
    }
    Ok(budget)
}

pub(super) fn check_extension(
    recorded: &Recorded,
    budget: &Budget,
    warn: impl Fn(&str),
) -> Result<(), Error> {
    let study = &recorded.study;
    let before = recorded.study.creation.spec.budget;
    let exited = study.trials.iter().filter(|trial| trial.exit.is_some()).count();
    let outlasts_programs = exited > 0 && budget.epochs > before.epochs;
    let is_enqueued = orders::waiting(&recorded.folder)
        .iter()
        .flatten()
        .any(|it| matches!(it.event.bare(), Event::ConfigWanted(..)));
    let is_useful = outlasts_programs
        || is_enqueued && budget.trials > before.trials
        || budget.trial_timeout_seconds != before.trial_timeout_seconds;
    expect_more(recorded, budget, is_useful || leaves_something(study, budget))?;
    if outlasts_programs {
        warn(&format!(
            "the program has already exited in {exited} of {} trials: those get no more epochs",
            study.trials.len()
        ));
    }
    if study.began_in_format_1() {
        check_migrated(recorded, budget, warn)?;
    }
    Ok(())
}

/// A study of format 1 cannot rebuild its partitions, and has no checkpoints of its finished trials.
fn check_migrated(recorded: &Recorded, budget: &Budget, warn: impl Fn(&str)) -> Result<(), Error> {
    let creation = &recorded.study.creation;
    let lacks_data = |folder: &RunFolder| {
        !creation.manifest.blobs().all(|blob| BlobStore::exists_in(&folder.blobs(), &blob.digest))
    };
    if recorded.run_folder().is_some_and(lacks_data) {
        return Err(Error::Usage(format!(
            "{} lacks its partitions, and those of format 1 cannot be rebuilt: restore its blobs/, \
             or start a new run with this one as search.known",
            recorded.title()
        )));
    }
    if budget.epochs > creation.spec.budget.epochs {
        warn("format 1 kept no checkpoints of finished trials: those restart from epoch 1");
    }
    Ok(())
}

/// Reparses a run's study file with overrides. Errors name the corresponding command-line flags.
pub(super) fn reread(
    recorded: &Recorded,
    overrides: &[String],
    registry: &Registry,
) -> Result<StudyFile, Error> {
    let families = registry.declared();
    let document = &recorded.study.creation.document;
    StudyFile::parse(document, "study.json", overrides, &families).map_err(|mistakes| {
        let message = mistakes.to_string().replace("--set budget.", "--");
        Error::Usage(
            message
                .replace("--wall_clock", "--wall-clock")
                .replace("--trial_timeout", "--trial-timeout"),
        )
    })
}

/// Rejects a budget that leaves an ended study nothing to do.
pub(super) fn expect_more(
    recorded: &Recorded,
    budget: &Budget,
    has_work: bool,
) -> Result<(), Error> {
    let study = &recorded.study;
    let title = recorded.title();
    let refuse = |why: String| Err(Error::Usage(format!("{title} {why}")));
    let seconds = |millis: u64| millis.div_ceil(1000);
    match study.phase {
        Phase::Ended(Conclusion::Misread) => refuse(
            "was stopped because its output is ambiguous: correct the study file and run it again"
                .to_owned(),
        ),
        Phase::Ended(Conclusion::Cancelled) => {
            refuse("was cancelled, expected one that can be resumed".to_owned())
        }
        Phase::Ended(_)
            if budget
                .wall_clock_seconds
                .is_some_and(|it| it.saturating_mul(1000) <= study.active_millis) =>
        {
            let ran = seconds(study.active_millis);
            refuse(format!("has run for {ran}s, expected a --wall-clock above that, +TIME or none"))
        }
        Phase::Ended(_)
            if budget
                .compute_seconds
                .is_some_and(|it| it.saturating_mul(1000) <= study.compute_millis) =>
        {
            let took = seconds(study.compute_millis);
            refuse(format!(
                "has computed for {took}s, expected a --compute above that, +TIME or none"
            ))
        }
        Phase::Ended(_) if reached(study, budget) => {
            refuse("has reached its target, expected another --target or none".to_owned())
        }
        Phase::Ended(_) if !has_work => {
            let trials = study.trials.len();
            let epochs = study.creation.spec.budget.epochs;
            if Population::of(&study.creation.spec).is_some() {
                return refuse(format!(
                    "is a population that has trained for its {epochs} epochs and cannot grow, expected \
                     more --epochs"
                ));
            }
            refuse(format!(
                "has had its {trials} trials of {epochs} epochs, expected more of either"
            ))
        }
        _ => Ok(()),
    }
}

fn reached(study: &Study, budget: &Budget) -> bool {
    let direction = study.creation.spec.objective.direction;
    let best = study.best().map(|(_, best)| best.value);
    best.zip(budget.target).is_some_and(|(best, target)| !direction.better(target, best))
}

/// Whether an ended study has work to do under `budget`.
fn leaves_something(study: &Study, budget: &Budget) -> bool {
    let mut spec = study.creation.spec.clone();
    spec.budget = *budget;
    let goes_on = |trial: &wallaby_core::trial::Trial| trial.may_go_on(budget.epochs);
    // Enqueued configurations come on top of a grid.
    let has_enqueued = !study.enqueued.is_empty()
        && budget.trials.is_none_or(|it| it as usize > study.trials.len());
    has_enqueued
        || spec.trials_max() > study.trials.len() as u64
        || study.trials.iter().any(goes_on)
}
