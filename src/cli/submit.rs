//! `wallaby submit FILE`.

use super::foreground::AcceptChanges;
use super::read_progress::progress_callback;
use super::{CommandResult, Force, Overrides, connect, report, show};
use crate::api::requests::StudyRef;
use crate::cluster::ClusterArgs;
use crate::error::Code;
use crate::format::json;
use crate::format::text::bytes_text;
use crate::run::launch::read_study;
use crate::service::{Ensured, SubmitOptions, UploadProgress};
use clap::Args;
use console::Term;
use std::path::PathBuf;
use wallaby_core::spec::{NAME_MAX, is_name};
use wallaby_data::diagnostic::counted;
use wallaby_train::Registry;

/// Submit a study and its data to a cluster
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby submit examples/digits.toml --cluster my-cluster
  wallaby submit examples/digits.toml --name digits-2 --priority 40 --set budget.trials=64
  wallaby submit examples/digits.toml --name digits-3 --data-of digits --set search.sampler=tpe

The command is idempotent: the cluster does not create the same study twice. Slots and devices \
come from the nodes' configuration; run.device only selects among the nodes.")]
pub(super) struct SubmitArgs {
    /// The study file (TOML, or JSON if it ends in .json), or - for standard input
    #[arg(value_name = "FILE")]
    file: PathBuf,
    /// The study's name in the cluster [default: the name in the file]
    #[arg(long, value_name = "STUDY", value_parser = study_name)]
    name: Option<String>,
    /// From 1 to 100: studies share the slots in proportion to their priorities [default: 10]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100))]
    priority: Option<u32>,
    /// For operators: take its share even from studies with run.preemptible = false, if their programs resume
    #[arg(long)]
    preempt: bool,
    /// Reuse the data of this cluster study instead of reading it again; the `data` sections must
    /// match
    #[arg(long, value_name = "STUDY")]
    data_of: Option<String>,
    /// Pass this environment variable to the trials, such as HF_TOKEN; repeatable. The cluster stores
    /// its value encrypted
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    env: Vec<String>,
    /// For `wallaby.run`: submit or extend the study at --name, which identifies its code
    #[arg(long, hide = true, requires_all = ["name", "json"])]
    ensure: bool,
    #[command(flatten)]
    changes: AcceptChanges,
    #[command(flatten)]
    force: Force,
    #[command(flatten)]
    overrides: Overrides,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Print a JSON object: study, id, blobs, bytes, data_lacking, existed, finished
    #[arg(long)]
    json: bool,
}

/// Validates a study name by the same rule as the study file.
fn study_name(text: &str) -> Result<String, String> {
    let expected = || format!("expected a name of at most {NAME_MAX} letters, digits, - and _");
    is_name(text).then(|| text.to_owned()).ok_or_else(expected)
}

pub(super) fn submit(args: &SubmitArgs, registry: &Registry) -> CommandResult {
    let service = connect(&args.cluster, registry)?.forcing(args.force.force);
    let service = service.accepting_changes(args.changes.accept_changes);
    let file = read_study(&args.file, &args.overrides.to_list(), registry)?;
    let service = service.with_variables(&args.env)?;
    let mut name = args.name.clone();
    let mut restores = false;
    let study = StudyRef::Cluster(name.clone().unwrap_or_else(|| file.name.clone()));
    let ensured = match args.changes.accept_changes {
        _ if args.ensure => Some(service.ensure(&file, &study)?),
        true => service.continue_with(&file, &study)?,
        false => None,
    };
    match ensured {
        None => {}
        Some(Ensured::Start(study)) => name = Some(study.name()),
        Some(Ensured::Restore(study)) => (name, restores) = (Some(study.name()), true),
        Some(Ensured::Exists(study, _)) => {
            service.warn_of_kept_variables(&study.name())?;
            if args.json {
                show(&json::text(serde_json::json!({"study": study.name()})));
            }
            return Ok(Code::Done);
        }
    }
    let options = SubmitOptions {
        name,
        priority: args.priority,
        data_of: args.data_of.clone(),
        restores,
        preempts_all: args.preempt,
    };
    let submitted = service.submit(file, options, progress_callback(), show_upload);
    update_line("");
    let submitted = submitted?;
    let name = &submitted.study;
    service.warn_of_kept_variables(name)?;
    match (submitted.existed, submitted.finished) {
        _ if restores => {}
        (false, _) => report(&format!("new study {name} in the cluster")),
        (true, false) => report(&format!("{name} is already in the cluster, and not finished")),
        (true, true) => report(&format!("{name} in the cluster is already finished")),
    }
    if args.json {
        show(&json::text(&submitted));
    } else {
        let bytes = bytes_text(submitted.bytes);
        let blobs = counted(submitted.blobs as u64, "blob", "blobs");
        show(submitted.request.as_deref().unwrap_or_default());
        show(&format!("{name}: {blobs}, {bytes} sent\n"));
        report(&format!("`wallaby watch {name}` shows it, `wallaby fetch {name} DIR` fetches it"));
    }
    Ok(Code::Done)
}

fn show_upload(upload: UploadProgress) {
    let bytes = bytes_text(upload.bytes);
    let all = bytes_text(upload.bytes_total);
    let progress = format!("{} of {} blobs, {bytes} of {all}", upload.blobs, upload.blobs_total);
    update_line(if upload.blobs < upload.blobs_total { &progress } else { "" });
}

/// Replaces the last line of a terminal; does nothing elsewhere.
fn update_line(text: &str) {
    let term = Term::stderr();
    if term.is_term() {
        // A failure to show progress must not stop the upload.
        let _ = term.clear_line().and_then(|()| term.write_str(text));
    }
}
