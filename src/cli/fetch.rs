//! `wallaby fetch STUDY DIR`.

use super::{Outcome, report, show};
use crate::cluster::{ClusterArgs, Extent, block_on, fetch as fetch_study};
use crate::description::bytes_text;
use crate::error::Code;
use clap::Args;
use serde_json::json;
use std::path::PathBuf;
use std::sync::Arc;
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

pub(super) fn fetch(args: &FetchArgs, registry: &Registry) -> Outcome {
    let client = Arc::new(args.cluster.client()?);
    let extent = Extent { data: !args.no_data, computed: !args.stored };
    let fetching = fetch_study(&client, &args.study, &args.dir, extent, registry, report);
    let fetched = block_on(fetching)?;
    let dir = args.dir.display();
    if args.json {
        let told = json!({"study": args.study, "run": dir.to_string(), "records": fetched.records,
            "bytes": fetched.bytes, "ended": fetched.ended});
        show(&format!("{told:#}\n"));
    } else {
        let (records, bytes) = (fetched.records, bytes_text(fetched.bytes));
        show(&format!("{} in {dir}: {records} records, {bytes}\n", args.study));
        if !fetched.ended {
            report("the study has not ended: the same command brings the rest later");
        }
    }
    Ok(Code::Done)
}
