//! A project as one tar file. Equal files give equal bytes.

use super::Rules;
use super::rules::{extension, is_config, is_source, matches, non_project_reason};
use crate::{is_inside, workspace};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Permissions};
use std::io::{self, Read};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use wallaby_core::ids::Digest;

/// The largest project.
pub(crate) const BYTES_MAX: u64 = 1_000_000_000;

/// Files that are neither code nor explicitly included are packed up to this total; the largest are
/// skipped.
const DEFAULT_BYTES_MAX: u64 = 250_000_000;

/// Bounds cycles of included links.
const DEPTH_MAX: usize = 32;

/// What goes into an archive.
#[derive(Debug, Default)]
pub struct Selection {
    /// Sizes by relative path.
    pub files: BTreeMap<String, u64>,
    /// Folders without selected files; scripts expect to save into them.
    empty_folders: BTreeSet<String>,
    /// What is skipped, and why.
    pub skipped: BTreeMap<String, &'static str>,
}

fn error_at(path: &Path) -> impl Fn(io::Error) -> String {
    move |error| format!("{}: {error}", path.display())
}

impl Selection {
    /// Applies the rules to a folder. `elsewhere` are files that the nodes get by other means.
    pub fn of(folder: &Path, rules: &Rules, elsewhere: &[PathBuf]) -> Result<Self, String> {
        let elsewhere: BTreeSet<_> =
            elsewhere.iter().filter_map(|path| path.canonicalize().ok()).collect();
        let mut selection = Self::default();
        selection.walk(
            &folder.canonicalize().map_err(error_at(folder))?,
            "",
            rules,
            &elsewhere,
            None,
        )?;
        selection.skip_largest(rules);
        let unused = rules
            .include
            .iter()
            .filter(|pattern| !selection.files.keys().any(|path| matches(pattern, path)));
        selection.skipped.extend(
            unused.map(|pattern| (pattern.clone(), "in code.include, but matches no file")),
        );
        Ok(selection)
    }

    fn walk(
        &mut self,
        folder: &Path,
        prefix: &str,
        rules: &Rules,
        elsewhere: &BTreeSet<PathBuf>,
        inherited: Option<&'static str>,
    ) -> Result<(), String> {
        for entry in fs::read_dir(folder).map_err(error_at(folder))? {
            let entry = entry.map_err(error_at(folder))?;
            let path = entry.path();
            let name = format!("{prefix}{}", entry.file_name().display());
            let by_default = inherited
                .or_else(|| default_reason(&path, elsewhere))
                .filter(|_| !rules.includes(&name));
            let reason = if rules.excludes(&name) {
                "code.exclude"
            } else if extension(&path) == "secret" {
                "cluster secret"
            } else if let Some(reason) = by_default
                && !rules.reaches_into(&name)
            {
                reason
            } else if path.is_dir() && name.matches('/').count() < DEPTH_MAX {
                let selected = self.files.len();
                self.walk(&path, &format!("{name}/"), rules, elsewhere, by_default)?;
                if self.files.len() == selected {
                    self.empty_folders.insert(name);
                }
                continue;
            } else if path.is_file() && path.to_str().is_some() && fs::File::open(&path).is_ok() {
                self.files.insert(name, path.metadata().map_err(error_at(&path))?.len());
                continue;
            } else {
                "not a readable file"
            };
            self.skipped.insert(if path.is_dir() { name + "/" } else { name }, reason);
        }
        Ok(())
    }

    /// Skips whole top-level entries, so that no data set arrives in part.
    fn skip_largest(&mut self, rules: &Rules) {
        let group = |name: &str| {
            let is_optional =
                !is_source(name.as_ref()) && !is_config(name.as_ref()) && !rules.includes(name);
            name.split_inclusive('/').next().filter(|_| is_optional).map(str::to_owned)
        };
        let mut groups: BTreeMap<String, u64> = BTreeMap::new();
        for (group, bytes) in
            self.files.iter().filter_map(|(name, bytes)| Some((group(name)?, bytes)))
        {
            *groups.entry(group).or_default() += bytes;
        }
        let mut groups: Vec<_> = groups.into_iter().collect();
        let mut total: u64 = 0;
        groups.sort_by_key(|(_, bytes)| *bytes);
        for (name, bytes) in groups {
            total += bytes;
            if total > DEFAULT_BYTES_MAX {
                self.skipped.insert(name, "data beyond 250 MB in total");
            }
        }
        self.files
            .retain(|name, _| group(name).is_none_or(|group| !self.skipped.contains_key(&group)));
    }

    /// The size of the selected files.
    pub fn bytes(&self) -> u64 {
        self.files.values().sum()
    }

    /// The archive; fails above [`BYTES_MAX`].
    pub fn pack(&self, folder: &Path) -> Result<Vec<u8>, String> {
        if let Some((name, size)) = self.files.iter().max_by_key(|(_, size)| **size)
            && self.bytes() > BYTES_MAX
        {
            let [total, limit, size] =
                [self.bytes(), BYTES_MAX, *size].map(|bytes| bytes.div_ceil(1_000_000));
            return Err(format!(
                "the project has {total} MB, and the limit is {limit} MB; its largest file is {name} ({size} MB): \
                 narrow code.include, or add to code.exclude"
            ));
        }
        let mut archive = tar::Builder::new(Vec::new());
        for name in self.files.keys() {
            let path = folder.join(name);
            let mut header = tar::Header::new_gnu();
            let bytes = fs::read(&path).map_err(error_at(&path))?;
            header.set_size(bytes.len() as u64);
            header.set_mode(plain_mode(
                path.metadata().map_err(error_at(&path))?.permissions().mode(),
            ));
            archive.append_data(&mut header, name, &*bytes).map_err(error_at(&path))?;
        }
        for name in &self.empty_folders {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(tar::EntryType::Directory);
            header.set_size(0);
            header.set_mode(0o700);
            archive.append_data(&mut header, name, io::empty()).map_err(error_at(folder))?;
        }
        archive.into_inner().map_err(error_at(folder))
    }
}

fn plain_mode(mode: u32) -> u32 {
    if mode & 0o100 == 0 { 0o600 } else { 0o700 }
}

fn default_reason(path: &Path, elsewhere: &BTreeSet<PathBuf>) -> Option<&'static str> {
    let name = path.file_name()?.to_string_lossy();
    let is_log_folder = ["lightning_logs", "mlruns", "wandb"].contains(&&*name);
    match extension(path) {
        _ if name.starts_with('.') => Some("hidden"),
        _ if elsewhere.contains(path) => Some("sent separately"),
        _ if path.is_dir() && path.is_symlink() => Some("link to a folder"),
        _ if path.is_dir() && name.ends_with("-packages") => Some("installed packages"),
        _ if path.is_dir() => non_project_reason(path).or(is_log_folder.then_some("logs")),
        "log" | "err" => Some("logs"),
        "out" if name != "a.out" => Some("logs"),
        "ipynb" => Some("notebook"),
        "pem" | "key" => Some("credentials"),
        _ => None,
    }
}

/// The digest of each file of an archive, by its path.
pub fn digests(archive: &[u8]) -> io::Result<BTreeMap<String, Digest>> {
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry?;
        let mut bytes = Vec::new();
        if entry.header().entry_type().is_file() {
            entry.read_to_end(&mut bytes)?;
            let path = entry.path()?;
            files.insert(
                path.to_string_lossy().into_owned(),
                super::comments::code_digest(&path, &bytes),
            );
        }
    }
    Ok(files)
}

/// Writes an archive's files into `target`. The archive is untrusted, so only regular files and
/// folders with relative paths are accepted.
pub fn unpack(archive: &[u8], target: &Path) -> io::Result<()> {
    for entry in tar::Archive::new(archive).entries()? {
        let mut entry = entry?;
        let mut bytes = Vec::new();
        let name = entry.path()?.to_string_lossy().into_owned();
        if entry.header().entry_type().is_dir() && is_inside(&name) {
            fs::create_dir_all(target.join(name))?;
            continue;
        }
        if !entry.header().entry_type().is_file() || !is_inside(&name) {
            return Err(io::Error::other(format!("{name:?} is not a file inside the project")));
        }
        entry.read_to_end(&mut bytes)?;
        workspace::write(&target.join(&name), &bytes)?;
        fs::set_permissions(
            target.join(name),
            Permissions::from_mode(plain_mode(entry.header().mode()?)),
        )?;
    }
    Ok(())
}
