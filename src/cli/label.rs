//! `wallaby label RUN`.

use super::{Outcome, RunPath, look_at_run, show};
use crate::cluster::block_on;
use crate::error::{Code, Error};
use crate::run_folder::RunFolder;
use clap::Args;
use wallaby_core::cluster::label::{Label, LabelChange};
use wallaby_core::ids::TrialId;

/// Set a study's note or tags, or archive it
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby label runs/digits-1 --note 'wider networks, as Ann proposed' --tags wide,adam
  wallaby label runs/digits-1 --trial 3 --note 'good, but slow'
  wallaby label runs/digits-1 --archived true

Omitted options are left unchanged. `wallaby list --all` includes archived studies.")]
pub(super) struct LabelArgs {
    #[command(flatten)]
    path: RunPath,
    /// Replace the note
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,
    /// Attach the note to this trial instead of the study
    #[arg(long, value_name = "N", requires = "note")]
    trial: Option<u32>,
    /// Replace the tags (comma-separated)
    #[arg(long, value_name = "A,B")]
    tags: Option<String>,
    /// Hide the study from `wallaby list`
    #[arg(long, value_name = "BOOL")]
    archived: Option<bool>,
}

pub(super) fn label(args: &LabelArgs) -> Outcome {
    let tags = args.tags.as_ref().map(|tags| {
        let tags = tags.split(',').map(str::trim).filter(|tag| !tag.is_empty());
        tags.map(str::to_owned).collect()
    });
    let mut change = LabelChange { tags, archived: args.archived, ..LabelChange::default() };
    match args.trial {
        Some(trial) => {
            require(&args.path, trial)?;
            change.trials.extend(args.note.clone().map(|note| (TrialId(trial), note)));
        }
        None => change.note = args.note.clone(),
    }
    let Label { note, tags, archived, trials, .. } = match args.path.remote()? {
        Some((client, name)) => block_on(async {
            client.change_label(name, &change).await?;
            Ok(client.study(name).await?.label)
        })?,
        None => {
            let folder = RunFolder::at(&args.path.run);
            folder.require()?;
            folder.change_label(change)?
        }
    };
    let tags = if tags.is_empty() { "none".to_owned() } else { tags.join(", ") };
    let archived = if archived { "; archived" } else { "" };
    show(&format!("tags: {tags}{archived}\n{note}\n"));
    trials.iter().for_each(|(trial, note)| show(&format!("{trial}: {note}\n")));
    Ok(Code::Done)
}

/// That there is such a trial.
fn require(path: &RunPath, trial: u32) -> Result<(), Error> {
    let recorded = look_at_run(path)?;
    match recorded.study.trials.len() {
        count if (trial as usize) < count => Ok(()),
        count => {
            let words = format!("{} has {count} trials, numbered from 0", recorded.title());
            Err(Error::Usage(format!("--trial {trial}: {words}")))
        }
    }
}
