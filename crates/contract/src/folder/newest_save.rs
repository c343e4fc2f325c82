//! Finds the save that a restarted program is told to load.

use super::Listing;
use std::collections::{BTreeMap, BTreeSet};
use std::time::SystemTime;

/// The endings of files that a framework can resume from.
const ENDINGS: [&str; 12] = [
    ".ckpt",
    ".pt",
    ".pth",
    ".tar",
    ".keras",
    ".h5",
    ".safetensors",
    ".bin",
    ".pkl",
    ".msgpack",
    ".npz",
    ".pdparams",
];
/// A folder that is named by one of these and a number is one save.
const NUMBERED: [&str; 8] =
    ["", "checkpoint", "ckpt", "epoch", "step", "global_step", "iter", "iteration"];

/// A file, or a folder with its files.
#[derive(Debug)]
struct Save<'a> {
    path: &'a str,
    modified: SystemTime,
    files: BTreeSet<&'a str>,
}

fn name(path: &str) -> String {
    path.rsplit('/').next().unwrap_or(path).to_lowercase()
}

fn is_numbered(name: &str) -> bool {
    let word = name.trim_end_matches(|it: char| it.is_ascii_digit());
    word.len() < name.len() && NUMBERED.contains(&word.trim_end_matches(['-', '_', '=']))
}

fn is_known_save(path: &str, is_folder: bool) -> bool {
    let name = name(path);
    match is_folder {
        true => is_numbered(&name) || name.ends_with(".ckpt"),
        false => ENDINGS.iter().any(|ending| name.ends_with(ending)),
    }
}

fn is_temporary(path: &str) -> bool {
    let mut words = path.split(['/', '.', '-', '_']);
    words.any(|word| ["tmp", "temp", "partial"].contains(&word))
}

/// How likely a save is to have the whole state of the training, rather than only a model.
fn likelihood(save: &Save<'_>) -> u8 {
    let name = name(save.path);
    let has = |words: &[&str]| words.iter().any(|word| name.contains(word));
    match () {
        () if !save.files.is_empty() => 4,
        () if has(&["last", "latest"]) => 3,
        () if has(&["best"]) => 0,
        () if has(&["checkpoint", "ckpt", "epoch", "step", "state"]) => 2,
        () => 1,
    }
}

/// The path of the newest save in a folder. Without a `pattern`, saves are known by their names.
///
/// A folder that lacks a file of the one before it was cut off, and is passed over.
pub fn newest_save(folder: &Listing, pattern: Option<&dyn Fn(&str) -> bool>) -> Option<String> {
    let mut saves: BTreeMap<&str, Save<'_>> = BTreeMap::new();
    for (file, entry) in &folder.0 {
        let ends = file.match_indices('/').map(|(end, _)| end).chain([file.len()]);
        let is_save = |path: &&str| match pattern {
            Some(matches) => matches(path),
            None => is_known_save(path, path.len() < file.len()) && !is_temporary(file),
        };
        let Some(path) = ends.map(|end| &file[..end]).find(is_save) else { continue };
        let new = || Save { path, modified: entry.modified, files: BTreeSet::new() };
        let save = saves.entry(path).or_insert_with(new);
        save.modified = save.modified.max(entry.modified);
        save.files.extend(file.get(path.len() + 1..));
    }
    let mut saves: Vec<Save<'_>> = saves.into_values().collect();
    saves.sort_by_key(|save| {
        (if pattern.is_some() { 0 } else { likelihood(save) }, save.modified, save.path.len())
    });
    let newest = saves.pop()?;
    let is_whole_instead = |previous: &&Save<'_>| {
        let is_part = newest.files.is_subset(&previous.files) && newest.files != previous.files;
        is_part && !newest.files.is_empty()
    };
    Some(saves.last().filter(is_whole_instead).unwrap_or(&newest).path.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::folder::Entry;
    use std::time::{Duration, UNIX_EPOCH};

    /// The files are listed in the order in which they were written.
    fn folder(files: &str) -> Listing {
        let entry = |second| Entry { bytes: 1, modified: UNIX_EPOCH + Duration::from_secs(second) };
        Listing(files.split(' ').map(str::to_owned).zip((0..).map(entry)).collect())
    }

    #[test]
    fn each_frameworks_layout_gives_what_its_resume_flag_takes() {
        for (files, newest) in [
            ("args.yaml train.log", None),
            ("checkpoint-9/a.pt checkpoint-10/a.pt model.safetensors", Some("checkpoint-10")),
            ("epoch_0/a.bin epoch_0/b.bin epoch_1/a.bin", Some("epoch_0")),
            ("checkpoint-9/a.pt tmp-checkpoint-10/a.pt", Some("checkpoint-9")),
            ("train/weights/last.pt train/weights/best.pt", Some("train/weights/last.pt")),
            ("checkpoint.pth.tar model_best.pth.tar", Some("checkpoint.pth.tar")),
            ("version_0/epoch=1.ckpt version_1/epoch=2.ckpt", Some("version_1/epoch=2.ckpt")),
            ("model.pt model.tmp.pt", Some("model.pt")),
        ] {
            assert_eq!(newest_save(&folder(files), None).as_deref(), newest, "{files}");
        }
    }

    #[test]
    fn a_pattern_chooses_among_its_matches_by_time_alone() {
        let is_state = |path: &str| path.starts_with("state") && !path.contains('/');
        let newest = newest_save(&folder("state-last/a state-2/a last.pt"), Some(&is_state));
        assert_eq!(newest.as_deref(), Some("state-2"));
    }
}
