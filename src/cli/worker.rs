//! `wallaby worker check -- COMMAND`.

use super::{Outcome, key_and_value, show};
use crate::error::{Code, Error};
use clap::{Args, Subcommand};
use serde_json::Value as Json;
use wallaby_core::value::{Config, Value};
use wallaby_train::conformance::check_worker;
use wallaby_train::program::quoted;

/// Tools for developing your own worker
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby worker check -- ./my-worker --fast")]
pub(super) struct WorkerArgs {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, Subcommand)]
enum What {
    Check(CheckArgs),
}

/// Check that a program implements the worker protocol of `model.worker`
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby worker check -- ./my-worker --fast
  wallaby worker check --set width=32 -- python3 worker.py

The worker is given small classification and regression datasets. Identical units must produce \
identical states, even across processes; the loss must decrease; and the worker must report \
progress. docs/worker.md describes the protocol.")]
struct CheckArgs {
    /// A hyperparameter that the worker expects, such as width=32
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = key_and_value)]
    set: Vec<String>,
    /// The shell command that starts the worker
    #[arg(value_name = "COMMAND", required = true, last = true)]
    command: Vec<String>,
}

pub(super) fn worker(args: &WorkerArgs) -> Outcome {
    let What::Check(CheckArgs { set, command }) = &args.what;
    // A single argument is taken as a complete shell command line.
    let command = match &command[..] {
        [line] => line.clone(),
        words => words.iter().map(|word| quoted(word)).collect::<Vec<_>>().join(" "),
    };
    let config: Config = set
        .iter()
        .filter_map(|text| text.split_once('='))
        .map(|(name, text)| (name.trim().to_owned(), value(text.trim())))
        .collect();
    let checked = check_worker(&command, config);
    checked.map_err(|error| Error::CheckFailed(error.to_string()))?;
    show("equal units give equal states, it learns, and it tells how far it is\n");
    Ok(Code::Done)
}

/// Parses a Boolean, number or string, as in a study file.
fn value(text: &str) -> Value {
    match serde_json::from_str(text) {
        Ok(Json::Bool(flag)) => flag.into(),
        Ok(Json::Number(number)) => match number.as_i64() {
            Some(whole) => whole.into(),
            None => number.as_f64().unwrap_or_default().into(),
        },
        Ok(Json::String(word)) => (&*word).into(),
        _ => text.into(),
    }
}
