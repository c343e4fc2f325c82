//! `wallaby verify RUN`.

use super::{Outcome, RunPath, read_run, report, show};
use crate::description::{class_name, numerics_text};
use crate::error::{Code, Error};
use crate::verify::{Verdict, Verifier};
use clap::Args;
use wallaby_core::ids::TrialId;
use wallaby_train::Registry;

/// Replay a run's decisions and retrain its trials to check bitwise reproducibility
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby verify runs/digits-1 --trial 3")]
pub(super) struct VerifyArgs {
    #[command(flatten)]
    path: RunPath,
    /// Verify only this trial
    #[arg(long, value_name = "N")]
    trial: Option<u32>,
}

pub(super) fn verify(args: &VerifyArgs, registry: &Registry) -> Outcome {
    let recorded = read_run(&args.path)?;
    let verifier = Verifier::of_run(recorded, registry)?;
    let (own, study) = (verifier.own_class()?, verifier.study());
    if study.numerics.iter().any(|class| *class != own) {
        report(&format!(
            "this run was computed, at least in part, in another numerics class: {}\n\
             this machine has {}: each trial is checked up to the first unit of another class that differs here",
            numerics_text(study),
            class_name(own),
        ));
    }
    let all = verifier.trials();
    let trials = match args.trial.map(TrialId) {
        None => all,
        Some(trial) if all.contains(&trial) => vec![trial],
        Some(trial) => {
            let known = all.len().saturating_sub(1);
            return Err(Error::Usage(format!("--trial {}: expected 0 to {known}", trial.0)));
        }
    };
    if trials.is_empty() {
        show("no trial yet: nothing to verify\n");
    }
    let (mut different, mut unchecked) = (0, 0);
    for trial in &trials {
        match verifier.verify(*trial, own)? {
            Verdict::OtherClass(equal, unit, class) => {
                unchecked += 1;
                let class = class_name(class);
                show(&format!(
                    "{trial}: {equal} units equal; not checked from {unit} on, computed in {class}\n"
                ));
            }
            Verdict::Equal(units) => show(&format!("{trial}: {units} units, every bit equal\n")),
            Verdict::Different(what) => {
                different += 1;
                show(&format!("{trial}: DIFFERENT, {what}\n"));
            }
        }
    }
    if args.trial.is_none() && study.began_in_format_1() {
        show("decisions not checked: format 1 had other samplers and policies\n");
    } else if args.trial.is_none() {
        let decisions = verifier.check_decisions();
        let decisions = decisions
            .map_err(|what| Error::CheckFailed(format!("another decision follows: {what}")))?;
        show(&format!("{decisions} decisions, each follows from the results\n"));
    }
    match (different, unchecked) {
        (0, 0) => Ok(Code::Done),
        (1.., _) => {
            Err(Error::CheckFailed(format!("{different} of {} trials differ", trials.len())))
        }
        _ => Err(Error::OtherNumerics(format!(
            "{unchecked} of {} trials cannot be checked to their end: they ran in another numerics class",
            trials.len()
        ))),
    }
}
