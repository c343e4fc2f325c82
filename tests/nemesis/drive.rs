//! One nemesis run: starts a cluster, submits a study, injects faults, waits for the end, checks
//! all invariants, and writes a report.

use crate::fault::{Fault, strike};
use crate::measure::{Happened, commits, duration, minorities, standstill};
use crate::plan::{Plan, Step};
use crate::reference::STUDY;
use crate::shared::checker::Checked;
use crate::stand::{Container, Setting, Stand, VOTERS, await_that, now};
use crate::verdict::check_all;
use crate::watch::{Seen, Watch};
use crate::{report, timeline};
use std::sync::{Arc, Mutex};
use std::time::Duration;
use wallaby_actors::cluster::api_types::{NodeInfo, NodeState};

/// The study's name.
pub(crate) const NAME: &str = "digits";

/// A unit's duration without the injected delay, in milliseconds.
const OVERHEAD_MS: u64 = 20;

/// The maximum time from starting the containers to the first committed unit.
const FIRST_UNIT: Duration = Duration::from_secs(30);

/// The timeout for the nodes to join, and then for the first unit.
const DEADLINE: Duration = Duration::from_secs(120);

/// How much longer a study may take than without faults.
const EXTRA: Duration = Duration::from_secs(180);

/// The longest permitted time without a commit while no fault is active.
const STANDSTILL: Duration = Duration::from_secs(5);

/// The result of a nemesis run.
pub(crate) struct Outcome {
    pub(crate) plan: Plan,
    pub(crate) seen: Seen,
    pub(crate) happened: Vec<Happened>,
    /// From the containers' start to the first committed unit, in milliseconds.
    pub(crate) first_unit: u64,
    /// The checker's summary, or the violations.
    pub(crate) verdict: Result<Checked, Vec<String>>,
    pub(crate) image_bytes: u64,
}

/// Runs a plan.
pub(crate) fn run(plan: &Plan) -> Outcome {
    let delay_ms = plan.unit_ms().saturating_sub(OVERHEAD_MS);
    let small_disk_mb = plan.small_disk.then_some(96);
    let stand = Arc::new(Stand::up(Setting { delay_ms, trainers: plan.trainers, small_disk_mb }));
    let outcome = on(&stand, plan);
    report::write(&outcome, &timeline::page(&outcome));
    if outcome.verdict.is_err() {
        report::write_logs(&plan.name, &stand.logs());
    }
    outcome
}

fn on(stand: &Arc<Stand>, plan: &Plan) -> Outcome {
    let settings = plan.settings();
    let submit: Vec<&str> =
        ["submit", STUDY].into_iter().chain(settings.iter().map(|s| &**s)).collect();
    // Wait for all nodes: one that joins after the submission holds no data and gets little work.
    let nodes = (VOTERS + plan.trainers) as usize;
    let whole = await_that(DEADLINE, || alive(stand) == nodes);
    assert!(whole, "no cluster of {nodes} within {DEADLINE:?}:\n{}", stand.logs());
    stand.wallaby(&submit);
    let watch = Watch::start(stand, NAME);
    let began = await_that(DEADLINE, || watch.seen().commits() > 0);
    assert!(began, "no unit within {DEADLINE:?}:\n{}", stand.logs());
    let origin = std::time::Instant::now();
    let happened = Mutex::new(Vec::new());
    let missed = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for step in &plan.steps {
            let watch = &watch;
            let happened = &happened;
            let missed = &missed;
            scope.spawn(move || {
                if let Err(why) = happen(stand, watch, step, origin, happened) {
                    missed.lock().unwrap().push(format!("{}: {why}", step.fault.name()));
                }
            });
        }
    });
    let ended = await_that(plan.study + EXTRA, || watch.seen().ended());
    // Wait for all nodes to recover before comparing anything.
    let whole = await_whole(stand, &watch);
    let seen = watch.end();
    let mut happened = happened.into_inner().unwrap();
    happened.sort_by_key(|it: &Happened| it.began);
    let first_unit = commits(&seen).next().map_or(0, |(at, _)| at.0.saturating_sub(stand.began));
    let mut wrong = missed.into_inner().unwrap();
    // In a random plan, some faults target nodes that another fault has already taken down.
    if plan.is_random && wrong.len() * 5 <= plan.steps.len() {
        for it in wrong.iter() {
            println!("{}: did not happen: {it}", plan.name);
        }
        wrong.clear();
    }
    let standstill = standstill(&seen, &happened).saturating_sub(seen.jumped());
    if plan.is_timed && standstill > STANDSTILL.as_millis() as u64 {
        wrong.push(format!("for {standstill} ms no unit counted although no fault was left"));
    }
    if !whole {
        wrong.push("not all nodes are back after a minute".to_owned());
    }
    if plan.is_timed && first_unit > FIRST_UNIT.as_millis() as u64 {
        wrong.push(format!("the first unit was committed {first_unit} ms after the start"));
    }
    wrong.extend(committed_in_a_minority(&seen, &happened, plan));
    if !ended {
        let extra = EXTRA.as_secs();
        wrong.push(format!("it has not ended after {extra} s more than undisturbed"));
    }
    let checked = match ended {
        true => check_all(stand, &seen, NAME, &settings),
        false => Err(Vec::new()),
    };
    let verdict = match checked {
        Ok(checked) if wrong.is_empty() => Ok(checked),
        checked => Err(wrong.into_iter().chain(checked.err().into_iter().flatten()).collect()),
    };
    let image_bytes = stand.image_bytes;
    Outcome { plan: plan.clone(), seen, happened, first_unit, verdict, image_bytes }
}

/// Reports records committed without a quorum. For the `minority` plan, also checks that quorum was
/// really lost.
fn committed_in_a_minority(seen: &Seen, happened: &[Happened], plan: &Plan) -> Vec<String> {
    let stretches = minorities(happened);
    let mut wrong = Vec::new();
    for (from, to) in &stretches {
        let told = seen.counts.iter().filter(|(at, _)| (from..to).contains(&at));
        let counts: Vec<usize> = told.map(|(_, count)| *count).collect();
        if let (Some(first), Some(last)) = (counts.first(), counts.last())
            && first != last
        {
            wrong.push(format!("{} records were added without a majority", last - first));
        }
    }
    let told = |from, to| seen.counts.iter().filter(|(at, _)| (from..to).contains(at)).count();
    let seen_long = stretches.iter().any(|(from, to)| to - from >= 2_000 && told(*from, *to) >= 2);
    if plan.name == "minority" && !seen_long {
        wrong.push("no minority was seen for two seconds".to_owned());
    }
    wrong
}

/// The number of nodes that the first node sees as alive.
fn alive(stand: &Stand) -> usize {
    let asked = stand.command(&["exec", "-T", "node", "wallaby", "nodes", "--json"]).output();
    let told = asked.map(|done| done.stdout).unwrap_or_default();
    let nodes: Vec<NodeInfo> = serde_json::from_slice(&told).unwrap_or_default();
    nodes.iter().filter(|node| node.state == NodeState::Alive).count()
}

/// Injects one fault at its scheduled time, heals it, and waits for the affected nodes. Fails if it
/// could not be injected.
fn happen(
    stand: &Stand,
    watch: &Watch,
    step: &Step,
    origin: std::time::Instant,
    happened: &Mutex<Vec<Happened>>,
) -> Result<(), &'static str> {
    let wait = step.at.saturating_sub(origin.elapsed());
    if await_that(wait, || watch.seen().ended()) {
        return Err("the study had ended");
    }
    let leader = watch.seen().leader().unwrap_or_default().to_owned();
    let voters = watch.seen().voters.clone();
    let before = stand.containers();
    let began = now();
    let Some(active) = strike(stand, step.fault, (&leader, &voters), step.lasts) else {
        return Err("there was nobody whom it could hit");
    };
    let nodes: Vec<String> = active.hit.iter().map(|it| it.node.clone()).collect();
    let done = active.done;
    let led = nodes.contains(&leader);
    if step.fault.is_instant() {
        await_that(Duration::from_secs(30), || runs_anew(stand, &before, &nodes));
    } else if !matches!(step.fault, Fault::Scale(..)) {
        await_that(step.lasts, || false);
    }
    let undone = now();
    active.heal();
    await_that(Duration::from_secs(30), || is_back(watch, &nodes, undone));
    let votes = nodes.iter().all(|node| voters.contains(node));
    let it = Happened { fault: step.fault, nodes, led, votes, began, undone, healed: now() };
    happened.lock().unwrap().push(it);
    if done { Ok(()) } else { Err("not all of it could be done") }
}

/// Whether all these nodes have been restarted as new processes.
fn runs_anew(stand: &Stand, before: &[Container], nodes: &[String]) -> bool {
    let pid = |all: &[Container], node: &String| {
        all.iter().filter(|it| it.node == *node).map(|it| it.pid).max().unwrap_or_default()
    };
    let all = stand.containers();
    nodes.iter().all(|node| ![0, pid(before, node)].contains(&pid(&all, node)))
}

/// Whether all these nodes have responded after `since`, and none has been suspected recently.
fn is_back(watch: &Watch, nodes: &[String], since: u64) -> bool {
    let seen = watch.seen();
    let latest = || seen.answers.iter().rev().take_while(|(at, _)| *at > since);
    let answered = |name: &String| latest().any(|(_, node)| node == name);
    let recently = now().saturating_sub(500).max(since);
    let doubted = seen
        .troubles
        .iter()
        .rev()
        .take(200)
        .any(|(at, _, node, _)| *at > recently && nodes.contains(node));
    nodes.iter().all(answered) && !doubted
}

/// Waits up to a minute for all nodes to recover.
fn await_whole(stand: &Stand, watch: &Watch) -> bool {
    let since = now();
    await_that(Duration::from_secs(60), || {
        let all = stand.containers();
        let names: Vec<String> = all.iter().map(|it| it.node.clone()).collect();
        let run = all.iter().all(|it| it.pid != 0);
        run && is_back(watch, &names, since)
    })
}

/// The duration of the plan's study without faults on the same cluster, in milliseconds. Cached.
pub(crate) fn undisturbed_time(study: Duration, trainers: u32) -> u64 {
    static KNOWN: Mutex<Vec<(Duration, u32, u64)>> = Mutex::new(Vec::new());
    let known = KNOWN.lock().unwrap().iter().find(|it| (it.0, it.1) == (study, trainers)).copied();
    if let Some((_, _, time)) = known {
        return time;
    }
    let outcome = run(&Plan::undisturbed(study, trainers));
    outcome.require();
    let time = duration(&outcome.seen);
    KNOWN.lock().unwrap().push((study, trainers, time));
    time
}

impl Outcome {
    /// Asserts that no invariant was violated.
    #[track_caller]
    pub(crate) fn require(&self) {
        if let Err(wrong) = &self.verdict {
            let folder = crate::docker::reports();
            panic!("{}: {}\n(see {})", self.plan.name, wrong.join("\n"), folder.display());
        }
    }
}
