//! `wallaby bench cluster`: failure detection, recovery and throughput of three real processes,
//! observed through the API that every client uses.

mod faults;
mod hops;
mod local;
mod memory;
mod row;
mod saturation;
mod sequence;
mod slots;
mod study;
mod watch;

use crate::cli::{CommandResult, report, show};
use crate::error::Code;
use clap::Args;
use row::Row;
use sequence::measure;
use std::time::Duration;
use wallaby_train::Registry;

/// The polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The timeout of any single wait.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Measure failure detection, recovery, throughput and memory on three local nodes
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby bench cluster
  wallaby bench cluster --json --full

Starts three single-slot nodes in a temporary folder beside the runs. The nodes are stopped and the
folder is removed at the end, also on Ctrl-C. Takes about four minutes, or ten with --full. This
process measures times by polling every 25 ms. Medians and maxima are over five repetitions.

  kill -9, loss recorded    from kill -9 of a node running a unit until the leader publishes the
                            record of the unit's loss
  kill -9, not alive        from the same kill until another node stops reporting it as alive
  SIGSTOP, ...              the same for a frozen node that keeps its connections open
  ..., lost unit runs again from the record of the loss to the start of the successful attempt;
                            longer if the trial's latest checkpoint was lost with the node
  new leader                from kill -9 of the leader to the first record of the next term
  units committed           units of a 58-weight model on three slots, each committed by a
                            quorum; includes validations
  ..., 10,000 trials        the same with 10,000 concurrent trials
  idle slots                1 - unit time / (slots x time); 10 MB checkpoints, 1 s units
  slots waiting             fraction of slot time between a unit's assignment and its record
                            not spent running it: dispatch, hop, commit; same study
  put N MB, hop N MB        a blob uploaded to a node and downloaded by this process, on the
                            same path as a checkpoint: TLS, BLAKE3, durable; median
  ... while training        the same while all slots are busy
  memory                    resident memory of each node after a study with a few trials and
                            hundreds of MB of blobs, and of the leader with 10,000 running trials
  false deaths (--full)     times any node reported another as not alive during five minutes
                            with a busy thread on every core

A value that could not be measured is shown as -. If the benchmark fails, the results so far are
still printed, and the exit code is non-zero.")]
pub(super) struct ClusterBenchArgs {
    /// Print a JSON array of {name, value, unit, goal, met}; goals are upper bounds
    #[arg(long)]
    json: bool,
    /// Add five minutes with all cores saturated, and 1,000 MB blobs
    #[arg(long)]
    full: bool,
}

pub(super) fn cluster(args: &ClusterBenchArgs, registry: &Registry) -> CommandResult {
    let Some(measured) = measure(args.full, registry, &|message: &str| report(message))? else {
        // Interrupted by a signal. The nodes have exited and their folder has been removed.
        std::process::exit(130);
    };
    let rows = &measured.rows;
    show(&if args.json { render::json(rows) } else { render::table(rows) });
    measured.failure.map_or(Ok(Code::Done), Err)
}

mod render {
    use super::Row;
    use crate::format::table::aligned;
    use serde_json::{Value as Json, json};

    pub(super) fn json(rows: &[Row]) -> String {
        let row = |row: &Row| {
            json!({"name": row.name, "value": row.value, "unit": row.unit, "goal": row.goal,
                "met": row.met()})
        };
        format!("{:#}\n", Json::Array(rows.iter().map(row).collect()))
    }

    pub(super) fn table(rows: &[Row]) -> String {
        let head = ["what", "value", "unit", "goal", ""].map(str::to_owned).to_vec();
        let line = |row: &Row| {
            let number = |value: Option<f64>| value.map_or_else(|| "-".to_owned(), rounded);
            let goal = row.goal.map_or_else(String::new, |goal| format!("≤ {}", rounded(goal)));
            let met = match row.met() {
                Some(true) => "met",
                Some(false) => "missed",
                None => "",
            };
            vec![row.name.clone(), number(row.value), row.unit.to_owned(), goal, met.to_owned()]
        };
        let rows: Vec<Vec<String>> = [head].into_iter().chain(rows.iter().map(line)).collect();
        aligned(&rows)
    }

    /// Formats with two decimals, or with none for integers and values of 100 or more.
    fn rounded(value: f64) -> String {
        if value.abs() >= 100.0 || value == value.round() {
            format!("{value:.0}")
        } else {
            format!("{value:.2}")
        }
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        fn row(value: Option<f64>, goal: Option<f64>) -> Row {
            Row { name: "x".to_owned(), value, unit: "ms", goal }
        }

        #[test]
        fn missing_value_misses_its_goal_and_no_goal_gives_no_verdict() {
            let rows = [
                row(Some(1500.4), Some(1500.0)),
                row(Some(0.754), Some(1.0)),
                row(None, Some(1.0)),
                row(Some(3.0), None),
            ];
            let expected = "what  value  unit  goal\n\
                            x     1500   ms    ≤ 1500  missed\n\
                            x     0.75   ms    ≤ 1     met\n\
                            x     -      ms    ≤ 1     missed\n\
                            x     3      ms\n";
            assert_eq!(table(&rows), expected);
            let parsed: Json = serde_json::from_str(&json(&rows)).unwrap();
            assert_eq!(parsed[2]["value"], Json::Null);
            assert_eq!(parsed[3]["met"], Json::Null);
        }
    }
}
