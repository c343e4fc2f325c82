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
//! and `WALLABY_NEMESIS_SOAK` sets the duration of the soak test's faults in seconds.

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
mod compose;
mod timeline;
mod verdict;
mod watch;

use drive::{NemesisResult, baseline_duration, run};
use plan::Plan;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Serialises the tests, because concurrent clusters would disturb each other.
static EXCLUSIVE: Mutex<()> = Mutex::new(());

/// Runs the selected plans, and asserts that none violates an invariant.
fn nemesis(title: &str, plans: &[Plan]) {
    if !docker::is_available() {
        return;
    }
    let _guard = EXCLUSIVE.lock().unwrap_or_else(PoisonError::into_inner);
    let selected = |plan: &&Plan| is_selected(&plan.name);
    let mut outcomes: Vec<(NemesisResult, u64)> = Vec::new();
    for plan in plans.iter().filter(selected) {
        let baseline = baseline_duration(plan.study, plan.trainers);
        outcomes.push((run(plan), baseline));
        let (outcome, _) = &outcomes[outcomes.len() - 1];
        println!("{}: {}", plan.name, report::figures(outcome)["seconds"]);
        let table = report::table(&outcomes);
        std::fs::write(docker::reports().join(format!("{title}.md")), &table).unwrap();
    }
    if outcomes.is_empty() {
        println!("{title}: none of its runs is asked for");
    }
    println!("{}", report::table(&outcomes));
    let violations = outcomes.iter().filter_map(|(outcome, _)| outcome.verdict.as_ref().err());
    let violations: Vec<String> = violations.flatten().cloned().collect();
    assert!(
        violations.is_empty(),
        "{}\nsee {}",
        violations.join("\n"),
        docker::reports().display()
    );
}

/// Whether `WALLABY_NEMESIS_ONLY` selects this run. Panics on an unknown name, which would
/// otherwise select nothing.
fn is_selected(name: &str) -> bool {
    let only = std::env::var("WALLABY_NEMESIS_ONLY").unwrap_or_default();
    let all: Vec<Plan> = plan::singles().into_iter().chain(plan::pairs()).collect();
    for requested in only.split(',').filter(|requested| !requested.is_empty()) {
        let known = all.iter().any(|plan| plan.name == requested)
            || requested == "soak"
            || requested.starts_with("random-");
        assert!(known, "WALLABY_NEMESIS_ONLY: there is no run {requested:?}");
    }
    only.is_empty() || only.split(',').any(|requested| requested == name)
}

fn named(plans: Vec<Plan>, names: &[&str]) -> Vec<Plan> {
    plans.into_iter().filter(|plan| names.contains(&plan.name.as_str())).collect()
}

fn seed(default: u64) -> u64 {
    let chosen = std::env::var("WALLABY_NEMESIS_SEED").ok();
    chosen.map_or(default, |seed| seed.parse().expect("WALLABY_NEMESIS_SEED is a number"))
}

#[test]
fn killing_the_leader_and_a_trainer_changes_no_result() {
    if !docker::is_available() {
        return;
    }
    let _guard = EXCLUSIVE.lock().unwrap_or_else(PoisonError::into_inner);
    let plan = named(plan::singles(), &["kill-leader-and-trainer"]).remove(0);
    run(&Plan { is_timed: false, ..plan }).assert_passed();
}

#[test]
#[ignore = "takes four minutes, on an idle machine"]
fn short_selection_of_faults_changes_no_result() {
    let mut plans = named(plan::singles(), &["kill-leader-and-trainer", "cut"]);
    plans.extend(named(plan::pairs(), &["freeze-leader+kill-voter"]));
    let random = plan::random(seed(1), Duration::from_secs(30), Duration::from_secs(6));
    plans.push(random);
    nemesis("selection", &plans);
}

#[test]
#[ignore = "takes about half an hour"]
fn single_faults_change_no_result() {
    nemesis("singles", &plan::singles());
}

#[test]
#[ignore = "takes about ten minutes"]
fn pairs_of_faults_change_no_result() {
    nemesis("pairs", &plan::pairs());
}

#[test]
#[ignore = "takes about ten minutes"]
fn random_schedules_change_no_result() {
    let first = seed(1);
    let random = |seed| plan::random(seed, Duration::from_secs(60), Duration::from_secs(6));
    nemesis("random", &(first..first + 5).map(random).collect::<Vec<_>>());
}

#[test]
#[ignore = "takes half an hour; WALLABY_NEMESIS_SOAK shortens it"]
fn soak_keeps_goodput_above_90_percent_without_memory_growth() {
    if !docker::is_available() || !is_selected("soak") {
        return;
    }
    let _guard = EXCLUSIVE.lock().unwrap_or_else(PoisonError::into_inner);
    let chosen = std::env::var("WALLABY_NEMESIS_SOAK").ok();
    let seconds =
        chosen.map_or(1200, |text| text.parse().expect("WALLABY_NEMESIS_SOAK is a number"));
    let length = Duration::from_secs(seconds);
    let mut plan = plan::random(seed(7), length, Duration::from_secs(20));
    (plan.name, plan.trials) = ("soak".to_owned(), 64);
    // The faults may restart every process too soon, so the study continues without them.
    plan.study += report::MEMORY_LIFETIME_MIN;
    let outcome = run(&plan);
    println!("{:#}", report::figures(&outcome));
    outcome.assert_passed();
    let goodput = measure::goodput(&outcome.observed, &outcome.faults).ratio();
    assert!(goodput >= 0.9, "goodput {goodput:.3}, expected at least 0.9");
    let memory = report::memory(&outcome);
    assert!(!memory.is_empty(), "no process lived long enough to measure its memory");
    for usage in memory {
        let size = |key: &str| usage[key].as_f64().unwrap();
        let early = size("second_quarter_mib");
        let late = size("last_quarter_mib");
        assert!(late < early * 1.2 + 10.0, "the memory grows: {usage}");
    }
}
