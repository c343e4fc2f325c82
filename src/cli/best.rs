//! `wallaby best RUN`.

use super::{CommandResult, RunPath, show};
use crate::error::Code;
use clap::Args;
use serde_json::{Value as Json, json};
use wallaby_train::Registry;

/// Show the best trial of a run
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby best runs/digits-1
  wallaby best runs/digits-1 --json | jq .config

The weights file is not written while the run is in progress.")]
pub(super) struct BestArgs {
    #[command(flatten)]
    path: RunPath,
    /// Print a JSON object: trial, objective, metrics, config, weights, weights_blake3 and more
    #[arg(long)]
    json: bool,
    /// List every field of that object, with hyperparameters at full precision
    #[arg(long, conflicts_with = "json")]
    all: bool,
}

pub(super) fn best(args: &BestArgs, registry: &Registry) -> CommandResult {
    let (service, study) = args.path.open(registry)?;
    if !args.json && !args.all {
        show(&service.best_summary(&study)?);
        return Ok(Code::Done);
    }
    let best = json!(service.best(&study)?);
    show(&if args.json { format!("{best:#}\n") } else { lines(&best) });
    Ok(Code::Done)
}

/// Formats one field per line, with the fields of `metrics` and `config` indented below them.
fn lines(best: &Json) -> String {
    let plain = |value: &Json| value.as_str().map_or_else(|| value.to_string(), str::to_owned);
    let mut text = String::new();
    for (name, value) in best.as_object().into_iter().flatten() {
        match value.as_object() {
            None => text += &format!("{name:<15} {}\n", plain(value)),
            Some(fields) if fields.is_empty() && name == "attributes" => {}
            Some(fields) => {
                text += &format!("{name}\n");
                for (name, value) in fields {
                    text += &format!("  {name:<13} {}\n", plain(value));
                }
            }
        }
    }
    text
}
