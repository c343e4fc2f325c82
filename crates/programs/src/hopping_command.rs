//! Runs a command with `[data]` for one visit: it is told its shards, trains, saves and exits.

use crate::channel::{self, Note, ProgramMessage};
use crate::hopping_folder::{self, StoredFolder};
use crate::job::seed_number;
use crate::listing::list;
use crate::metrics_file::MetricsFile;
use crate::process::{POLL, Process};
use crate::reads::{WatchedSaves, notes_reads, was_read, write_unread};
use crate::reports::Reports;
use crate::trial::{SIGNAL_DELAY, start_command};
use crate::visit::{Phase, Visit, Want};
use crate::workspace::Workspace;
use crate::{Error, Job, environment, template};
use serde_json::Value as Json;
use std::cell::RefCell;
use std::os::fd::AsFd;
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};
use wallaby_contract::Header;
use wallaby_contract::folder::{Listing, is_log};
use wallaby_core::workload::ProgramKind;

/// The variables that name the files in which the shards are listed, one on each line.
const LISTS: [&str; 2] = ["WALLABY_SHARDS", "WALLABY_VALIDATION_SHARDS"];

/// Trains on the unit's first visit, and stores the folder.
pub(crate) fn run(job: &Job<'_>, visit: &RefCell<Visit<'_>>) -> Result<StoredFolder, Error> {
    let machine = job.hosting.machine();
    machine.confirming_work(job.hosting, || {
        let result = run_once(job, &mut visit.borrow_mut());
        result.or_else(|error| machine.check_terminating(SIGNAL_DELAY).and(Err(error)))
    })
}

fn run_once(job: &Job<'_>, visit: &mut Visit<'_>) -> Result<StoredFolder, Error> {
    let hosting = job.hosting;
    hosting.check_code()?;
    visit.restart()?;
    let mut workspace = Workspace::for_worker(hosting)?;
    let lists = stage(visit, &workspace)?;
    let closes_epoch = visit.current().hosting.closes_epoch;
    hosting.machine().await_gpu(job)?;
    let lease = hosting.machine().lease(job)?;
    hopping_folder::restore(job, &mut workspace)?;
    let (folder, before) = (workspace.files(), list(&workspace.files()));
    let (listener, socket) = workspace.socket()?;
    let mut variables = environment::of_trial(job, &workspace, &lease);
    variables
        .extend(environment::free_port().into_iter().flat_map(environment::rendezvous_variables));
    let numbers = [
        ("WALLABY_EPOCH", u64::from(hosting.epoch - 1)),
        ("WALLABY_BUDGET", hosting.epochs.unwrap_or(1).into()),
        ("WALLABY_VISIT_SEED", seed_number(visit.current().seed) % (1 << 31)),
    ];
    variables.extend(numbers.map(|(name, number)| (name.into(), number.to_string().into())));
    variables.extend(job.donor().map(|donor| ("WALLABY_DONOR".into(), donor.to_string().into())));
    variables.insert("WALLABY_REPORT".into(), socket.into());
    let mut list_files = Vec::new();
    for (name, paths) in LISTS.into_iter().zip(&lists) {
        let text: String = paths.iter().map(|path| format!("{}\n", path.display())).collect();
        let file = workspace.stage_input(name, |path| write_unread(path, &text))?;
        variables.insert(name.into(), file.clone().into());
        list_files.push(file);
    }
    let notes_reads = notes_reads(&list_files[0].with_extension("probe"));
    let restored = watch_saves(&folder, &before);
    let mut reports = Reports::new(job, true, 1)?;
    let directory = job.folder()?;
    let resumed = Header::default();
    reports.prepare(None, MetricsFile::new(job, &workspace, &directory, Some(&resumed)));
    let mut process = start_command(job, workspace, &before, Some(&lists), variables)?;
    visit.enter(Phase::Training);
    await_exit(job, &mut process, &listener, &mut reports)?;
    visit.enter(Phase::Saving);
    hosting.check_code()?;
    let is_told = template::names(job.code(ProgramKind::Command), &|_| false)
        .iter()
        .any(|name| name == template::SHARD_LISTS[0]);
    if notes_reads && !is_told && !was_read(&list_files[0]) {
        return Err(Error::Failed(
            "the command did not read its shards: pass it {shards}, or read the file that $WALLABY_SHARDS \
             names. If it loads its own data, remove [data]"
                .to_owned(),
        ));
    }
    check_saves(&before, &list(&folder), restored.as_ref())?;
    let mut header = Header::default();
    header.reports = hosting.epoch - u32::from(!closes_epoch);
    if closes_epoch {
        header.metrics = reports.readings().last;
        if let Some(missing) = hosting.metrics.iter().find(|it| !header.metrics.contains_key(*it)) {
            return Err(reports.explain_absence(missing));
        }
        if let Some((name, value)) = header
            .metrics
            .iter()
            .find(|(name, value)| !value.is_finite() && hosting.metrics.contains(name))
        {
            return Err(Error::Diverged(format!("{name} is {value}")));
        }
        header.metrics.retain(|_, value| value.is_finite());
    }
    if let Some(store) = &hosting.checkpoints {
        reports.take_warnings().into_iter().for_each(|warning| store.warn(warning));
    }
    hopping_folder::store(job, &process.workspace, (header, Json::Null))
}

/// The paths of the visit's shards, and those of the validation shards if it ends the epoch.
fn stage(visit: &mut Visit<'_>, workspace: &Workspace) -> Result<[Vec<PathBuf>; 2], Error> {
    let mut shards = Vec::new();
    loop {
        let stop = visit.current();
        let files = stop.hosting.shards.as_deref().unwrap_or_default();
        shards.extend(workspace.stage_shards(
            &format!("shard-{}", visit.len()),
            files,
            &stop.hosting,
        )?);
        if stop.ends_visit {
            break;
        }
        visit.advance(Want { joins: true, can_save: false })?;
    }
    let closes_epoch = visit.current().hosting.closes_epoch;
    let held_out = if closes_epoch { visit.validation()? } else { Vec::new() };
    Ok([shards, workspace.stage_shards("validation", &held_out, &visit.current().hosting)?])
}

fn await_exit(
    job: &Job<'_>,
    process: &mut Process,
    listener: &UnixListener,
    reports: &mut Reports,
) -> Result<(), Error> {
    let status = loop {
        let is_active = process.poll(Some(listener.as_fd()), POLL);
        for line in &process.output.lines {
            reports.add_line(line)?;
        }
        if let Some((message, sender)) = channel::receive(listener)? {
            if let ProgramMessage::Note(Note::Warning(text)) = &message {
                reports.warn(text.chars().take(Note::CHARS_MAX).collect());
            }
            process.output.log(reports.add_message(message)?.as_bytes());
            sender.release();
        }
        reports.read_file(None)?;
        match process.status {
            Some(status) => break status,
            None => job.send_heartbeat(is_active)?,
        }
    };
    if !status.success() {
        return Err(process.failure(status));
    }
    reports.read_file(Some(true))?;
    reports.finish()
}

/// The restored saves, largest first.
fn watch_saves(folder: &Path, listing: &Listing) -> Option<WatchedSaves> {
    let mut saves: Vec<_> = listing.0.keys().filter(|path| !is_log(path)).collect();
    saves.sort_by_key(|path| std::cmp::Reverse(listing.0[*path].bytes));
    WatchedSaves::new(folder, &saves)
}

/// A command that does not save, or does not load its save, would train each visit from the start.
fn check_saves(
    before: &Listing,
    after: &Listing,
    restored: Option<&WatchedSaves>,
) -> Result<(), Error> {
    if after.0.iter().all(|(path, entry)| is_log(path) || before.0.get(path) == Some(entry)) {
        return Err(Error::Failed(
            "the command exited without saving: with [data], it must write its model and optimizer into \
             $WALLABY_FOLDER after each visit"
                .to_owned(),
        ));
    }
    match restored.and_then(WatchedSaves::unread) {
        Some(path) => Err(Error::Failed(format!(
            "the command did not read {path} in $WALLABY_FOLDER, so it has started over: with [data], it must \
             load its last save before each visit"
        ))),
        None => Ok(()),
    }
}
