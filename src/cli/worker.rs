//! `wallaby worker check -- COMMAND`.

use super::{CommandResult, parse_override, show};
use crate::error::{Code, Error};
use clap::{Args, Subcommand};
use serde_json::Value as Json;
use wallaby_core::value::{Config, Value};
use wallaby_programs::template::quoted;
use wallaby_train::conformance::check_worker;

/// Tools for developing your own worker
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby worker check -- ./my-worker --fast")]
pub(super) struct WorkerArgs {
    #[command(subcommand)]
    what: WorkerAction,
}

#[derive(Debug, Subcommand)]
enum WorkerAction {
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
    #[arg(long = "set", value_name = "NAME=VALUE", value_parser = parse_override)]
    set: Vec<String>,
    /// The shell command that starts the worker
    #[arg(value_name = "COMMAND", required = true, last = true)]
    command: Vec<String>,
}

pub(super) fn worker(args: &WorkerArgs) -> CommandResult {
    let WorkerAction::Check(CheckArgs { set, command }) = &args.what;
    // A single argument is taken as a complete shell command line.
    let command = match &command[..] {
        [line] => line.clone(),
        arguments => {
            arguments.iter().map(|argument| quoted(argument)).collect::<Vec<_>>().join(" ")
        }
    };
    let config: Config = set
        .iter()
        .filter_map(|text| text.split_once('='))
        .map(|(name, text)| (name.trim().to_owned(), parse_value(text.trim())))
        .collect();
    let checked = check_worker(&command, config);
    checked.map_err(|error| Error::CheckFailed(error.to_string()))?;
    show("equal units give equal states, it learns, and it reports its progress\n");
    Ok(Code::Done)
}

/// Parses a Boolean, number or string, as in a study file.
fn parse_value(text: &str) -> Value {
    match serde_json::from_str(text) {
        Ok(Json::Bool(flag)) => flag.into(),
        Ok(Json::Number(number)) => match number.as_i64() {
            Some(integer) => integer.into(),
            None => number.as_f64().unwrap_or_default().into(),
        },
        Ok(Json::String(string)) => (&*string).into(),
        _ => text.into(),
    }
}
