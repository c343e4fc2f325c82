//! `wallaby fetch STUDY DIR`.

use super::{CommandResult, connect, report, show};
use crate::api::requests::StudyRef;
use crate::cluster::ClusterArgs;
use crate::error::Code;
use crate::format::text::bytes_text;
use crate::service::FetchOptions;
use clap::Args;
use serde_json::json;
use std::path::PathBuf;
use wallaby_train::Registry;

/// Download a cluster study into a run folder
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby fetch digits runs/digits
  wallaby verify runs/digits

The folder is usable without the cluster. For a running study it holds the results so far; rerun \
the command to fetch the rest.")]
pub(super) struct FetchArgs {
    /// The study
    #[arg(value_name = "STUDY")]
    study: String,
    /// The run folder: a new one, or an earlier fetch of this study
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    #[command(flatten)]
    cluster: ClusterArgs,
    /// Skip the data; `verify` then reads the original file
    #[arg(long)]
    no_data: bool,
    /// Fetch the best model only if a node stores it; do not retrain or test it
    #[arg(long)]
    stored: bool,
    /// Print a JSON object: study, run, records, bytes, ended
    #[arg(long)]
    json: bool,
}

pub(super) fn fetch(args: &FetchArgs, registry: &Registry) -> CommandResult {
    let extent = FetchOptions { data: !args.no_data, computed: !args.stored };
    let study = StudyRef::Cluster(args.study.clone());
    let fetched = connect(&args.cluster, registry)?.fetch(&study, &args.dir, extent)?;
    let dir = args.dir.display();
    if args.json {
        let summary = json!({"study": args.study, "run": dir.to_string(), "records": fetched.records,
            "bytes": fetched.bytes, "ended": fetched.ended});
        show(&format!("{summary:#}\n"));
    } else {
        let records = fetched.records;
        let bytes = bytes_text(fetched.bytes);
        show(&format!("{} in {dir}: {records} records, {bytes}\n", args.study));
        if !fetched.ended {
            report("the study has not ended: repeat the command to fetch the rest");
        }
    }
    Ok(Code::Done)
}
