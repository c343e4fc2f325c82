//! The files of a trial that the user expects in the project: trackers' stores, and paths that no other trial
//! has. Those are TensorBoard's events, and what is named by a UUID or the trial's number. Later processes of the
//! study see only the trackers' stores.

use super::{OwnFiles, mirror};
use crate::Job;
use crate::listing::{entry_of, prefixes};
use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use wallaby_core::workload::ProgramKind;
use wallaby_util::scratch::{Naming, ScratchFolder};

/// The folders in which MLflow, Weights & Biases, Aim, Comet, Neptune and SwanLab keep all runs.
pub(super) const TRACKERS: [&str; 7] =
    ["mlruns", "mlartifacts", "wandb", ".aim", ".cometml-runs", ".neptune", "swanlog"];

/// A number beside one of these words counts something else than trials.
const SERIES: [&str; 10] =
    ["epoch", "ep", "step", "iter", "checkpoint", "ckpt", "version", "fold", "rank", "seed"];

const STAGED: &str = "project";

#[derive(Debug, Default)]
pub(super) struct Outputs {
    /// The topmost new entries that have been published.
    published: BTreeSet<String>,
    /// The published paths that are named after a trial, of this run or of one beside it.
    numbered: BTreeSet<(u32, String)>,
    /// Has both, one per line: `PATH`, or `/TRIAL/PATH`.
    list: Option<PathBuf>,
    command: String,
    /// Whether the program may know its trial's number.
    is_numbered: bool,
    /// The trials that have not reported yet, and may still create their folders.
    starting: BTreeSet<u32>,
    /// Those of them whose views do not hide a new entry. Outputs wait in `staged` until they have reported.
    exposed: BTreeSet<u32>,
    staged: Option<ScratchFolder>,
    scratch: Option<PathBuf>,
}

impl Outputs {
    pub(super) fn load(job: &Job<'_>) -> Self {
        let list = job.hosting.outputs.clone();
        let lines = list.iter().flat_map(fs::read_to_string).collect::<String>();
        let runs = list
            .iter()
            .flat_map(|own| std::path::absolute(own).ok()?.parent()?.parent()?.read_dir().ok());
        let lists = runs
            .flatten()
            .flatten()
            .filter_map(|run| Some(run.path().join(list.as_ref()?.file_name()?)));
        let all = lists.filter(|it| it.is_file()).flat_map(fs::read_to_string).collect::<String>();
        let numbered = |line: &str| {
            let (trial, path) = line.strip_prefix('/')?.split_once('/')?;
            crate::is_inside(path).then_some((trial.parse().ok()?, path.to_owned()))
        };
        let command = job.code(ProgramKind::Command).to_owned();
        let asks = |text: &str| text.contains("WALLABY_TRIAL") || text.contains("context()");
        Self {
            published: lines.lines().filter(|it| crate::is_inside(it)).map(Into::into).collect(),
            numbered: all.lines().filter_map(numbered).collect(),
            is_numbered: command.is_empty() || command.contains("{trial}") || job.mentions(asks),
            list,
            command,
            scratch: job.hosting.scratch.clone(),
            ..Self::default()
        }
    }

    /// What a trial must not find in the project. It would resume from the output that has its number.
    pub(super) fn hidden_from(&self, trial: u32) -> BTreeSet<String> {
        let is_input = |path: &String| self.command.contains(&format!("{path}/"));
        let own = self.numbered.iter().filter(|it| it.0 == trial && !is_input(&it.1));
        own.map(|it| &it.1).chain(&self.published).cloned().collect()
    }

    pub(super) fn note_start(&mut self, trial: u32) {
        self.starting.insert(trial);
    }

    /// The trial has reported or ended.
    pub(super) fn note_started(&mut self, trial: u32, project: &Path) {
        self.starting.remove(&trial);
        self.exposed.remove(&trial);
        if let Some(staged) = self.staged.take_if(|_| self.exposed.is_empty()) {
            let _ = link_tree(&staged.path().join(STAGED), project);
        }
    }

    /// Puts what the trial has written so far in the project. With its number, its process has ended.
    ///
    /// # Errors
    /// A tracker's store has not arrived whole. The other outputs are among the trial's own files anyway.
    pub(super) fn publish(&mut self, files: &OwnFiles, trial: Option<u32>) -> io::Result<()> {
        let stores = TRACKERS.iter().filter(|it| !files.root.join(it).is_symlink());
        let linked = stores.map(|it| link_tree(&files.root.join(it), &files.project.join(it)));
        let linked = linked.fold(Ok(()), Result::and);
        let own = files.list();
        let is_named =
            |name: &str| trial.is_some_and(|it| has_uuid(name) || self.is_named_after(it, name));
        let is_output = |path: &&String| path.contains("tfevents") || path.split('/').any(is_named);
        for path in own.0.keys().filter(is_output).collect::<Vec<_>>() {
            let is_gone = |it: &&str| files.project.join(it).symlink_metadata().is_err();
            let is_hidden = prefixes(path).any(|it| self.published.contains(it));
            if let Some(entry) = prefixes(path).find(is_gone).filter(|_| !is_hidden) {
                self.published.insert(entry.to_owned());
                self.record(entry);
                if self.staged.is_none() && !self.starting.is_empty() {
                    self.exposed.clone_from(&self.starting);
                    let new = |it: &PathBuf| ScratchFolder::new(it, Naming::Unfinished).ok();
                    self.staged = self.scratch.as_ref().and_then(new);
                }
            }
            if let Some(trial) = trial
                && let Some(own) = prefixes(path)
                    .find(|it| it.split('/').any(|name| self.is_named_after(trial, name)))
                && self.numbered.insert((trial, own.to_owned()))
            {
                self.record(&format!("/{trial}/{own}"));
            }
            let staged = self.staged.as_ref().map(|it| it.path().join(STAGED));
            let target = staged.as_ref().unwrap_or(&files.project).join(path);
            let _ = target.parent().map(fs::create_dir_all);
            let _ = link_tree(&files.root.join(path), &target);
        }
        linked
    }

    fn record(&self, line: &str) {
        if let Some(list) = &self.list {
            let file = File::options().append(true).create(true).open(list);
            let _ = file.and_then(|mut it| it.write_all(format!("{line}\n").as_bytes()));
        }
    }

    /// For the name of a file or folder, such as `3`, `trial_03` or `model-3.pt`.
    fn is_named_after(&self, trial: u32, name: &str) -> bool {
        let parts = self.command.split([' ', '/', '=', '"', '\'']).filter(|it| *it != "{trial}");
        let mut patterns = parts.filter(|it| it.contains("{trial}"));
        let stem = name.split('.').next().unwrap_or(name).to_lowercase();
        let words = || stem.split(['-', '_', '=']);
        let is_number = |word: &str| {
            word.trim_start_matches("trial").trim_start_matches("run").parse() == Ok(trial)
        };
        patterns.any(|it| it.replace("{trial}", &trial.to_string()) == name)
            || self.is_numbered && words().any(is_number) && !words().any(|it| SERIES.contains(&it))
    }
}

/// Whether a name starts with a random UUID, with or without its hyphens.
fn has_uuid(name: &str) -> bool {
    let digits: Vec<u8> =
        name.bytes().filter(|it| *it != b'-').take_while(u8::is_ascii_hexdigit).collect();
    digits.len() == 32 && digits[12] == b'4' && b"89ab".contains(&digits[16])
}

/// Adds a file or folder to `target`, as far as that is possible. With hard links, a log that grows does so in both
/// places.
pub(super) fn link_tree(source: &Path, target: &Path) -> io::Result<()> {
    let Ok(about) = source.symlink_metadata() else { return Ok(()) };
    if about.is_dir() {
        fs::create_dir_all(target)?;
        let entries = fs::read_dir(source).into_iter().flatten().flatten();
        let linked = entries.map(|it| link_tree(&it.path(), &target.join(it.file_name())));
        return linked.fold(Ok(()), Result::and);
    }
    let is_there = target.symlink_metadata().is_ok_and(|it| entry_of(&it) == entry_of(&about));
    if is_there || !about.is_file() && !about.is_symlink() {
        return Ok(());
    }
    let next = wallaby_util::atomic_file::temporary_path(target);
    let linked = match about.is_symlink() {
        true => fs::read_link(source).and_then(|it| symlink(it, &next)),
        false => fs::hard_link(source, &next).or_else(|_| mirror::copy(source, &next).map(drop)),
    };
    let linked = linked.and_then(|()| fs::rename(&next, target));
    let _ = fs::remove_file(next);
    // The program may have removed it meanwhile.
    linked.or_else(|error| if source.symlink_metadata().is_ok() { Err(error) } else { Ok(()) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_trials_number_names_an_output() {
        let command = "train --id {trial} --save=ckpt_{trial}.pt".to_owned();
        let outputs = Outputs { command, is_numbered: true, ..Outputs::default() };
        for name in ["5", "trial_05", "run5", "model-5.pt", "5_lr0.1", "ckpt_5.pt"] {
            assert!(outputs.is_named_after(5, name), "{name}");
        }
        for name in ["15", "model.h5", "epoch_5.pt", "checkpoint-5", "lr0.5", "yolov5.pt"] {
            assert!(!outputs.is_named_after(5, name), "{name}");
        }
        assert!(!Outputs::default().is_named_after(5, "5"));
    }
}
