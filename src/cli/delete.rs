//! `wallaby delete STUDY`.

use super::{CommandResult, Force, acknowledge, connect, report, show};
use crate::api::requests::StudyRef;
use crate::cluster::ClusterArgs;
use crate::error::Code;
use crate::format::text::bytes_text;
use clap::Args;
use wallaby_train::Registry;

/// Delete a finished study from a cluster; a dry run without --yes
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby delete digits
  wallaby delete digits --yes

Deletes its data, results and best model from all nodes. Fetched run folders are kept. Cancel an \
unfinished study first.")]
pub(super) struct DeleteArgs {
    /// The study
    #[arg(value_name = "STUDY")]
    study: String,
    /// Confirm the deletion
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    force: Force,
    #[command(flatten)]
    cluster: ClusterArgs,
}

pub(super) fn delete(args: &DeleteArgs, registry: &Registry) -> CommandResult {
    let service = connect(&args.cluster, registry)?.forcing(args.force.force);
    let name = &args.study;
    if args.yes {
        return acknowledge(&service.delete(&StudyRef::Cluster(name.clone()))?);
    }
    for study in service.status(Some(name))? {
        let trials = study.trials_done;
        let units = study.units_done;
        let size =
            study.bytes_stored.map_or(String::new(), |it| format!(", and {}", bytes_text(it)));
        show(&format!("{name}: would remove {trials} trials that took {units} units{size}\n"));
        if study.is_foreign {
            report(&format!("{name} belongs to {}, so that needs --force", study.label.owner()));
        }
    }
    report("nothing is removed yet; add --yes to do it");
    Ok(Code::Done)
}
