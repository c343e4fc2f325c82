//! Checks the journal and the disks at the end of a simulation, and formats trace lines.

use super::auditor::is_of_use;
use super::states::{check_states, check_trial};
use super::world::{Happening, World};
use crate::cluster::{LeaderCommand, Letter, Listed, News, Order, StudyId};
use crate::ids::{Digest, NodeId};
use crate::record::Conclusion;
use crate::study::{Phase, Study};

pub(super) fn judge(world: &World) -> Result<(), String> {
    let Some(leader) = world.leader() else { return Err("nobody leads at the end".to_owned()) };
    for (id, listed) in world.catalog.studies() {
        let known = leader.leader.coordinator().studies().find(|(study, _)| *study == id);
        if known.is_none_or(|(_, study)| *study != listed.study) {
            return Err(format!("the journal's {id} differs from the leader's"));
        }
        // Removed studies were checked at their removal.
        judge_study(world, id, listed).map_err(|what| format!("{id}: {what}"))?;
    }
    world.judge_waste()?;
    judge_disks(world)
}

/// Checks the result of an ended study.
pub(super) fn judge_study(world: &World, id: StudyId, listed: &Listed) -> Result<(), String> {
    let study = &listed.study;
    let plan = world.plan_of(id).ok_or("nobody submitted it")?;
    let journal = world.journals.get(&id).map(Vec::as_slice).unwrap_or_default();
    let replayed = Study::replay(journal).map_err(|(at, why)| format!("record {at}: {why}"))?;
    if replayed != *study {
        return Err("the replayed study differs".to_owned());
    }
    check_states(journal, Some(plan.untrained()))?;
    if study.phase == Phase::Ended(Conclusion::Cancelled) {
        let cancelled = world.users.cancelled.contains(&study.creation.spec.name);
        return cancelled.then_some(()).ok_or("nobody cancelled it".to_owned());
    }
    if study.phase != Phase::Ended(Conclusion::TrialsSpent) {
        return Err(format!("ended as {:?}", study.phase));
    }
    let expected = study.trials_max();
    if study.trials.len() as u64 != expected {
        return Err(format!("{} trials of {expected}", study.trials.len()));
    }
    let mut trials = study.trials.iter().filter(|trial| !world.excuses(trial));
    trials.try_for_each(|trial| check_trial(plan, study, trial))
}

/// Checks that no garbage or process remains, and that best checkpoints have two replicas.
fn judge_disks(world: &World) -> Result<(), String> {
    let there: Vec<_> = world.machines.iter().filter(|m| m.is_up() && !m.is_draining()).collect();
    for machine in &there {
        if let Some((study, trial)) = machine.processes.values().next() {
            return Err(format!(
                "the process of {trial} of {study} outlives it on {}",
                machine.life()
            ));
        }
        for blob in machine.disk.blobs() {
            if !is_of_use(&world.catalog, blob) && !is_data_of(world, machine.id, blob) {
                return Err(format!("{} keeps {blob}, which nobody needs", machine.life()));
            }
        }
    }
    for (id, listed) in world.catalog.studies() {
        let Some((_, best)) = listed.study.best() else { continue };
        let copies = there.iter().filter(|machine| machine.disk.contains(&best.state)).count();
        // Corruption of a blob that is never read goes undetected.
        if copies < there.len().min(2) && !world.damaged.contains(&best.state) {
            return Err(format!("the best state of {id} lies on {copies} nodes"));
        }
    }
    Ok(())
}

/// Whether a blob is data that is placed on this node, or has not yet reached all its holders.
fn is_data_of(world: &World, node: NodeId, blob: &Digest) -> bool {
    let has = |holder: &NodeId| {
        let mut machines = world.machines.iter();
        machines.any(|m| m.is_up() && m.id == *holder && m.disk.contains(blob))
    };
    world.catalog.studies().any(|(_, listed)| {
        let manifest = &listed.study.creation.manifest;
        let placed = manifest.partitions.iter().zip(&listed.placement);
        let mut placed = placed.filter(|(data, _)| data.digest == *blob);
        manifest.shared().any(|it| it.digest == *blob)
            || placed.any(|(_, holders)| holders.contains(&node) || !holders.iter().all(has))
    })
}

/// Describes the state of a simulation that did not finish.
pub(super) fn what_is_open(world: &World) -> String {
    let studies = world.catalog.studies().map(|(id, listed)| {
        let ended = listed.study.trials.iter().filter(|trial| trial.end.is_some()).count();
        let phase = &listed.study.phase;
        let placement = &listed.placement;
        format!("{id} {phase:?} with {ended} ended trials, placed on {placement:?}")
    });
    let studies: Vec<String> = studies.collect();
    let leader =
        world.leader().map_or(String::new(), |it| world.machines[it.at].life().to_string());
    format!("{}; {} leads", studies.join(", "), leader)
}

/// A trace line for a simulation event.
pub(super) fn words(happening: &Happening) -> String {
    match happening {
        Happening::Delivered { from, to, letter, .. } => {
            format!("{from} to {to}: {}", letter_words(letter))
        }
        Happening::Struck(fault) => format!("fault: {fault:?}"),
        Happening::Computed { machine, slot, .. } => {
            format!("machine {machine} computed on {slot}")
        }
        Happening::Booted(machine) => format!("machine {machine} starts"),
        other => format!("{other:?}"),
    }
}

fn letter_words(letter: &Letter) -> String {
    match letter {
        Letter::Order(term, Order::Start { study, start, sources, .. }) => {
            let unit = start.attempt.unit;
            let fence = start.attempt.fence;
            format!(
                "{term}: start {study} {unit} ({fence}) on {}, from {sources:?}",
                start.attempt.slot
            )
        }
        Letter::Order(term, Order::Copy { blob, sources, .. }) => {
            format!("{term}: copy {} from {sources:?}", short(blob))
        }
        Letter::Order(term, Order::Release(blob, _)) => format!("{term}: release {}", short(blob)),
        Letter::Order(term, order) => format!("{term}: {order:?}"),
        Letter::Beat(term, number) => format!("{term}: beat {number}"),
        Letter::News(term, News::Report { report, .. }) => {
            let node = report.node;
            let blobs = report.held.len();
            let told = report.told.len();
            format!("{term}: {node} reports {blobs} blobs, tells {told} things")
        }
        Letter::News(term, News::Arrived { blob, .. }) => {
            format!("{term}: {} arrived", short(blob))
        }
        Letter::News(term, News::Missed { blob, .. }) => format!("{term}: {} missed", short(blob)),
        Letter::News(term, News::Told(study, event, _)) => {
            format!("{term}: {study} {}", told(event))
        }
        Letter::News(term, news) => format!("{term}: {news:?}"),
    }
}

fn told(event: &crate::engine::Event) -> String {
    use crate::engine::Event;
    match event {
        Event::UnitFinished(attempt, output) => {
            format!("finished {} ({}): {}", attempt.unit, attempt.fence, short(&output.state))
        }
        Event::UnitFailed(attempt, failure) => {
            format!("failed {} ({}): {failure}", attempt.unit, attempt.fence)
        }
        Event::UnitRunning(attempt) => format!("runs {} ({})", attempt.unit, attempt.fence),
        other => format!("{other:?}"),
    }
}

/// A trace line for a leader's command.
pub(super) fn command_words(command: &LeaderCommand) -> String {
    match command {
        LeaderCommand::Append { ticket, records } => {
            format!("{} records in batch {}", records.len(), ticket.0)
        }
        LeaderCommand::Send(to, letter) => format!("{to}: {}", letter_words(letter)),
    }
}

fn short(digest: &Digest) -> String {
    digest.to_string()[..8].to_owned()
}
