//! `wallaby label RUN`.

use super::foreground::foreground;
use super::{ChangedRun, CommandResult, OutputMode, acknowledge};
use crate::api::requests::LabelRequest;
use clap::Args;
use wallaby_train::Registry;

/// Set a study's note or tags, archive it, or exclude a trial
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby label runs/digits-1 --note 'wider networks, as Ann proposed' --tags wide,adam
  wallaby label runs/digits-1 --trial 3 --note 'good, but slow'
  wallaby label runs/digits-1 --trial 5 --excluded true --note 'it saw the validation rows'
  wallaby label runs/digits-1 --archived true

Omitted options are left unchanged. `wallaby list --all` includes archived studies.")]
pub(super) struct LabelArgs {
    #[command(flatten)]
    path: ChangedRun,
    #[command(flatten)]
    request: LabelRequest,
}

pub(super) fn label(args: &LabelArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    let accepted = service.label(&study, &args.request)?;
    let code = acknowledge(&accepted.ack)?;
    match accepted.runnable {
        Some(finished) => foreground(finished, None, OutputMode::default(), registry),
        None => Ok(code),
    }
}
