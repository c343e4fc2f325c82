//! `wallaby enqueue RUN NAME=VALUE…`: a configuration to be tried next.

use super::extend::reread;
use super::{Outcome, RunPath, key_and_value, look_at_run, report, show};
use crate::cluster::block_on;
use crate::error::{Code, Error};
use crate::orders::{self, Given};
use crate::recorded::Recorded;
use crate::run_folder::{RunFolder, resume_command};
use clap::Args;
use wallaby_core::engine::Event;
use wallaby_core::spec::PolicyKind;
use wallaby_core::study::Phase;
use wallaby_train::Registry;

/// Queue a configuration as a study's next trial
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby enqueue runs/digits-1 learning_rate=0.003 width=64
  wallaby enqueue digits learning_rate=0.003 --cluster my-cluster

It counts towards the study's trial budget. Hyperparameters that you omit are sampled.")]
pub(super) struct EnqueueArgs {
    #[command(flatten)]
    path: RunPath,
    /// A hyperparameter and its value, in study-file syntax
    #[arg(value_name = "NAME=VALUE", required = true, value_parser = key_and_value)]
    values: Vec<String>,
}

pub(super) fn enqueue(args: &EnqueueArgs, registry: &Registry) -> Outcome {
    let recorded = look_at_run(&args.path)?;
    let overrides: Vec<String> =
        args.values.iter().map(|value| format!("search.first.{value}")).collect();
    let file = reread(&recorded, &overrides, registry)
        .map_err(|error| Error::Usage(error.to_string().replace("--set search.first.", "")))?;
    let config = file.search.first.into_iter().next().unwrap_or_default();
    let remark = remark(&recorded)?;
    drop(recorded);
    let event = Event::ConfigWanted(config.clone());
    if let Some((client, name)) = args.path.remote()? {
        block_on(async { Ok(client.enqueue(name, &config).await?) })?;
    } else {
        let folder = RunFolder::at(&args.path.run);
        if let (Given::Idle(_), None) = (orders::give(&folder, &event)?, &remark) {
            report(&format!("`{}` resumes the study", resume_command(folder.path())));
        }
    }
    show("the configuration is tried next\n");
    remark.iter().for_each(|remark| report(remark));
    Ok(Code::Done)
}

/// What stands in the way of the configuration for now.
fn remark(recorded: &Recorded) -> Result<Option<String>, Error> {
    let (study, title) = (&recorded.study, recorded.title());
    let spec = &study.creation.spec;
    if matches!(spec.search.policy, PolicyKind::Population { size, .. } if study.trials.len() >= size as usize)
    {
        let why =
            "trains a population: its new trials continue from others, expected another policy";
        return Err(Error::Usage(format!("{title} {why}")));
    }
    let is_full = study.trials.len() as u64 >= study.trials_max();
    let more = format!("it has had all its trials: `wallaby extend {title} --trials +1` adds one");
    Ok((is_full || matches!(study.phase, Phase::Ended(_))).then_some(more))
}
