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

use super::{CommandResult, show};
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
    what: Benchmark,
}

#[derive(Debug, Subcommand)]
enum Benchmark {
    Schedule(schedule::ScheduleArgs),
    Dispatch(dispatch::DispatchArgs),
    Cluster(live_cluster::ClusterBenchArgs),
    Python(python::PythonArgs),
    Search(search::SearchArgs),
    Train(train::TrainArgs),
}

pub(super) fn bench(args: &BenchArgs, registry: &Registry) -> CommandResult {
    match &args.what {
        Benchmark::Schedule(args) => schedule::schedule(args),
        Benchmark::Dispatch(args) => dispatch::dispatch(args),
        Benchmark::Cluster(args) => live_cluster::cluster(args, registry),
        Benchmark::Python(args) => python::python(args),
        Benchmark::Search(args) => search::search(args),
        Benchmark::Train(args) => train::train(args, registry),
    }
}
