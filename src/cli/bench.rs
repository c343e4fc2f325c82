//! `wallaby bench`: benchmarks of scheduling overhead, training speed and search quality.

mod dispatch;
mod live_cluster;
mod makespan;
mod measure;
mod python;
mod schedule;
mod search;
mod tables;
mod train;

use super::{Outcome, show};
use clap::{Args, Subcommand};
use wallaby_train::Registry;

/// Benchmark Wallaby's overhead and search quality
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby bench schedule --scale
  wallaby bench search
  wallaby bench train")]
pub(super) struct BenchArgs {
    #[command(subcommand)]
    what: What,
}

#[derive(Debug, Subcommand)]
enum What {
    Schedule(schedule::ScheduleArgs),
    Dispatch(dispatch::DispatchArgs),
    Cluster(live_cluster::ClusterBenchArgs),
    Python(python::PythonArgs),
    Search(search::SearchArgs),
    Train(train::TrainArgs),
}

pub(super) fn bench(args: &BenchArgs, registry: &Registry) -> Outcome {
    match &args.what {
        What::Schedule(args) => schedule::schedule(args),
        What::Dispatch(args) => dispatch::dispatch(args),
        What::Cluster(args) => live_cluster::cluster(args, registry),
        What::Python(args) => python::python(args),
        What::Search(args) => search::search(args),
        What::Train(args) => train::train(args, registry),
    }
}
