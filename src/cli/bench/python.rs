//! `wallaby bench python`: Wallaby's overhead when it trains a PyTorch model.

use super::CommandResult;
use crate::error::{Code, Error};
use clap::Args;
use std::process::Command;

const SCRIPT: &str = include_str!("../../../benches/peers/programs.py");

/// Measure the overhead of training a PyTorch model in a study, against a plain loop
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby bench python

Requires PyTorch in the first `python3` on PATH, or in the interpreter set by WALLABY_PYTHON. \
Ray Tune is measured too if it is installed there.")]
pub(super) struct PythonArgs {
    /// Training epochs
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=1000))]
    epochs: u32,
    /// Repetitions; the fastest counts
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    rounds: u32,
    /// Print a JSON object: cpu_seconds, ratio, unit_seconds, second_worker_mb
    #[arg(long)]
    json: bool,
}

pub(super) fn python(args: &PythonArgs) -> CommandResult {
    let python = std::env::var("WALLABY_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let program = std::env::current_exe().map_err(|error| Error::Unexpected(error.to_string()))?;
    let mut command = Command::new(&python);
    command.args(["-c", SCRIPT]).arg(program);
    command.args(["--epochs", &args.epochs.to_string(), "--rounds", &args.rounds.to_string()]);
    command.args(args.json.then_some("--json"));
    let status = command.status().map_err(|error| Error::Usage(format!("{python}: {error}")))?;
    if !status.success() {
        let reason = "expected an interpreter with PyTorch, such as WALLABY_PYTHON=venv/bin/python";
        return Err(Error::Usage(format!("{python} has not measured anything: {reason}")));
    }
    Ok(Code::Done)
}
