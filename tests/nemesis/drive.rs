//! One nemesis run: starts a cluster, submits a study, injects faults, waits for the end, checks
//! all invariants, and writes a report.

use crate::compose::{ClusterOptions, ComposeCluster, Container, VOTERS, now, wait_until};
use crate::fault::{Fault, inject_fault};
use crate::measure::{FaultRecord, commits, duration, longest_stall, quorum_losses};
use crate::plan::{Plan, ScheduledFault};
use crate::reference::STUDY;
use crate::shared::checker::CheckSummary;
use crate::verdict::check_all;
use crate::watch::{Observations, Observer};
use crate::{report, timeline};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState};

/// The study's name.
pub(crate) const NAME: &str = "digits";

/// A unit's duration without the injected delay, in milliseconds.
const OVERHEAD_MS: u64 = 20;

/// The maximum time from starting the containers to the first committed unit.
const FIRST_UNIT_MAX: Duration = Duration::from_secs(30);

/// The timeout for the nodes to join, and then for the first unit.
const DEADLINE: Duration = Duration::from_secs(120);

/// How much longer a study may take than without faults.
const EXTRA_TIME_MAX: Duration = Duration::from_secs(180);

/// The longest permitted time without a commit while no fault is active.
const STALL_MAX: Duration = Duration::from_secs(5);

/// The result of a nemesis run.
pub(crate) struct NemesisResult {
    pub(crate) plan: Plan,
    pub(crate) observed: Observations,
    pub(crate) faults: Vec<FaultRecord>,
    /// From the containers' start to the first committed unit, in milliseconds.
    pub(crate) first_unit: u64,
    /// The checker's summary, or the violations.
    pub(crate) verdict: Result<CheckSummary, Vec<String>>,
    pub(crate) image_bytes: u64,
}

/// Runs a plan.
pub(crate) fn run(plan: &Plan) -> NemesisResult {
    let delay_ms = plan.unit_ms().saturating_sub(OVERHEAD_MS);
    let small_disk_mb = plan.small_disk.then_some(96);
    let cluster = Arc::new(ComposeCluster::up(ClusterOptions {
        delay_ms,
        trainers: plan.trainers,
        small_disk_mb,
    }));
    let outcome = run_on(&cluster, plan);
    report::write(&outcome, &timeline::page(&outcome));
    if outcome.verdict.is_err() {
        report::write_logs(&plan.name, &cluster.logs());
    }
    outcome
}

fn run_on(cluster: &Arc<ComposeCluster>, plan: &Plan) -> NemesisResult {
    let settings = plan.settings();
    let submit: Vec<&str> =
        ["submit", STUDY].into_iter().chain(settings.iter().map(|s| &**s)).collect();
    // Wait for all nodes: one that joins after the submission holds no data and gets little work.
    let nodes = (VOTERS + plan.trainers) as usize;
    let all_joined = wait_until(DEADLINE, || alive(cluster) == nodes);
    assert!(all_joined, "no cluster of {nodes} within {DEADLINE:?}:\n{}", cluster.logs());
    cluster.wallaby(&submit);
    let watch = Observer::start(cluster, NAME);
    let has_started = wait_until(DEADLINE, || watch.observations().commits() > 0);
    assert!(has_started, "no unit within {DEADLINE:?}:\n{}", cluster.logs());
    let origin = std::time::Instant::now();
    let faults = Mutex::new(Vec::new());
    let missed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for step in &plan.steps {
            let watch = &watch;
            let faults = &faults;
            let missed = &missed;
            scope.spawn(move || {
                if let Err(reason) = inject(cluster, watch, step, origin, faults) {
                    missed.lock().unwrap().push(format!("{}: {reason}", step.fault.name()));
                }
            });
        }
    });
    let ended = wait_until(plan.study + EXTRA_TIME_MAX, || watch.observations().ended());
    // Wait for all nodes to recover before comparing anything.
    let all_recovered = await_all_recovered(cluster, &watch);
    let seen = watch.finish();
    let mut faults = faults.into_inner().unwrap();
    faults.sort_by_key(|fault: &FaultRecord| fault.began);
    let first_unit = commits(&seen).next().map_or(0, |(at, _)| at.0.saturating_sub(cluster.began));
    let mut violations = missed.into_inner().unwrap();
    // In a random plan, some faults target nodes that another fault has already taken down.
    if plan.is_random && violations.len() * 5 <= plan.steps.len() {
        for miss in violations.iter() {
            println!("{}: did not happen: {miss}", plan.name);
        }
        violations.clear();
    }
    let stall = longest_stall(&seen, &faults).saturating_sub(seen.clock_jump());
    if plan.is_timed && stall > STALL_MAX.as_millis() as u64 {
        violations.push(format!("for {stall} ms no unit counted although no fault was left"));
    }
    if !all_recovered {
        violations.push("not all nodes are back after a minute".to_owned());
    }
    if plan.is_timed && first_unit > FIRST_UNIT_MAX.as_millis() as u64 {
        violations.push(format!("the first unit was committed {first_unit} ms after the start"));
    }
    violations.extend(committed_in_a_minority(&seen, &faults, plan));
    if !ended {
        let extra = EXTRA_TIME_MAX.as_secs();
        violations.push(format!("it has not ended after {extra} s more than undisturbed"));
    }
    let checked = match ended {
        true => check_all(cluster, &seen, NAME, &settings),
        false => Err(Vec::new()),
    };
    let verdict = match checked {
        Ok(checked) if violations.is_empty() => Ok(checked),
        checked => Err(violations.into_iter().chain(checked.err().into_iter().flatten()).collect()),
    };
    let image_bytes = cluster.image_bytes;
    NemesisResult { plan: plan.clone(), observed: seen, faults, first_unit, verdict, image_bytes }
}

/// Reports records committed without a quorum. For the `minority` plan, also checks that quorum was
/// really lost.
fn committed_in_a_minority(
    seen: &Observations,
    faults: &[FaultRecord],
    plan: &Plan,
) -> Vec<String> {
    let intervals = quorum_losses(faults);
    let mut violations = Vec::new();
    for (from, to) in &intervals {
        let samples = seen.counts.iter().filter(|(at, _)| (from..to).contains(&at));
        let counts: Vec<usize> = samples.map(|(_, count)| *count).collect();
        if let (Some(first), Some(last)) = (counts.first(), counts.last())
            && first != last
        {
            violations.push(format!("{} records were added without a majority", last - first));
        }
    }
    let sample_count =
        |from, to| seen.counts.iter().filter(|(at, _)| (from..to).contains(at)).count();
    let seen_long =
        intervals.iter().any(|(from, to)| to - from >= 2_000 && sample_count(*from, *to) >= 2);
    if plan.name == "minority" && !seen_long {
        violations.push("no minority was seen for two seconds".to_owned());
    }
    violations
}

/// The number of nodes that the first node sees as alive.
fn alive(cluster: &ComposeCluster) -> usize {
    let result = cluster.command(&["exec", "-T", "node", "wallaby", "nodes", "--json"]).output();
    let output = result.map(|done| done.stdout).unwrap_or_default();
    let nodes: Vec<NodeInfo> = serde_json::from_slice(&output).unwrap_or_default();
    nodes.iter().filter(|node| node.state == NodeState::Alive).count()
}

/// Injects one fault at its scheduled time, heals it, and waits for the affected nodes. Fails if it
/// could not be injected.
fn inject(
    cluster: &ComposeCluster,
    watch: &Observer,
    step: &ScheduledFault,
    origin: std::time::Instant,
    faults: &Mutex<Vec<FaultRecord>>,
) -> Result<(), &'static str> {
    let wait = step.at.saturating_sub(origin.elapsed());
    if wait_until(wait, || watch.observations().ended()) {
        return Err("the study had ended");
    }
    let leader = watch.observations().leader().unwrap_or_default().to_owned();
    let voters = watch.observations().voters.clone();
    let before = cluster.containers();
    let began = now();
    let Some(active) = inject_fault(cluster, step.fault, (&leader, &voters), step.lasts) else {
        return Err("no node could be hit");
    };
    let nodes: Vec<String> =
        active.victims.iter().map(|container| container.node.clone()).collect();
    let done = active.succeeded;
    let hit_leader = nodes.contains(&leader);
    if step.fault.is_instant() {
        wait_until(Duration::from_secs(30), || have_restarted(cluster, &before, &nodes));
    } else if !matches!(step.fault, Fault::Scale(..)) {
        wait_until(step.lasts, || false);
    }
    let undone = now();
    active.heal();
    wait_until(Duration::from_secs(30), || have_recovered(watch, &nodes, undone));
    let votes = nodes.iter().all(|node| voters.contains(node));
    let record = FaultRecord {
        fault: step.fault,
        nodes,
        hit_leader,
        hit_only_voters: votes,
        began,
        undone,
        healed: now(),
    };
    faults.lock().unwrap().push(record);
    if done { Ok(()) } else { Err("not all of it could be done") }
}

/// Whether all these nodes have been restarted as new processes.
fn have_restarted(cluster: &ComposeCluster, before: &[Container], nodes: &[String]) -> bool {
    let pid = |all: &[Container], node: &String| {
        all.iter()
            .filter(|container| container.node == *node)
            .map(|container| container.pid)
            .max()
            .unwrap_or_default()
    };
    let all = cluster.containers();
    nodes.iter().all(|node| ![0, pid(before, node)].contains(&pid(&all, node)))
}

/// Whether all these nodes have responded after `since`, and none has been suspected recently.
fn have_recovered(watch: &Observer, nodes: &[String], since: u64) -> bool {
    let seen = watch.observations();
    let latest = || seen.responses.iter().rev().take_while(|(at, _)| *at > since);
    let responded = |name: &String| latest().any(|(_, node)| node == name);
    let recently = now().saturating_sub(500).max(since);
    let suspected = seen
        .suspicions
        .iter()
        .rev()
        .take(200)
        .any(|(at, _, node, _)| *at > recently && nodes.contains(node));
    nodes.iter().all(responded) && !suspected
}

/// Waits up to a minute for all nodes to recover.
fn await_all_recovered(cluster: &ComposeCluster, watch: &Observer) -> bool {
    let since = now();
    wait_until(Duration::from_secs(60), || {
        let all = cluster.containers();
        let names: Vec<String> = all.iter().map(|container| container.node.clone()).collect();
        let run = all.iter().all(|container| container.pid != 0);
        run && have_recovered(watch, &names, since)
    })
}

/// The duration of the plan's study without faults on the same cluster, in milliseconds. Cached.
pub(crate) fn baseline_duration(study: Duration, trainers: u32) -> u64 {
    static CACHE: Mutex<Vec<(Duration, u32, u64)>> = Mutex::new(Vec::new());
    let cached =
        CACHE.lock().unwrap().iter().find(|entry| (entry.0, entry.1) == (study, trainers)).copied();
    if let Some((_, _, time)) = cached {
        return time;
    }
    let outcome = run(&Plan::baseline(study, trainers));
    outcome.assert_passed();
    let time = duration(&outcome.observed);
    CACHE.lock().unwrap().push((study, trainers, time));
    time
}

impl NemesisResult {
    /// Asserts that no invariant was violated.
    #[track_caller]
    pub(crate) fn assert_passed(&self) {
        if let Err(violations) = &self.verdict {
            let folder = crate::docker::reports();
            panic!("{}: {}\n(see {})", self.plan.name, violations.join("\n"), folder.display());
        }
    }
}
