//! Checks the journal and the disks at the end of a simulation, and formats trace lines.

use super::auditor::is_retained;
use super::checkpoints::{check_checkpoint_chain, check_trial};
use super::world::{SimulationEvent, World};
use crate::cluster::{CatalogEntry, LeaderCommand, LeaderMessage, Message, NodeMessage, StudyId};
use crate::engine::check_decisions;
use crate::ids::{Digest, NodeId};
use crate::record::Conclusion;
use crate::study::{Phase, Study};

pub(super) fn check_final_state(world: &World) -> Result<(), String> {
    let Some(leader) = world.leader() else {
        return Err("there is no leader at the end".to_owned());
    };
    for (id, listed) in world.catalog.studies() {
        let known = leader.leader.coordinator().studies().find(|(study, _)| *study == id);
        if known.is_none_or(|(_, study)| *study != listed.study) {
            return Err(format!("the journal's {id} differs from the leader's"));
        }
        // Removed studies were checked at their removal.
        check_study(world, id, listed).map_err(|what| format!("{id}: {what}"))?;
    }
    world.check_waste()?;
    check_disks(world)
}

/// Checks the result of an ended study.
pub(super) fn check_study(world: &World, id: StudyId, listed: &CatalogEntry) -> Result<(), String> {
    let study = &listed.study;
    let plan = world.plan_of(id).ok_or("it was never submitted")?;
    let journal = world.journals.get(&id).map(Vec::as_slice).unwrap_or_default();
    let mut replayed =
        Study::replay(journal).map_err(|(index, why)| format!("record {index}: {why}"))?;
    if replayed != *study {
        return Err("the replayed study differs".to_owned());
    }
    let summary = |it: &Study| {
        let kept: Vec<Digest> =
            it.top_states().chain(it.excluded_states()).chain(it.stored_best()).collect();
        (
            it.blobs(),
            kept,
            it.best(),
            it.best_so_far(),
            it.progress_units(),
            it.trials_max(),
            it.failures(),
        )
    };
    replayed.unload();
    if summary(&replayed) != summary(study) {
        return Err("unloading changes its summary".to_owned());
    }
    check_checkpoint_chain(journal, plan)?;
    if study.phase == Phase::Ended(Conclusion::Cancelled) {
        let cancelled = world.users.cancelled.contains(&study.creation.spec.name);
        return cancelled.ok_or("it was never cancelled".to_owned());
    }
    if study.phase != Phase::Ended(Conclusion::TrialsSpent) {
        return Err(format!("ended as {:?}", study.phase));
    }
    // Repeats need a trial with a value, which a user may have excluded for a while.
    let may_lack_repeats = plan.steerings > 0 || study.groups(study.trials.len()).is_empty();
    let expected = if may_lack_repeats { study.search_end() } else { study.trials_max() };
    // It gives up if all of its nodes are broken; each failure must still be excused.
    if study.trials.len() as u64 != expected && !study.gave_up() {
        return Err(format!("{} trials of {expected}", study.trials.len()));
    }
    check_decisions(journal).map_err(|mismatch| mismatch.to_string())?;
    let is_excused = |trial| world.is_failure_excused(plan, trial, journal);
    let mut trials = study.trials.iter().filter(|trial| !is_excused(trial));
    trials.try_for_each(|trial| check_trial(plan, study, trial))
}

/// Checks that no garbage or process remains, and that best checkpoints have two replicas.
fn check_disks(world: &World) -> Result<(), String> {
    let live: Vec<_> = world.machines.iter().filter(|m| m.is_up() && !m.is_draining()).collect();
    for machine in &live {
        if let Some((study, trial)) = machine.processes.values().chain(&machine.suspended).next() {
            return Err(format!(
                "the process of {trial} of {study} outlives it on {}",
                machine.incarnation()
            ));
        }
        for blob in machine.disk.blobs() {
            if !is_retained(&world.catalog, blob) && !is_data_of(world, machine.id, blob) {
                return Err(format!(
                    "{} keeps {blob}, which no study needs",
                    machine.incarnation()
                ));
            }
        }
    }
    for (id, listed) in world.catalog.studies() {
        let Some(best) = listed.study.stored_best() else { continue };
        let copies = live.iter().filter(|machine| machine.disk.contains(&best)).count();
        // Steering can make a deleted checkpoint the best, which is then trained again. The auditor
        // has checked that no study relied on it when its last copy was removed.
        if world.was_released_before_steering(id, &best)
            && !world.machines.iter().any(|m| m.disk.contains(&best))
        {
            continue;
        }
        // Corruption of a blob that is never read goes undetected.
        if copies < live.len().min(2) && !world.corrupted.contains(&best) {
            return Err(format!("the best state of {id} lies on {copies} nodes"));
        }
    }
    Ok(())
}

/// Whether a blob is data that is placed on this node, has not yet reached all its holders, or
/// has none because no node had space.
fn is_data_of(world: &World, node: NodeId, blob: &Digest) -> bool {
    let has = |holder: &NodeId| {
        let mut machines = world.machines.iter();
        // What a draining holder has handed over is needed, even if its drain cannot finish.
        machines.any(|m| m.is_up() && !m.is_draining() && m.id == *holder && m.disk.contains(blob))
    };
    world.catalog.studies().any(|(_, listed)| {
        let manifest = &listed.study.creation.manifest;
        let placed = manifest.partitions.iter().zip(&listed.placement);
        let mut placed = placed.filter(|(data, _)| data.digest == *blob);
        manifest.shared().any(|shared| shared.digest == *blob)
            || placed.any(|(_, holders)| {
                holders.is_empty() || holders.contains(&node) || !holders.iter().all(has)
            })
    })
}

/// Describes the state of a simulation that did not finish.
pub(super) fn describe_unfinished(world: &World) -> String {
    let studies = world.catalog.studies().map(|(id, listed)| {
        let ended = listed.study.trials.iter().filter(|trial| trial.end.is_some()).count();
        let phase = &listed.study.phase;
        let placement = &listed.placement;
        format!("{id} {phase:?} with {ended} ended trials, placed on {placement:?}")
    });
    let studies: Vec<String> = studies.collect();
    let leader = world
        .leader()
        .map_or(String::new(), |process| world.machines[process.machine].incarnation().to_string());
    format!("{}; {} leads", studies.join(", "), leader)
}

/// A trace line for a simulation event.
pub(super) fn describe_event(scheduled: &SimulationEvent) -> String {
    match scheduled {
        SimulationEvent::Delivered { from, to, message, .. } => {
            format!("{from} to {to}: {}", describe_message(message))
        }
        SimulationEvent::FaultInjected(fault) => format!("fault: {fault:?}"),
        SimulationEvent::Computed { machine, slot, .. } => {
            format!("machine {machine} computed on {slot}")
        }
        SimulationEvent::Booted(machine) => format!("machine {machine} starts"),
        other => format!("{other:?}"),
    }
}

fn describe_message(message: &Message) -> String {
    match message {
        Message::FromLeader(term, LeaderMessage::Start { study, start, sources, .. }) => {
            let unit = start.attempt.unit;
            let fence = start.attempt.fence;
            format!(
                "{term}: start {study} {unit} ({fence}) on {}, from {sources:?}",
                start.attempt.slot
            )
        }
        Message::FromLeader(term, LeaderMessage::Copy { blob, sources, .. }) => {
            format!("{term}: copy {} from {sources:?}", short(blob))
        }
        Message::FromLeader(term, LeaderMessage::Release(blob, _)) => {
            format!("{term}: release {}", short(blob))
        }
        Message::FromLeader(term, order) => format!("{term}: {order:?}"),
        Message::Heartbeat(term, number) => format!("{term}: beat {number}"),
        Message::FromNode(term, NodeMessage::Report { report, .. }) => {
            let node = report.node;
            let blobs = report.held.len();
            let told = report.told.len();
            format!("{term}: {node} reports {blobs} blobs, tells {told} things")
        }
        Message::FromNode(term, NodeMessage::Arrived { blob, .. }) => {
            format!("{term}: {} arrived", short(blob))
        }
        Message::FromNode(term, NodeMessage::Missed { blob, .. }) => {
            format!("{term}: {} missed", short(blob))
        }
        Message::FromNode(term, NodeMessage::Event(study, event, _)) => {
            format!("{term}: {study} {}", describe_study_event(event))
        }
        Message::FromNode(term, body) => format!("{term}: {body:?}"),
    }
}

fn describe_study_event(event: &crate::engine::Event) -> String {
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
pub(super) fn describe_command(command: &LeaderCommand) -> String {
    match command {
        LeaderCommand::Append { ticket, records } => {
            format!("{} records in batch {}", records.len(), ticket.0)
        }
        LeaderCommand::Send(to, message) => format!("{to}: {}", describe_message(message)),
    }
}

fn short(digest: &Digest) -> String {
    digest.to_string()[..8].to_owned()
}
