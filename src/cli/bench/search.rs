//! `wallaby bench search`: the regret of samplers and policies on problems with a known optimum.

mod study;

use super::measure::{Quartiles, ReplaySummary, SamplerBenchmark, proposal_millis};
use super::tables::Tables;
use super::{CommandResult, show};
use crate::error::{Code, Error};
use clap::Args;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use serde_json::{Value as Json, json};
use std::path::PathBuf;
use wallaby_core::replay::{Case, Curves};
use wallaby_core::search::Problem;
use wallaby_core::spec::{Inputs, LAG, PolicyKind, SamplerKind};

/// A value with its name in study files.
type NamedChoice<T> = (&'static str, T);

const SAMPLERS: [NamedChoice<SamplerKind>; 6] = [
    ("random", SamplerKind::Random),
    ("sobol", SamplerKind::Sobol),
    ("tpe", SamplerKind::Tpe),
    ("gp", SamplerKind::Gp),
    ("cma-es", SamplerKind::CmaEs),
    ("nsga2", SamplerKind::Nsga2),
];

/// The policies with their default settings. Population-based training is excluded: no table covers
/// hyperparameters that change during training.
const POLICIES: [NamedChoice<PolicyKind>; 6] = [
    ("none", PolicyKind::None),
    ("auto", PolicyKind::Auto { min_epochs: 1, cohort: 64 }),
    ("median", PolicyKind::Median { grace_epochs: 1, min_trials: 5 }),
    ("asha", PolicyKind::Asha { min_epochs: 1, eta: 3 }),
    ("halving", PolicyKind::Halving { min_epochs: 1, eta: 3, cohort: 81 }),
    ("hyperband", PolicyKind::Hyperband { min_epochs: 1, eta: 3, epochs: 50, trials: None }),
];

/// The default number of trials of a search on a function or table.
const TRIALS: u32 = 100;

/// The history lengths at which proposals are timed.
const HISTORY_LENGTHS: [u32; 3] = [100, 1_000, 10_000];

/// Measure the regret of samplers and policies on problems with a known optimum
#[derive(Debug, Args)]
#[command(after_help = "\
Regret is the gap between the best trial and the optimum. On test functions it is the \
difference. On tables and learning curves it is normalised: 0 is the optimum, 1 the median \
configuration.

The tables are tabular benchmarks (hpolib-*, hpobench-*, nasbench201-*) and learning \
curves (taskset-*, lcbench-*, warmup-*), one gzipped text file each. On curves, a study with a policy runs on one node \
in virtual time. Population-based training is excluded: no table covers hyperparameters that \
change during training.

Example:
  wallaby bench search
  wallaby bench search --sampler tpe --problem branin --seeds 100
  wallaby bench search --tables DIR --study study.toml --set budget.trainings=10
  wallaby bench search --tables DIR --policy halving --policy asha
  wallaby bench search --time")]
pub(super) struct SearchArgs {
    /// A sampler to measure; may be repeated [default: random, tpe, gp; on curves sobol]
    #[arg(long, value_name = "NAME", value_parser = one_of(&SAMPLERS))]
    sampler: Vec<NamedChoice<SamplerKind>>,
    /// Only problems whose name contains this; may be repeated
    #[arg(long, value_name = "NAME")]
    problem: Vec<String>,
    /// A folder of tabular benchmarks and learning curves
    #[arg(long, value_name = "DIR")]
    tables: Option<PathBuf>,
    /// Trials per search [default: 100; on curves as many as --epochs allows]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..=100_000))]
    trials: Option<u32>,
    /// Searches per problem, one per seed
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    seeds: u32,
    /// Concurrent trials: how many are sampled before the first has a result
    #[arg(long = "under-way", value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    concurrency: u32,
    /// Let proposals see the results that they see in a study without search.lag
    #[arg(long, conflicts_with = "concurrency")]
    default_lag: bool,
    /// A policy to measure, on learning curves only; may be repeated [default: all]
    #[arg(long, value_name = "NAME", value_parser = one_of(&POLICIES), requires = "tables")]
    policy: Vec<NamedChoice<PolicyKind>>,
    /// On learning curves: measure the search and budget of this study file, with each table's space and
    /// epochs. An epoch of average duration takes a second
    #[arg(long, value_name = "FILE", requires = "tables", conflicts_with_all = ["sampler", "policy", "epochs", "lag", "default_lag"])]
    study: Option<PathBuf>,
    /// Override a key of that file; may be repeated
    #[arg(long, value_name = "KEY=VALUE", requires = "study")]
    set: Vec<String>,
    /// Warm-start each study from one that runs the file, without --set, on the table of the same name in DIR
    #[arg(long, value_name = "DIR", requires = "study")]
    known_from: Option<PathBuf>,
    /// On learning curves: number of slots
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    slots: u32,
    /// On learning curves: a study's epoch budget, summed over its trials
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    epochs: u32,
    /// On learning curves: a time budget instead, in epochs of average duration. As in a study file, the
    /// search is then in arrival order, unless --lag is given
    #[arg(long, value_name = "N", conflicts_with = "epochs", value_parser = clap::value_parser!(u64).range(1..=1_000_000))]
    wall_clock: Option<u64>,
    /// On learning curves: how many of the latest trials the sampler ignores [default: 8]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(0..=100_000))]
    lag: Option<u32>,
    /// On learning curves: trials are programs that cannot resume from a checkpoint
    #[arg(long)]
    restarts: bool,
    /// On learning curves: ratio of the slowest trials' duration to the fastest, if the table has no durations
    #[arg(long, value_name = "X", default_value_t = 1.0, value_parser = unevenness)]
    unevenness: f64,
    /// Only measure the sampling time after 100, 1,000 and 10,000 trials
    #[arg(long, conflicts_with_all = ["problem", "tables", "policy"])]
    time: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
}

/// A parser that accepts one of the names in `all` and returns its entry.
fn one_of<T: Copy + Send + Sync>(
    all: &'static [NamedChoice<T>],
) -> impl TypedValueParser<Value = NamedChoice<T>> {
    let names = PossibleValuesParser::new(all.iter().map(|(choice, _)| *choice));
    names.map(move |input| {
        *all.iter().find(|(name, _)| *name == input).expect("no other word is accepted")
    })
}

fn unevenness(text: &str) -> Result<f64, String> {
    let number = text.parse().ok().filter(|number| (1.0..=100.0).contains(number));
    number.ok_or_else(|| "expected a number from 1 to 100".to_owned())
}

pub(super) fn search(args: &SearchArgs) -> CommandResult {
    let mut report = Report { json: args.json, lines: Vec::new() };
    if args.time {
        args.time_proposals(&mut report);
    } else {
        let tables = match &args.tables {
            Some(folder) => Tables::read(folder, |name| args.selects(name))?,
            None => Tables::default(),
        };
        let problems = Problem::all().into_iter().chain(tables.problems);
        let problems: Vec<Problem> =
            problems.filter(|problem| args.selects(&problem.name)).collect();
        if problems.is_empty() && tables.curves.is_empty() {
            return Err(Error::Usage(format!("no problem is named {}", args.problem.join(" or "))));
        }
        if args.policy.is_empty() && args.study.is_none() && !problems.is_empty() {
            args.measure_samplers(&problems, &mut report);
        }
        match &args.study {
            Some(path) => args.measure_study(path, &tables.curves, &mut report)?,
            None => args.measure_policies(&tables.curves, &mut report),
        }
        if args.tables.is_none() {
            report.print("tables of real results and learning curves: --tables DIR, see --help");
        }
    }
    report.finish();
    Ok(Code::Done)
}

impl SearchArgs {
    /// Whether `--problem` selects this problem. Ignores case, spaces, hyphens and underscores.
    fn selects(&self, name: &str) -> bool {
        let normalise = |text: &str| text.to_lowercase().replace([' ', '-', '_'], "");
        let is_match = |pattern: &String| normalise(name).contains(&normalise(pattern));
        self.problem.is_empty() || self.problem.iter().any(is_match)
    }

    fn samplers(&self, defaults: &[&str]) -> Vec<NamedChoice<SamplerKind>> {
        let defaults = SAMPLERS.into_iter().filter(|(name, _)| defaults.contains(name));
        if self.sampler.is_empty() { defaults.collect() } else { self.sampler.clone() }
    }

    fn measure_samplers(&self, problems: &[Problem], report: &mut Report) {
        let trials = self.trials.unwrap_or(TRIALS) as usize;
        let seeds = u64::from(self.seeds);
        report.print(&format!("regret after {trials} trials, {seeds} seeds"));
        report.print(&format!(
            "{:28}  {:7}  {:>8}  {:>20}  a suggestion",
            "problem", "sampler", "median", "quartiles"
        ));
        for problem in problems {
            for (name, sampler) in self.samplers(&["random", "tpe", "gp"]) {
                let concurrency = (!self.default_lag).then_some(self.concurrency as usize);
                let (regret, millis) =
                    SamplerBenchmark { sampler, trials, concurrency, seeds }.run(problem);
                let line = format!("{:28}  {name:7}  {regret}  {millis:9.3} ms", problem.name);
                let object = json!({
                    "problem": problem.name, "sampler": name, "trials": trials, "seeds": seeds,
                    "under_way": concurrency, "regret": as_json(&regret), "suggestion_ms": millis,
                });
                report.add(&line, object);
            }
        }
    }

    fn measure_policies(&self, curves: &[(String, Curves)], report: &mut Report) {
        if curves.is_empty() {
            return;
        }
        let Self { epochs, seeds, wall_clock, .. } = *self;
        let budget = wall_clock.map_or(epochs.to_string(), |time| format!("the time of {time}"));
        self.print_heading(&format!("{budget} epochs"), curves.len(), report);
        let policies = if self.policy.is_empty() { POLICIES.to_vec() } else { self.policy.clone() };
        for (name, policy) in policies {
            for (sampler_name, sampler) in self.samplers(&["sobol"]) {
                let summary = ReplaySummary::run(
                    self.case(sampler, policy),
                    wall_clock,
                    curves,
                    seeds.into(),
                );
                self.add_row((name, sampler_name), &summary, curves.len(), report);
            }
        }
    }

    fn print_heading(&self, budget: &str, tasks: usize, report: &Report) {
        let Self { slots, seeds, .. } = self;
        report.print(&format!(
            "normalised regret after {budget} on {slots} slots, {tasks} tasks, {seeds} seeds"
        ));
        report.print(&format!(
            "{:9}  {:7}  {:>8}  {:>20}  {:>13}  trials  epochs  winner missed  idle    time",
            "policy", "sampler", "median", "quartiles", "mean"
        ));
    }

    fn add_row(
        &self,
        (policy, sampler): (&str, &str),
        summary: &ReplaySummary,
        tasks: usize,
        report: &mut Report,
    ) {
        let Self { slots, epochs, seeds, restarts, wall_clock, .. } = *self;
        let ReplaySummary {
            regret,
            regret_error,
            trials,
            idle,
            epochs: trained,
            elapsed,
            missed_winner,
            lag,
        } = summary;
        let line = format!(
            "{policy:9}  {sampler:7}  {regret}  {:.3} ± {regret_error:.3}  {trials:6.0}  {trained:6.0}  \
             {:11.0} %  {:4.1} %  {elapsed:4.0}",
            regret.mean,
            100.0 * missed_winner,
            100.0 * idle.max(0.0)
        );
        let lag = lag.or(self.lag).unwrap_or(LAG);
        let object = json!({
            "policy": policy, "sampler": sampler, "tasks": tasks, "epochs": epochs, "slots": slots,
            "seeds": seeds, "lag": lag, "regret": as_json(regret), "regret_error": regret_error,
            "trials": trials, "idle": idle, "epochs_trained": trained,
            "missed_winner": missed_winner, "restarts": restarts, "elapsed": elapsed,
            "wall_clock": wall_clock,
        });
        report.add(&line, object);
    }

    /// The settings of a study on learning curves.
    fn case(&self, sampler: SamplerKind, policy: PolicyKind) -> Case {
        let policy = match (policy, self.trials) {
            (PolicyKind::Hyperband { min_epochs, eta, epochs, .. }, Some(trials)) => {
                PolicyKind::hyperband(min_epochs, eta, epochs, trials)
            }
            _ => policy,
        };
        let inputs = match policy {
            PolicyKind::Asha { .. } => Inputs::Arrived,
            _ if self.wall_clock.is_some() && self.lag.is_none() => Inputs::Arrived,
            _ => Inputs::Named { lag: self.lag.unwrap_or(LAG) },
        };
        Case {
            sampler,
            policy,
            inputs,
            slots: self.slots,
            epochs: self.epochs.into(),
            unevenness: self.unevenness,
            seed: 0,
            trials: self.trials,
            default_lag: self.default_lag && self.lag.is_none(),
            restarts: self.restarts,
        }
    }

    fn time_proposals(&self, report: &mut Report) {
        report.print("time of a suggestion over six parameters after so many trials, in ms");
        report.print(&format!("{:7}  {:>9}  {:>9}  {:>9}", "sampler", "100", "1,000", "10,000"));
        for (name, sampler) in self.samplers(&["random", "tpe", "gp", "cma-es", "nsga2"]) {
            let millis = HISTORY_LENGTHS.map(|trials| proposal_millis(sampler, trials));
            let cells = millis.map(|millis| format!("  {millis:9.3}")).concat();
            let object = HISTORY_LENGTHS
                .iter()
                .zip(millis)
                .map(|(trials, millis)| (trials.to_string(), millis));
            let object: serde_json::Map<String, Json> =
                object.map(|(trials, millis)| (trials, millis.into())).collect();
            report.add(
                &format!("{name:7}{cells}"),
                json!({ "sampler": name, "suggestion_ms": object }),
            );
        }
    }
}

fn as_json(regret: &Quartiles) -> Json {
    json!({ "q1": regret.q1, "median": regret.median, "q3": regret.q3, "mean": regret.mean })
}

impl std::fmt::Display for Quartiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:8.2e}  {:>8.2e} to {:>8.2e}", self.median, self.q1, self.q3)
    }
}

/// Prints text lines as they are measured, or JSON as one array at the end.
struct Report {
    json: bool,
    lines: Vec<Json>,
}

impl Report {
    fn print(&self, line: &str) {
        if !self.json {
            show(&format!("{line}\n"));
        }
    }

    fn add(&mut self, line: &str, object: Json) {
        self.print(line);
        self.lines.push(object);
    }

    fn finish(self) {
        if self.json {
            show(&format!("{:#}\n", Json::Array(self.lines)));
        }
    }
}
