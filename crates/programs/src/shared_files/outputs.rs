//! Which trial has written a file outside its folder, so that another trial that reads it is told.
//! A run keeps a list, and also knows those of the runs beside it.

use crate::Hosting;
use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;
use wallaby_core::ids::Digest;

/// Of each list, about this many files are known.
const FILES_MAX: usize = 100_000;

#[derive(Debug, Default)]
pub(super) struct Outputs {
    list: Option<PathBuf>,
    /// The trial that wrote each version of a file; `None` for one of another run.
    writers: BTreeMap<u64, Option<u32>>,
    added: usize,
}

fn version(path: &Path, modified_nanos: u128) -> u64 {
    let digest = Digest::of(&[path.as_os_str().as_bytes(), &modified_nanos.to_le_bytes()].concat());
    u64::from_le_bytes(digest.0.first_chunk().copied().unwrap_or_default())
}

impl Outputs {
    pub(super) fn load(hosting: &Hosting) -> Self {
        let list = hosting.outputs.as_ref().and_then(|path| std::path::absolute(path).ok());
        let mut writers = BTreeMap::new();
        let runs = list
            .iter()
            .flat_map(|own| own.ancestors().nth(2))
            .flat_map(fs::read_dir)
            .flatten()
            .flatten();
        for path in runs.filter_map(|run| Some(run.path().join(list.as_ref()?.file_name()?))) {
            let is_own = Some(&path) == list.as_ref();
            let entry = |line: &str| {
                let (version, trial) = line.split_once(' ')?;
                Some((version.parse::<u64>().ok()?, trial.parse().ok().filter(|_| is_own)))
            };
            if path.is_file() {
                writers.extend(
                    fs::read_to_string(&path)
                        .unwrap_or_default()
                        .lines()
                        .rev()
                        .take(FILES_MAX)
                        .filter_map(entry),
                );
            }
        }
        Self { list, writers, added: 0 }
    }

    pub(super) fn add<'a>(&mut self, trial: u32, paths: impl Iterator<Item = &'a PathBuf>) {
        let current = |path: &PathBuf| {
            let modified =
                fs::metadata(path).ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()?;
            Some(version(path, modified.as_nanos()))
        };
        let mut lines = String::new();
        for version in paths.filter_map(current).take(FILES_MAX - self.added) {
            self.writers.insert(version, Some(trial));
            self.added += 1;
            lines += &format!("{version} {trial}\n");
        }
        if let Some(list) = self.list.as_ref().filter(|_| !lines.is_empty()) {
            // Only a later warning depends on it.
            let _ = File::options()
                .append(true)
                .create(true)
                .open(list)
                .and_then(|mut file| file.write_all(lines.as_bytes()));
        }
    }

    /// Who has written this version of a file, unless that is unknown or `reader` itself.
    pub(super) fn other_writer(
        &self,
        reader: u32,
        path: &Path,
        modified_nanos: u128,
    ) -> Option<&'static str> {
        match self.writers.get(&version(path, modified_nanos))? {
            None => Some("a trial of another run"),
            Some(trial) => (*trial != reader).then_some("an earlier trial"),
        }
    }
}
