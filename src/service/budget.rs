//! Turns a request to extend a study into its new budget, and rejects one that leaves nothing to do.

use crate::api::requests::ExtendRequest;
use crate::error::Error;
use crate::run::folder::RunFolder;
use crate::run::inbox;
use crate::run::recorded::RecordedStudy;
use crate::study_file::{StudyFile, parse_duration};
use wallaby_blobs::BlobStore;
use wallaby_core::engine::Event;
use wallaby_core::policy::Population;
use wallaby_core::record::Conclusion;
use wallaby_core::spec::{Budget, LAGS, PolicyKind, REPEATS};
use wallaby_core::study::{Phase, Study};
use wallaby_core::trial::Trial;
use wallaby_train::Registry;

const LAG_UNUSED: &str = "--lag has no effect: this study's sampler waits for no results";

/// Turns `+N` into the total. Other text is left for the caller to validate.
pub(super) fn resolve_count(text: &str, base: u32) -> String {
    match text.strip_prefix('+').map(str::parse::<u32>) {
        Some(Ok(more)) => base.saturating_add(more).to_string(),
        _ => text.to_owned(),
    }
}

/// The whole new budget.
pub(super) fn extended_budget(
    request: &ExtendRequest,
    recorded: &RecordedStudy,
    registry: &Registry,
) -> Result<Budget, Error> {
    let current = recorded.study.creation.spec.budget;
    let resolve_duration =
        |text: &String, base: u64| match text.strip_prefix('+').and_then(parse_duration) {
            Some(more) => format!("{}s", base.saturating_add(more)),
            None => text.clone(),
        };
    // If there was no limit, `+N` counts from what the study has used.
    let study = &recorded.study;
    let trials = match study.creation.spec.reinvests() && current.trials.is_none() {
        true => study.trials.len() as u32 - study.clones,
        false => current.trials.unwrap_or(u32::try_from(study.trials_max()).unwrap_or(u32::MAX)),
    };
    let trainings = current.trainings.unwrap_or_else(|| study.trainings_spent().ceil() as u32);
    let wall_clock = current.wall_clock_seconds.unwrap_or(study.active_millis.div_ceil(1000));
    let compute = current.compute_seconds.unwrap_or(study.compute_millis.div_ceil(1000));
    let requested = [
        ("trials", request.trials.as_ref().map(|text| resolve_count(text, trials))),
        ("trainings", request.trainings.as_ref().map(|text| resolve_count(text, trainings))),
        ("epochs", request.epochs.as_ref().map(|text| resolve_count(text, current.epochs))),
        ("wall_clock", request.wall_clock.as_ref().map(|text| resolve_duration(text, wall_clock))),
        ("compute", request.compute.as_ref().map(|text| resolve_duration(text, compute))),
        (
            "trial_timeout",
            request
                .trial_timeout
                .as_ref()
                .map(|text| resolve_duration(text, current.trial_timeout_seconds.unwrap_or(0))),
        ),
        ("target", request.target.clone()),
    ];
    let requested = requested.into_iter().filter_map(|(key, text)| Some((key, text?)));
    let (cleared, changed): (Vec<_>, Vec<_>) = requested.partition(|(_, text)| text == "none");
    if cleared.is_empty()
        && changed.is_empty()
        && request.lag.is_none()
        && request.repeats.is_none()
    {
        let why = "nothing to change, expected --trials, --trainings, --epochs, --repeats, --wall-clock, --compute, --target or --lag";
        return Err(Error::Usage(why.to_owned()));
    }
    let overrides: Vec<String> =
        changed.iter().map(|(key, text)| format!("budget.{key}={text}")).collect();
    let parsed = reparse(recorded, &overrides, registry)?.budget;
    let spec = &study.creation.spec;
    if request.lag.is_some() && study.lag_limit().is_none() {
        return Err(Error::Usage(LAG_UNUSED.to_owned()));
    }
    if let Some(lag) = request.lag.filter(|lag| !LAGS.contains(lag)) {
        return Err(Error::Usage(format!(
            "--lag {lag}: expected an integer from 0 to {}",
            LAGS.end()
        )));
    }
    let mut budget = Budget { lag: request.lag.or(current.lag), ..current };
    // A new count replaces a budget of the other kind.
    if changed.iter().any(|(key, _)| ["trials", "trainings"].contains(key)) {
        (budget.trials, budget.trainings) = (None, None);
    }
    if request.trainings.is_some()
        && spec.search.promotion.is_none()
        && spec.search.policy != PolicyKind::None
    {
        return Err(Error::Usage(
            "--trainings: this study's policy counts trials, expected --trials".to_owned(),
        ));
    }
    for (key, _) in changed {
        match key {
            "trials" => budget.trials = parsed.trials,
            "trainings" => budget.trainings = parsed.trainings,
            "epochs" => budget.epochs = parsed.epochs,
            "wall_clock" => budget.wall_clock_seconds = parsed.wall_clock_seconds,
            "compute" => budget.compute_seconds = parsed.compute_seconds,
            "trial_timeout" => budget.trial_timeout_seconds = parsed.trial_timeout_seconds,
            _ => budget.target = parsed.target,
        }
    }
    for (key, _) in cleared {
        match key {
            "wall_clock" => budget.wall_clock_seconds = None,
            "compute" => budget.compute_seconds = None,
            "trial_timeout" => budget.trial_timeout_seconds = None,
            "target" => budget.target = None,
            "trainings" if budget.trials.is_some() => budget.trainings = None,
            _ => return Err(Error::Usage(format!("--{key} none: expected a number"))),
        }
    }
    if let Some(text) = &request.repeats {
        budget = with_repeats(
            budget,
            text,
            request.trials.is_none() && request.trainings.is_none(),
            study,
        )?;
    }
    if let Some((repeats, trials)) = budget.repeats.zip(budget.full_trials())
        && trials <= repeats
    {
        let why = format!("{trials} trials: expected more than the {repeats} repeats among them");
        return Err(Error::Usage(why));
    }
    Ok(budget)
}

/// `budget` with the repeats of `--repeats`. With `adds_trials`, the search keeps its number of trials,
/// and one that has ended stays so.
fn with_repeats(
    budget: Budget,
    text: &str,
    adds_trials: bool,
    study: &Study,
) -> Result<Budget, Error> {
    if matches!(study.creation.spec.search.policy, PolicyKind::Population { .. }) {
        let why =
            "--repeats: a population's trials continue from each other, and cannot be repeated";
        return Err(Error::Usage(why.to_owned()));
    }
    let allowed = study.repeats.max(*REPEATS.start())..=*REPEATS.end();
    let repeats = resolve_count(text, budget.repeats.unwrap_or(0)).parse::<u32>().ok();
    let repeats = repeats.filter(|repeats| allowed.contains(repeats)).ok_or_else(|| {
        let (least, most) = (allowed.start(), allowed.end());
        Error::Usage(format!("--repeats {text}: expected a total of {least} to {most}"))
    })?;
    if repeats == study.repeats && adds_trials {
        let why =
            format!("{repeats} repeats have already started, expected more, such as +{repeats}");
        return Err(Error::Usage(format!("--repeats {text}: {why}")));
    }
    if let Some(trainings) = budget.trainings.filter(|_| adds_trials && study.search_was_paid_for())
    {
        let add = |limit: u32| (limit - budget.repeats.unwrap_or(0)).saturating_add(repeats);
        let (trials, trainings) = (budget.trials.map(add), Some(add(trainings)));
        return Ok(Budget { trials, trainings, repeats: Some(repeats), ..budget });
    }
    let searched = match study.phase {
        Phase::Ended(_) => Some(study.trials.len() as u32 - study.repeats - study.clones),
        _ => budget.search_trials(),
    };
    let trials = match adds_trials {
        true => searched.map(|searched| searched.saturating_add(repeats)),
        false => budget.trials,
    };
    let trainings = budget.trainings.filter(|_| !adds_trials);
    Ok(Budget { trials, trainings, repeats: Some(repeats), ..budget })
}

/// The study's budget, raised to what `file` states. Limits that the file no longer has are lifted.
pub(super) fn raised_budget(file: &StudyFile, study: &Study) -> Budget {
    let current = study.creation.spec.budget;
    let new = file.budget;
    let is_stated = |key: &str| file.stated.contains(&format!("budget.{key}"));
    let was_stated = |key: &str| {
        study
            .creation
            .stated
            .as_ref()
            .is_some_and(|stated| stated.contains(&format!("budget.{key}")))
    };
    let limit = |key: &str, current: Option<u64>, new: Option<u64>| match (current, new) {
        (Some(current), Some(new)) => Some(current.max(new)),
        (Some(_), None) if was_stated(key) => None,
        _ => current,
    };
    let direction = study.creation.spec.objective.direction;
    // A study keeps the kind of its budget. Each of the file's trials is one training, and the reverse.
    let full_trials = new.full_trials().filter(|_| is_stated("trials") || is_stated("trainings"));
    Budget {
        trainings: current.trainings.map(|it| it.max(new.trainings.or(full_trials).unwrap_or(0))),
        trials: match (is_stated("trials"), was_stated("trials") || study.creation.stated.is_none())
        {
            _ if current.trainings.is_some() && current.trials.is_none() => None,
            (false, _) if current.trainings.is_none() && !new.limits_time() => {
                current.trials.map(|it| it.max(full_trials.unwrap_or(0)))
            }
            (false, _) => current.trials,
            (true, true) => current.trials.max(new.trials),
            // The user's number replaces a default.
            (true, false) => new.trials.max(Some(study.trials.len() as u32)),
        },
        repeats: current.repeats.max(new.repeats),
        node_failures: new.node_failures.or(current.node_failures),
        epochs: if is_stated("epochs") { current.epochs.max(new.epochs) } else { current.epochs },
        wall_clock_seconds: limit("wall_clock", current.wall_clock_seconds, new.wall_clock_seconds),
        compute_seconds: limit("compute", current.compute_seconds, new.compute_seconds),
        trial_timeout_seconds: limit(
            "trial_timeout",
            current.trial_timeout_seconds,
            new.trial_timeout_seconds,
        ),
        stall_seconds: if is_stated("stall") {
            current.stall_seconds.max(new.stall_seconds)
        } else {
            current.stall_seconds
        },
        target: match (current.target, new.target) {
            (Some(current), Some(new)) if direction.better(new, current) => Some(new),
            (Some(_), None) if was_stated("target") => None,
            _ => current.target,
        },
        ..current
    }
}

/// The limits that `file` states, and that are tighter than those of `budget`.
pub(super) fn tighter_limits(file: &StudyFile, budget: &Budget) -> Vec<&'static str> {
    let new = file.budget;
    let limits = [
        (
            "wall_clock",
            new.wall_clock_seconds.is_some() && new.wall_clock_seconds != budget.wall_clock_seconds,
        ),
        ("compute", new.compute_seconds.is_some() && new.compute_seconds != budget.compute_seconds),
        (
            "trial_timeout",
            new.trial_timeout_seconds.is_some()
                && new.trial_timeout_seconds != budget.trial_timeout_seconds,
        ),
        ("target", new.target.is_some() && new.target != budget.target),
    ];
    limits.into_iter().filter_map(|(key, is_tighter)| is_tighter.then_some(key)).collect()
}

pub(super) fn check_extension(
    recorded: &RecordedStudy,
    budget: &Budget,
    warn: impl Fn(&str),
) -> Result<(), Error> {
    let study = &recorded.study;
    let before = recorded.study.creation.spec.budget;
    let exited = study.trials.iter().filter(|trial| trial.exit.is_some()).count();
    let outlasts_programs = exited > 0 && budget.epochs > before.epochs;
    let is_enqueued = inbox::pending(&recorded.folder)
        .iter()
        .flatten()
        .any(|request| matches!(request.event.bare(), Event::ConfigRequested(..)));
    let is_useful = outlasts_programs
        || is_enqueued && budget.trials > before.trials
        || budget.trial_timeout_seconds != before.trial_timeout_seconds;
    require_remaining_work(recorded, budget, is_useful || has_remaining_work(study, budget))?;
    if outlasts_programs {
        warn(&format!(
            "the program has already exited in {exited} of {} trials: those get no more epochs; with model.resumes, --trial extends one",
            study.trials.len()
        ));
    }
    if budget.lag != before.lag && study.lag_limit().is_none() {
        warn(LAG_UNUSED);
    }
    let is_final =
        |trial: &&Trial| trial.can_extend(budget.epochs) && !study.can_extend(trial, budget.epochs);
    let final_trials = study.trials.iter().filter(is_final).count();
    if final_trials > 0 {
        warn(&format!(
            "{final_trials} completed trials of an earlier revision cannot resume: they keep their results, and get \
             no more epochs"
        ));
    }
    let best = study.best().and_then(|(id, _)| study.trial(id));
    if let Some(clone) = best.filter(|best| best.from.is_some() && budget.repeats > before.repeats)
    {
        warn(&format!(
            "{}, the best so far, started from other weights and cannot be repeated: the winner of the \
             repeats takes its place",
            clone.id
        ));
    }
    if !study.can_rebuild_partitions() {
        check_migrated(recorded, budget, warn)?;
    }
    Ok(())
}

/// A study of format 1 cannot rebuild its partitions, and has no checkpoints of its finished trials.
fn check_migrated(
    recorded: &RecordedStudy,
    budget: &Budget,
    warn: impl Fn(&str),
) -> Result<(), Error> {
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
pub(super) fn reparse(
    recorded: &RecordedStudy,
    overrides: &[String],
    registry: &Registry,
) -> Result<StudyFile, Error> {
    let families = registry.declared();
    let document = &recorded.study.creation.document;
    StudyFile::parse_stored(document, overrides, &families).map_err(|diagnostics| {
        let message = diagnostics.to_string().replace("--set budget.", "--");
        Error::Usage(
            message
                .replace("--wall_clock", "--wall-clock")
                .replace("--trial_timeout", "--trial-timeout"),
        )
    })
}

/// Rejects a budget that leaves an ended study nothing to do.
pub(super) fn require_remaining_work(
    recorded: &RecordedStudy,
    budget: &Budget,
    has_work: bool,
) -> Result<(), Error> {
    let study = &recorded.study;
    let title = recorded.title();
    let reject = |why: String| Err(Error::Usage(format!("{title} {why}")));
    let seconds = |millis: u64| millis.div_ceil(1000);
    match study.phase {
        Phase::Ended(Conclusion::Misread) => reject(
            "was stopped because its output is ambiguous: correct the study file and run it again"
                .to_owned(),
        ),
        Phase::Ended(Conclusion::Cancelled) => {
            reject("was cancelled, expected one that can be resumed".to_owned())
        }
        Phase::Ended(_)
            if budget
                .wall_clock_seconds
                .is_some_and(|limit| limit.saturating_mul(1000) <= study.active_millis) =>
        {
            let ran = seconds(study.active_millis);
            reject(format!("has run for {ran}s, expected a --wall-clock above that, +TIME or none"))
        }
        Phase::Ended(_)
            if budget
                .compute_seconds
                .is_some_and(|limit| limit.saturating_mul(1000) <= study.compute_millis) =>
        {
            let took = seconds(study.compute_millis);
            reject(format!(
                "has computed for {took}s, expected a --compute above that, +TIME or none"
            ))
        }
        Phase::Ended(_) if has_reached_target(study, budget) => {
            reject("has reached its target, expected another --target or none".to_owned())
        }
        Phase::Ended(_) if !has_work => {
            let trials = study.trials.len();
            let epochs = study.creation.spec.budget.epochs;
            if Population::of(&study.creation.spec).is_some() {
                return reject(format!(
                    "is a population that has trained for its {epochs} epochs and cannot grow, expected \
                     more --epochs"
                ));
            }
            if budget.repeats > Some(study.repeats) {
                return reject(format!(
                    "has had its {trials} trials, and none is left for the repeats, expected more trials"
                ));
            }
            let spec = &study.creation.spec;
            if budget.epochs != epochs && spec.epochs().is_none() {
                return reject(
                    "has no budget of epochs: its program decides how long it trains, so change that, or extend \
                     one trial with --trial".to_owned(),
                );
            }
            if budget.trainings.is_some() && spec.search.promotion.is_some() {
                let spent = study.trainings_spent();
                return reject(format!(
                    "has trained as much as {spent:.1} full trials, expected more --trainings"
                ));
            }
            if budget.full_trials().is_some_and(|wanted| wanted as usize > trials) {
                return reject(format!(
                    "has tried all {trials} configurations of its grid; widen search.space in its study file, and \
                     add --accept-changes"
                ));
            }
            if spec.epochs().is_none() {
                return reject(format!("has had its {trials} trials, expected more --trials"));
            }
            reject(format!(
                "has had its {trials} trials of {epochs} epochs, expected more of either"
            ))
        }
        _ => Ok(()),
    }
}

fn has_reached_target(study: &Study, budget: &Budget) -> bool {
    let direction = study.creation.spec.objective.direction;
    let best = study.best_single().map(|(_, best)| best.value);
    best.zip(budget.target).is_some_and(|(best, target)| !direction.better(target, best))
}

/// Whether an ended study has work to do under `budget`.
fn has_remaining_work(study: &Study, budget: &Budget) -> bool {
    let can_continue = |trial: &Trial| study.can_extend(trial, budget.epochs);
    // Enqueued configurations come on top of a grid.
    let has_enqueued = !study.enqueued.is_empty()
        && budget.full_trials().is_none_or(|trials| trials as usize > study.trials.len());
    // A study with a budget of trials may have trained more than the trainings that replace it.
    let is_spent = study.creation.spec.budget.trainings.is_none()
        && budget.trainings.is_some_and(|it| f64::from(it) <= study.trainings_spent());
    has_enqueued
        || !is_spent && study.trials_max_under(*budget) > study.trials.len() as u64
        || study.trials.iter().any(can_continue)
}
