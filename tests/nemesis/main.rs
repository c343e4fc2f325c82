//! The nemesis: Jepsen-style fault injection into a cluster of real containers, with single faults,
//! pairs of faults, and seeded random schedules. Every run ends with the cluster tests' checker: no
//! unit is lost or committed twice, each term has one leader, the journals agree, and the weights
//! and best trial equal those of a fault-free single process.
//!
//! ```sh
//! cargo test --release --test nemesis                          # one kill
//! cargo test --release --test nemesis -- --ignored --nocapture # everything, about an hour
//! ```
//! Needs a local Docker engine, and root to enter the containers' network namespaces. Without them
//! it prints a skip notice, or fails if `WALLABY_NEMESIS_REQUIRED` is set. Each run writes a page
//! with its timeline and measurements to `target/tmp/nemesis` or `WALLABY_NEMESIS_REPORTS`.
//! `WALLABY_NEMESIS_SEED` seeds the random schedules, `WALLABY_NEMESIS_ONLY` selects runs by name,
//! and `WALLABY_NEMESIS_SOAK` sets the soak test's duration in seconds.

#![cfg(target_os = "linux")]
#![allow(clippy::unwrap_used, reason = "a test that cannot continue has failed")]
#![allow(clippy::print_stdout, clippy::print_stderr, reason = "the table is for reading")]

mod docker;
mod drive;
mod fault;
mod measure;
mod plan;
mod reference;
mod report;
#[path = "../end_to_end/cluster"]
mod shared {
    pub(crate) mod checker;
}
mod stand;
mod timeline;
mod verdict;
mod watch;

use drive::{Outcome, run, undisturbed_time};
use plan::Plan;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Serialises the tests, because concurrent clusters would disturb each other.
static ALONE: Mutex<()> = Mutex::new(());

/// Runs the selected plans, and asserts that none violates an invariant.
fn nemesis(title: &str, plans: &[Plan]) {
    if !docker::present() {
        return;
    }
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let asked = |plan: &&Plan| is_asked(&plan.name);
    let mut outcomes: Vec<(Outcome, u64)> = Vec::new();
    for plan in plans.iter().filter(asked) {
        let undisturbed = undisturbed_time(plan.study, plan.trainers);
        outcomes.push((run(plan), undisturbed));
        let (outcome, _) = &outcomes[outcomes.len() - 1];
        println!("{}: {}", plan.name, report::figures(outcome)["seconds"]);
        let table = report::table(&outcomes);
        std::fs::write(docker::reports().join(format!("{title}.md")), &table).unwrap();
    }
    if outcomes.is_empty() {
        println!("{title}: none of its runs is asked for");
    }
    println!("{}", report::table(&outcomes));
    let broken = outcomes.iter().filter_map(|(outcome, _)| outcome.verdict.as_ref().err());
    let broken: Vec<String> = broken.flatten().cloned().collect();
    assert!(broken.is_empty(), "{}\nsee {}", broken.join("\n"), docker::reports().display());
}

/// Whether `WALLABY_NEMESIS_ONLY` selects this run. Panics on an unknown name, which would
/// otherwise select nothing.
fn is_asked(name: &str) -> bool {
    let only = std::env::var("WALLABY_NEMESIS_ONLY").unwrap_or_default();
    let all: Vec<Plan> = plan::singles().into_iter().chain(plan::pairs()).collect();
    for wanted in only.split(',').filter(|wanted| !wanted.is_empty()) {
        let known = all.iter().any(|plan| plan.name == wanted)
            || wanted == "soak"
            || wanted.starts_with("random-");
        assert!(known, "WALLABY_NEMESIS_ONLY: there is no run {wanted:?}");
    }
    only.is_empty() || only.split(',').any(|wanted| wanted == name)
}

fn named(plans: Vec<Plan>, names: &[&str]) -> Vec<Plan> {
    plans.into_iter().filter(|plan| names.contains(&plan.name.as_str())).collect()
}

fn seed(otherwise: u64) -> u64 {
    let chosen = std::env::var("WALLABY_NEMESIS_SEED").ok();
    chosen.map_or(otherwise, |seed| seed.parse().expect("WALLABY_NEMESIS_SEED is a number"))
}

#[test]
fn killing_the_leader_and_a_trainer_changes_no_result() {
    if !docker::present() {
        return;
    }
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let plan = named(plan::singles(), &["kill-leader-and-trainer"]).remove(0);
    run(&Plan { is_timed: false, ..plan }).require();
}

#[test]
#[ignore = "takes four minutes, on an idle machine"]
fn a_short_selection_of_faults_leaves_no_trace() {
    let mut plans = named(plan::singles(), &["kill-leader-and-trainer", "cut"]);
    plans.extend(named(plan::pairs(), &["freeze-leader+kill-voter"]));
    let random = plan::random(seed(1), Duration::from_secs(30), Duration::from_secs(6));
    plans.push(random);
    nemesis("selection", &plans);
}

#[test]
#[ignore = "takes about half an hour"]
fn no_fault_leaves_a_trace() {
    nemesis("singles", &plan::singles());
}

#[test]
#[ignore = "takes about ten minutes"]
fn no_two_faults_leave_a_trace() {
    nemesis("pairs", &plan::pairs());
}

#[test]
#[ignore = "takes about ten minutes"]
fn no_random_schedule_leaves_a_trace() {
    let first = seed(1);
    let random = |seed| plan::random(seed, Duration::from_secs(60), Duration::from_secs(6));
    nemesis("random", &(first..first + 5).map(random).collect::<Vec<_>>());
}

#[test]
#[ignore = "takes twenty minutes, or the seconds of WALLABY_NEMESIS_SOAK"]
fn a_fault_every_twenty_seconds_costs_less_than_a_tenth_and_no_memory() {
    if !docker::present() || !is_asked("soak") {
        return;
    }
    let _alone = ALONE.lock().unwrap_or_else(PoisonError::into_inner);
    let chosen = std::env::var("WALLABY_NEMESIS_SOAK").ok();
    let seconds = chosen.map_or(1200, |it| it.parse().expect("WALLABY_NEMESIS_SOAK is a number"));
    let length = Duration::from_secs(seconds);
    let mut plan = plan::random(seed(7), length, Duration::from_secs(20));
    (plan.name, plan.trials) = ("soak".to_owned(), 64);
    let outcome = run(&plan);
    println!("{:#}", report::figures(&outcome));
    outcome.require();
    let goodput = measure::goodput(&outcome.seen, &outcome.happened).share();
    assert!(goodput >= 0.9, "goodput {goodput:.3}, expected at least 0.9");
    for told in report::memory(&outcome) {
        let size = |key: &str| told[key].as_f64().unwrap();
        let early = size("second_quarter_mib");
        let late = size("last_quarter_mib");
        assert!(late < early * 1.2 + 10.0, "the memory grows: {told}");
    }
}
