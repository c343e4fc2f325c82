//! `wallaby bench schedule`: the latency of the leader's scheduling decisions.

use super::{CommandResult, show};
use crate::error::Code;
use clap::Args;
use serde_json::{Value as Json, json};
use std::time::{Duration, Instant};
use wallaby_core::cluster::scale::{Case, World};

/// Time the leader's scheduling decisions in a simulated, fault-free cluster
#[derive(Debug, Args)]
#[command(after_help = "\
Example:
  wallaby bench schedule
  wallaby bench schedule --scale --json
  wallaby bench schedule --nodes 4 --trials 100000 --under-way 10000
  wallaby bench schedule --draws 30

With --draws, unit costs are equal, or differ up to sixfold between trials (models), or up to \
twofold between nodes (nodes); 5 epochs, 3 % jitter. `cerebro` is random order with a barrier \
after each epoch and free validation.")]
pub(super) struct ScheduleArgs {
    /// Default to 1,000 nodes and 100,000 trials instead of 10 and 1,000
    #[arg(long)]
    scale: bool,
    /// Number of nodes
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    nodes: Option<u32>,
    /// Slots per node
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    slots: u32,
    /// Number of trials
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    trials: Option<u32>,
    /// Number of concurrent trials [default: twice the slots]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    under_way: Option<u32>,
    /// Number of data partitions; each is on 1/N of the nodes, at least two
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..=65_536))]
    partitions: u32,
    /// Put each partition on this many nodes instead
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    replicas: Option<u32>,
    /// The simulated time of a hop; a training unit takes 1,000
    #[arg(long, value_name = "N", default_value_t = 10, value_parser = clap::value_parser!(u64).range(..=1_000_000))]
    hop_millis: u64,
    /// Stop after this many units
    #[arg(long, value_name = "N", default_value_t = u64::MAX, hide_default_value = true)]
    units: u64,
    /// Instead, measure the makespan relative to its lower bound, max(busiest slot, longest trial),
    /// over N random draws
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=100_000))]
    #[arg(conflicts_with_all = ["scale", "nodes", "slots", "trials", "under_way", "partitions", "replicas", "hop_millis", "units"])]
    draws: Option<u64>,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// The results of one simulated run.
struct ScheduleResults {
    case: Case,
    times: LatencyHistogram,
    units: u64,
    /// Total wall-clock time, including the simulation of the cluster.
    elapsed: Duration,
    megabytes: Option<f64>,
    simulated: Duration,
}

pub(super) fn schedule(args: &ScheduleArgs) -> CommandResult {
    if let Some(draws) = args.draws {
        show(&super::makespan::makespans(draws, args.json));
        return Ok(Code::Done);
    }
    let (nodes, trials) = if args.scale { (1_000, 100_000) } else { (10, 1_000) };
    let nodes = args.nodes.unwrap_or(nodes);
    let case = Case {
        nodes,
        slots: args.slots,
        trials: args.trials.unwrap_or(trials),
        under_way: args.under_way,
        partitions: args.partitions,
        // At least two, as in a cluster.
        replicas: args.replicas.unwrap_or((nodes / args.partitions).clamp(2, nodes.max(2))),
    };
    let measured = measure(case, args.hop_millis, args.units);
    show(&if args.json { format!("{:#}\n", measured.as_json()) } else { measured.to_string() });
    Ok(Code::Done)
}

fn measure(case: Case, hop_millis: u64, units_max: u64) -> ScheduleResults {
    let started = Instant::now();
    let mut times = LatencyHistogram::default();
    let mut world = World::new(&case).with_copy_millis(hop_millis);
    while world.units() < units_max
        && let Some(event) = world.next_event()
    {
        let decided = Instant::now();
        world.decide(event);
        times.add(decided.elapsed());
        world.carry_out();
    }
    let megabytes = resident_megabytes();
    let simulated = Duration::from_millis(world.now().0);
    ScheduleResults {
        case,
        times,
        units: world.units(),
        elapsed: started.elapsed(),
        megabytes,
        simulated,
    }
}

/// This process's resident memory in megabytes (10⁶ bytes), if the system has `/proc`.
fn resident_megabytes() -> Option<f64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: f64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kibibytes * 1024.0 / 1e6)
}

impl ScheduleResults {
    /// `count` per second of time spent on decisions.
    fn per_second(&self, count: u64) -> f64 {
        count as f64 / self.times.sum.as_secs_f64().max(1e-9)
    }

    fn as_json(&self) -> Json {
        let micros = |q| self.times.quantile(q).as_secs_f64() * 1e6;
        json!({
            "nodes": self.case.nodes, "slots": self.case.slots, "trials": self.case.trials,
            "under_way": self.case.under_way, "partitions": self.case.partitions,
            "decisions": self.times.count, "decisions_per_second": self.per_second(self.times.count),
            "p50_us": micros(0.5), "p99_us": micros(0.99),
            "max_us": self.times.max.as_secs_f64() * 1e6,
            "units": self.units, "units_per_second": self.per_second(self.units),
            "seconds": self.elapsed.as_secs_f64(), "memory_mb": self.megabytes,
            "simulated_seconds": self.simulated.as_secs_f64(),
        })
    }
}

impl std::fmt::Display for ScheduleResults {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let micros = |time: Duration| time.as_secs_f64() * 1e6;
        let count = self.times.count;
        let quantile = |q| micros(self.times.quantile(q));
        writeln!(f, "decisions    {:>12}  {:>10.0} a second", count, self.per_second(count))?;
        writeln!(
            f,
            "units        {:>12}  {:>10.0} a second",
            self.units,
            self.per_second(self.units)
        )?;
        writeln!(f, "p50          {:>12.1} µs", quantile(0.5))?;
        writeln!(f, "p99          {:>12.1} µs", quantile(0.99))?;
        writeln!(f, "max          {:>12.1} µs", micros(self.times.max))?;
        if let Some(megabytes) = self.megabytes {
            writeln!(f, "memory       {megabytes:>12.0} MB")?;
        }
        writeln!(f, "all of it    {:>12.1} s", self.elapsed.as_secs_f64())
    }
}

/// The number of equal-width histogram buckets per power of two.
const SUB_BUCKETS: u64 = 16;

/// A log-linear histogram of decision latencies, accurate to 1/16. Its size does not grow with the
/// sample count.
#[derive(Default)]
struct LatencyHistogram {
    counts: Vec<u64>,
    count: u64,
    sum: Duration,
    max: Duration,
}

impl LatencyHistogram {
    fn add(&mut self, time: Duration) {
        let nanos = (time.as_nanos() as u64).max(SUB_BUCKETS);
        let doublings = u64::from(nanos.ilog2() - SUB_BUCKETS.ilog2());
        let bucket = (doublings * SUB_BUCKETS + (nanos >> doublings) - SUB_BUCKETS) as usize;
        if self.counts.len() <= bucket {
            self.counts.resize(bucket + 1, 0);
        }
        self.counts[bucket] += 1;
        self.count += 1;
        self.sum += time;
        self.max = self.max.max(time);
    }

    /// The upper bound of the bucket that holds the given quantile, capped at the maximum.
    fn quantile(&self, q: f64) -> Duration {
        let rank = (q * self.count as f64).ceil() as u64;
        let mut cumulative = 0;
        let reaches = |count: &u64| {
            cumulative += count;
            cumulative >= rank
        };
        let bucket = self.counts.iter().position(reaches).unwrap_or_default() as u64;
        Duration::from_nanos((SUB_BUCKETS + bucket % SUB_BUCKETS + 1) << (bucket / SUB_BUCKETS))
            .min(self.max)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_within_a_sixteenth() {
        let mut times = LatencyHistogram::default();
        for micros in 1..=10_000 {
            times.add(Duration::from_micros(micros));
        }
        for (q, micros) in [(0.5, 5_000.0), (0.99, 9_900.0), (1.0, 10_000.0)] {
            let actual = times.quantile(q).as_secs_f64() * 1e6;
            assert!((actual / micros - 1.0).abs() <= 1.0 / 16.0, "{q}: {actual}");
        }
    }

    #[test]
    fn a_small_cluster_is_measured_to_the_end_of_its_study() {
        let nodes = 4;
        let slots = 2;
        let trials = 20;
        let under_way = None;
        let case = Case { nodes, slots, trials, under_way, partitions: 3, replicas: 2 };
        let measured = measure(case, 10, u64::MAX);
        assert_eq!(measured.units, 20 * 4);
        assert!(measured.times.count >= 80, "{}", measured.times.count);
        assert_eq!(measure(case, 10, 30).units, 30);
    }
}
