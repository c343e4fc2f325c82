//! `wallaby report RUN`.

use super::{Outcome, ReadRun, RunPath, lock_run, look_at_run, show};
use crate::error::{Code, Error};
use crate::recorded::Recorded;
use crate::report::{self, Past, View};
use crate::whole_file::write_out;
use clap::Args;
use std::path::PathBuf;

/// Write a run's report as a single HTML page
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby report runs/digits-1
  wallaby report runs/digits-1 --out /tmp/digits.html

A run writes this report automatically when it ends or pauses. While it is running, use --out.")]
pub(crate) struct ReportArgs {
    #[command(flatten)]
    path: RunPath,
    /// The output file [default: report.html in the run folder]
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Print the data behind the plots as a JSON object
    #[arg(long, conflicts_with = "out")]
    pub(super) json: bool,
    /// Downsample trials and units to what the plots can show
    #[arg(long, requires = "json")]
    brief: bool,
    /// Only units in this window of running time, in milliseconds
    #[arg(long, value_name = "FROM-TO", value_parser = window, requires = "brief")]
    time: Option<(u64, u64)>,
    /// Trials to include in full, such as 3,17
    #[arg(long, value_name = "N", value_delimiter = ',', requires = "brief")]
    trials: Vec<u32>,
}

fn window(text: &str) -> Result<(u64, u64), String> {
    let ends =
        text.split_once('-').and_then(|(from, to)| Some((from.parse().ok()?, to.parse().ok()?)));
    ends.filter(|(from, to)| from <= to)
        .ok_or_else(|| "expected two numbers, as in 0-60000".to_owned())
}

pub(super) fn report(args: &ReportArgs) -> Outcome {
    if args.json {
        let recorded = &look_at_run(&args.path)?;
        show(&text(args, &ReadRun { recorded, past: &Past::of(&recorded.entries) })?);
        return Ok(Code::Done);
    }
    let path = match &args.out {
        Some(path) => {
            write_out(path, page(&look_at_run(&args.path)?)?.as_bytes())?;
            path.clone()
        }
        None if args.path.is_remote()? => {
            let why = "expected --out FILE for a study of a cluster, which has no folder here";
            return Err(Error::Usage(why.to_owned()));
        }
        None => {
            let (recorded, _lock) = lock_run(&args.path)?;
            recorded.folder.write(report::FILE, page(&recorded)?.as_bytes())?;
            recorded.folder.join(report::FILE)
        }
    };
    show(&format!("{}\n", path.display()));
    Ok(Code::Done)
}

/// What the figures show.
pub(super) fn text(args: &ReportArgs, run: &ReadRun) -> Result<String, Error> {
    let trials = args.trials.iter().copied().collect();
    let view = View { is_brief: args.brief, window: args.time, trials };
    let facts = run.recorded.facts()?;
    Ok(report::json(&run.recorded.study, run.past, &facts, run.recorded.label(), &view) + "\n")
}

fn page(recorded: &Recorded) -> Result<String, Error> {
    let past = Past::of(&recorded.entries);
    Ok(report::html(&recorded.study, &past, &recorded.facts()?, recorded.label()))
}
