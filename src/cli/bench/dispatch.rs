//! `wallaby bench dispatch`.

mod gaps;

use super::CommandResult;
use crate::cli::show;
use crate::error::Code;
use clap::Args;
use gaps::{DispatchLatency, measure};
use serde_json::{Value as Json, json};

const UNIT_MILLIS: [u64; 3] = [10, 100, 1000];

/// Measure dispatch latency: the time between consecutive units on a slot
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby bench dispatch --slots 4

Trainers sleep instead of computing; everything else is real: planner, messages, checkpoints on \
disk, the durable journal. A slot's idle time is counted from the end of its first unit to its \
last.")]
pub(super) struct DispatchArgs {
    /// Number of slots
    #[arg(long, value_name = "N", default_value_t = 4, value_parser = clap::value_parser!(u32).range(1..=256))]
    slots: u32,
    /// Unit duration in milliseconds; may be repeated [default: 10, 100, 1000]
    #[arg(long = "unit", value_name = "MILLIS", value_parser = clap::value_parser!(u64).range(1..=60_000))]
    units: Vec<u64>,
    /// Print a JSON array of {unit_ms, p50_ms, p99_ms, idle}
    #[arg(long)]
    json: bool,
}

pub(super) fn dispatch(args: &DispatchArgs) -> CommandResult {
    let units = if args.units.is_empty() { UNIT_MILLIS.to_vec() } else { args.units.clone() };
    let mut rows = Vec::new();
    for unit_millis in units {
        let Some(measured) = measure(args.slots, unit_millis)? else {
            // Interrupted by a signal. The temporary folder has been removed.
            std::process::exit(130);
        };
        rows.push(measured);
    }
    if args.json {
        show(&format!("{:#}\n", Json::Array(rows.iter().map(as_json).collect())));
    } else {
        show(&table(&rows));
    }
    Ok(Code::Done)
}

fn as_json(row: &DispatchLatency) -> Json {
    json!({"unit_ms": row.unit_millis, "p50_ms": row.p50_millis, "p99_ms": row.p99_millis,
        "idle": row.idle, "units": row.units})
}

fn table(rows: &[DispatchLatency]) -> String {
    let mut text = "unit ms  units   p50 ms   p99 ms   slot idle\n".to_owned();
    for row in rows {
        text += &format!(
            "{:>7}  {:>5}  {:>7.3}  {:>7.3}  {:>8.2} %\n",
            row.unit_millis,
            row.units,
            row.p50_millis,
            row.p99_millis,
            100.0 * row.idle,
        );
    }
    text
}
