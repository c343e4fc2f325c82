//! `wallaby extend RUN`: a study goes on with a larger budget.

use super::{Manner, Outcome, RunPath, look_at_run, report, run, show};
use crate::cluster::block_on;
use crate::error::{Code, Error};
use crate::orders::{self, Given};
use crate::recorded::Recorded;
use crate::run_folder::RunFolder;
use crate::study_file::{StudyFile, seconds_of};
use clap::Args;
use wallaby_actors::blobs::BlobStore;
use wallaby_core::engine::Event;
use wallaby_core::policy::Population;
use wallaby_core::record::Conclusion;
use wallaby_core::spec::Budget;
use wallaby_core::study::{Phase, Study};
use wallaby_train::Registry;

/// Increase the budget of a running or finished study
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby extend runs/digits-1 --trials 32
  wallaby extend runs/digits-1 --trials +16 --epochs 10 --wall-clock +2h
  wallaby extend digits --target none --cluster my-cluster

A plain value is the new total; with + it is added to the current budget. Trials that completed \
the old number of epochs resume where they stopped.")]
pub(super) struct ExtendArgs {
    #[command(flatten)]
    path: RunPath,
    /// Total or additional trials
    #[arg(long, value_name = "N|+N")]
    trials: Option<String>,
    /// Total or additional epochs per trial
    #[arg(long, value_name = "N|+N")]
    epochs: Option<String>,
    /// Total or additional wall-clock time; `none` for no limit
    #[arg(long, value_name = "TIME|+TIME")]
    wall_clock: Option<String>,
    /// Total or additional compute time, summed over all units; `none` for no limit
    #[arg(long, value_name = "TIME|+TIME")]
    compute: Option<String>,
    /// Total or additional training time per trial; `none` for no limit
    #[arg(long, value_name = "TIME|+TIME")]
    trial_timeout: Option<String>,
    /// The objective value at which the study stops; `none` removes it
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    target: Option<String>,
    /// Number of concurrent units [default: from the study file]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=1024))]
    slots: Option<u32>,
    #[command(flatten)]
    manner: Manner,
}

pub(super) fn extend(args: &ExtendArgs, registry: &Registry) -> Outcome {
    let recorded = look_at_run(&args.path)?;
    let budget = args.budget(&recorded, registry)?;
    let (study, before) = (&recorded.study, recorded.study.creation.spec.budget);
    let exited = study.trials.iter().filter(|trial| trial.exit.is_some()).count();
    let outlasts_programs = exited > 0 && budget.epochs > before.epochs;
    let is_enqueued = orders::waiting(&recorded.folder)
        .iter()
        .flatten()
        .any(|it| matches!(it.event, Event::ConfigWanted(_)));
    let is_useful = outlasts_programs
        || is_enqueued && budget.trials > before.trials
        || budget.trial_timeout_seconds != before.trial_timeout_seconds;
    expect_more(&recorded, &budget, is_useful || leaves_something(study, &budget))?;
    if outlasts_programs {
        report(&format!(
            "the program has already exited in {exited} of {} trials: those get no more epochs",
            study.trials.len()
        ));
    }
    if recorded.study.began_in_format_1() {
        check_migrated(&recorded, &budget)?;
    }
    // Others may use the run from here on.
    drop(recorded);
    if let Some((client, name)) = args.path.remote()? {
        block_on(async { Ok(client.extend(name, &budget).await?) })?;
        show(&format!("{name} is running; `wallaby watch {name}` shows it\n"));
        return Ok(Code::Done);
    }
    let folder = RunFolder::at(&args.path.run);
    let path = folder.path().display();
    match orders::give(&folder, &Event::BudgetWanted(budget))? {
        Given::Idle(lock) => {
            return run::go_on(folder, lock, args.slots, args.manner, registry);
        }
        Given::Taken => {
            show(&format!("{path} has its new budget; the process that runs it continues\n"))
        }
        Given::Waits(process) => report(&format!(
            "{path} is in use by process {process}, which does not run it: the next `wallaby resume \
             {path}` continues with the new budget"
        )),
    }
    Ok(Code::Done)
}

/// A study of format 1 cannot rebuild its partitions, and has no checkpoints of its finished trials.
fn check_migrated(recorded: &Recorded, budget: &Budget) -> Result<(), Error> {
    let creation = &recorded.study.creation;
    let is_stored = |digest| BlobStore::exists_in(&recorded.folder.blobs(), digest);
    if recorded.distant.is_none() && !creation.manifest.blobs().all(|blob| is_stored(&blob.digest))
    {
        return Err(Error::Usage(format!(
            "{} lacks its partitions, and those of format 1 cannot be rebuilt: restore its blobs/, \
             or start a new run with this one as search.known",
            recorded.title()
        )));
    }
    if budget.epochs > creation.spec.budget.epochs {
        report("format 1 kept no checkpoints of finished trials: those restart from epoch 1");
    }
    Ok(())
}

impl ExtendArgs {
    /// The whole new budget.
    fn budget(&self, recorded: &Recorded, registry: &Registry) -> Result<Budget, Error> {
        let now = recorded.study.creation.spec.budget;
        let whole = |text: &String, now: u32| match text.strip_prefix('+').map(str::parse::<u32>) {
            Some(Ok(more)) => now.saturating_add(more).to_string(),
            _ => text.clone(),
        };
        let time = |text: &String, now: u64| match text.strip_prefix('+').and_then(seconds_of) {
            Some(more) => format!("{}s", now.saturating_add(more)),
            None => text.clone(),
        };
        // Without a limit so far, more counts from what the study has had.
        let study = &recorded.study;
        let trials = now.trials.unwrap_or(u32::try_from(study.trials_max()).unwrap_or(u32::MAX));
        let wall_clock = now.wall_clock_seconds.unwrap_or(study.active_millis.div_ceil(1000));
        let compute = now.compute_seconds.unwrap_or(study.compute_millis.div_ceil(1000));
        let given = [
            ("trials", self.trials.as_ref().map(|text| whole(text, trials))),
            ("epochs", self.epochs.as_ref().map(|text| whole(text, now.epochs))),
            ("wall_clock", self.wall_clock.as_ref().map(|text| time(text, wall_clock))),
            ("compute", self.compute.as_ref().map(|text| time(text, compute))),
            (
                "trial_timeout",
                self.trial_timeout
                    .as_ref()
                    .map(|text| time(text, now.trial_timeout_seconds.unwrap_or(0))),
            ),
            ("target", self.target.clone()),
        ];
        let given = given.into_iter().filter_map(|(key, text)| Some((key, text?)));
        let (none, some): (Vec<_>, Vec<_>) = given.partition(|(_, text)| text == "none");
        if none.is_empty() && some.is_empty() {
            let why = "nothing to change, expected --trials, --epochs, --wall-clock, --compute or --target";
            return Err(Error::Usage(why.to_owned()));
        }
        let overrides: Vec<String> =
            some.iter().map(|(key, text)| format!("budget.{key}={text}")).collect();
        let read = reread(recorded, &overrides, registry)?.budget;
        let mut budget = now;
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
}

/// The study file of a run with changes; mistakes are told as those of the command line.
pub(super) fn reread(
    recorded: &Recorded,
    overrides: &[String],
    registry: &Registry,
) -> Result<StudyFile, Error> {
    let families = registry.declared();
    let document = &recorded.study.creation.document;
    StudyFile::parse(document, "study.json", overrides, &families)
        .map_err(|mistakes| Error::Usage(mistakes.to_string().replace("--set budget.", "--")))
}

/// Refuses a budget with which a study that is over has nothing left to do.
pub(super) fn expect_more(
    recorded: &Recorded,
    budget: &Budget,
    has_work: bool,
) -> Result<(), Error> {
    let (study, title) = (&recorded.study, recorded.title());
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
            let (trials, epochs) = (study.trials.len(), study.creation.spec.budget.epochs);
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

/// Whether a study that is over has something left to do.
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
